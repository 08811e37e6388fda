# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Intercepts the calls whose results depend on values, and not on shapes alone.

A branch is assumed at once. A size first stays a symbol, because it may be unused
or end in a masked sum. If the graph does need it, the next trace takes the
example's.
"""

import contextlib
import itertools
import re
import sys
from collections.abc import Callable, Iterator
from typing import Any
from unittest import mock

import torch
from torch.fx.experimental.symbolic_shapes import GuardOnDataDependentSymNode

from ...workers.user_code import is_of_model
from ..failures import FixedBatchError
from ..lessons import Lessons
from ..source_lines import at_caller, calling_frame
from ..torch_internals import (
    FakeTensor,
    detect_fake_mode,
    fake_tolist,
    tree_leaves,
    tree_map_only,
)
from .assumptions import Assumptions, literal
from .ctc import ctc_loss
from .example_values import Origin, untraced
from .layer_drop import LayerDrop
from .masks import Masks, Selection, is_mask, is_static, sole_mask
from .sample_loops import SampleLoops

# Python needs the results of these at once.
_CONVERSIONS = {"__int__", "__index__", "__float__", "numpy", "__array__"}
_OF_VALUES = {"item", "tolist", "unique", "unique_consecutive", "bincount"}
_OF_MASKS = {"nonzero", "argwhere", "where", "masked_select"}
_INDEXING = {"__getitem__", "__setitem__"}
# These take sizes, for which tensors may stand, from the given argument on.
_OF_SIZES = {
    **dict.fromkeys(
        "arange empty eye full linspace ones rand randn randperm zeros".split(),
        0,
    ),
    **dict.fromkeys(
        """adaptive_avg_pool1d adaptive_avg_pool2d chunk expand fold interpolate narrow
        new_empty new_full new_ones new_zeros one_hot pad repeat repeat_interleave reshape roll split
        split_with_sizes tensor_split tile topk unflatten unfold view""".split(),
        1,
    ),
}
_UNCHANGING = {"to", "contiguous", "long", "float", "type_as"}


def tolist(tensor: torch.Tensor) -> Any:
    """The tracer's own method would show modes one element at a time."""
    if torch.overrides.has_torch_function((tensor,)):
        return torch.overrides.handle_torch_function(tolist, (tensor,), tensor)
    return (
        fake_tolist(tensor)
        if isinstance(tensor, FakeTensor)
        else tensor.tolist()
    )


class _UnknowableError(Exception):
    """The call has to stay as it is."""


