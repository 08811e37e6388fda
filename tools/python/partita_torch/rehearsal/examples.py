# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Rehearses a plain export on its example inputs."""

from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

import onnx_ir as ir
import torch

from ..exporting.pipeline.modes import enter_training
from ..exporting.snapshot import untouched
from .eager import EagerStep
from .outcome import Tensors
from .procedure import Rehearsal


def rehearse_example(
    file: Path,
    module: torch.nn.Module,
    inputs: Any,
    select: Callable[[object], Tensors],
    keep_modes: bool,
) -> None:
    """The arguments are those of `export`, which has written `file`."""
    by_keyword = isinstance(inputs, Mapping)
    values = inputs if isinstance(inputs, Sequence) else [inputs]
    values = list(inputs.values()) if by_keyword else values
    names = (str(x.name) for x in ir.load(file, "protobuf").graph.inputs)
    examples, size = dict(zip(names, values, strict=False)), len(values[0])

    def samples(numbers: range) -> Tensors:
        # Each batch has the samples in another order.
        rows = [(i + numbers.start // size) % size for i in numbers]
        return {name: each.detach()[rows] for name, each in examples.items()}

    def outputs(batch: Tensors) -> Tensors:
        if by_keyword:
            return select(
                module(**dict(zip(inputs, batch.values(), strict=True)))
            )
        return select(module(*batch.values()))

    with untouched(module):
        if not keep_modes:
            enter_training(module)
        eager = EagerStep(module, outputs)
        override = "Leave out rehearse=True to export it all the same."
        print(Rehearsal(file, "", size, samples, lambda: eager, override).run())
