# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Exports a torch.nn.Module to ONNX with nothing lost for training."""

import contextlib
import functools
import os
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

import onnx
import torch

from .devices.choice import refuse_float64
from .devices.host import on_host
from .errors import InputError
from .exporting.interface import (
    example_arguments,
    example_tensors,
    named_outputs,
)
from .exporting.onnx.stored_state import (
    leave_in_files,
    leave_out_unknown,
    save,
)
from .exporting.pipeline.modes import enter_training
from .exporting.pipeline.tracer import Tracer, traceable
from .exporting.pipeline.translation import (
    Translation,
    insist_on_batch,
    translate,
)
from .exporting.placeholders import (
    following_placeholders,
    lacks_values,
    require_weights,
    with_placeholders,
)
from .rehearsal.examples import rehearse_example
from .staging import is_stream, staged


def export(
    module: torch.nn.Module,
    inputs: torch.Tensor | Sequence[torch.Tensor] | Mapping[str, torch.Tensor],
    path: str | os.PathLike[str],
    *,
    input_names: Sequence[str] | None = None,
    output_names: Sequence[str] | None = None,
    dropout: bool = True,
    dynamic_batch: bool | None = None,
    keep_modes: bool = False,
    strict: bool = True,
    precision: str | None = None,
    rehearse: bool = False,
    repeat_blocks: bool = False,
    metadata: Mapping[str, str] | None = None,
    stored: Mapping[str, tuple[str, ...]] | None = None,
) -> None:
    """Writes `module` to `path`, and its weights to `path` + ".data".

    Args:
        module: Left unchanged. Parameters keep their state_dict names. Of
            tensors on the meta device, only shapes and types are written.
        inputs: An example batch, as positional or keyword arguments of
            `forward`. The first dimension of each tensor is the batch; all
            others are fixed at the example's sizes.
        path: The ONNX file.
        input_names: Default: the names of `forward`'s arguments. They also
            name the .npy files in a data folder.
        output_names: Names for the tensors that `forward` returns or, if it
            returns a mapping, the keys to export. Default: "logits" for one
            tensor or a mapping with that key, otherwise every tensor, and those
            of a tuple as "output_0" and so on. An output that is called like an
            input or a tensor of the module gets the suffix "_output".
        dropout: False switches off dropout, stochastic depth and all other
            random numbers that the module draws only in training.
        dynamic_batch: False fixes the batch size at the example's, and True
            refuses a module that needs that. By default it is fixed only then,
            with a note.
        keep_modes: True skips `module.train()`, so that submodules in eval
            mode, such as a frozen batch norm, stay so. Otherwise a module that
            is only partly in eval mode is refused.
        strict: False only notes what a graph cannot keep, such as NumPy's random
            numbers, a gradient hook or an eval mode that cannot be traced.
        precision: "fp32" accepts a module in float64, which Partita would
            train in float32.
        rehearse: True compares two steps of a compiled program on `inputs`
            with eager PyTorch, and writes nothing if they differ.
        repeat_blocks: True traces one block of each kind in a `ModuleList` on the
            meta device, and copies its nodes for the blocks that make the same
            calls. The graph computes the same, but its nodes have other numbers.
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
    if precision not in (None, "fp32"):
        raise InputError(
            f'precision is {precision!r}, expected "fp32"; partita train takes '
            "the others as --precision"
        )
    if not precision:
        refuse_float64(module)
    if rehearse:
        require_weights(module, "a rehearsal", "leave out rehearse=True")
        if any(map(lacks_values, example_tensors(inputs))):
            raise InputError("a rehearsal needs example inputs with values")
    select = functools.partial(named_outputs, names=output_names)

    def attempt(is_dynamic: bool) -> Translation:
        # The markers between blocks hide values, which a step may have to read.
        if repeat_blocks:
            with contextlib.suppress(InputError):
                return trace(is_dynamic, repeats_blocks=True)
        return trace(is_dynamic, repeats_blocks=False)

    def trace(is_dynamic: bool, repeats_blocks: bool) -> Translation:
        args, kwargs = example_arguments(module, inputs, is_dynamic)
        example = functools.partial(example_tensors, inputs)
        tracer = Tracer(
            *(module, args, kwargs, example, select, is_dynamic, {}),
            repeats_blocks=repeats_blocks,
        )
        return translate(tracer, input_names or [], dropout=dropout)

    roots = {"module": module, "inputs": inputs}
    with on_host(roots), _staged_model(path) as scratch:
        with with_placeholders(module), traceable(module):
            if not keep_modes:
                with following_placeholders():
                    enter_training(module)
            notes = []
            try:
                result = attempt(is_dynamic=dynamic_batch is not False)
            except InputError:
                if dynamic_batch is not None:
                    raise
                result = attempt(is_dynamic=False)
                size = len(example_tensors(inputs)[0])
                insist_on_batch(result.model, size)
                notes.append(
                    f"note: {module._get_name()} can be traced for one batch size only, so it "
                    f"is exported for the example's {size}; train with --batch {size}, or "
                    "export with an example of another size"
                )
            notes += result.check(strict=strict, evaluates=True)
            # The model itself may go to the standard output.
            for each in notes:
                print(each, file=sys.stderr)
            result.model.metadata_props.update(metadata or {})
            if stored:
                leave_in_files(result.model, stored)
            leave_out_unknown(result.model)
            save(result.model, scratch / path.name)
        if rehearse:
            file = scratch / path.name
            rehearse_example(file, module, inputs, select, keep_modes)


@contextlib.contextmanager
def _staged_model(path: Path) -> Iterator[Path]:
    """Yields a folder for the model and its data, which then go to `path`."""
    if not is_stream(path):
        with staged(path.parent) as scratch:
            yield scratch
        return
    # No file can lie beside a device or a pipe, so the model takes in its data.
    with tempfile.TemporaryDirectory(prefix="partita-") as folder:
        yield Path(folder)
        size = sum(each.stat().st_size for each in Path(folder).iterdir())
        if size > onnx.checker.MAXIMUM_PROTOBUF:
            raise InputError(
                f"{path} is a device or a pipe, which takes a model of at most "
                "2 GB; give a regular file"
            )
        model = onnx.load(Path(folder, path.name), "protobuf")
        path.write_bytes(model.SerializeToString())
