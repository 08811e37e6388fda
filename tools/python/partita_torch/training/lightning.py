# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Takes the step, the optimizers and the schedulers from a Lightning module."""

import contextlib
import functools
import warnings
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from ..errors import InputError
from .binding import Parameters
from .optimization import as_list
from .progress import Progress
from .schedulers import Scheduler

# These hooks change what is trained, and only Lightning's loop calls them.
_HOOKS_OF_STEPS = (
    "backward configure_gradient_clipping lr_scheduler_step on_after_backward "
    "on_after_batch_transfer on_before_backward on_before_batch_transfer "
    "on_before_optimizer_step on_before_zero_grad on_train_batch_end "
    "on_train_batch_start on_train_epoch_start optimizer_step optimizer_zero_grad"
).split()
_OTHER_HOOKS = (
    "configure_callbacks configure_model on_fit_start on_train_epoch_end "
    "on_train_start on_validation_epoch_end setup validation_step"
).split()


def _overridden(module: Any, hooks: list[str]) -> str:
    bases = type(module).__mro__
    libraries = "lightning.", "pytorch_lightning."
    own = [vars(x) for x in bases if not x.__module__.startswith(libraries)]
    return ", ".join(x for x in hooks if any(x in each for each in own))


def has_training_step(module: Any) -> bool:
    return bool(_overridden(module, ["training_step"]))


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
    if hooks := _overridden(module, _HOOKS_OF_STEPS):
        raise InputError(
            f"the module has {hooks}, which a compiled step does not call; move "
            "that work into training_step, or pass step= to train without it"
        )
    if hooks := _overridden(module, _OTHER_HOOKS):
        warnings.warn(
            f"the run does not call {hooks}; evaluation runs training_step in eval "
            "mode, and on_epoch_end= takes a function",
            stacklevel=5,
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


def step_of(module: Any, progress: Progress) -> Callable[[Any], Any]:
    takes = Parameters(module.training_step)
    has_index = len(takes.names) > 1 or takes.takes_more
    return functools.partial(_step, module, progress, has_index)


def _step(module: Any, progress: Progress, has_index: bool, batch: Any) -> Any:
    index = [progress.count("batches")] if has_index else []
    return module.training_step(batch, *index)


def configure(
    module: Any, options: dict[str, Any]
) -> tuple[list[Any], list[Scheduler]]:
    """Reads any result of configure_optimizers. A monitor goes to `options`."""
    given = as_list(module.configure_optimizers())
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
            if timing != ("epoch", 1) and "eval_every" not in options:
                raise InputError(
                    "ReduceLROnPlateau acts after each evaluation; give its frequency as eval_every="
                )
            monitor = entry.get("monitor", "loss").replace("/", "_")
            options.setdefault("plateau_metric", monitor.removeprefix("val_"))
    return optimizers, schedulers


def _as_entry(given: Any) -> Mapping[str, Any]:
    return given if isinstance(given, Mapping) else {"scheduler": given}
