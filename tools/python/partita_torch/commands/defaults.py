# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""The defaults of fine-tuning, which `partita-torch train` and `plan` share."""

import argparse
import shlex
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import numpy as np

from ..models import pretrained
from ..options import TrainOptions
from ..status import read_record
from ..text.data_folder import list_images
from . import preparation
from .project import is_prepared
from .train_help import RATES

# Rows have these lengths, unless a sample is longer.
_PACKED_LENGTH, _PADDED_LENGTH = 1024, 128
# A chat gets so many tokens beside those of its images.
_BESIDE_IMAGES = 256
BATCH = 8
OPTIMIZER = {"optimizer": "adamw"}


def complete_shapes(
    own: argparse.Namespace, given: TrainOptions, has_data: bool
) -> dict[str, Any]:
    """Fills in the defaults of export and tokenize, and returns them."""
    config = pretrained.find_config(own.model)
    defaults: dict[str, Any] = {}
    task = own.task or pretrained.task_of(config)
    has_tower = task == "causal-lm" and hasattr(config, "vision_config")
    own.preferences |= given.loss == "dpo"
    own.seed = given.seed or 0
    if is_prepared(own.data):
        own.pack_samples = bool(own.pack_samples) or any(
            own.data[0].rglob("sample_lengths.npy")
        )
        own.sequence_length = own.sequence_length or _length_of_arrays(
            own.data[0]
        )
        if has_tower and (
            images := next(own.data[0].rglob("images.npy"), None)
        ):
            own.max_images = np.load(images, mmap_mode="r").shape[1]
        return defaults
    if has_data and has_tower and not own.max_images and not own.task:
        held_out = (
            [] if is_prepared(own.eval_data or []) else own.eval_data or []
        )
        if most := max(
            map(len, list_images(own, [*own.data, *held_out])), default=0
        ):
            own.max_images = defaults["max_images"] = most
    if vision := preparation.load_vision(own):
        own.pack_samples = False
        if not own.sequence_length:
            length = vision.count * len(vision.tokens) + _BESIDE_IMAGES
            own.sequence_length = defaults["sequence_length"] = (
                -(-length // 64) * 64
            )
    if (
        own.label_column
        and not own.task
        and not (task or "").endswith("classification")
    ):
        task = defaults["task"] = "text-classification"
    if own.pack_samples is None:
        defaults["pack_samples"] = task == "causal-lm" and not own.pack
    if own.sequence_length is None:
        is_full = own.pack or own.pack_samples or defaults.get("pack_samples")
        length = _PACKED_LENGTH if is_full else _PADDED_LENGTH
        text = config and config.get_text_config()
        defaults["sequence_length"] = min(
            length, getattr(text, "max_position_embeddings", None) or length
        )
    vars(own).update(defaults)
    return defaults


def _length_of_arrays(folder: Path) -> int:
    tokens = next(folder.rglob("input_ids.npy"), None)
    shape = list(np.load(tokens, mmap_mode="r").shape) if tokens else []
    return int(shape[1]) if len(shape) == 2 else _PADDED_LENGTH


def _began_unclipped(index: Path) -> bool:
    settings = read_record(index).get("identity", {}).get("settings", {})
    return "--clip-norm" not in settings


def training_defaults(
    given: TrainOptions,
    facts: Mapping[str, Any],
    batch: int,
    resumed: Path | None,
) -> dict[str, Any]:
    """`resumed` is the index of the checkpoint that the run goes on from."""
    is_dpo = (given.loss or facts["loss"].get("loss")) == "dpo"
    chosen = {
        "lr": RATES["dpo" if is_dpo else "sft"][bool(given.lora)],
        "clip_norm": 1,
        "batch": min(batch, facts.get("rows", batch)),
    }
    if not given.loss:
        chosen |= facts["loss"]
    # Earlier releases did not clip under any --sync, and such a run goes on so.
    is_unclipped = given.sync and resumed and _began_unclipped(resumed)
    if given.mixes_replicas or is_unclipped:
        del chosen["clip_norm"]
    return given.left_open(chosen)


def spell(flags: Mapping[str, Any]) -> str:
    words = []
    for key, value in flags.items():
        flag = ("--no-" if value is False else "--") + key.replace("_", "-")
        words += [flag] if isinstance(value, bool) else [flag, str(value)]
    return shlex.join(words)
