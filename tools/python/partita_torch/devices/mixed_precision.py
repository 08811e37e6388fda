# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Notes the autocast of a script, and stands in for a GPU's on the host."""

import contextlib
from collections.abc import Iterator
from typing import Any
from unittest import mock

import torch

from ..errors import InputError


def active_autocast(device_type: str) -> torch.dtype | None:
    is_on = torch.is_autocast_enabled(device_type)
    return torch.get_autocast_dtype(device_type) if is_on else None


@contextlib.contextmanager
def noting_autocast(types: set[torch.dtype]) -> Iterator[None]:
    """Adds the type of each region that a trace in the block enters."""
    enter = torch.autocast.__enter__

    def note(region: Any) -> Any:
        if region._enabled and torch.compiler.is_exporting():
            types.add(region.fast_dtype)
        return enter(region)

    with mock.patch.object(torch.autocast, "__enter__", note):
        yield


@contextlib.contextmanager
def gpu_autocast_on_host() -> Iterator[None]:
    """Lets the GPU's regions mix types on the host too, but round nothing.

    The run's precision does the rounding. So the CPU's autocast follows the
    GPU's, with fp32 as its type, and leaves a step in fp32 as it is.
    """
    autocast = torch.autocast
    create, enter = autocast.__init__, autocast.__enter__
    leave = autocast.__exit__

    def follow() -> None:
        torch.set_autocast_enabled("cpu", torch.is_autocast_enabled("cuda"))
        torch.set_autocast_dtype("cpu", torch.float32)

    def create_for_gpu(
        region: Any, device_type: str, *args: Any, **more: Any
    ) -> None:
        # A step that asks its tensors for their device now hears "cpu".
        meant = "cuda" if device_type == "cpu" else device_type
        create(region, meant, *args, **more)

    def enter_both(region: Any) -> Any:
        result = enter(region)
        follow()
        return result

    def leave_both(region: Any, *error: Any) -> Any:
        result = leave(region, *error)
        follow()
        return result

    was_on = torch.is_autocast_enabled("cpu")
    dtype = torch.get_autocast_dtype("cpu")
    try:
        with mock.patch.multiple(
            autocast,
            __init__=create_for_gpu,
            __enter__=enter_both,
            __exit__=leave_both,
        ):
            follow()
            yield
    finally:
        torch.set_autocast_enabled("cpu", was_on)
        torch.set_autocast_dtype("cpu", dtype)


@contextlib.contextmanager
def refusing_loss_scaling() -> Iterator[None]:
    """No one would unscale the gradients of a loss that the step has scaled."""

    def scale(scaler: torch.GradScaler, outputs: Any) -> Any:
        if scaler.is_enabled():
            raise InputError(
                "the step scales its loss with a GradScaler; return the plain "
                'loss and pass precision="fp16", which scales it in the run'
            )
        return outputs

    with mock.patch.object(torch.GradScaler, "scale", scale):
        yield
