# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Trains a torch.nn.Module on a Dataset with one call."""

import os
import re
import sys
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import cloudpickle  # type: ignore[import-untyped]
import safetensors.torch
import torch
from torch.utils.data import Subset

from .. import command
from ..errors import InputError
from ..splits import held_out_marks
from ..workers import fields
from ..workers.loading import check_map_style
from ..workers.seeding import SeededDataset, keeping_globals
from . import runs
from .objective import Loss, export_objective, signature_of

# A call with other values of these continues an interrupted one all the same.
_NOT_OF_THE_CALL = ("epochs", "steps", "workers", "quiet")


def train(
    module: torch.nn.Module,
    dataset: Any,
    loss: Loss = "cross_entropy",
    eval_data: Any = None,
    **options: Any,
) -> dict[str, Any]:
    """Trains `module` with `partita train`, and loads the result into it.

    With `keep_best`, `best_metric` or `early_stopping`, that is the best step.

    After an interruption the module has the weights so far, and the same call
    resumes the run. After a finished run, a call starts a new one from the
    module's weights, unless `run_dir` names the old one.

    Args:
        module: It is exported as `export` does it.
        dataset: A map-style data set. A sample is a tuple of the arguments of
            `forward` and then the target, or a dict of these.
        loss: A name that `--loss` takes, or a function of the module's output and
            the target. It returns the loss, or a dict with "loss" and metrics.
        eval_data: A data set like the first.
        options: The flags of `partita train`, with underscores: `batch=2`,
            `no_shuffle=True`, `hosts=["a", "b"]`.

    Returns:
        The last value of each metric, such as "loss" and "eval_dice", all lines
        of the metrics file as "history", and the "run_dir".

    Raises:
        InputError: The module, the data or an option cannot be used.
        RuntimeError: The run has failed; the module is unchanged.
    """
    datasets = {"data": dataset, "eval_data": eval_data}
    datasets = {key: each for key, each in datasets.items() if each is not None}
    options = {key: each for key, each in options.items() if each is not None}
    if share := options.pop("validation_split", None):
        if eval_data is not None:
            raise InputError(
                "validation_split and eval_data exclude each other"
            )
        datasets = _split(dataset, float(share))
    options["loss"] = loss if isinstance(loss, str) else "output:loss"
    if "config" not in options:
        options.setdefault("batch", 1)
    command.check_options(options, evaluates="eval_data" in datasets)
    sample = _first_sample(datasets)
    signature = signature_of(module, sample, loss)
    keys = {"labels": signature.target} | signature.inputs
    options["array"] = [
        f"{name}={key}" for name, key in keys.items() if key is not None
    ]

    name = re.sub(r"\W", "", type(module).__name__)
    weights = runs.digest_of_weights(module)
    # Files move from here to the run directory, so both are on one file system.
    beside = Path(options.get("run_dir", "."))
    beside.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=beside, prefix=".partita-") as folder:
        scratch = Path(folder)
        model = scratch / f"{name}.onnx"
        batch = int(options.get("batch", 1))
        export_objective(module, sample, signature, loss, batch, model)
        _pickle(datasets, scratch / "datasets.pkl")
        graph = runs.digest_of_graph(model, module)
        call = _digest_of_call(graph, sample, len(datasets["data"]), options)
        directory = options.pop("run_dir", None)
        run = (
            runs.Run(Path(directory))
            if directory
            else runs.Run.choose(name, call, weights)
        )
        # A run is known by the weights that it started from, so it keeps its
        # export if the module has nothing newer than the run's own result.
        keeps_export = (run.notes.get("graph"), run.notes.get("result")) == (
            graph,
            weights,
        )
        run.inputs.mkdir(parents=True, exist_ok=True)
        for file in list(scratch.iterdir()):
            if file.suffix == ".pkl" or not keeps_export:
                file.replace(run.inputs / file.name)
        run.note(
            call=call,
            graph=graph,
            **({} if keeps_export else {"start": weights}),
        )

    model = run.inputs / model.name
    words = [model, "--run-dir", run.directory]
    for key in datasets:
        words += [
            f"--{key.replace('_', '-')}",
            f"{run.inputs}/datasets.pkl:{key}",
        ]
    saved = Path(options.get("save", run.directory / "weights"))
    try:
        command.run_training(words, options)
    except KeyboardInterrupt:
        if (saved / "parameters.safetensors").exists():
            _load(module, model, run)
        raise
    _load(module, model, run)
    metrics = Path(options.get("metrics", run.directory / "metrics.jsonl"))
    return runs.read_metrics(metrics) | {"run_dir": os.fspath(run.directory)}


def _split(dataset: Any, share: float) -> dict[str, Any]:
    _first_sample({"data": dataset})
    marks = held_out_marks(share) if 0 < share < 1 else iter(())
    indices: dict[str, list[int]] = {"data": [], "eval_data": []}
    for index, is_held_out in zip(range(len(dataset)), marks, strict=False):
        indices["eval_data" if is_held_out else "data"].append(index)
    if not all(indices.values()):
        raise InputError(
            f"validation_split={share} does not divide the {len(dataset)} "
            "samples; give a share between 0 and 1 that leaves both parts some"
        )
    return {key: Subset(dataset, each) for key, each in indices.items()}


def _first_sample(datasets: Mapping[str, Any]) -> Any:
    for key, dataset in datasets.items():
        try:
            check_map_style(dataset)
        except fields.DatasetError as error:
            raise InputError(f"the {key.replace('_', ' ')} {error}") from None
    with keeping_globals():
        sample = SeededDataset(datasets["data"])[0]
    return sample[0] if fields.count_patches(sample) else sample


class _MonaiSetUp:
    """MONAI 1.6 imports only if it finds what PyTorch 2.16 has removed.

    This process has put that back, and a worker does so as it unpickles this.
    """

    def __reduce__(self) -> tuple[Any, ...]:
        code = (
            "import torch; vars(torch.jit).setdefault('interface', lambda x: x)"
        )
        return exec, (code, {})


def _pickle(datasets: Mapping[str, Any], path: Path) -> None:
    """Unlike pickle, cloudpickle takes classes that a notebook defines."""
    set_up = {"set-up": _MonaiSetUp()} if "monai" in sys.modules else {}
    with path.open("wb") as file:
        try:
            cloudpickle.dump({**set_up, **datasets}, file)
        except (TypeError, cloudpickle.pickle.PicklingError) as error:
            raise InputError(
                f"the data set cannot be sent to the workers: {error}; open "
                "files in __getitem__, and not in __init__"
            ) from error


def _digest_of_call(
    graph: str, sample: Any, samples: int, options: Mapping[str, Any]
) -> str:
    chosen = sorted(x for x in options.items() if x[0] not in _NOT_OF_THE_CALL)
    arrays = (each.tobytes() for each in fields.arrays_of(sample).values())
    return runs.digest_of([graph, repr(chosen), str(samples), *arrays])


def _load(module: torch.nn.Module, model: Path, run: runs.Run) -> None:
    with tempfile.TemporaryDirectory(dir=run.directory) as folder:
        state = Path(folder, "state.safetensors")
        command.export_state(model, run.directory, state)
        # A module's extra state, which is no tensor, stays as it is.
        module.load_state_dict(
            module.state_dict() | safetensors.torch.load_file(state)
        )
    run.note(result=runs.digest_of_weights(module))
