# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Keeps the meaning of a script for DistributedDataParallel in one run."""

import contextlib
import copy
import re
import secrets
import socket
from collections.abc import Iterator
from typing import Any
from unittest import mock

import cloudpickle  # type: ignore[import-untyped]
import torch
from torch import distributed, nn
from torch.utils.data import DataLoader

from ..errors import InputError
from ..exporting.source_lines import at_caller
from ..exporting.torch_internals import BatchNorm
from ..options import TrainOptions
from ..workers import replicas

# Workers need no package of Partita.
cloudpickle.register_pickle_by_value(replicas)

# Each version of PyTorch has some of these methods.
_COLLECTIVES = (
    "all_gather_single",
    "all_gather_single_coalesced",
    "all_to_all_single",
    "allreduce",
    "allreduce_coalesced",
    "allgather",
    "_allgather_base",
    "allgather_coalesced",
    "allgather_into_tensor_coalesced",
    "alltoall",
    "alltoall_base",
    "broadcast",
    "gather",
    "gather_into_tensor",
    "gather_single",
    "recv",
    "recv_anysource",
    "reduce",
    "reduce_scatter",
    "_reduce_scatter_base",
    "reduce_scatter_single",
    "reduce_scatter_single_coalesced",
    "reduce_scatter_tensor_coalesced",
    "scatter",
    "send",
)


def process_group() -> tuple[int, int]:
    """Returns the rank and the size of the script's process group."""
    if not (distributed.is_available() and distributed.is_initialized()):
        return 0, 1
    return distributed.get_rank(), distributed.get_world_size()


def variables_of_group() -> dict[str, str]:
    """Returns torchrun's variables for a group that it has not started.

    A collective on objects would use GPU 0 in every process, unless the script
    has chosen another. So the names go through the group's store.
    """
    rank, size = process_group()
    store = distributed.group.WORLD.get_group_store()
    prefix = f"partita/copies/{store.add(f'partita/calls/{rank}', 1)}"
    own = f"{socket.gethostname()} {secrets.token_hex(8)}"
    store.set(f"{prefix}/{rank}", own)
    keys = [f"{prefix}/{x}" for x in range(size)]
    everyone = [x.decode().rsplit(" ", 1) for x in store.multi_get(keys)]
    host, job = everyone[0]
    return {
        "RANK": str(rank),
        "WORLD_SIZE": str(size),
        "LOCAL_WORLD_SIZE": str(sum(name == host for name, _ in everyone)),
        "MASTER_ADDR": host,
        "MASTER_PORT": "0",
        "TORCHELASTIC_RUN_ID": job,
        "PARTITA_COPIES": "",
    }


def replicas_of(data: Any) -> int:
    """Returns for how many processes a DataLoader's sampler divides the data."""
    batches = data.batch_sampler if isinstance(data, DataLoader) else None
    for each in batches, getattr(batches, "sampler", None):
        if hasattr(each, "rank") and (
            count := getattr(each, "num_replicas", 0)
        ):
            return int(count)
    return 1


def joined(loader: Any, size: int) -> Any:
    """Returns a loader whose batch is that of `size` copies together."""
    if (count := replicas_of(loader)) == 1:
        return loader
    if count != size:
        raise InputError(
            f"a sampler is for {count} replicas, and the script runs in {size} "
            "processes; leave out its num_replicas"
        )
    whole = copy.copy(loader)
    # A DataLoader refuses assignments to these.
    vars(whole).update(
        batch_sampler=replicas.JoinedBatches(loader.batch_sampler, count),
        batch_size=None,
        sampler=range(len(loader.dataset)),
    )
    return whole


def require_sampler(data: Any) -> None:
    """Without one, nothing tells which samples the other processes would draw."""
    if isinstance(data, DataLoader) and replicas_of(data) == 1:
        raise InputError(
            f"the script runs in {process_group()[1]} processes, and its "
            "batches come from no DistributedSampler; give the DataLoader one, "
            "or give the whole Dataset and the batch of all processes as batch="
        )


