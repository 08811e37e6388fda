# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""`partita-torch train`: chooses defaults, and hands over to `partita train`."""

import argparse
import json
import os
import re
import shlex
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, NoReturn

import numpy as np

from .. import copies, driver
from ..errors import InputError, NotPackable
from ..models import pretrained
from ..options import TrainOptions
from ..privacy import close_inputs, refuse_foreign_run
from ..status import read_record
from ..targets import FORESEEN, attention_options, find_gpus, gpu_options
from ..text.data_folder import list_images
from . import own_data, preparation, train_request
from .project import Project, is_prepared
from .train_help import RATES
from .train_request import TrainRequest

# Rows have these lengths, unless a sample is longer.
_PACKED_LENGTH, _PADDED_LENGTH = 1024, 128
# A chat gets so many tokens beside those of its images.
_BESIDE_IMAGES = 256
_BATCH = 8


def run(argv: Sequence[str]) -> NoReturn:
    request = train_request.parse(argv)
    rank, size = driver.find_copies()
    if size > 1 and not request.given.hosts:
        same = copies.texts_of(
            {**vars(request.own), **request.given.flags, "passed": ""}
        )
        copies.run_once(["train", *argv], same, request.given)
    if rank:
        copies.refuse_hosts(rank, size)
    with copies.working():
        _train(request)


def _train(request: TrainRequest) -> NoReturn:
    own, given = request.own, request.given
    config = {"config": own.config} if own.config else {}
    try:
        held_out = (
            ["--eval-data=."] if own.eval_data or own.validation_split else []
        )
        # Options such as --beta1 are checked against the default optimizer.
        usual = given.left_open({"optimizer": "adamw"})
        gpus = find_gpus(given, takes_all=True)
        devices = gpu_options(given, gpus.capabilities)
        driver.check_words(
            ["--data=.", *held_out, *request.words], config | usual | devices
        )
    except InputError as error:
        request.parser.error(str(error))
    if gpus.refusal:
        raise InputError(gpus.refusal)
    copies.require_safe_network(given | devices)
    for line in () if given.quiet else gpus.describe():
        print(line)
    has_data = not (given.own_data and given.hosts)
    for file in (*own.data, *(own.eval_data or ())):
        if has_data and not file.exists():
            raise InputError(
                f"'{file}' does not exist; expected a file of samples or a folder"
            )
    name = re.sub(r"[^\w.-]", "_", Path(os.path.abspath(own.model)).name)
    directory = Path(given.run_dir or f"{name}.run")
    if not given.run_dir:
        refuse_foreign_run(
            directory,
            f"give another --run-dir, or --run-dir '{directory}' if you trust "
            "that account",
        )
    close_inputs(directory)
    defaults = _complete(request, has_data)
    checkpoints = Path(given.checkpoint or directory / "checkpoints")
    indices = sorted(checkpoints.glob("step-*/index.json"))
    resumed = indices[-1] if indices and not given.restart else None
    usual_length = defaults.get("sequence_length")
    project = Project(
        own,
        directory / "inputs",
        name,
        resumes=bool(resumed),
        # Arrays that are prepared already have their length.
        chooses_length=bool(usual_length) and not is_prepared(own.eval_data or []),
        takes_two_shapes=not (given.mixes_replicas or given.needs_one_shape),
    )
    before = dict(vars(own))

    def prepare() -> tuple[list[str], dict[str, Any]]:
        at_sites = (
            [] if has_data else own_data.words_for(own, directory, bool(resumed))
        )
        words, facts = project.prepare(has_data)
        return [*words, *at_sites], facts

    try:
        words, facts = prepare()
    except NotPackable as error:
        if "pack_samples" not in defaults or project.has_preferences:
            raise
        print(f"note: the samples are not packed, because {error}")
        own.pack_samples = defaults["pack_samples"] = False
        words, facts = prepare()
    for key in "sequence_length", "target_length", "vocab_size":
        if vars(own)[key] != before[key]:
            defaults[key] = vars(own)[key]
    batch = _BATCH
    if usual_length and own.pack_samples:
        # Longer rows hold more samples, and an epoch must not lose its steps.
        doublings = (own.sequence_length // usual_length).bit_length() - 1
        batch = max(1, _BATCH >> doublings)
    chosen = usual | _training_defaults(given, facts, batch, resumed) | devices
    chosen |= attention_options({**chosen, **given.flags})
    if own.no_dropout and project.has_preferences:
        defaults["no_dropout"] = True
    print("defaults ", _spell(defaults | chosen))
    if not has_data and own.rehearse is not False:
        print(
            "note: nothing is rehearsed, because the samples are at the sites"
        )
        own.rehearse = False
    if not resumed:
        model, data = Path(words[0]), Path(words[1].removeprefix("--data="))
        # Of two shapes, the long one is rehearsed.
        if any(word.startswith("--entry=") for word in words):
            data /= name
        _check_step(own, model, data, given.with_defaults(**chosen))
    driver.become_training(
        [*words, f"--run-dir={directory}", *request.words],
        config | chosen,
        copies.environment() | FORESEEN,
    )


def _check_step(
    own: argparse.Namespace, model: Path, data: Path, options: TrainOptions
) -> None:
    """Stops a new run whose graph is not that of the model."""
    import onnx

    entries = onnx.load(model, load_external_data=False).metadata_props
    for entry in () if own.no_strict else entries:
        if entry.key == "partita.omissions":
            first = json.loads(entry.value)[0]
            raise InputError(f"{first}; --no-strict trains all the same")
    if own.rehearse is not False:
        from ..rehearsal.pretrained import rehearse_pretrained

        loss, batch = options.loss or "", options.batch
        assert isinstance(loss, str) and batch is not None
        print(rehearse_pretrained(own, model, data, loss, batch, options.cache_dir))


def _complete(request: TrainRequest, has_data: bool) -> dict[str, Any]:
    """Fills in the defaults of export and tokenize, and returns them."""
    own = request.own
    config = pretrained.find_config(own.model)
    defaults: dict[str, Any] = {}
    task = own.task or pretrained.task_of(config)
    has_tower = task == "causal-lm" and hasattr(config, "vision_config")
    own.preferences |= request.given.loss == "dpo"
    own.seed = request.given.seed or 0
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


def _training_defaults(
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


def _spell(flags: Mapping[str, Any]) -> str:
    words = []
    for key, value in flags.items():
        flag = ("--no-" if value is False else "--") + key.replace("_", "-")
        words += [flag] if isinstance(value, bool) else [flag, str(value)]
    return shlex.join(words)
