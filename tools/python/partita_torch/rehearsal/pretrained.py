# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Rehearses the export of a pretrained model, for `partita-torch train`."""

import argparse
import contextlib
from pathlib import Path

import numpy as np
import onnx_ir as ir
import torch

from ..digests import digest_of
from ..exporting.interface import named_outputs
from ..models.pretrained import load_pretrained
from .eager import EagerStep
from .outcome import Tensors
from .passes import Pass
from .procedure import Rehearsal

# A model that takes these is exported for one sample.
_WITH_IMAGES = "input_ids", "attention_mask", "images"


def _open_arrays(folder: Path, names: list[str]) -> dict[str, np.ndarray]:
    """Returns the tokens and labels of a data folder, if it is a plain one."""
    for place in folder / "train", folder:
        files = {name: place / f"{name}.npy" for name in (*names, "labels")}
        if "input_ids" in names and all(files[x].is_file() for x in names):
            return {
                name: np.load(file, mmap_mode="r")
                for name, file in files.items()
                if file.is_file()
            }
    return {}


def _as_input(name: str, rows: np.ndarray) -> torch.Tensor:
    tensor = torch.from_numpy(rows)
    return tensor / 255 if name == "images" else tensor.long()


def _made_up(name: str, shape: list[int], number: int) -> torch.Tensor:
    random = torch.Generator().manual_seed(number)
    if name == "pixel_values":
        return torch.randn(shape, generator=random)
    if name.endswith("input_ids"):
        # Every vocabulary has these tokens, and its padding is seldom among them.
        return torch.randint(4, 16, shape, generator=random)
    if name == "position_ids":
        return torch.arange(shape[0])
    return torch.full(shape, shape[0] if name == "sample_lengths" else 1)


def rehearse_pretrained(
    flags: argparse.Namespace,
    file: Path,
    data: Path,
    loss: str,
    batch: int,
    cache: object,
) -> str:
    """`flags` are those that `file` was exported with. Returns a line to print."""
    shapes = {
        str(each.name): [int(str(size)) for size in each.shape[1:]]
        for each in ir.load(file).graph.inputs
        if each.shape
        and (not each.shape.is_static() or each.name in _WITH_IMAGES)
    }
    arrays = _open_arrays(data, list(shapes))

    def samples(numbers: range) -> Tensors:
        return {
            name: _as_input(name, x.take(numbers, 0, mode="wrap"))
            for name, x in arrays.items()
        } or {
            name: torch.stack([_made_up(name, shape, i) for i in numbers])
            for name, shape in shapes.items()
        }

    def load() -> EagerStep:
        keys = "task", "num_labels", "seed", "vocab_size"
        module = load_pretrained(
            flags.model, **{k: vars(flags)[k] for k in keys}
        )
        if flags.max_images:
            from ..models.vision import Vision

            vision = Vision(
                flags.model, module.config, flags.max_images, flags.image_size
            )
            undo.enter_context(vision.taking_images(module, flags.train_vision))
        if flags.pack_samples:
            from ..exporting.libraries.packed_model import packed

            undo.enter_context(packed(module, 1, *shapes["input_ids"]))

        def outputs(rows: Tensors) -> Tensors:
            if "pixel_values" in shapes:
                return named_outputs(module(rows["pixel_values"]), None)
            return named_outputs(module(**{x: rows[x] for x in shapes}), None)

        return EagerStep(module.train(), outputs)

    # Preferences are made of the same logarithms as the loss of next tokens.
    loss = {"dpo": "causal_lm"}.get(loss, loss)
    # One packed row has several samples already.
    batch = 1 if flags.pack_samples else batch
    # The folder's name is a digest of the checkpoint and the flags.
    earlier = Pass(
        cache, file.parent.name, digest_of([file.read_bytes(), loss])
    )
    override = "Pass --no-rehearse to train all the same."
    with contextlib.ExitStack() as undo:
        return Rehearsal(file, loss, batch, samples, load, override).run(
            earlier
        )
