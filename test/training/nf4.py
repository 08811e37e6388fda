# ===- nf4 - weights as bitsandbytes decodes them --------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""The reference for --frozen-type nf4."""

from unittest import mock

import torch


def through_nf4(weight, scale_type=torch.float32):
    """Quantises an [out, in] matrix and decodes it again."""
    # bitsandbytes would look for kernels on the Hub, and compile others.
    with mock.patch("huggingface_hub.constants.HF_HUB_OFFLINE", True):
        from bitsandbytes import functional

    with torch.compiler.set_stance("force_eager"):
        # As one row, since its CPU kernel expects whole blocks in each.
        row = weight.float().reshape(1, -1)
        codes, state = functional.quantize_4bit(
            row, blocksize=64, quant_type="nf4"
        )
        state.absmax = state.absmax.to(scale_type).float()
        decoded = functional.dequantize_4bit(codes, state)
    return decoded.view(weight.shape).to(weight)
