# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Checks the keywords of `partita_torch.compile`, and resolves them once."""

import dataclasses
from collections.abc import Collection, Mapping
from typing import Any

import torch

from .. import driver, targets
from ..errors import InputError
from ..halves import HALF_NAMES
from ..lines import Routine
from .calls import Settings

# `compile` takes these groups of the options of `partita train`, and _FURTHER.
_OF_PLANS = {"communication", "parallel execution", "search"}
_GROUPS = {*_OF_PLANS, "inspecting the compiler", "target"}
_FURTHER = """attention batch_norm cache_dir fuse_layers precision quiet
    recompute row_slice threads"""
_PLANS = {"grid", "layout", "machine", "plan", "split", "sync"}
_ONLY_ON_GPUS = (
    ("precision", "fp16"),
    ("precision", "tf32"),
    ("attention", "fast"),
)
_SYNC_METHODS = "all_reduce", "factor_broadcast", "poseidon"

_SHARD = (
    "the script owns the weights and the optimizer's state; start several "
    "processes with torchrun and shard the module with fully_shard, or use "
    "train()"
)
_LOOP = "the script owns the loop, the data and the optimizer; use train()"
_TORCHRUN = (
    "the ranks are threads of the script's process; start several processes "
    "with torchrun and wrap the module in DistributedDataParallel, or use "
    "train()"
)
_ADVICE = {
    **dict.fromkeys(
        ["zero", "zero_group", "state_shares", "offload", "state_type"], _SHARD
    ),
    **dict.fromkeys(
        [
            "hosts",
            "processes",
            "max_restarts",
            "watchdog",
            "channel",
            "trust_network",
        ],
        _TORCHRUN,
    ),
    **dict.fromkeys(["allow", "servers"], _LOOP),
    "micro_batch": "the script has the loop; accumulate the gradients of "
    "several calls in the loop, or use train()",
    "loss_scale": "the script has the loss; use a GradScaler, or train()",
    "seed": "PyTorch's generators seed the module; call torch.manual_seed",
}


def _refusal(what: str, advice: str) -> InputError:
    return InputError(f"compile() cannot take {what}, because {advice}")


def _check(resolved: driver.Resolved) -> None:
    values = resolved.values
    for key in values:
        if key in _ADVICE or not (
            resolved.groups[key] in _GROUPS or key in _FURTHER.split()
        ):
            raise _refusal(f"{key}=", _ADVICE.get(key, _LOOP))
    for degree in str(values.get("layout", "")).split(","):
        if (axis := degree.partition("=")[0]) in ("fsdp", "pp"):
            raise _refusal(
                f"{axis} in layout=", _SHARD if axis == "fsdp" else _LOOP
            )
    for rule in values.get("sync", ()):
        if (
            method := rule.rpartition("=")[2].partition(":")[0]
        ) not in _SYNC_METHODS:
            raise _refusal(
                f"{method} in sync=",
                _SHARD if method.startswith("zero") else _LOOP,
            )


@dataclasses.dataclass(frozen=True)
class Options:
    """The keywords of `compile`. The compiler gets `flags` and `plan`."""

    rehearses: bool
    max_compilations: int
    is_strict: bool
    is_quiet: bool
    # True if the script has asked for several ranks, or has steered the search.
    has_plan: bool
    threads: int | None
    precision: str | None
    target: str | None
    cache_dir: str | None
    flags: Mapping[str, Any]
    # These flags say how to divide the module among ranks.
    plan: Mapping[str, Any]
    _said: set[str] = dataclasses.field(default_factory=set)

    @classmethod
    def of(
        cls,
        given: Mapping[str, Any],
        rehearses: bool,
        max_compilations: int,
        strict: bool | None,
    ) -> "Options":
        for key in given.keys() & _ADVICE.keys():
            if given[key] is not None:
                raise _refusal(f"{key}=", _ADVICE[key])
        if type(max_compilations) is not int or max_compilations < 1:
            raise InputError(
                f"max_compilations is {max_compilations!r}, expected 1 or more"
            )
        # The module's device is the target, and is known only at its first call.
        needs_gpu = any(given.get(k) == x for k, x in _ONLY_ON_GPUS)
        if is_implied := needs_gpu and not given.get("target"):
            given = {**given, "target": "cuda"}
        resolved = driver.resolve(given, evaluates=False, caller="compile")
        _check(resolved)
        flags = dict(resolved.values)
        target = flags.pop("target", None)
        has_plan = flags.get("ranks", 1) > 1 or not _PLANS.isdisjoint(flags)
        plan = {
            k: flags.pop(k)
            for k in resolved.values
            if resolved.groups[k] in _OF_PLANS
        }
        return cls(
            rehearses,
            max_compilations,
            has_plan if strict is None else strict,
            flags.pop("quiet", False),
            has_plan,
            flags.pop("threads", None),
            flags.pop("precision", None),
            None if is_implied else target,
            flags.get("cache_dir"),
            flags,
            plan,
        )

    def say(self, line: str) -> None:
        if line and not (isinstance(line, Routine) and self.is_quiet):
            print(line, flush=True)

    def say_once(self, line: str) -> None:
        """Many equal blocks of a model would each have the same to say."""
        if line not in self._said:
            self._said.add(line)
            self.say(line)

    def require_device(self, device: torch.device) -> None:
        if self.target not in (None, device.type):
            raise InputError(
                f"target= is {self.target!r}, but a compiled module runs where "
                f"its weights are, on {device}; move the module, or use train()"
            )

    def flags_for(
        self,
        settings: Settings,
        weights: torch.dtype | None,
        regions: Collection[torch.dtype],
    ) -> dict[str, Any]:
        """Returns the compiler's flags for a module with mostly such weights.

        `regions` has the types of the autocast regions inside its `forward`.
        """
        device = settings.device
        usable = {
            k: x
            for k, x in HALF_NAMES.items()
            if device.type == "cuda" or x == "bf16"
        }
        # Of the two types, bf16 has the range for both.
        halves = sorted(
            usable[x] for x in {*regions, settings.autocast} if x in usable
        )
        own = usable.get(weights, "tf32" if settings.has_tf32 else "fp32")
        flags = {
            "target": device.type,
            "precision": self.precision or [*halves, own][0],
            **self.flags,
        }
        if device.type == "cuda":
            gpus = (
                range(torch.cuda.device_count()) if self.has_plan else [device]
            )
            capabilities = {torch.cuda.get_device_capability(x) for x in gpus}
            flags.setdefault(
                "arch", ",".join(f"sm_{a}{b}" for a, b in sorted(capabilities))
            )
        return flags | targets.attention_options(flags)
