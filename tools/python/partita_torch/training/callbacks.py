# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Answers the requests of a run with the user's metrics and callback."""

import dataclasses
import dis
import functools
import inspect
import json
import math
import shutil
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np

from ..errors import InputError, summary
from ..workers import fields
from ..workers.seeding import keeping_globals
from .datasets import Datasets, stacked
from .step import Recipe

_LABEL_OUTPUTS = "labels", "label", "targets", "target"

Handler = Callable[[Path, dict[str, Any]], Mapping[str, Any]]
Callback = Callable[[Any, dict[str, Any]], object]


@dataclasses.dataclass
class Callbacks:
    compute_metrics: Callable[[Any], Mapping[str, float]] | None
    on_epoch_end: Callback | None
    on_step_end: Callback | None
    # `on_step_end` is due after so many steps.
    every: int | None

    def check(self, evaluates: bool) -> None:
        """A wrong argument would else show only after the first epoch."""
        for name, takes in (
            ("compute_metrics", ["(predictions, labels)"]),
            ("on_epoch_end", ["module", "metrics"]),
            ("on_step_end", ["module", "metrics"]),
        ):
            try:
                if (function := getattr(self, name)) is not None:
                    inspect.signature(function).bind(*takes)
            except TypeError:
                raise TypeError(
                    f"{name} must be a function({', '.join(takes)})"
                ) from None
        if self.compute_metrics and not evaluates:
            raise InputError("compute_metrics needs eval_data")
        if self.every is not None and not (
            isinstance(self.every, int) and self.every > 0
        ):
            raise InputError(
                f"callback_every is {self.every!r}, expected a positive integer"
            )
        if (self.on_step_end is None) != (self.every is None):
            raise InputError(
                "on_step_end and callback_every need each other; the ranks wait "
                "for each call, so choose a number of steps such as 100"
            )

    def by_name(self) -> dict[str, Any]:
        """Returns the functions that were given, by their keywords."""
        names = "compute_metrics", "on_epoch_end", "on_step_end"
        return {x: getattr(self, x) for x in names if getattr(self, x) is not None}

    @property
    def see_state(self) -> bool:
        return bool(self.on_epoch_end or self.on_step_end)

    def flags(self, has_optimizer: bool) -> dict[str, Any]:
        wanted = {
            "metrics": self.compute_metrics,
            "epoch": self.on_epoch_end,
            "optimizer": self.see_state and has_optimizer,
        }
        words = ",".join(word for word, each in wanted.items() if each)
        flags = {"callback": words, "callback_every": self.every}
        return {key: each for key, each in flags.items() if each}

    def due(self, request: Mapping[str, Any]) -> dict[str, Callback]:
        """Returns the functions to call for a request, in their order."""
        due = {}
        if self.on_step_end and request["step"] % (self.every or 1) == 0:
            due["on_step_end"] = self.on_step_end
        if self.on_epoch_end and request["event"] == "epoch":
            due["on_epoch_end"] = self.on_epoch_end
        return due


def ends_run(callback: Callback, module: Any, metrics: dict[str, Any]) -> bool:
    """Calls a callback, and returns True if it has raised StopIteration itself.

    A `next()` of an exhausted iterator raises that too, and stays an error.
    """
    try:
        callback(module, metrics)
    except StopIteration as error:
        places, place = [], error.__traceback__
        while place:
            places.append((place.tb_frame.f_code, place.tb_lasti))
            place = place.tb_next
        code, offset = places[-1]
        is_raised = dis.opname[code.co_code[offset]] == "RAISE_VARARGS"
        if not is_raised or any(x.co_name == "__next__" for x, _ in places):
            raise
        return True
    return False


class EvalPrediction(NamedTuple):
    """As in transformers, each is an array, or a tuple if there are several."""

    predictions: Any
    label_ids: Any


def _one_or_all(arrays: list[np.ndarray]) -> Any:
    return arrays[0] if len(arrays) == 1 else tuple(arrays) or None


@dataclasses.dataclass
class Scorer:
    compute_metrics: Callable[[EvalPrediction], Mapping[str, float]]
    recipe: Recipe
    data: Datasets
    # These are the names of the graph's outputs with a row for each sample.
    outputs: list[str]
    seed: int = 0

    def __post_init__(self) -> None:
        if not set(self.outputs) - set(_LABEL_OUTPUTS):
            raise InputError(
                "compute_metrics needs predictions; let the step return them "
                "beside its loss, as in {'loss': loss, 'logits': logits}"
            )

    def __call__(self, folder: Path, _request: object) -> dict[str, Any]:
        files = {name: folder / f"{name}.npy" for name in self.outputs}
        arrays = {name: np.load(x) for name, x in files.items() if x.exists()}
        labels = [arrays.pop(x) for x in _LABEL_OUTPUTS if x in arrays]
        labels = labels or [each.copy() for each in self._labels]
        found = self.compute_metrics(
            EvalPrediction(_one_or_all([*arrays.values()]), _one_or_all(labels))
        )
        try:
            numbers = {
                str(k).removeprefix("eval_"): float(x) for k, x in found.items()
            }
        except (AttributeError, TypeError, ValueError):
            raise InputError(
                f"compute_metrics returns {found!r:.200}, expected a dict of numbers"
            ) from None
        finite = {
            k: x if math.isfinite(x) else None for k, x in numbers.items()
        }
        return {"metrics": finite}

    @functools.cached_property
    def _labels(self) -> list[np.ndarray]:
        """A step's labels are the fields named so, or else its last field."""
        paths, targets = self.recipe.paths, self.recipe.binding.targets
        chosen = [
            n
            for n, x in paths.items()
            if any(x[: len(t)] == t for t in targets)
        ]
        if not chosen and self.recipe.loss_flag == "causal_lm":
            has_own = (
                isinstance(self.data.sample, Mapping)
                and "labels" in self.data.sample
            )
            paths = {
                "labels": ("labels",) if has_own else next(iter(paths.values()))
            }
        chosen = (
            chosen
            or [name for name in paths if name in _LABEL_OUTPUTS]
            or [name for name in paths if fields.names_target(name)]
            or list(paths)[-1:]
        )
        with keeping_globals():
            rows = self.data.evaluated_rows(
                {x: paths[x] for x in chosen}, self.seed
            )
            return [each.numpy() for each in stacked(list(rows)).values()]


class Listener:
    """Is the other end of --callback.

    A handler gets the folder with the files and the request, and returns the reply.
    """

    def __init__(self, folder: Path, handlers: Mapping[str, Handler]) -> None:
        self.folder, self._handlers = folder.absolute(), handlers
        self._answered: set[str] = set()
        # The run saves and ends after this, and then train() raises it.
        self.failure: BaseException | None = None

    def answer(self) -> None:
        for file in self.folder.glob("request-*"):
            number = file.name.removeprefix("request-")
            if not number.isdecimal() or number in self._answered:
                continue
            self._answered.add(number)
            try:
                request = json.loads(file.read_text())
            except FileNotFoundError:
                # A run that is stopped takes its request back.
                continue
            try:
                reply = self._handlers[request["event"]](self.folder, request)
            except (Exception, SystemExit) as error:
                self.failure, reply = error, {"error": summary(error)}
            (self.folder / ".reply").write_text(json.dumps(reply))
            (self.folder / ".reply").replace(self.folder / f"reply-{number}")

    def close(self) -> None:
        shutil.rmtree(self.folder, ignore_errors=True)
