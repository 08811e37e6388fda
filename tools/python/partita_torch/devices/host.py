# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Keeps a script's objects on the host for a call, and then puts them back."""

import contextlib
import warnings
from collections.abc import Iterator, Mapping
from typing import Any

import torch

from .. import targets
from ..options import TrainOptions
from . import choice, mixed_precision, settings
from .redirect import cuda_as_cpu, is_gpu
from .transfer import Transfer


class Placement:
    """Knows where the script's tensors belong, and how the script computes."""

    def __init__(self, roots: Mapping[str, Any]) -> None:
        self._habits = choice.Habits.of(roots["module"])
        self._transfer = Transfer(roots.values())
        self._settings = contextlib.ExitStack()
        self._gpus = targets.Gpus()

    def find_gpus(self, options: TrainOptions) -> None:
        """Refuses GPUs that the run cannot use. This comes before any export."""
        self._gpus = choice.find_gpus(self._habits, options)
        for line in () if options.quiet else self._gpus.describe():
            print(line, flush=True)
        if self._gpus.is_exclusive:
            self._settings.close()
            self._enter_host()

    def choose(self, options: TrainOptions) -> tuple[dict[str, Any], list[str]]:
        """Returns further options for the run, and the lines to print.

        The step must have been traced in this block, which notes its autocast.
        """
        return choice.choose(self._habits, options, self._gpus.capabilities)

    def follows_regions(self, options: TrainOptions) -> bool:
        """True if the step's own autocast regions say where a run has 16 bits."""
        habits = self._habits
        is_chosen = habits.is_on_gpu and not options.precision
        return is_chosen and habits.has_fp32_outside_regions()

    @contextlib.contextmanager
    def on_devices(self) -> Iterator[None]:
        """Gives a callback the script's own devices and settings."""
        self._settings.close()
        try:
            with self._if_there_is_room():
                yield
        finally:
            self._enter_host()

    def _if_there_is_room(self) -> contextlib.AbstractContextManager[None]:
        """The ranks hold their memory, and a callback is not worth the run."""
        try:
            self._transfer.to_devices()
        except torch.OutOfMemoryError:
            pass
        else:
            return contextlib.nullcontext()
        self._transfer.to_host()
        warnings.warn(
            "the GPU has no room for the script's tensors beside the run, so "
            "callbacks compute on the CPU; a smaller micro_batch leaves more",
            stacklevel=1,
        )
        return cuda_as_cpu()

    def _enter_host(self) -> None:
        enter = self._settings.enter_context
        enter(settings.plain_fp32())
        enter(mixed_precision.refusing_loss_scaling())
        enter(mixed_precision.noting_autocast(self._habits.traced))
        if self._habits.is_on_gpu:
            enter(mixed_precision.gpu_autocast_on_host())
        # No tensor can be on a GPU before CUDA has started. In exclusive mode,
        # starting it only to pin a batch would take the GPU from the ranks.
        if (
            torch.cuda.is_initialized()
            or is_gpu(torch.get_default_device())
            or self._gpus.is_exclusive
        ):
            self._transfer.to_host()
            enter(cuda_as_cpu())
            enter(settings.capturable_on_host())

    def _leave_host(self) -> None:
        self._settings.close()
        self._transfer.to_devices()


@contextlib.contextmanager
def on_host(roots: Mapping[str, Any]) -> Iterator[Placement]:
    """Runs the block as if the script had no GPU, and frees that meanwhile.

    `roots` are the script's objects by name. One of them is "module".
    """
    placement = Placement(roots)
    try:
        placement._enter_host()
        yield placement
    finally:
        placement._leave_host()
