# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""PyTorch's Muon without its rounding to bf16, and for filters and experts too."""

from unittest import mock

import torch


class ExactMuon(torch.optim.Muon):
    def __init__(self, tensors, *args, stacked=False, **kwargs):
        self.tensors, self.stacked = list(tensors), stacked
        super().__init__(
            self.matrices(x.data for x in self.tensors), *args, **kwargs
        )

    def matrices(self, tensors):
        stacks = (x if self.stacked else x.flatten(1)[None] for x in tensors)
        return [matrix for stack in stacks for matrix in stack]

    def step(self):
        if any(each.grad is None for each in self.tensors):
            return
        gradients = self.matrices(each.grad for each in self.tensors)
        for matrix, gradient in zip(
            self.param_groups[0]["params"], gradients, strict=True
        ):
            matrix.grad = gradient
        with mock.patch("torch.bfloat16", gradient.dtype):
            super().step()