class ValueReads(torch.overrides.TorchFunctionMode):  # type: ignore[misc]
    def __init__(
        self, assumptions: Assumptions, layer_drop: LayerDrop, lessons: Lessons
    ) -> None:
        super().__init__()
        self.assumptions, self._values = assumptions, assumptions.values
        self.loops = SampleLoops()
        self._layer_drop, self._lessons = layer_drop, lessons
        self._masks = Masks(assumptions)
        # Each entry also keeps its tensor alive, and has the versions of all three.
        self._selections: dict[
            int, tuple[torch.Tensor, Selection, list[int]]
        ] = {}
        self._symbols = detect_fake_mode().shape_env.var_to_range

    @contextlib.contextmanager
    def tracing(self) -> Iterator[None]:
        plain = torch.SymBool.__bool__

        def decide(symbol: Any) -> bool:
            try:
                return bool(plain(symbol))
            except GuardOnDataDependentSymNode:
                is_branch = is_of_model(sys._getframe(1).f_code.co_filename)
                if is_branch and self._values.node_of(symbol):
                    with contextlib.suppress(_UnknowableError):
                        return self._branch(symbol)
                raise

        with (
            mock.patch.object(torch.SymBool, "__bool__", decide),
            mock.patch.object(FakeTensor, "tolist", tolist),
            self,
        ):
            yield

    def selection_of(self, tensor: torch.Tensor) -> Selection | None:
        if id(tensor) not in self._selections:
            return None
        _, selection, versions = self._selections[id(tensor)]
        return selection if versions == _versions(tensor, *selection) else None

    def __torch_function__(
        self,
        function: Callable[..., Any],
        types: object,
        args: tuple[Any, ...] = (),
        kwargs: dict[str, Any] | None = None,
    ) -> Any:
        kwargs, name = kwargs or {}, getattr(function, "__name__", "")
        if torch.compiler.is_dynamo_compiling():
            return function(*args, **kwargs)
        batch = self.assumptions.batch
        # The tracer itself would notice this only at its end.
        if not isinstance(batch, int) and batch.node.expr.is_number:
            raise FixedBatchError
        with contextlib.suppress(_UnknowableError):
            return self._respell(function, name, args, kwargs)
        if deciding := _deciding(name, args, kwargs):
            result = self._read(function, deciding, args, kwargs)
        else:
            result = function(*args, **kwargs)
        self._follow_selection(name, args, result)
        self.loops.follow(name, args, kwargs, result)
        return result

    def _respell(
        self, function: Callable[..., Any], name: str, args: Any, kwargs: Any
    ) -> Any:
        """Handles the calls that never need another trace."""
        if name in ("__bool__", "is_nonzero"):
            return self._branch(args[0])
        if name == "__contains__":
            return self._branch((args[0] == args[1]).any())
        if name == "equal":
            return args[0].shape == args[1].shape and self._branch(
                (args[0] == args[1]).all()
            )
        if name == "allclose":
            return self._branch(torch.isclose(*args, **kwargs).all())
        if name == "numpy" and (frame := calling_frame()):
            # The stand-in for SciPy's function takes the tensor.
            if "linear_sum_assignment" in frame.f_code.co_names:
                return args[0]
        if name in _CONVERSIONS:
            return self._on_values(function, args, kwargs)
        if function is torch.nn.functional.ctc_loss:
            targets = self.selection_of(args[1]) or args[1]
            return ctc_loss(
                self.assumptions, args[0], targets, *args[2:], **kwargs
            )
        if name in ("cat", "concat", "stack") and args:
            return _known(self.loops.rejoin(name, *args, **kwargs))
        if name in ("masked_scatter", "masked_scatter_"):
            keys = "input", "mask", "source"
            x, *rest = list(args) + [
                kwargs[key] for key in keys if key in kwargs
            ]
            result = self._scatter(x, *rest)
            return x.copy_(result) if name.endswith("_") else result
        if name == "__setitem__" and torch.is_tensor(args[2]):
            x, index, value = args
            mask, axis = _known(sole_mask(index, x.dim()))
            if all(map(is_static, (x, mask, value))) and self._values.origin(
                mask
            ):
                x.copy_(
                    _known(self._masks.assign(x.clone(), mask, axis, value))
                )
                return None
        raise _UnknowableError

    def _scatter(
        self, x: torch.Tensor, mask: torch.Tensor, source: torch.Tensor
    ) -> Any:
        given = (
            source if is_static(source) else _known(self.selection_of(source))
        )
        if not is_static(x):
            raise _UnknowableError
        return _known(self._masks.scatter(x, mask, given))

    def _branch(self, condition: Any) -> bool:
        origin = self._values.origin(condition)
        if origin is Origin.DRAW:
            return self._layer_drop.decide(condition)
        if origin & (Origin.DRAW | Origin.UNKNOWN):
            raise _UnknowableError
        return self.assumptions.decide(condition)

    def _read(
        self,
        function: Callable[..., Any],
        deciding: list[torch.Tensor],
        args: Any,
        kwargs: Any,
    ) -> Any:
        site, lessons = f"{function.__name__}{at_caller()}", self._lessons
        is_needed = site in lessons.fixed_sites or not any(
            map(self._values.origin, deciding)
        )
        if is_needed and all(map(is_static, deciding)):
            with contextlib.suppress(_UnknowableError):
                return self._with_sizes(function, deciding, args, kwargs)
        count, result = len(self._symbols), None
        try:
            result = function(*args, **kwargs)
            return result
        except Exception:
            lessons.fix_sites([site])
            raise
        finally:
            # The tracer reuses the symbol of an earlier call on the same tensor.
            sizes = [getattr(x, "shape", x) for x in tree_leaves(result)]
            fresh = list(itertools.islice(self._symbols, count, None))
            for symbol in re.findall(r"\bz?uf?\d+", f"{fresh} {sizes}"):
                lessons.sites_of_symbols[symbol].add(site)

    def _pin(self, tensor: torch.Tensor) -> Any:
        if not self.assumptions.can_pin(tensor):
            raise _UnknowableError
        return self.assumptions.pin(tensor)

    def _on_values(
        self, function: Callable[..., Any], args: Any, kwargs: Any
    ) -> Any:
        """Calls `function` on the example's values of all its tensors."""
        tensors = filter(torch.is_tensor, tree_leaves((args, kwargs)))
        arrays = {id(x): self._pin(x) for x in tensors}
        with untraced():
            real, named = tree_map_only(
                torch.Tensor,
                lambda x: torch.tensor(arrays[id(x)]),
                (args, kwargs),
            )
            result = function(*real, **named)
            found = {
                id(x): x.numpy()
                for x in tree_leaves(result)
                if torch.is_tensor(x)
            }
        return tree_map_only(
            torch.Tensor, lambda x: literal(found[id(x)], args[0]), result
        )

    def _with_sizes(
        self,
        function: Callable[..., Any],
        deciding: list[torch.Tensor],
        args: Any,
        kwargs: Any,
    ) -> Any:
        """Calls `function` so that its result has the example's shape."""
        name, x = function.__name__, args[0] if args else None
        if name in _OF_VALUES:
            return self._on_values(function, args, kwargs)
        if name == "masked_select":
            return _known(
                self._masks.select(
                    *torch.atleast_1d(torch.broadcast_tensors(x, deciding[0]))
                )
            )
        if name in _OF_MASKS:
            places = _known(
                self._masks.coordinates(torch.atleast_1d(deciding[0]).bool())
            )
            return (
                places
                if name == "where" or kwargs.get("as_tuple")
                else torch.stack(places, 1)
            )
        if name in _INDEXING:
            mask, axis = sole_mask(args[1], args[0].dim()) or (None, None)
            if name == "__getitem__" and axis == 0:
                return _known(self._masks.select(x, mask))
            return function(x, tuple(self._fixed_index(args[1])), *args[2:])
        if name == "repeat_interleave" and deciding[0].numel() > 1:
            return self._repeat(*args, **kwargs)

        def number(tensor: torch.Tensor) -> Any:
            if not any(tensor is each for each in deciding):
                return tensor
            array = self._pin(tensor)
            return (
                array.item()
                if array.size == 1
                and not (array.ndim and name == "tensor_split")
                else array.tolist()
            )

        args, kwargs = tree_map_only(torch.Tensor, number, (args, kwargs))
        return function(*args, **kwargs)

    def _fixed_index(self, index: Any) -> Iterator[Any]:
        for part in index if isinstance(index, tuple) else [index]:
            if is_mask(part):
                yield from _known(self._masks.coordinates(part))
            elif isinstance(part, slice):
                bounds = part.start, part.stop, part.step
                yield slice(
                    *(
                        self._pin(x).item() if torch.is_tensor(x) else x
                        for x in bounds
                    )
                )
            else:
                yield self._pin(part).item() if _is_number(part) else part

    def _repeat(
        self,
        input: torch.Tensor,
        repeats: torch.Tensor,
        dim: int | None = None,
        **_size: Any,
    ) -> torch.Tensor:
        index = self._on_values(torch.repeat_interleave, (repeats,), {})
        return (input.flatten() if dim is None else input).index_select(
            dim or 0, index
        )

    def _follow_selection(self, name: str, args: Any, result: Any) -> None:
        selection = None
        if name == "__getitem__" and not is_static(result):
            mask, axis = sole_mask(args[1], args[0].dim()) or (None, None)
            selection = Selection(args[0], mask) if axis == 0 else None
        elif name == "masked_select" and len(args) == 2:
            selection = Selection(*torch.broadcast_tensors(*args))
        elif name in _UNCHANGING and (earlier := self.selection_of(args[0])):
            selection = Selection(earlier.whole.to(result.dtype), earlier.mask)
        if selection and is_static(selection.whole):
            self._selections[id(result)] = (
                result,
                selection,
                _versions(result, *selection),
            )


