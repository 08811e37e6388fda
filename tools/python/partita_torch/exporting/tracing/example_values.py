# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Computes what a tensor of the running trace holds for the example.

A trace has shapes alone. Only where the model looks at a value are the nodes
behind it run on real tensors, so most models are never computed.
"""

import collections
import contextlib
import enum
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

import torch
from torch.fx import Node
from torch.fx.experimental import proxy_tensor
from torch.multiprocessing.reductions import StorageWeakRef

from ...errors import InputError
from ..operators import definition_of
from ..placeholders import lacks_values
from ..source_lines import at_caller
from ..torch_internals import (
    DisableTorchFunction,
    HigherOrderOperator,
    disable_current_modes,
    get_attr,
)

# These read only the shape and the type of the operand at the given place.
_READS_SHAPE = {
    **dict.fromkeys(
        (
            "sym_size",
            "sym_numel",
            "new_empty",
            "new_full",
            "new_ones",
            "new_zeros",
        ),
        0,
    ),
    **dict.fromkeys(
        (
            "empty_like",
            "full_like",
            "ones_like",
            "zeros_like",
            "rand_like",
            "randn_like",
            "randint_like",
        ),
        0,
    ),
    **dict.fromkeys(("expand_as", "reshape_as", "type_as", "view_as"), 1),
}
_IF_FINITE = {"isfinite": True, "isinf": False, "isnan": False}
_LAYERS = (
    "linear",
    "conv",
    "matmul",
    "bmm",
    "einsum",
    "layer_norm",
    *_IF_FINITE,
)
# Features that take more elements than this to compute are taken for finite.
_MOST_FOR_FINITE = 10**8
_MOST_CACHED = 2**26


class Origin(enum.Flag):
    """What makes a value differ between steps. A constant has no origin."""

    BATCH_SIZE = enum.auto()
    INTEGER_INPUT = enum.auto()
    FLOAT_INPUT = enum.auto()
    BUFFER = enum.auto()
    WEIGHT = enum.auto()
    DRAW = enum.auto()
    # The step writes it, or it cannot be computed here.
    UNKNOWN = enum.auto()

    DATA = BATCH_SIZE | INTEGER_INPUT | FLOAT_INPUT


@contextlib.contextmanager
def untraced() -> Iterator[None]:
    """Lets the block compute with real tensors in the middle of a trace."""
    with (
        DisableTorchFunction(),
        disable_current_modes(),
        torch.no_grad(),
    ):
        yield


def name_of(node: object) -> str:
    """Returns the name of a node's operator, such as "add_", or ""."""
    return str(getattr(getattr(node, "target", None), "_opname", ""))


def hint(size: Any) -> Any:
    """Returns a size for the example, or None if it depends on values."""
    return size if isinstance(size, int) else size.node.hint


def _storage(node: Node) -> StorageWeakRef | None:
    value = node.meta.get("val")
    return (
        StorageWeakRef(value.untyped_storage())
        if torch.is_tensor(value)
        else None
    )


def _shape(node: Node) -> list[Any]:
    return list(map(hint, getattr(node.meta.get("val"), "shape", ())))


def _is_draw(node: Node) -> bool:
    tags = getattr(node.target, "tags", ())
    is_dropout = any(
        x in name_of(node)
        for x in ("dropout", "attention", "lstm", "gru", "rnn")
    )
    return torch.Tag.nondeterministic_seeded in tags and not is_dropout


def _known(value: Any, name: str = "a tensor") -> Any:
    if lacks_values(value):
        raise InputError(
            f"the step looks at values{at_caller()} that depend on {name}, "
            "which is on the meta device; give that tensor its values"
        )
    return value


