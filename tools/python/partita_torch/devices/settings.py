# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Changes PyTorch's global settings, so that a GPU's step runs on the host."""

import contextlib
import sys
from collections.abc import Iterator
from unittest import mock

import torch


def allows_tf32() -> bool:
    """Only matmuls count, since cuDNN allows TF32 without being asked."""
    return bool(torch.backends.cuda.matmul.fp32_precision == "tf32")


@contextlib.contextmanager
def plain_fp32() -> Iterator[None]:
    """The trace and the rehearsal take the step without rounding.

    torch.export also fails if cuDNN's old and new flags disagree.
    """
    backends = torch.backends
    cudnn, onednn = backends.cudnn, backends.mkldnn
    # With "none", each of these inherits from one that comes before it.
    owners = [backends, cudnn, cudnn.conv, cudnn.rnn, backends.cuda.matmul]
    owners += onednn, onednn.conv, onednn.rnn, onednn.matmul
    saved = [each.fp32_precision for each in owners]
    # The old flags cannot be read once the new ones contradict them.
    matmul_precision, cudnn_tf32 = "highest", True
    with contextlib.suppress(RuntimeError):
        matmul_precision = torch.get_float32_matmul_precision()
    with contextlib.suppress(RuntimeError):
        cudnn_tf32 = cudnn.allow_tf32

    def apply(matmul: str, convolutions: bool, values: list[str]) -> None:
        torch.set_float32_matmul_precision(matmul)
        cudnn.allow_tf32 = convolutions
        for owner, value in zip(owners, values, strict=True):
            owner.fp32_precision = "none"
            if owner.fp32_precision != value:
                owner.fp32_precision = value

    # These are PyTorch's defaults, of which TF32 reaches only a GPU.
    plain = ["tf32" if x in (cudnn.conv, cudnn.rnn) else "none" for x in owners]
    if saved == plain:
        yield
        return
    try:
        apply("highest", True, plain)
        yield
    finally:
        apply(matmul_precision, cudnn_tf32, saved)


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
