# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""`partita-torch train`: chooses defaults, and hands over to `partita train`."""

import argparse
import json
import os
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Any, NoReturn

from .. import copies, driver
from ..errors import InputError, NotPackable
from ..options import TrainOptions
from ..privacy import close_inputs, refuse_foreign_run
from ..targets import FORESEEN, attention_options, find_gpus, gpu_options
from . import own_data, train_request
from .defaults import (
    BATCH,
    OPTIMIZER,
    complete_shapes,
    spell,
    training_defaults,
)
from .project import Project, is_prepared
from .train_request import TrainRequest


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
        usual = given.left_open(OPTIMIZER)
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
    defaults = complete_shapes(own, given, has_data)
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
        cache=given.cache_dir,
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
    batch = BATCH
    if usual_length and own.pack_samples:
        # Longer rows hold more samples, and an epoch must not lose its steps.
        doublings = (own.sequence_length // usual_length).bit_length() - 1
        batch = max(1, BATCH >> doublings)
    chosen = usual | training_defaults(given, facts, batch, resumed) | devices
    chosen |= attention_options({**chosen, **given.flags})
    if own.no_dropout and project.has_preferences:
        defaults["no_dropout"] = True
    print("defaults ", spell(defaults | chosen))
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
