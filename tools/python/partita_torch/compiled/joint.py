# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Lets the processes of DistributedDataParallel (DDP) share one plan.

A *joint* function has a rank in each process. Its graph is that of one process's
call, mapped over the processes. So a mean or a `chunk(2)` stays within its
process under every plan, and a weight's gradient is DDP's mean. The search may
then send the factors of a gradient, or give a slow process less work.

Before each pass the processes compare their calls. If these differ, as in their
shapes, each runs its own function and DDP averages the gradients as usual.

After a joint forward pass, DDP acts as under `no_sync`. When the backward pass
ends, the processes average each `.grad` that is not just the joint function's
result, such as that of a weight with a penalty. Averaging twice does no harm.
"""

import contextlib
import dataclasses
import weakref
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import torch
from torch import Tensor, distributed, nn
from torch.autograd import Variable
from torch.multiprocessing.reductions import StorageWeakRef
from torch.nn.parallel import DistributedDataParallel

from ..errors import InputError
from ..exporting.torch_internals import current_graph_task, is_plain_backward
from ..rehearsal.fixed_draws import pattern
from ..rehearsal.outcome import norm
from .calls import Call
from .execution import Execution, Gradients
from .function import Function, Graph
from .library import BrokenAssumptionError, Library
from .options import Options
from .peers import Peers
from .recording import ROWS, output_name
from .variant import Variant

# Unless DDP's all-reduce takes this long, comparing the calls would cost more
# than a plan can gain. With fewer bytes of weights, the links are not measured.
_WORTHWHILE_SECONDS, _FEWEST_BYTES = 5e-3, 1 << 20
_BUCKET_BYTES = 25 << 20
# A joint function may differ from the processes' own ones by these shares.
_TOLERANCE, _TOLERANCE_OF_HALVES = 5e-3, 1e-1


def can_share_plan(module: nn.Module) -> bool:
    """True for a DDP wrapper on CPUs, whose settings leave it only its mean."""
    return (
        type(module) is DistributedDataParallel
        and module.device_type == "cpu"
        and "gloo" in distributed.get_backend(module.process_group)
        and module.process_group.size() > 1
        and not (
            module.static_graph
            or module.mixed_precision
            or module.parameters_to_ignore
        )
    )


def _weights_of(variant: Variant, operands: Sequence[Tensor]) -> list[Tensor]:
    return [
        operands[i]
        for i in variant.trained
        if i >= variant.recording.first_slot
    ]


class Replicas:
    """The processes of one DDP wrapper. All of them call its methods in step."""

    def __init__(
        self,
        wrapper: DistributedDataParallel,
        options: Options,
        admit: Callable[[Function], object],
    ) -> None:
        self._wrapper: Any = weakref.proxy(wrapper)
        self._options, self._admit = options, admit
        self.peers = Peers(wrapper.process_group)
        if (ranks := options.plan.get("ranks", 1)) not in (1, self.peers.size):
            raise InputError(
                f"ranks= is {ranks}, but each of DDP's {self.peers.size} "
                "processes is one rank; leave ranks= out"
            )
        self._machine: str | None = None
        # A variant without a graph cannot be joint.
        self._graphs: weakref.WeakKeyDictionary[Variant, Graph | None] = (
            weakref.WeakKeyDictionary()
        )
        self._functions: dict[tuple[str, frozenset[int]], Function | None] = {}
        self._has_given_up = False
        # This is set from the wrapper's call until its module's.
        self._expects_call = False
        self._is_joint = False
        # The running backward pass has got these gradients from joint functions.
        self._means: dict[StorageWeakRef, int] = {}
        self._task = -1

    @contextlib.contextmanager
    def around_wrapper(self) -> Iterator[None]:
        """Covers the wrapper's `forward`."""
        wrapper = self._wrapper
        self._expects_call = (
            not self._has_given_up
            and torch.is_grad_enabled()
            and current_graph_task() < 0
            and wrapper.training
            and wrapper.require_backward_grad_sync
            and not (wrapper._comm_hooks or wrapper._join_config.enable)
        )
        try:
            yield
        finally:
            if self._is_joint:
                wrapper.require_backward_grad_sync = (
                    wrapper.require_forward_param_sync
                ) = True
            self._expects_call = self._is_joint = False

    def takes_call(self) -> bool:
        """If this is true, `abstain` or `execution_of` must follow."""
        expects_call, self._expects_call = self._expects_call, False
        return expects_call

    def abstain(self) -> None:
        """Tells the others that this process has no variant for its call."""
        self._has_given_up = self.peers.agree("a forward pass", None)[0]

    def _suits(self, variant: Variant) -> bool:
        """State would be that of all processes, and not each one's own."""
        wrapper, recording = self._wrapper, variant.recording
        trained = [x for x in wrapper.parameters() if x.requires_grad]
        known = wrapper._get_ddp_logging_data()
        return (
            not (
                variant.changed_by(variant.library_for(variant.wanted))
                or recording.counters
            )
            and any(i >= recording.first_slot for i in variant.trained)
            and (
                wrapper.will_sync_module_buffers()
                or not any(True for _ in wrapper.buffers())
            )
            and known["num_parameter_tensors"] == len(trained)
            and (
                self._options.has_plan
                or known["total_parameter_size_bytes"] >= _FEWEST_BYTES
            )
        )

    def execution_of(self, variant: Variant, call: Call) -> Execution:
        """Returns a joint execution if all processes make such a call."""
        inputs = variant.inputs_of(call)
        execution = _JointExecution(
            self, variant, call.module, call.forward, inputs
        )
        if (
            variant not in self._graphs
            and self._wrapper.require_forward_param_sync
        ):
            self._graphs[variant] = (
                variant.graph if self._suits(variant) else None
            )
        weights = _weights_of(variant, execution.operands)
        # A hook must see this process's own gradient. After `no_sync`, DDP has
        # to average the earlier gradients anyway.
        is_ready = self._wrapper.require_forward_param_sync and not any(
            x._backward_hooks or x._post_accumulate_grad_hooks for x in weights
        )
        graph = self._graphs.get(variant, variant.graph)
        opinion = graph and (graph.digest, sorted(variant.wanted), is_ready)
        is_agreed, seed = self.peers.agree(
            "a forward pass", opinion, execution.seed
        )
        if is_agreed and not (graph and self._is_worthwhile(weights)):
            self._has_given_up = True
        elif (
            is_agreed
            and is_ready
            and (library := self.library_for(execution, variant.wanted))
        ):
            execution.join(library, seed)
        return execution

    def _is_worthwhile(self, weights: Sequence[Tensor]) -> bool:
        if self._machine is not None:
            return True
        self._machine, rate, is_unequal = self.peers.measure()
        seconds = 2 * sum(x.nbytes for x in weights) / rate
        return (
            self._options.has_plan
            or is_unequal
            or seconds > _WORTHWHILE_SECONDS
        )

    def library_for(
        self, execution: "_JointExecution", wanted: frozenset[int]
    ) -> Library | None:
        """Returns None if no joint function computes what the processes' own do."""
        variant = execution.variant
        key = variant.graph.digest, wanted
        if key not in self._functions:
            self._functions[key] = self._compile(execution, wanted)
        function = self._functions[key]
        return function.open() if function else None

    def _compile(
        self, execution: "_JointExecution", wanted: frozenset[int]
    ) -> Function | None:
        variant, size = execution.variant, self.peers.size
        graph, first_slot = variant.graph, variant.recording.first_slot
        data = {ROWS, *variant.recording.operand_names[:first_slot]}
        shapes = [
            f"{x.name}={'x'.join(map(str, ['N', *(x.shape or ())]))}"
            for x in graph.model.graph.inputs
            if x.name in data
        ]
        flags = {
            **graph.flags,
            **self._options.plan,
            "ranks": size,
            "batch": size,
            "shape": shapes,
        }
        joint = dataclasses.replace(
            graph, flags=flags, peers=self.peers, machine=self._machine
        )
        function = variant.function_of(joint, wanted)
        try:
            is_right = execution.is_served_by(
                function.open(), wanted, self._options.rehearses
            )
            fault = (
                "its results differ from those of the processes' own functions"
            )
        except InputError as error:
            is_right, fault = False, str(error)
        if self.peers.agree("a compilation", is_right)[0] and is_right:
            self._admit(function)
            return function
        if self._options.is_strict:
            raise InputError(
                f"the processes of DDP cannot share a plan: {fault}"
            )
        return None

    def take_over(self) -> None:
        """Keeps DDP from averaging the gradients of this call."""
        self._is_joint, self._wrapper.require_backward_grad_sync = True, False

    def begin_backward(self) -> None:
        if self._task != (task := current_graph_task()):
            self._task, self._means = task, {}
            Variable._execution_engine.queue_callback(self._end_backward)

    def note_means(self, gradients: Sequence[Tensor]) -> None:
        self._means |= {
            StorageWeakRef(x.untyped_storage()): x._version for x in gradients
        }

    def _end_backward(self) -> None:
        """Autograd takes a lone gradient as it is, and adds any other to it."""
        means, self._means, self._task = self._means, {}, -1
        weights = [x for x in self._wrapper.parameters() if x.requires_grad]
        are_own = [
            x.grad is not None
            and means.get(StorageWeakRef(x.grad.untyped_storage()))
            != x.grad._version
            for x in weights
        ]
        if not self.peers.agree("the end of a backward pass", are_own)[0]:
            self.peers.add_up(
                counts := torch.tensor(are_own, dtype=torch.int32, device="cpu")
            )
            are_own = counts.bool().tolist()
        rest = [x for x, is_own in zip(weights, are_own, strict=True) if is_own]
        with torch.no_grad():
            self._average(rest)
        # DDP alone is faster if most gradients travel twice.
        is_wasteful = 2 * sum(x.nbytes for x in rest) > sum(
            x.nbytes for x in weights
        )
        self._has_given_up |= is_wasteful and not self._options.has_plan

    def _average(self, weights: Sequence[Tensor]) -> None:
        bucket: list[Tensor] = []
        for i, weight in enumerate(weights):
            if weight.grad is None:
                weight.grad = torch.zeros_like(weight)
            bucket.append(weight.grad)
            if (
                i + 1 == len(weights)
                or sum(x.nbytes for x in bucket) >= _BUCKET_BYTES
            ):
                self.peers.add_up(
                    joined := torch.cat([x.flatten() for x in bucket])
                )
                parts = joined.div_(self.peers.size).split(
                    [x.numel() for x in bucket]
                )
                for each, part in zip(bucket, parts, strict=True):
                    each.copy_(part.view(each.shape))
                bucket = []