def _known(result: Any) -> Any:
    if result is None:
        raise _UnknowableError
    return result


def _is_number(index: object) -> bool:
    return (
        isinstance(index, torch.Tensor)
        and index.dim() == 0
        and index.dtype != torch.bool
    )


def _versions(*tensors: torch.Tensor) -> list[int]:
    return [0 if x.is_inference() else x._version for x in tensors]


def _deciding(name: str, args: Any, kwargs: Any) -> list[torch.Tensor]:
    """Returns the tensors whose values decide the shape of a call's result."""
    found: list[Any] = []
    if name in _INDEXING:
        for part in args[1] if isinstance(args[1], tuple) else [args[1]]:
            if isinstance(part, slice):
                found += part.start, part.stop, part.step
            elif is_mask(part) or _is_number(part):
                found.append(part)
    elif name in _OF_SIZES:
        found = tree_leaves(
            (
                args[_OF_SIZES[name] :],
                [x for key, x in kwargs.items() if key != "input"],
            )
        )
    elif name == "masked_select":
        found = [*args[1:], kwargs.get("mask")]
    elif name in _OF_VALUES or (
        name in _OF_MASKS and len(args) == 1 and "other" not in kwargs
    ):
        found = args[:1]
    return [x for x in found if isinstance(x, torch.Tensor)]
