# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Has the options of `partita train` as one immutable, typed value."""

import dataclasses
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Generic, Self, TypeVar

_Value = TypeVar("_Value")
# The driver reports a number that is not whole as text.
_Number = int | str


class _Flag(Generic[_Value]):
    """Is a read-only property with the flag of its name, or None without one."""

    def __set_name__(self, _: type, name: str) -> None:
        self._key = name

    def __get__(self, options: "TrainOptions", _: type) -> _Value | None:
        return options.flags.get(self._key)


@dataclasses.dataclass(frozen=True)
class TrainOptions:
    """Names the flags that Python reads, and carries the others along.

    The driver has checked the values, and it alone knows their defaults.
    """

    # These are spelled as in `driver.Resolved`. Their absence and spelling are
    # part of a run's identity, and the driver applies them in this order.
    flags: Mapping[str, Any]

    # These say where and how the run computes.
    target = _Flag[str]()
    precision = _Flag[str]()
    state_type = _Flag[str]()
    attention = _Flag[str]()
    hosts = _Flag[str]()
    host_timeout = _Flag[_Number]()
    trust_network = _Flag[bool]()
    machine = _Flag[Sequence[str]]()
    ranks = _Flag[int]()
    grid = _Flag[int | str]()
    layout = _Flag[str]()
    plan = _Flag[str]()
    pipeline = _Flag[int | str]()
    search = _Flag[str]()
    split = _Flag[Sequence[str]]()
    micro_batch = _Flag[int | str]()
    sync = _Flag[Sequence[str]]()
    allow = _Flag[Sequence[str]]()

    # These describe the data and the length of the run.
    batch = _Flag[int]()
    steps = _Flag[int]()
    epochs = _Flag[int]()
    seed = _Flag[int]()
    drop_last = _Flag[bool]()
    no_shuffle = _Flag[bool]()
    own_data = _Flag[bool]()
    validation_split = _Flag[_Number]()

    # These say what is learnt, and how it is judged.
    weights = _Flag[str]()
    num_labels = _Flag[int]()
    batch_norm = _Flag[str]()
    loss = _Flag[str | list[str]]()
    class_axis = _Flag[int]()
    ignore_index = _Flag[int]()
    label_smoothing = _Flag[_Number]()
    lora = _Flag[Sequence[str]]()
    freeze = _Flag[Sequence[str]]()
    unfreeze = _Flag[Sequence[str]]()
    optimizer = _Flag[str]()
    lr = _Flag[_Number]()
    ema = _Flag[_Number]()
    clip_norm = _Flag[_Number]()
    lr_schedule = _Flag[str]()
    eval_every = _Flag[int | str]()
    best_metric = _Flag[str]()
    plateau_metric = _Flag[str]()

    # These concern the run's files and messages.
    run_dir = _Flag[str]()
    cache_dir = _Flag[str]()
    callback_dir = _Flag[str]()
    checkpoint = _Flag[str]()
    metrics = _Flag[str]()
    status = _Flag[str]()
    resume = _Flag[str]()
    restart = _Flag[bool]()
    strict = _Flag[bool]()
    quiet = _Flag[bool]()

    def __or__(self, further: Mapping[str, Any]) -> Self:
        return type(self)({**self.flags, **further})

    def with_defaults(self, **defaults: object) -> Self:
        return self | self.left_open(defaults)

    def without(self, *keys: str) -> Self:
        kept = {k: x for k, x in self.flags.items() if k not in keys}
        return type(self)(kept)

    def left_open(self, defaults: Mapping[str, Any]) -> dict[str, Any]:
        """Returns those of the `defaults` that are not given."""
        return {k: x for k, x in defaults.items() if k not in self.flags}

    @property
    def is_strict(self) -> bool:
        """Unlike the command, the Python call is strict by default."""
        return self.strict is not False

    @property
    def held_out_share(self) -> float:
        return float(self.validation_split or 0)

    @property
    def named_checkpoints(self) -> Path | None:
        """The folder that `resume` names, unless that is left to the run."""
        named = self.resume
        return None if named is None or named == "auto" else Path(named)

    @property
    def mixes_replicas(self) -> bool:
        """True for gossip and DiLoCo, which have no gradient of the whole batch."""
        # A rule is [PATTERN=]METHOD[:VARIANT].
        methods = (
            x.rpartition("=")[2].partition(":")[0] for x in self.sync or ()
        )
        return any(x.strip().lower() in ("gossip", "diloco") for x in methods)

    @property
    def may_mix_replicas(self) -> bool:
        """True also if the search is allowed to choose gossip or DiLoCo."""
        return bool(self.mixes_replicas or self.allow or self.own_data)

    @property
    def chooses_ranks(self) -> bool:
        return self._has(
            "ranks grid layout hosts machine plan pipeline servers"
        )

    @property
    def places_stages(self) -> bool:
        return self._has("stage pipeline_placement")

    @property
    def needs_one_shape(self) -> bool:
        """True if all samples must have one shape, or must stay in order."""
        return self._has("drop_last entry eval_entry no_shuffle predict")

    @property
    def asks_for_evaluation(self) -> bool:
        return self._has("best_metric early_stopping eval_every keep_best")

    @property
    def evaluates_each_epoch(self) -> bool:
        if self.eval_every is not None:
            return self.eval_every == "epoch"
        is_plateau = self.lr_schedule == "plateau"
        return is_plateau or self._has("best_metric early_stopping")

    def _has(self, keys: str) -> bool:
        return not self.flags.keys().isdisjoint(keys.split())
