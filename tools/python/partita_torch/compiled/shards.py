# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Shares a plan between the processes of a module under `fully_shard` (FSDP).

The joint function takes each process's rows of the weights, and returns those of
their gradients. So it passes by the hooks of the units inside the root. The
root's own hooks run as usual, and the script finds the root's weights gathered
after the call, as for a head that its loss applies.

The trace and the guard see a *hollow* tensor in place of each sharded weight. It
has the whole shape and the type that FSDP computes in, but one element.
"""

import contextlib
import functools
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import torch
from torch import Tensor, nn

from ..errors import InputError
from ..exporting.torch_internals import tree_map_only
from .calls import Call
from .dry_run import Slot, with_stand_ins
from .execution import Gradients
from .function import Graph
from .joint import JointExecution, Team
from .options import Options
from .recording import Recording
from .structure import is_sharded
from .variant import Variant

_OWN_RULE = "has a divide factor or another rule for the gradients"


def is_sharded_root(layer: nn.Module) -> bool:
    return is_sharded(layer) and bool(layer._get_fsdp_state()._is_root)


def _groups_of(module: nn.Module) -> list[Any]:
    """Returns FSDP's groups of parameters, of which several layers may share one."""
    states = (x._get_fsdp_state() for x in module.modules() if is_sharded(x))
    return [
        group
        for state in dict.fromkeys(states)
        # Older versions of PyTorch have at most one group in a unit.
        for group in vars(state).get("_fsdp_param_groups")
        or [state._fsdp_param_group]
        if group
    ]


def _has_own_rule(module: nn.Module) -> bool:
    """A script may set these at any time, as to the tokens of each step."""
    return any(
        x.gradient_divide_factor
        or x._all_reduce_hook
        or vars(x).get("reduce_scatter_unused_params")
        for x in _groups_of(module)
    )


def _cast(dtype: torch.dtype | None, values: Any) -> Any:
    def cast(x: Tensor) -> Tensor:
        return x.to(dtype) if x.is_floating_point() else x

    return tree_map_only(Tensor, cast, values) if dtype else None


@functools.cache
def _casting_inputs(dtype: torch.dtype | None) -> Callable[..., Any]:
    return lambda _layer, args, kwargs: _cast(dtype, (args, kwargs))


@functools.cache
def _casting_outputs(dtype: torch.dtype | None) -> Callable[..., Any]:
    return lambda _layer, _args, outputs: _cast(dtype, outputs)


def _plain_hooks(layer: nn.Module) -> Iterator[tuple[Slot, Any]]:
    """Yields FSDP's hooks on a layer, each with one that does only its casts."""
    state = layer._get_fsdp_state()
    policy = state._mp_policy
    inputs = policy.param_dtype if policy.cast_forward_inputs else None
    handles = state._pre_forward_hook_handle, state._post_forward_hook_handle
    keys = {x.id for each in handles for x in getattr(each, "handles", [each])}
    for table, hook in (
        (layer._forward_pre_hooks, _casting_inputs(inputs)),
        (layer._forward_hooks, _casting_outputs(policy.output_dtype)),
    ):
        yield from ((Slot("", table, x), hook) for x in keys & table.keys())


