# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Turns the tensors that a step writes into further results of its trace.

A first trace only notices which they are. The next one lets the step work on
copies of them, and returns these.
"""

import functools
from collections.abc import Callable, Mapping
from typing import Any

import torch
from torch.nn import functional as F

from ..lessons import Lessons
from ..source_lines import at_caller
from ..torch_internals import FakeTensor
from .queues import note_int_call, with_index_for_slice

_LEAF_GETTERS = torch.Tensor.grad_fn.__get__, torch.Tensor.is_leaf.__get__
_FLAG_SETTERS = torch.Tensor.requires_grad_, torch.Tensor.requires_grad.__set__


def named_state(root: torch.nn.Module) -> dict[str, torch.Tensor]:
    """Returns the parameters and buffers, a tied one under its first name."""
    return dict(root.named_parameters()) | dict(root.named_buffers())


class StateTracker(torch.overrides.TorchFunctionMode):  # type: ignore[misc]
    """Gives each call the present values of the parameters and buffers in it."""

    def __init__(
        self,
        root: torch.nn.Module,
        real: Mapping[str, torch.Tensor],
        meets: Callable[[torch.Tensor], None],
        lessons: Lessons,
        omissions: list[str],
    ) -> None:
        """`root` has the tracer's tensors in place of the `real` ones.

        `meets` is told of each other tensor that the step uses.
        """
        super().__init__()
        self._meets, self._lessons, self._omissions = meets, lessons, omissions
        self._start = named_state(root)
        # A closure or a list may hold the real tensor.
        pairs = *real.items(), *self._start.items()
        self._names = {id(each): name for name, each in pairs}
        self._slots = [
            (table, key, each)
            for module in root.modules()
            for table in (module._parameters, module._buffers)
            for key, each in table.items()
            if each is not None
        ]
        self._present = {
            name: each.clone() if name in lessons.written else each
            for name, each in self._start.items()
        }
        self._versions = {n: _version(x) for n, x in self._start.items()}
        self._flags: dict[str, bool] = {}
        self._written: set[str] = set()
        self._counted: set[str] = set()
        self._used: set[str] = set()
        # These are the results of the batch norms whose running statistics the
        # compiler updates.
        self.norms: list[torch.Tensor] = []

    def __torch_function__(
        self,
        function: Callable[..., Any],
        types: object,
        args: tuple[Any, ...] = (),
        kwargs: dict[str, Any] | None = None,
    ) -> Any:
        if torch.compiler.is_dynamo_compiling():
            return function(*args, **kwargs or {})
        name = self._names.get(id(args[0]), "") if args else ""
        if name and function in _LEAF_GETTERS:
            return function(self._start[name])
        if function is torch.Tensor.add_ and self._is_counter(name):
            self._counted.add(name)
            return self._unnoticed([name], function, self._start[name], args[1])
        given = self.present(args)
        named = {key: self.present(x) for key, x in (kwargs or {}).items()}
        if name and function in _FLAG_SETTERS:
            self._flags[name] = [*args[1:], *named.values(), True][0]
            return args[0]
        if function == torch.Tensor.data.__set__ and (name or args[0].is_leaf):
            return self._set_data(name, *given)
        if function is F.batch_norm and named.get("training"):
            return self._batch_norm(args, given, named)
        if function is F.instance_norm and named.get("use_input_stats"):
            _track_instances(given[0], named)
        if function is torch.Tensor.__int__:
            note_int_call(given[0], self._present.values(), self._lessons)
        if function is torch.Tensor.__setitem__:
            given = with_index_for_slice(*given)
        result = _call_plainly(function, given, named)
        # `self.weight *= 2` assigns the result, which must be the parameter.
        return args[0] if name and result is given[0] else result

    def present(self, value: Any) -> Any:
        """Replaces the state in `value` by what the step has made of it."""
        if type(value) in (tuple, list):
            return type(value)(map(self.present, value))
        if not isinstance(value, torch.Tensor):
            return value
        if (name := self._names.get(id(value))) is None:
            self._meets(value)
            return value
        self._used.add(name)
        value = self._present[name]
        return value if self._flags.get(name, True) else value.detach()

    def finish(self) -> dict[str, torch.Tensor]:
        """Returns the next value of each written tensor, after the step."""
        assigned = {}
        for table, key, start in self._slots:
            new = table.get(key)
            # One of another shape is a cache, or a matter for the guard.
            if new is start or new is None or new.shape != start.shape:
                continue
            if new.is_floating_point() == start.is_floating_point():
                assigned[self._names[id(start)]] = self.present(new)
                table[key] = start
        written = self._written | set(assigned) | (self._counted & self._used)
        written |= {
            name
            for name, each in self._start.items()
            if _version(each) != self._versions[name]
        }
        if not written <= self._lessons.written:
            self._lessons.written |= written
            self._lessons.retrace()
        return {
            name: each.to(self._start[name].dtype).clone()
            for name, each in (self._present | assigned).items()
            if name in self._lessons.written
        }

    def learn_flags(self) -> None:
        """PyTorch trains what requires a gradient at the end of the step."""
        for name, flag in self._flags.items():
            if flag == self._start[name].requires_grad:
                continue
            if name in self._lessons.requires_grad:
                self._omissions.append(
                    f"requires_grad of '{name}' alternates from step to step; "
                    "let each step leave it the same"
                )
            else:
                self._lessons.requires_grad[name] = flag
                self._lessons.must_retrace = True

    def _is_counter(self, name: str) -> bool:
        """True if programs count these batches by themselves."""
        is_known = name in self._lessons.written
        return name.endswith("num_batches_tracked") and not is_known

    def _unnoticed(
        self, names: list[str], function: Callable[..., Any], *args: Any
    ) -> Any:
        before = {name: _version(self._start[name]) for name in names}
        result = function(*args)
        for name, version in before.items():
            self._versions[name] += _version(self._start[name]) - version
        return result

    def _set_data(self, name: str, old: Any, new: torch.Tensor) -> None:
        if new.shape != old.shape or not (name or _is_traced(old)):
            self._omissions.append(
                f"the assignment to .data{at_caller()} is lost; register the "
                "tensor as a buffer, and keep its shape"
            )
        elif not name:
            old.detach().copy_(new.detach())
        else:
            self._written.add(name)
            start, new = self._start[name], new.detach().clone()
            with torch.enable_grad():
                # The parameter gets the gradient of its new value.
                if start.requires_grad:
                    new = new + (start - start.detach())
            self._present[name] = new

    def _batch_norm(
        self, args: tuple[Any, ...], given: Any, named: dict[str, Any]
    ) -> Any:
        """Leaves the running statistics to the compiler if it alone writes."""
        names = [self._names[id(x)] for x in args[1:3] if id(x) in self._names]
        normalize = functools.partial(F.batch_norm, **named)
        if self._lessons.written.isdisjoint(names):
            y = self._unnoticed(names, normalize, *given)
            if names:
                # The step may overwrite y in place.
                self.norms.append(y.clone() if self._lessons.keeps_norms else y)
            return y
        x, mean, variance = given
        axes = [0, *range(2, x.dim())]
        mean.lerp_(x.detach().mean(axes), named["momentum"])
        variance.lerp_(x.detach().var(axes), named["momentum"])
        return normalize(x, None, None)


def _track_instances(x: torch.Tensor, arguments: dict[str, Any]) -> None:
    """Takes the running statistics from an instance norm, and updates them."""
    for name in "mean", "var":
        if (running := arguments.pop(f"running_{name}")) is not None:
            of_samples = getattr(x.detach().flatten(2), name)(2)
            running.lerp_(of_samples.mean(0), arguments["momentum"])


def _is_traced(tensor: torch.Tensor) -> bool:
    return isinstance(tensor, FakeTensor)


def _version(tensor: torch.Tensor) -> int:
    return 0 if tensor.is_inference() else int(tensor._version)


def _call_plainly(
    function: Callable[..., Any], args: Any, kwargs: dict[str, Any]
) -> Any:
    """Spells `out=` and operations on lists by methods of single tensors."""
    if torch.is_tensor(kwargs.get("out")):
        out = kwargs.pop("out")
        return out.copy_(function(*args, **kwargs))
    name = getattr(function, "__name__", "")
    if not name.startswith("_foreach_") or not name.endswith("_"):
        return function(*args, **kwargs)
    for i, target in enumerate(args[0]):
        own = [x[i] if isinstance(x, tuple | list) else x for x in args[1:]]
        getattr(target, name.removeprefix("_foreach_"))(*own, **kwargs)
    return args[0]
