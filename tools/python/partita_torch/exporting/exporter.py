# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Exports a torch.nn.Module to ONNX with nothing lost for training."""

import functools
import os
from collections.abc import Mapping, Sequence
from pathlib import Path

import torch

from ..errors import InputError
from ..rehearsal.examples import rehearse_example
from ..staging import staged
from .interface import example_arguments, named_outputs
from .modes import enter_training
from .stored_state import leave_in_files, save
from .tracing import Tracer, traceable
from .translation import translate


def export(
    module: torch.nn.Module,
    inputs: torch.Tensor | Sequence[torch.Tensor] | Mapping[str, torch.Tensor],
    path: str | os.PathLike[str],
    *,
    input_names: Sequence[str] | None = None,
    output_names: Sequence[str] | None = None,
    dropout: bool = True,
    dynamic_batch: bool = True,
    keep_modes: bool = False,
    strict: bool = False,
    rehearse: bool = False,
    metadata: Mapping[str, str] | None = None,
    stored: Mapping[str, tuple[str, ...]] | None = None,
) -> None:
    """Writes `module` to `path`, and its weights to `path` + ".data".

    Args:
        module: Left unchanged. Parameters keep their state_dict names.
        inputs: An example batch, as positional or keyword arguments of
            `forward`. The first dimension of each tensor is the batch.
        path: The ONNX file.
        input_names: Default: the names of `forward`'s arguments.
        output_names: Names for the tensors that `forward` returns or, if it
            returns a mapping, the keys to export. Default: "logits" for one
            tensor or a mapping with that key, otherwise every tensor.
            An output that is called like an input gets the suffix "_output".
        dropout: False switches off dropout, stochastic depth and all other
            random draws that the module makes only in training.
        dynamic_batch: False fixes the batch size at the example's.
        keep_modes: True skips `module.train()`, so that submodules in eval
            mode, such as a frozen batch norm, stay so.
        strict: True refuses what a graph cannot keep, such as NumPy's draws or
            a gradient hook. Otherwise that is a warning.
        rehearse: True compares two steps of a compiled program on `inputs`
            with eager PyTorch, and writes nothing if they differ.
        metadata: Further entries of the ONNX model's metadata.
        stored: For parameters that stay in the safetensors files of the folder
            that `metadata` names, the file and the key. They become inputs. A
            third entry names a folder beside `path` that has the file instead.

    Raises:
        InputError: The module cannot be exported with these inputs.
    """
    path = Path(path)
    if path.is_dir():
        raise InputError(f"{path} is a folder; try {path / 'model.onnx'}")
    select = functools.partial(named_outputs, names=output_names)
    with staged(path.parent) as scratch:
        with traceable(module):
            if not keep_modes:
                enter_training(module)
            args, kwargs = example_arguments(module, inputs, dynamic_batch)
            tracer = Tracer(module, args, kwargs, select, dynamic_batch, {})
            result = translate(tracer, input_names or [], dropout=dropout)
            result.report(strict=strict)
            result.model.metadata_props.update(metadata or {})
            if stored:
                leave_in_files(result.model, stored)
            save(result.model, scratch / path.name)
        if rehearse:
            file = scratch / path.name
            rehearse_example(file, module, inputs, select, keep_modes)