class ExampleValues:
    def __init__(
        self,
        sources: Iterable[
            tuple[torch.Tensor, str, Origin, Callable[[], torch.Tensor]]
        ],
    ) -> None:
        """Takes the tracer's inputs, with names and functions that give their values."""
        self._tracer = proxy_tensor.get_proxy_mode().tracer
        self._names, self._sources = {}, {}
        for tensor, name, origin, read in sources:
            node = self.node_of(tensor)
            self._names[node], self._sources[node] = name, (origin, read)
        self._followed: set[Node] = set()
        self._creators: dict[object, Node] = {}
        self._writers: dict[object, list[Node]] = collections.defaultdict(list)
        self._cache: dict[Node, Any] = {}
        # The program checks that these have the example's values.
        self.pinned: set[Node] = set()

    def node_of(self, value: Any) -> Any:
        """Returns None for a real tensor that the trace has not used yet."""
        slot = proxy_tensor.get_proxy_slot(value, self._tracer, None)
        if slot is None:
            return None
        return slot.proxy.node if torch.is_tensor(value) else slot.force().node

    def tensor_at(self, node: Node, place: Node) -> torch.Tensor:
        """Returns a traced tensor with what `node` held just before `place`."""
        graph, clone = self._tracer.graph, torch.ops.aten.clone.default
        with graph.inserting_before(place):
            copy = graph.call_function(clone, (node,))
        for key in "stack_trace", "nn_module_stack", "torch_fn":
            if key in place.meta:
                copy.meta[key] = place.meta[key]
        with (
            DisableTorchFunction(),
            proxy_tensor.disable_proxy_modes_tracing(),
        ):
            tensor = clone(node.meta["val"].detach())
        proxy = torch.fx.Proxy(copy, self._tracer)
        proxy_tensor.track_tensor_tree(
            tensor, proxy, constant=None, tracer=self._tracer
        )
        return tensor

    def first_write(self, node: Node) -> tuple[Node, Node] | None:
        """Returns the creator of a node's memory and its first writer, if any."""
        with untraced():
            self._follow_trace()
            storage = _storage(node)
        writers = self._writers.get(storage)
        return (self._creators[storage], writers[0]) if writers else None

    def origins(self, node: Node | None) -> dict[Node, Origin]:
        """Returns the nodes that make `node` differ between steps."""
        if node is None:
            return {}
        with untraced():
            behind = self._behind(node, self.pinned.__contains__)
            found = {x: self._origin(x) for x in behind if x not in self.pinned}
            if {Origin.DRAW, Origin.WEIGHT} <= set(found.values()):
                near = set(
                    self._behind(node, lambda x: name_of(x).startswith(_LAYERS))
                )
                # Noise in the features is no decision, as a coin for a sample is.
                for draw in filter(_is_draw, behind):
                    if draw not in near or set(_shape(draw)[1:]) - {1}:
                        found[draw] = Origin.WEIGHT
        return {x: origin for x, origin in found.items() if origin}

    def origin(self, value: Any) -> Origin:
        union = Origin(0)
        for each in self.origins(self.node_of(value)).values():
            union |= each
        return union

    def array(self, value: Any) -> Any:
        """Returns the example's value of a tensor, a symbol or a node."""
        node = value if isinstance(value, Node) else self.node_of(value)
        with untraced():
            real = torch.as_tensor(
                _known(value) if node is None else self._compute(node)
            )
            real = real.float() if real.dtype == torch.bfloat16 else real
            return real.numpy(force=True).copy()

    def _follow_trace(self) -> None:
        fresh = []
        for node in reversed(self._tracer.graph.nodes):
            if node in self._followed:
                break
            fresh.append(node)
        with DisableTorchFunction():
            for node in reversed(fresh):
                self._followed.add(node)
                self._creators.setdefault(_storage(node), node)
                schema = getattr(node.target, "_schema", None)
                if (
                    schema
                    and schema.is_mutable
                    and isinstance(node.args[0], Node)
                    and name_of(node) != "detach_"
                ):
                    self._writers[_storage(node.args[0])].append(node)

    def _operands(self, node: Node) -> list[Node]:
        operands: list[Node] = node.all_input_nodes
        place = _READS_SHAPE.get(name_of(node))
        if (
            place is None
            or None in _shape(node.args[place])
            or node.args.count(node.args[place]) > 1
        ):
            return operands
        return [x for x in operands if x is not node.args[place]]

    def _behind(self, root: Node, ends: Callable[[Node], bool]) -> list[Node]:
        """Returns in their order the nodes that the present value of `root` needs."""
        self._follow_trace()
        found, pending = set(), [root, *self._writers.get(_storage(root), ())]
        while pending:
            if (node := pending.pop()) in found:
                continue
            found.add(node)
            for operand in () if ends(node) else self._operands(node):
                writers = self._writers.get(_storage(operand), ())
                pending += [operand, *(x for x in writers if x < node)]
        return sorted(found)

    def _origin(self, node: Node) -> Origin:
        if node in self._sources:
            origin = self._sources[node][0]
            is_written = (
                origin not in Origin.DATA and _storage(node) in self._writers
            )
            return Origin.UNKNOWN if is_written else origin
        if node.op == "placeholder" or isinstance(
            node.target, HigherOrderOperator
        ):
            return Origin.UNKNOWN
        if name_of(node).startswith("_symbolic") and not definition_of(node):
            return Origin.UNKNOWN
        if _is_draw(node):
            return Origin.DRAW
        if name_of(node) in _READS_SHAPE:
            value = node.meta.get("val")
            if not all(
                isinstance(x, int) for x in getattr(value, "shape", [value])
            ):
                return Origin.BATCH_SIZE
        return Origin(0)

    def _is_known(self, node: Node) -> bool:
        if (
            name_of(node) in _IF_FINITE
            and node not in self._cache
            and None not in _shape(node)
        ):
            behind = self._behind(node, lambda _: False)
            shapes = (x for x in map(_shape, behind) if None not in x)
            is_costly = sum(
                torch.Size(x).numel() for x in shapes
            ) > _MOST_FOR_FINITE and Origin.WEIGHT in map(self._origin, behind)
            sources = (self._sources[x] for x in behind if x in self._sources)
            if is_costly or any(lacks_values(read()) for _, read in sources):
                answer = torch.tensor(
                    _IF_FINITE[name_of(node)], device=node.meta["val"].device
                )
                self._cache[node] = answer.expand(_shape(node))
        return node in self._cache and _storage(node) not in self._writers

    def _compute(self, root: Node) -> Any:
        nodes = self._behind(root, self._is_known)
        values = {x: self._cache[x] for x in nodes if self._is_known(x)}
        nodes = [x for x in nodes if x not in values]
        last_users = {x: node for node in nodes for x in node.all_input_nodes}
        room = _MOST_CACHED - sum(x.numel() for x in self._cache.values())
        for node in nodes:
            value = values[node] = self._run(node, values)
            if (
                torch.is_tensor(value)
                and node.op == "call_function"
                and value.numel() <= room
            ):
                self._cache[node], room = value, room - value.numel()
            for operand in node.all_input_nodes:
                if last_users[operand] is node and operand is not root:
                    values.pop(operand, None)
        return values[root]

    def _run(self, node: Node, values: Mapping[Node, Any]) -> Any:
        if node.op == "get_attr":
            return _known(get_attr(self._tracer.root, node.target)).clone()
        if node.op == "placeholder":
            origin, read = self._sources[node]
            value = _known(read(), self._names[node])
            # Batch norm writes its buffers, and a model may write its inputs.
            return value if origin is Origin.WEIGHT else value.clone()

        def value_of(operand: Node) -> Any:
            if operand in values:
                return values[operand]
            like = operand.meta["val"]
            return torch.empty(
                _shape(operand), dtype=like.dtype, device=like.device
            )

        args, kwargs = torch.fx.map_arg((node.args, node.kwargs), value_of)
        if definition := definition_of(node):
            return definition(*args[0])
        return node.target(*args, **kwargs)