class Shards(Team):
    name, weights_layout, is_hollow = "FSDP", "rows", True
    # On such links, FSDP hides its traffic well by prefetching.
    fast_link = 4e9

    def __init__(self, root: nn.Module, options: Options) -> None:
        first = _groups_of(root)[0]
        self._mesh = first.mesh_info.mesh
        group = self._mesh.get_group(self._mesh.ndim - 1)
        super().__init__(group, first.device, options)
        self._hollow: dict[Any, Tensor] = {}
        # These are the sharded weights, by the ids of the hollow ones.
        self._sharded: dict[int, Any] = {}

    def _obstacle(self, module: nn.Module) -> str:
        weights = [
            x.sharded_param for g in _groups_of(module) for x in g.fsdp_params
        ]
        obstacles = {
            "divides some weights otherwise than by rows, or on several axes": any(
                x.device_mesh != self._mesh
                or len(x.placements) > 1
                or not x.placements[0].is_shard(0)
                for x in weights
            ),
            "offloads the weights": any(
                x.device != self._device for x in weights
            ),
            "has weights of a special type": any(
                type(x._local_tensor) is not Tensor for x in weights
            ),
            "ignores some weights": len(weights) != len([*module.parameters()]),
            _OWN_RULE: _has_own_rule(module),
        }
        return next((f"FSDP {k}" for k, x in obstacles.items() if x), "")

    def _bytes_to_send(self, module: nn.Module) -> int:
        """The root's weights are gathered twice, by FSDP and by the function."""
        return sum(
            x.sharded_param.nbytes * (-1 if module in group.modules else 1)
            for group in _groups_of(module)
            for x in group.fsdp_params
        )

    def _is_ready(self, module: nn.Module) -> bool:
        return torch.is_grad_enabled() and all(
            x.reduce_grads for x in _groups_of(module)
        )

    def suits(self, module: nn.Module) -> bool:
        return not _has_own_rule(module)

    def _hollow_for(self, index: int, weight: Any) -> Tensor:
        sharded = weight.sharded_param
        dtype = weight.param_dtype or sharded.dtype
        key = index, sharded.shape, dtype, sharded.requires_grad
        if key not in self._hollow:
            zero = torch.zeros((), dtype=dtype, device=self._device)
            self._hollow[key] = nn.Parameter(
                zero.expand(sharded.shape), sharded.requires_grad
            )
        self._sharded[id(self._hollow[key])] = sharded
        return self._hollow[key]

    def presenting(
        self, module: nn.Module
    ) -> contextlib.AbstractContextManager[None]:
        pairs = [
            each
            for layer in module.modules()
            if layer is not module and is_sharded(layer)
            for each in _plain_hooks(layer)
        ]
        weights = (x for group in _groups_of(module) for x in group.fsdp_params)
        for index, each in enumerate(weights):
            hollow, info = self._hollow_for(index, each), each._module_info
            layers = info.module, *info.shared_modules
            names = info.param_name, *info.shared_param_names
            pairs += (
                (Slot(name, layer._parameters, name), hollow)
                for layer, name in zip(layers, names, strict=True)
            )
        return with_stand_ins(*zip(*pairs, strict=True))

    def tile_of(self, weight: Tensor) -> Tensor:
        sharded = self._sharded.get(id(weight))
        return weight if sharded is None else sharded.to_local()

    def whole_of(self, weight: Tensor) -> Tensor:
        sharded = self._sharded.get(id(weight))
        return weight if sharded is None else sharded.detach().full_tensor()

    def rows_of(self, whole: Tensor) -> Tensor:
        count = -(-len(whole) // self.peers.size)
        return whole[self.peers.rank * count :][:count]

    def graph_of(self, recording: Recording, own: Graph) -> Graph:
        if recording.templates.has_state:
            raise InputError("forward() returns or stores one of its weights")
        return super().graph_of(recording, own)

    def _execution_of(
        self, variant: Variant, call: Call, seed: int
    ) -> JointExecution:
        return _ShardExecution(self, variant, call, seed)


class _ShardExecution(JointExecution):
    def backward(
        self, saved: Sequence[Tensor], incoming: Sequence[Tensor | None]
    ) -> Gradients:
        if _has_own_rule(self._module):
            raise InputError(
                f"FSDP {_OWN_RULE} since the forward pass, which the processes "
                "have taken under a shared plan; set that before the call"
            )
        return super().backward(saved, incoming)

    def differentiate_eagerly(
        self, incoming: Sequence[Tensor | None]
    ) -> Gradients:
        raise InputError(
            "a gradient with create_graph=True passes through a module whose "
            "processes share a plan under FSDP; compile its units instead"
        )
