# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Pairs the 16-bit values of --precision with PyTorch's types."""

import torch

HALF_TYPES = {"bf16": torch.bfloat16, "fp16": torch.float16}
HALF_NAMES = {each: name for name, each in HALF_TYPES.items()}
