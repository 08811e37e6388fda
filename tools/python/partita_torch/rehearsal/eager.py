# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Takes the steps of a rehearsal in eager PyTorch, on copies of the tensors."""

import contextlib
import dataclasses
import math
import warnings
from collections.abc import Callable, Iterator, Sequence

import torch
from torch.nn.attention import SDPBackend, sdpa_kernel

from ..errors import summary
from ..exporting.libraries.rope_scaling import rope_scaled_by_sample
from ..exporting.snapshot import untouched
from ..exporting.tracing.writes import named_state
from .fixed_draws import fixed_draws, pattern
from .losses import Loss
from .outcome import STEPS, Outcome, SkippedError, Tensors, norm

# A larger tensor that no module owns is data, which the step does not write.
_MOST_UNOWNED = 1 << 24


@dataclasses.dataclass
class EagerStep:
    # It is in the modes of training.
    root: torch.nn.Module
    # This takes the graph's inputs by name, and returns its outputs in order.
    outputs: Callable[[Tensors], Tensors]

    def run(
        self,
        loss: Loss,
        batches: Sequence[Tensors],
        rate: float = 0,
        noise: float = 0,
    ) -> Outcome:
        """Trains on the first batches by SGD, and evaluates a further one.

        The `rate` is chosen unless it is given. The weights are first disturbed
        by a relative `noise`, which is then taken out of the result.
        """
        start = {n: x.data for n, x in named_state(self.root).items()}
        try:
            with self._on_copies():
                _disturb(dict(self.root.named_parameters()), start, noise)
                outcome = self._take_steps(loss, batches, rate)
                names = dict(self.root.named_parameters())
                _disturb({n: outcome.state[n] for n in names}, start, -noise)
                return outcome
        except SkippedError:
            raise
        except Exception as error:
            raise SkippedError(
                f"eager PyTorch fails on the first samples: {summary(error)}"
            ) from error

    def loss_of(self, loss: Loss, batch: Tensors) -> float:
        device = next(self.root.parameters()).device
        copy = {name: _widened(x).to(device) for name, x in batch.items()}
        try:
            with self._on_copies(), fixed_draws(), torch.enable_grad():
                return float(loss.compute(self.outputs(copy), copy).detach())
        except Exception as error:
            raise SkippedError(
                f"eager PyTorch fails on the shortest batch: {summary(error)}"
            ) from error

    @contextlib.contextmanager
    def _on_copies(self) -> Iterator[None]:
        with contextlib.ExitStack() as undo:
            undo.enter_context(torch.inference_mode(False))
            snapshot = undo.enter_context(untouched(self.root))
            state = set(named_state(self.root).values())
            for each in set(snapshot.tensors().values()):
                is_small = each in state or each.numel() <= _MOST_UNOWNED
                if is_small and each.is_leaf and not each.is_inference():
                    each.grad, each.data = None, _widened(each.data)
            # The GPU's fused kernels have their own dropout, and round to tf32.
            if any(each.is_cuda for each in state):
                undo.enter_context(sdpa_kernel(SDPBackend.MATH))
                undo.enter_context(torch.backends.cudnn.flags(enabled=False))
            undo.enter_context(rope_scaled_by_sample(self.root))
            undo.enter_context(warnings.catch_warnings(action="ignore"))
            yield

    def _take_steps(
        self, loss: Loss, batches: Sequence[Tensors], rate: float
    ) -> Outcome:
        outcome = Outcome(rate=rate)
        device = next(self.root.parameters()).device

        def loss_of(batch: Tensors) -> torch.Tensor:
            copy = {name: _widened(x).to(device) for name, x in batch.items()}
            value = loss.compute(self.outputs(copy), copy)
            outcome.losses.append(value.item())
            return value

        for batch in batches[:STEPS]:
            with fixed_draws(), torch.enable_grad():
                loss_of(batch).backward()
            weights = self.root.named_parameters()
            trained = {n: x for n, x in weights if x.grad is not None}
            gradients = {n: x.grad.to_dense() for n, x in trained.items()}
            outcome.gradients = outcome.gradients or gradients
            outcome.rate = outcome.rate or _small_rate(outcome, trained)
            for name, weight in trained.items():
                weight.data.sub_(gradients[name], alpha=outcome.rate)
                weight.grad = None
            del gradients
        state = named_state(self.root)
        outcome.state = {name: x.detach().clone() for name, x in state.items()}
        for batch in batches[STEPS:]:
            self.root.eval()
            # Gradients stay on, since the loss may need them.
            with fixed_draws(), torch.enable_grad():
                loss_of(batch)
        return outcome


def _widened(tensor: torch.Tensor) -> torch.Tensor:
    is_half = tensor.dtype in (torch.float16, torch.bfloat16)
    return tensor.float() if is_half else tensor.clone()


def _disturb(weights: Tensors, start: Tensors, noise: float) -> None:
    """Moves zeros too, as they may sit on a kink of the loss."""
    for name, each in weights.items() if noise else ():
        if each.is_floating_point():
            size = start[name].abs().float() + 1e-3
            each.data.add_(size * pattern("normal", each), alpha=noise)


def _small_rate(first: Outcome, weights: Tensors) -> float:
    """A step lowers the loss by about 5 %, or moves the weights by 1 %."""
    slope = math.hypot(*map(norm, first.gradients.values()))
    if not 0 < slope < math.inf or not math.isfinite(first.losses[0]):
        raise SkippedError(
            f"PyTorch's first loss is {first.losses[0]:.3g}, and its gradient "
            f"has the norm {slope:.3g}"
        )
    size = math.hypot(*map(norm, weights.values())) or 1
    by_loss = 0.05 * (abs(first.losses[0]) or 1) / slope**2
    return min(by_loss, 0.01 * size / slope)
