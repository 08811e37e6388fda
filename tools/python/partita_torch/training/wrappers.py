# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Takes the wrappers of Accelerate, DDP and torch.compile off a script's objects.

Partita distributes and compiles by itself, so they have nothing left to do.
"""

import contextlib
import sys
from collections.abc import Iterator, Mapping
from typing import Any

from torch import nn

from ..errors import InputError
from ..exporting.snapshot import Snapshot
from .iterables import loader_of

_PARALLEL = nn.DataParallel, nn.parallel.DistributedDataParallel


def _is_from(thing: Any, module: str, name: str) -> bool:
    """Looks at no library that the script has not imported itself."""
    kind = getattr(sys.modules.get(module), name, None)
    return kind is not None and issubclass(type(thing), kind)


def _wrapped_in(module: Any) -> Any:
    """Returns what a wrapper holds, or None for another module."""
    if isinstance(module, _PARALLEL):
        return module.module
    if _is_from(module, "torch._dynamo.eval_frame", "OptimizedModule"):
        return module._orig_mod
    return None


def inner_module(module: Any) -> nn.Module:
    if not isinstance(module, nn.Module):
        raise InputError(
            f"the module is a {type(module).__name__}, expected a torch.nn.Module"
        )
    for each in module.modules():
        if any(
            _is_from(each, "torch.distributed.fsdp", name)
            for name in ("FullyShardedDataParallel", "FSDPModule")
        ):
            raise InputError(
                "FSDP has sharded the module's parameters; give the module "
                "before that, and zero=3"
            )
    while (inner := _wrapped_in(module)) is not None:
        module = inner
    return module


def inner_optimizer(optimizer: Any) -> Any:
    while _is_from(optimizer, "accelerate.optimizer", "AcceleratedOptimizer"):
        optimizer = optimizer.optimizer
    return optimizer


def inner_scheduler(scheduler: Any) -> Any:
    while _is_from(scheduler, "accelerate.scheduler", "AcceleratedScheduler"):
        scheduler = scheduler.scheduler
    return scheduler


def inner_data(data: Any) -> Any:
    """Returns a map-style data set, an IterableDataset or a plain DataLoader."""
    while _is_from(data, "accelerate.data_loader", "DataLoaderAdapter"):
        if data.skip_batches:
            raise InputError(
                "the DataLoader skips its first batches; give the whole one, "
                "since the same call resumes a run by itself"
            )
        data = data.base_dataloader
    return loader_of(data)


def accumulation_of(objects: list[Any]) -> int:
    """Returns the batches of a step, which Accelerate's wrappers are told of."""
    kind = "accelerate.state", "GradientState"
    for each in objects:
        state: Any = getattr(each, "__dict__", {}).get("gradient_state")
        if _is_from(state, *kind):
            return int(state.num_steps)
    return 1


@contextlib.contextmanager
def bypassed(roots: Mapping[str, Any], schedulers: list[Any]) -> Iterator[None]:
    """Lets wrappers pass calls on, since the script's code still refers to them."""
    with contextlib.ExitStack() as undo:
        for each in Snapshot(roots).modules.values():
            if (inner := _wrapped_in(each)) is not None:
                before = vars(each).get("forward")
                undo.callback(_set_forward, each, before)
                _set_forward(each, inner.__call__)
        pending = list(schedulers)
        for each in pending:
            pending += getattr(each, "_schedulers", ())
            given = getattr(each, "optimizer", None)
            if inner_optimizer(given) is not given:
                undo.callback(setattr, each, "optimizer", given)
                each.optimizer = inner_optimizer(given)
        yield


def _set_forward(wrapper: nn.Module, forward: Any) -> None:
    """A compiled module would pass an assignment on to what it wraps."""
    vars(wrapper).pop("forward", None)
    if forward is not None:
        vars(wrapper)["forward"] = forward