def _batch_shards(options: TrainOptions) -> int | None:
    """Returns into how many shards the options divide the batch, if they tell."""
    if options.plan or options.split or options.search == "on":
        return None
    if options.grid:
        # Without roles, a line shards the batch, and so do a plane's columns.
        text = str(options.grid)
        found = re.fullmatch(r"(\d+x)?(\d+)(?::(model|domain|batch))?", text)
        if not found or (found[1] and found[3]):
            return None
        return 1 if found[3] in ("model", "domain") else int(found[2])
    degrees = dict(re.findall(r"(\w+)=(\w+)", options.layout or ""))
    counts = {name: int(x) for name, x in degrees.items() if x.isdigit()}
    if "dp" in counts and degrees.get("fsdp") != "auto":
        return counts["dp"] * counts.get("fsdp", 1)
    ranks, stages = options.ranks, str(options.pipeline)
    if ranks is None or options.places_stages:
        return None
    others = counts.get("pp", int(stages) if stages.isdigit() else 1)
    others *= counts.get("tp", 1) * counts.get("cp", 1)
    # Stages of unequal width are left to the compiler.
    return ranks // others if others and ranks % others == 0 else None


def batch_norm_options(
    module: nn.Module, options: TrainOptions, keep_modes: bool
) -> dict[str, Any]:
    """Under DDP, a plain batch norm sees only the samples of its process."""
    norms = [x for x in module.modules() if isinstance(x, BatchNorm)]
    plain = [x for x in norms if not isinstance(x, nn.SyncBatchNorm)]
    modes = [(x, x.training) for x in module.modules()]
    if not keep_modes:
        module.train()
    active = [x for x in plain if x.training]
    for each, mode in modes:
        each.training = mode
    if options.batch_norm or not active:
        return {}
    if len(active) < len(norms):
        raise InputError(
            "under DDP, some of the module's batch norms would see only their "
            "process's samples, and others are frozen or synchronized; convert "
            "all by SyncBatchNorm.convert_sync_batchnorm, or pass "
            'batch_norm="file" for the statistics of the whole batch'
        )
    is_placed = options.ranks or options.grid or options.layout or options.plan
    size = process_group()[1]
    ranks = {} if is_placed else {"ranks": size}
    if (shards := _batch_shards(options | ranks)) not in (None, size):
        raise InputError(
            f"under DDP, batch norms see the samples of each of {size} processes, "
            f"but the options divide the batch into {shards} shard(s); give "
            f"{size} data-parallel ranks, or pass "
            'batch_norm="local" for the statistics of each shard, or "global" '
            "for those of the whole batch"
        )
    return {"batch_norm": "local", **ranks}


_OF_TRAIN = (
    "but only process 0 runs them. The step has the whole batch and the metrics "
    "are those of all processes, so these need neither that call nor a factor of "
    "the world size. A loader with a DistributedSampler gives a callback only "
    "the share of process 0: pass that loader as eval_data=, or remove its "
    "sampler together with the call"
)


@contextlib.contextmanager
def without_collectives(
    caller: str = "the step or a callback", advice: str = _OF_TRAIN
) -> Iterator[None]:
    """The other processes wait for this one, so a collective would never end."""

    def refuse(*_: Any, **__: Any) -> None:
        raise InputError(
            f"{caller} calls a collective of torch.distributed{at_caller()}, {advice}"
        )

    group = distributed.ProcessGroup
    refusals = {name: refuse for name in _COLLECTIVES if hasattr(group, name)}
    with (
        mock.patch.multiple(group, **refusals),  # type: ignore[call-overload]
        mock.patch.object(
            group, "barrier", lambda *_, **__: torch.futures.collect_all([])
        ),
        mock.patch.object(group, "monitored_barrier", lambda *_, **__: None),
        mock.patch.object(nn.SyncBatchNorm, "forward", BatchNorm.forward),
    ):
        yield
