# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Draws what a script does, as plain values that describe its objects."""

import dataclasses
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "random_programs"))
from dice import Dice

ELEMENTWISE = "SGD Adam AdamW RMSprop Adagrad Adadelta Adafactor".split()
SCHEDULERS = (
    "StepLR ExponentialLR CosineAnnealingLR CosineAnnealingWarmRestarts "
    "OneCycleLR LambdaLR SequentialLR"
).split()


@dataclasses.dataclass
class Features:
    """A field at its default is a feature that the script lacks."""

    seed: int

    data: str = ""
    sampler: str = ""
    collate: str = ""
    # An epoch lacks so many rows. The sampler "sizes" also varies the others.
    missing_rows: int = 0
    tokens: bool = False
    classifies: bool = False
    dicts: bool = False
    batch: int = 0
    # So many batches make one step.
    accumulation: int = 1
    epochs: int = 3
    steps_per_epoch: int = 0
    evaluates: bool = False

    weights: tuple[str, ...] = ()
    norm: str = ""
    closure: str = ""
    # This says how the call gets the loss.
    form: str = ""
    counters: tuple[str, ...] = ()

    optimizers: tuple[str, ...] = ()
    by_name: bool = False
    groups: str = ""
    amsgrad: bool = False
    earlier_steps: int = 0
    clip_norm: float = 0
    scheduler: str = ""
    by_epoch: bool = False

    wrapper: str = ""
    device: str = "cpu"
    ranks: int = 1
    zero: int = 0
    micro_batch: int = 0
    searches: bool = False
    gives_steps: bool = False
    config: bool = False
    rehearses: bool = False
    # The script keeps its loop, and compiles its model or the loop's body.
    compiles: bool = False
    # Under DDP or FSDP, these have different batches, and may be told a plan.
    processes: int = 1
    plan: str = ""
    # The loss uses a weight outside the module.
    penalizes: bool = False

    on_epoch_end: bool = False
    callback_every: int = 0
    change: str = ""
    # A moment is the unit of a callback, and the steps that are done by then.
    change_at: tuple[str, int] | None = None
    kill: str = ""
    kill_at: tuple[str, int] | None = None
    checkpoint_every: int = 0
    # This option has another value when the script starts again.
    restart_with: str = ""

    @property
    def steps(self):
        return self.epochs * self.steps_per_epoch

    @property
    def draws_batches(self):
        return (
            self.sampler in ("shuffle", "weighted") or self.collate == "mixup"
        )

    @property
    def writes(self):
        return self.closure in ("moving_teacher", "centre")

    @property
    def takes_statistics(self):
        return self.norm == "batch" or "aside" in self.weights

    def dice(self, purpose):
        """Each part draws its details apart, so that others can change."""
        return Dice(f"{self.seed} {purpose}")

    def __str__(self):
        words = []
        for field in dataclasses.fields(self)[1:]:
            value = getattr(self, field.name)
            if value != field.default:
                parts = value if isinstance(value, tuple) else [value]
                text = "=" + ",".join(map(str, parts))
                words.append(field.name + text * (value is not True))
        return " ".join(words)


def draw(seed, compiles=False):
    features = Features(seed)
    features.compiles = compiles or features.dice("compiles").chance(0.3)
    for part in _data, _wrapper, _network, _updates, _plan, _callbacks, _shapes:
        part(features, features.dice(part.__name__))
    if features.compiles:
        _own_loop(features, features.dice("own loop"))
    return features


def _own_loop(f, dice):
    f.zero, f.micro_batch, f.penalizes = 0, 0, dice.chance(0.3)
    if f.device == "cpu" and f.wrapper in ("", "ddp") and dice.chance(0.3):
        f.wrapper, f.processes, f.ranks = "ddp", 2, 1
        f.plan = dice.pick("", "sync=all_reduce", "sync=factor_broadcast", "grid=2:model")
        # FSDP needs optimizers that work on shards, and no other trained weight.
        if {*f.optimizers}.isdisjoint(["Muon", "Adafactor"]) and dice.chance(0.5):
            f.wrapper, f.earlier_steps = "fsdp", 0
            f.closure = "" if f.closure == "scales" else f.closure


def _data(f, dice):
    f.data = dice.weighted(
        dict(
            dataset=7,
            loader=9,
            stream=1,
            stream_loader=1,
            iterable=1,
            sized_iterable=1,
            loader_subclass=1,
            generator_function=1,
            generator=1,
        )
    )
    f.tokens, f.classifies = dice.chance(0.35), dice.chance(0.5)
    f.dicts, f.steps_per_epoch = dice.chance(0.3), dice.pick(2, 3, 4)
    if f.data == "generator":
        # A generator can be read only once.
        f.epochs, f.steps_per_epoch = 1, f.steps
    if f.data == "loader":
        f.sampler = dice.pick(
            "", "shuffle", "weighted", "batches", "distributed", "drop_last"
        )
    if f.data in ("loader", "stream_loader") and dice.chance(0.6):
        if f.tokens:
            f.collate = "pad"
        elif not f.classifies:
            f.collate = dice.pick("mix", "mixup") if f.sampler else "mix"


def _shapes(f, dice):
    if f.data == "dataset" or f.sampler == "drop_last":
        return
    # A step weighs all its samples alike, and a loop that accumulates does not.
    if f.accumulation > 1:
        f.missing_rows = f.batch * dice.chance(0.5) * (f.wrapper != "accelerate")
        return
    # Batch norm is ill-conditioned for fewer than three rows.
    spare = f.batch - (3 if f.norm == "batch" or "aside" in f.weights else 1)
    if spare > 0 and dice.chance(0.5):
        f.missing_rows = dice.pick(*range(1, spare + 1))
    if f.sampler == "batches" and f.missing_rows:
        f.sampler = "sizes"


