# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Traces `module.to(...)` and its kin, such as `float()`, inside a step.

PyTorch converts a parameter by swapping its contents, which fails for the
tracer's tensors. Losses do that to a criterion that they have just made.
"""

import contextlib
from collections.abc import Callable
from typing import Any
from unittest import mock

import torch
from torch import nn

from ...errors import InputError
from ..source_lines import at_caller


def plain_moves(root: nn.Module) -> contextlib.AbstractContextManager[object]:
    """Converts parameters as PyTorch converts buffers: by replacing them."""
    plain = nn.Module._apply

    def apply(
        module: nn.Module,
        fn: Callable[[torch.Tensor], torch.Tensor],
        recurse: bool = True,
    ) -> Any:
        parameters = module._parameters
        with mock.patch.dict(parameters, clear=True):
            plain(module, fn, recurse)
        for name, old in list(parameters.items()):
            new = None if old is None else fn(old)
            if new is None or (new.dtype, new.device) == (
                old.dtype,
                old.device,
            ):
                continue
            if any(old is each for each in root.parameters()):
                raise InputError(
                    f"the step converts the parameter '{name}' of "
                    f"{module._get_name()} to {new.dtype} on {new.device}"
                    f"{at_caller()}; convert the module once, before the step"
                )
            parameters[name] = new
        return module

    return mock.patch.object(nn.Module, "_apply", apply)
