# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Shares a plan between the processes of DistributedDataParallel (DDP).

After a joint forward pass, DDP acts as under `no_sync`. When the backward pass
ends, the processes average each `.grad` that is not just the joint function's
result, such as that of a weight with a penalty. Averaging twice does no harm.
"""

import contextlib
import math
import weakref
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import torch
from torch import Tensor, nn
from torch.autograd import Variable
from torch.autograd.graph import get_gradient_edge
from torch.multiprocessing.reductions import StorageWeakRef
from torch.nn.parallel import DistributedDataParallel

from ..exporting.torch_internals import current_graph_task, will_execute_node
from .calls import Call
from .execution import Gradients
from .joint import JointExecution, Team
from .options import Options
from .variant import Variant


def _trained(module: nn.Module) -> list[Tensor]:
    return [x for x in module.parameters() if x.requires_grad]


class Replicas(Team):
    name, weights_layout = "DDP", "replicated"

    def __init__(
        self, wrapper: DistributedDataParallel, options: Options
    ) -> None:
        super().__init__(wrapper.process_group, wrapper.device, options)
        self.wrapper: Callable[[], Any] = weakref.ref(wrapper)
        # A CPU that sends faster than this has no time left to overlap with.
        self.fast_link = 4e8 if wrapper.device.type == "cpu" else math.inf
        # This is set from the wrapper's call until its module's.
        self._expects_call = False
        self._is_joint = False
        # The running backward pass has got these gradients from joint functions.
        self._means: dict[StorageWeakRef, int] = {}
        self._task = -1

    @contextlib.contextmanager
    def around_wrapper(self) -> Iterator[None]:
        """Covers the wrapper's `forward`."""
        wrapper = self.wrapper()
        self._expects_call = (
            torch.is_grad_enabled()
            and wrapper.training
            and wrapper.require_backward_grad_sync
            and not wrapper._join_config.enable
        )
        try:
            yield
        finally:
            if self._is_joint:
                wrapper.require_backward_grad_sync = True
                wrapper.require_forward_param_sync = True
            self._expects_call = self._is_joint = False

    def _is_ready(self, module: nn.Module) -> bool:
        expects_call, self._expects_call = self._expects_call, False
        return expects_call

    def _obstacle(self, module: nn.Module) -> str:
        wrapper = self.wrapper()
        averaged = wrapper._get_ddp_logging_data()["num_parameter_tensors"]
        obstacles = {
            "has a static graph": wrapper.static_graph,
            "has a communication hook": wrapper._comm_hooks,
            "has mixed precision of its own": wrapper.mixed_precision,
            "ignores some tensors": wrapper.parameters_to_ignore,
            "has other trained weights": averaged != len(_trained(module)),
        }
        return next((f"DDP {k}" for k, x in obstacles.items() if x), "")

    def _bytes_to_send(self, module: nn.Module) -> int:
        return sum(x.nbytes for x in _trained(module))

    def suits(self, module: nn.Module) -> bool:
        """A hook must see this process's own gradient. After `no_sync`, DDP has
        to average the earlier gradients anyway."""
        may_accumulate = not self.wrapper().require_forward_param_sync
        return not self._obstacle(module) and not any(
            x._backward_hooks
            or x._post_accumulate_grad_hooks
            or (may_accumulate and x.grad is not None)
            for x in module.parameters()
        )

    def _execution_of(
        self, variant: Variant, call: Call, seed: int
    ) -> JointExecution:
        return _ReplicaExecution(self, variant, call, seed)

    def take_over(self) -> None:
        """Keeps DDP from averaging the gradients of this call."""
        self._is_joint, self.wrapper().require_backward_grad_sync = True, False

    def begin_backward(self) -> None:
        if self._task != (task := current_graph_task()):
            self._task, self._means = task, {}
            # DDP may be averaging for another call, and its callback must be first.
            queue = Variable._execution_engine.queue_callback
            queue(lambda: queue(self._end_backward))

    def note_means(self, gradients: Sequence[Tensor]) -> None:
        self._means |= {
            StorageWeakRef(x.untyped_storage()): x._version for x in gradients
        }

    def _end_backward(self) -> None:
        """Autograd takes a lone gradient as it is, and adds any other to it."""
        means, self._means, self._task = self._means, {}, -1
        weights = _trained(self.wrapper())
        own = [
            i
            for i, x in enumerate(weights)
            if x.grad is not None
            and means.get(StorageWeakRef(x.grad.untyped_storage()))
            != x.grad._version
        ]
        found = self.peers.union(
            "the end of a backward pass", own, len(weights)
        )
        rest = [weights[i] for i in sorted(found)]
        for each in rest:
            if each.grad is None:
                each.grad = torch.zeros_like(each)
            gradient = each.grad.detach()
            share = gradient.contiguous().div_(self.peers.size)
            gradient.copy_(self.peers.add_up(share))
        # DDP alone is faster if most gradients travel twice.
        sent, whole = (sum(x.nbytes for x in each) for each in (rest, weights))
        if 2 * sent > whole and not (
            self._options.has_plan or self.has_given_up
        ):
            self.give_up("most gradients have parts from outside one call")


class _ReplicaExecution(JointExecution):
    def __init__(self, replicas: Replicas, *more: Any) -> None:
        super().__init__(replicas, *more)
        self._replicas = replicas

    def forward(self) -> tuple[list[Tensor], list[Tensor]]:
        results = super().forward()
        self._replicas.take_over()
        return results

    def _needs_own_gradients(self) -> bool:
        """`autograd.grad` wants no mean, and one process may call it alone."""
        first_slot = self.recording.first_slot
        nodes = (
            get_gradient_edge(self.operands[i]).node
            for i in self.variant.trained
            if i >= first_slot
        )
        try:
            accumulates = any(map(will_execute_node, nodes))
        except RuntimeError:
            # PyTorch raises this for a weight that `autograd.grad` asks for.
            return True
        # Only the joint function knows its masks, and it serves the inputs too.
        return not accumulates and not self.variant.graph.draws

    def backward(
        self, saved: Sequence[Tensor], incoming: Sequence[Tensor | None]
    ) -> Gradients:
        if self._needs_own_gradients():
            return super().differentiate_eagerly(incoming)
        self._replicas.begin_backward()
        gradients = super().backward(saved, incoming)
        first_slot = self.recording.first_slot
        found = zip(self.variant.trained, gradients, strict=True)
        self._replicas.note_means(
            [x for i, x in found if x is not None and i >= first_slot]
        )
        return gradients

    def differentiate_eagerly(
        self, incoming: Sequence[Tensor | None]
    ) -> Gradients:
        gradients = super().differentiate_eagerly(incoming)
        replicas = self._replicas
        replicas.begin_backward()
        # A later pass may reach the weights through these gradients alone.
        for each in gradients:
            if each is not None and each.requires_grad:
                each.register_hook(lambda _: replicas.begin_backward())
        return gradients