def _wrapper(f, dice):
    if dice.chance(0.1):
        f.device, f.wrapper = "cuda", dice.pick("", "", "", "compile")
    elif f.data == "loader" and dice.chance(0.4):
        f.wrapper, f.accumulation = "accelerate", dice.pick(1, 2)
    else:
        f.wrapper = dice.weighted(
            {"": 9, "ddp": 1, "data_parallel": 1, "compile": 1}
        )
        f.accumulation += f.data == "loader" and dice.chance(0.15)


def _network(f, dice):
    kinds = "tied alias unused aside frozen left_out detached".split()
    f.weights = tuple(
        x for x in kinds if dice.chance(0.4 if x == "tied" else 0.15)
    )
    f.norm = dice.weighted(
        {"": 4, "batch": 3, "frozen_batch": 1, "layer": 1, "rms": 1}
    )
    f.closure = dice.weighted(
        {"": 6, "teacher": 1, "moving_teacher": 1, "scales": 1, "centre": 1}
    )
    if f.accumulation > 1:
        # The loop would write once in a batch, and a program once in a step.
        f.closure = "" if f.writes else f.closure
        # The call warns that it takes the statistics of the joined batch.
        f.weights = tuple(x for x in f.weights if x != "aside")
        f.norm = "frozen_batch" if f.norm == "batch" else f.norm
    # The statistics of fewer samples are ill conditioned.
    f.batch = 8 if f.takes_statistics else dice.pick(4, 8)
    forms = dict(step=6, step_of_batch=1)
    if "teacher" not in f.closure:
        forms |= dict(loss=2) if f.closure else dict(loss=2, loss_name=2)
    f.form = dice.weighted(forms)
    if f.form == "step" and dice.chance(0.4):
        f.counters = dice.pick(("step",), ("epoch",), ("step", "epoch"))
    # The loop evaluates by its step, which must not write or need the counters.
    f.evaluates = not (f.writes or f.counters) and dice.chance(0.3)


def _updates(f, dice):
    f.clip_norm = dice.pick(0, 0, 0.2, 1.0)
    if "left_out" not in f.weights and dice.chance(0.1):
        f.by_name, f.optimizers = True, (dice.pick("SGD", "Adam", "AdamW"),)
        return
    f.optimizers = (dice.pick(*ELEMENTWISE, "SGD", "AdamW"),)
    if dice.chance(0.3):
        f.optimizers += (dice.pick("Muon", dice.choice(ELEMENTWISE)),)
    f.groups = dice.pick("", "decay", "rates")
    # This is the one thing that is drawn although it is refused.
    f.amsgrad = f.optimizers[0] == "Adam" and dice.chance(0.1)
    # The stand-in GPU has no kernel for the gradient of RMSNorm.
    if dice.chance(0.25) and (f.device, f.norm) != ("cuda", "rms"):
        f.earlier_steps = 2
    if f.evaluates and dice.chance(0.5):
        f.scheduler, f.by_epoch = "ReduceLROnPlateau", True
    elif dice.chance(0.75):
        f.scheduler = dice.pick(*SCHEDULERS, *["returns", "sets"] * 2)
        f.by_epoch = dice.chance(0.35)


def _plan(f, dice):
    f.ranks = dice.pick(1, 2)
    if f.ranks == 2:
        f.zero = dice.pick(0, 0, 1, 2, 3)
        f.searches = not f.zero and dice.chance(0.3)
    if not (f.takes_statistics or f.writes) and dice.chance(0.3):
        f.micro_batch = 2
    f.gives_steps, f.config = dice.chance(0.15), dice.chance(0.25)
    f.rehearses = dice.chance(0.25)


def _callbacks(f, dice):
    f.on_epoch_end = dice.chance(0.5)
    f.callback_every = dice.pick(0, 0, 0, 0, 1, 2, 3, 5)
    periods = dict(
        step=f.callback_every, epoch=f.steps_per_epoch * f.on_epoch_end
    )
    moments = [
        (unit, done)
        for unit, period in periods.items()
        if period
        for done in range(period, f.steps, period)
    ]
    if not moments:
        return
    if dice.chance(0.55):
        f.change_at = dice.choice(moments)
        f.change = dice.choice(_possible_changes(f))
    if dice.chance(0.3) and not f.compiles:
        f.kill = dice.pick("SIGKILL", "SIGTERM", "exception")
        # What is hard to resume is a change that came before the kill.
        first = f.change_at[1] if f.change and dice.chance(0.8) else 0
        f.kill_at = dice.choice([x for x in moments if x[1] >= first])
        f.checkpoint_every = dice.pick(1, 2, 3)
        f.restart_with = dice.pick(
            "", "checkpoint_every", "" if f.zero else "ranks"
        )


def _possible_changes(f):
    changes = ["weights", "weights", "buffer", "attribute"]
    if f.form != "loss_name":
        changes.append("variable")
    if f.scheduler != "ReduceLROnPlateau":
        changes.append("requires_grad")
        changes += [] if f.by_name else ["lr", "lr", "weight_decay"]
    # Within an epoch, it depends on the loader how far it has read ahead.
    reads_on_demand = f.data in ("dataset", "loader") and not f.wrapper
    if f.change_at[0] == "epoch" or reads_on_demand:
        changes += ["data", "data"]
    return changes