class _JointExecution(Execution):
    """Is a plain execution until `join` gives it a joint function."""

    def __init__(
        self, replicas: Replicas, variant: Variant, *more: Any
    ) -> None:
        super().__init__(variant, *more)
        self._replicas, self._is_joint = replicas, False

    def join(self, library: Library, seed: int) -> None:
        self._own = self._library, self.seed
        self._library, self.seed, self._is_joint = library, seed, True

    def is_served_by(
        self, joint: Library, wanted: frozenset[int], compares: bool
    ) -> bool:
        """Tries a new joint function beside each process's own one."""
        recording, peers = self.recording, self._replicas.peers
        # An output that no input reaches has no row for each process.
        forms = {
            output_name(i): (1, *x.shape)
            for i, x in enumerate(recording.outputs)
        }
        if (
            not peers.agree(
                "a trial",
                has_rows := all(
                    forms[k] == x for k, x in joint.outputs.items()
                ),
            )[0]
            or not has_rows
        ):
            return False
        # The two functions draw other masks.
        if not compares or self.variant.graph.draws:
            return True
        results = []
        given = dict(zip(recording.operand_names, self.operands, strict=True))
        for library in (
            self.variant.library_for(self.variant.expect(wanted)),
            joint,
        ):
            try:
                outputs, blocks = self._run_forward(library, self.operands)
                is_kept = True
            except BrokenAssumptionError:
                is_kept = False
            if not peers.agree("a trial", is_kept)[0] or not is_kept:
                return True
            incoming = {
                k: pattern("normal", outputs[k])
                for k in map(output_name, wanted)
            }
            gradients = library.backward(blocks, given, incoming, self.seed)
            results.append((outputs, gradients))
        for name in sorted(
            results[0][1].keys()
            & recording.operand_names[recording.first_slot :]
        ):
            peers.add_up(results[0][1][name])
        is_exact = self.variant.graph.flags["precision"] == "fp32"
        for own, found in zip(*results, strict=True):
            names = [
                k
                for k, x in own.items()
                if x.is_floating_point() and x.isfinite().all()
            ]
            error = (
                sum(
                    norm(own[k].flatten() - found[k].flatten()) ** 2
                    for k in names
                )
                ** 0.5
            )
            size = sum(norm(own[k]) ** 2 for k in names) ** 0.5
            if not error <= size * (
                _TOLERANCE if is_exact else _TOLERANCE_OF_HALVES
            ):
                return False
        return True

    def forward(self) -> tuple[list[Tensor], list[Tensor]]:
        if self._is_joint:
            results = None
            with contextlib.suppress(BrokenAssumptionError):
                results = super().forward()
            may_break = self.variant.graph.has_assumptions
            if (
                not may_break
                or self._replicas.peers.agree("a branch", bool(results))[0]
            ) and results:
                self._replicas.take_over()
                return results
            (self._library, self.seed), self._is_joint = self._own, False
        return super().forward()

    def _library_for_backward(
        self, wanted: frozenset[int], blocks: Sequence[Tensor]
    ) -> Library:
        if not self._is_joint:
            return super()._library_for_backward(wanted, blocks)
        replicas = self._replicas
        is_intact = not self._is_used_up and self._library.has_saved_in(blocks)
        # The script wants this process's own gradients of `torch.autograd.grad`.
        is_plain = is_plain_backward()
        opinion = self.variant.graph.digest, sorted(wanted), is_intact, is_plain
        is_agreed = replicas.peers.agree("a backward pass", opinion)[0]
        library = (
            replicas.library_for(self, wanted)
            if is_agreed and is_plain
            else None
        )
        self._gives_means = library is not None
        if not library and self.variant.graph.draws:
            raise InputError(
                "this backward pass needs each process's own gradients, but "
                "the processes have drawn their dropout masks together; "
                "compile the module before DistributedDataParallel wraps it"
            )
        own = super()._library_for_backward(wanted, blocks)
        return library or own

    def backward(
        self, saved: Sequence[Tensor], incoming: Sequence[Tensor | None]
    ) -> Gradients:
        if not self._is_joint:
            return super().backward(saved, incoming)
        self._replicas.begin_backward()
        self._gives_means = False
        gradients = super().backward(saved, incoming)
        if self._gives_means:
            found = zip(self.variant.trained, gradients, strict=True)
            sums = [
                x
                for i, x in found
                if x is not None and i >= self.recording.first_slot
            ]
            for each in sums:
                each.div_(self._replicas.peers.size)
            self._replicas.note_means(sums)
        return gradients

    def differentiate_eagerly(
        self, incoming: Sequence[Tensor | None]
    ) -> Gradients:
        gradients = super().differentiate_eagerly(incoming)
        if self._is_joint:
            replicas = self._replicas
            replicas.begin_backward()
            # A later pass may reach the weights through these gradients alone.
            for each in gradients:
                if each is not None and each.requires_grad:
                    each.register_hook(lambda _: replicas.begin_backward())
        return gradients
