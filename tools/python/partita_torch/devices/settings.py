# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Changes PyTorch's global settings, so that a GPU's step runs on the host."""

import contextlib
import sys
from collections.abc import Callable, Iterator
from typing import Any
from unittest import mock

import torch

# A setting of "none" inherits from those that come before it here.
_PRECISIONS = (
    ("generic", "all"),
    *(
        (backend, operator)
        for backend in ("cuda", "mkldnn")
        for operator in ("all", "conv", "rnn", "matmul")
    ),
)


def allows_tf32() -> bool:
    """Only matmuls count, since cuDNN allows TF32 without being asked."""
    return bool(torch.backends.cuda.matmul.fp32_precision == "tf32")


@contextlib.contextmanager
def plain_fp32() -> Iterator[None]:
    """The trace and the rehearsal take the step without rounding.

    torch.export also fails if cuDNN's old and new flags disagree.
    """
    # Older versions of PyTorch tell only the inherited value.
    has_raw = hasattr(torch.backends, "_get_fp32_precision_state")
    raw = {"raw": True} if has_raw else {}
    core = torch._C
    old_flags: list[tuple[Callable[[], Any], Callable[[Any], Any], Any]] = [
        (
            core._get_float32_matmul_precision,
            core._set_float32_matmul_precision,
            "highest",
        ),
        (core._get_cudnn_allow_tf32, core._set_cudnn_allow_tf32, True),
    ]
    with contextlib.ExitStack() as undo:
        for key in reversed(_PRECISIONS):
            value = core._get_fp32_precision_getter(*key, **raw)
            undo.callback(core._set_fp32_precision_setter, *key, value, **raw)
        for read, write, _ in old_flags:
            with contextlib.suppress(RuntimeError):
                undo.callback(write, read())
        for key in _PRECISIONS:
            core._set_fp32_precision_setter(*key, "none")
        for _, write, default in old_flags:
            write(default)
        yield


@contextlib.contextmanager
def capturable_on_host() -> Iterator[None]:
    """Lets optimizers with capturable=True step, with their groups unchanged."""
    name = "_get_capturable_supported_devices"
    with contextlib.ExitStack() as undo:
        for key, source in list(sys.modules.items()):
            if key.startswith("torch.optim.") and name in vars(source):
                undo.enter_context(
                    mock.patch.object(source, name, lambda **_: ["cpu"])
                )
        yield
