# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Takes the step, the optimizers and the schedulers from a Lightning module."""

import contextlib
import functools
from collections.abc import Callable, Iterator, Mapping
from typing import Any
from unittest import mock

import torch

from ..errors import InputError
from .binding import Parameters
from .optimization import as_list
from .progress import Progress
from .schedulers import Scheduler
from .script import Script
from .unreadable import Unreadable

# These hooks may change what is trained, and only Lightning's loop calls them.
_HOOKS = (
    "backward configure_callbacks configure_gradient_clipping configure_model "
    "lr_scheduler_step on_after_backward on_after_batch_transfer "
    "on_before_backward on_before_batch_transfer on_before_optimizer_step "
    "on_before_zero_grad on_fit_start on_train_batch_end on_train_batch_start "
    "on_train_epoch_end on_train_epoch_start on_train_start optimizer_step "
    "optimizer_zero_grad setup"
).split()
_HOOKS_OF_EVALUATION = (
    "on_validation_batch_end on_validation_batch_start on_validation_epoch_end "
    "on_validation_epoch_start on_validation_start"
).split()


def _overridden(module: Any, hooks: list[str]) -> str:
    bases = type(module).__mro__
    libraries = "lightning.", "pytorch_lightning."
    own = [vars(x) for x in bases if not x.__module__.startswith(libraries)]
    return ", ".join(x for x in hooks if any(x in each for each in own))


def has_training_step(module: Any) -> bool:
    return bool(_overridden(module, ["training_step"]))


def check_hooks(script: Script) -> None:
    due = _HOOKS + _HOOKS_OF_EVALUATION * script.evaluates
    if hooks := _overridden(script.module, due):
        script.refuse(
            f"the module has {hooks}, which the run does not call. Move that work "
            "into training_step, before the call or into on_epoch_end="
        )


class _Trainer:
    """Tells the length of the run, and how far it is."""

    def __init__(
        self, progress: Progress, **answers: Callable[[], int]
    ) -> None:
        counts = {"global_step": "steps", "current_epoch": "epochs"}
        self._answers = answers | {
            name: functools.partial(progress.count, kind)
            for name, kind in counts.items()
        }

    def __getattr__(self, name: str) -> Any:
        if name in vars(self).get("_answers", ()):
            return self._answers[name]()
        if name.startswith("_"):
            raise AttributeError(name)
        raise InputError(
            f"the module reads its trainer's {name}, which a compiled step "
            "lacks; count in a buffer, or use a scheduler"
        )


def _log_nothing(*_args: object, **_kwargs: object) -> None:
    pass


@contextlib.contextmanager
def without_trainer(
    module: Any, progress: Progress, **answers: Callable[[], int]
) -> Iterator[None]:
    if not getattr(module, "automatic_optimization", True):
        raise InputError(
            "automatic_optimization=False is not supported: training_step must "
            "return one loss, and optimizers cannot take turns"
        )
    members = vars(module)
    stand_ins = {
        "_trainer": _Trainer(progress, **answers),
        "log": _log_nothing,
        "log_dict": _log_nothing,
    }
    if "_trainer" not in members:
        stand_ins = {}
    before = {key: members[key] for key in stand_ins if key in members}
    members.update(stand_ins)
    try:
        yield
    finally:
        for key in stand_ins:
            del members[key]
        members.update(before)


def step_of(script: Script) -> Callable[[Any], Any]:
    module = script.module
    validates = script.evaluates and bool(
        _overridden(module, ["validation_step"])
    )
    if validates and script.keep_modes and not module.training:
        raise InputError(
            "the run tells training_step from validation_step by the module's "
            "mode; set module.training = True, which leaves its layers as they are"
        )
    return functools.partial(_step, module, script.progress, validates)


def _takes_index(method: Callable[..., Any]) -> bool:
    takes = Parameters(method)
    return len(takes.names) > 1 or takes.takes_more


def _step(module: Any, progress: Progress, validates: bool, batch: Any) -> Any:
    results = (
        _validate(module, batch) if validates and not module.training else {}
    )
    if "loss" in results:
        return results
    has_index = _takes_index(module.training_step)
    index = [progress.count("batches")] if has_index else []
    trained = module.training_step(batch, *index)
    # A validation_step may measure only such things as the accuracy.
    return _as_results(trained) | results if results else trained


def _as_results(returned: Any) -> dict[str, Any]:
    if isinstance(returned, Mapping):
        return dict(returned)
    return {"loss": returned} if torch.is_tensor(returned) else {}


def _metric_name(logged: str) -> str:
    """Turns "val/acc" into "acc", which a run reports as eval_acc."""
    return logged.replace("/", "_").removeprefix("val_")


def _validate(module: Any, batch: Any) -> dict[str, Any]:
    """Returns the tensors that validation_step returns or logs."""
    logged: dict[str, Any] = {}

    def log(name: str, value: Any, *_args: object, **_kwargs: object) -> None:
        if isinstance(value, torch.nn.Module):
            raise InputError(
                f"validation_step logs a metric object as {name!r}; log a tensor, "
                "or pass compute_metrics="
            )
        logged[name] = value

    def log_dict(values: Any, *_args: object, **_kwargs: object) -> None:
        for name, value in values.items():
            log(name, value)

    def explain() -> str:
        return (
            "validation_step uses the index of its batch, which the run lacks"
        )

    index = [Unreadable(explain)] * _takes_index(module.validation_step)
    with mock.patch.dict(vars(module), log=log, log_dict=log_dict):
        returned = _as_results(module.validation_step(batch, *index))
    return {
        _metric_name(name): value
        for name, value in (returned | logged).items()
        if torch.is_tensor(value) and not (name == "loss" and value.dim())
    }


def configure(script: Script) -> tuple[list[Any], list[Scheduler]]:
    """Reads any result of configure_optimizers. A monitor becomes an option."""
    given = as_list(script.module.configure_optimizers())
    if given and isinstance(given[0], list | tuple):
        optimizers, entries = list(given[0]), as_list([*given, None][1])
    else:
        parts = [
            x if isinstance(x, Mapping) else {"optimizer": x} for x in given
        ]
        optimizers = [each["optimizer"] for each in parts]
        entries = [
            {**x, **_as_entry(x["lr_scheduler"])}
            for x in parts
            if "lr_scheduler" in x
        ]
    if not optimizers:
        raise InputError("configure_optimizers returns no optimizer")
    schedulers = []
    for entry in map(_as_entry, entries):
        timing = entry.get("interval", "epoch"), entry.get("frequency", 1)
        schedulers.append(Scheduler(entry["scheduler"], *timing))
        if schedulers[-1].is_plateau:
            if timing != ("epoch", 1) and script.options.eval_every is None:
                raise InputError(
                    "ReduceLROnPlateau acts after each evaluation; give its frequency as eval_every="
                )
            monitor = _metric_name(entry.get("monitor", "loss"))
            script.options = script.options.with_defaults(
                plateau_metric=monitor
            )
    return optimizers, schedulers


def _as_entry(given: Any) -> Mapping[str, Any]:
    return given if isinstance(given, Mapping) else {"scheduler": given}
