#===- ddp.py - one rank of PyTorch's data-parallel training -------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#
"""Trains a network of cluster_nets.py with DistributedDataParallel and gloo.

Started once per host by `bench cluster`, which gives RANK, WORLD_SIZE,
MASTER_ADDR, MASTER_PORT and GLOO_SOCKET_IFNAME. Rank 0 writes a JSON line per
step and evaluation, as the programs of Partita do. With COMPILES=1, the wrapper
goes through partita_torch.compile. With SHARDS=1, it is fully_shard.

usage: ddp.py NET DATA BATCH STEPS OPTIMIZER LR METRICS [TEST-DATA EVAL-EVERY]
"""

import json
import os
import sys
import time

sys.dont_write_bytecode = True

import numpy as np  # noqa: E402
import torch  # noqa: E402
import torch.distributed as distributed  # noqa: E402

import cluster_nets  # noqa: E402


OPTIMIZERS = {"sgd": torch.optim.SGD, "adam": torch.optim.Adam}


def load(data):
    return [torch.from_numpy(np.load(f"{data}/{name}.npy"))
            for name in ("input", "labels")]


def loss_of(module, x, y):
    return torch.nn.functional.cross_entropy(module(x).flatten(0, -2),
                                             y.flatten())


@torch.no_grad()
def evaluate(module, data, rank, ranks):
    x, y = (array[rank::ranks] for array in load(data))
    total = torch.tensor([len(x) * loss_of(module.eval(), x, y), len(x)])
    module.train()
    distributed.all_reduce(total)
    return (total[0] / total[1]).item()


def sharded(module: torch.nn.Module) -> torch.nn.Module:
    """Each child, or each element of a list of them, is a unit of FSDP."""
    from torch.distributed.fsdp import fully_shard

    for child in module.children():
        is_list = isinstance(child, torch.nn.ModuleList)
        for unit in child if is_list else [child]:
            if list(unit.parameters()):
                fully_shard(unit)
    return fully_shard(module)


def main(net, data, batch, steps, optimizer, rate, metrics, test=None, every=0):
    batch, steps = int(batch), int(steps)
    torch.set_num_threads(1)
    rank, ranks = int(os.environ["RANK"]), int(os.environ["WORLD_SIZE"])
    distributed.init_process_group("gloo")
    x, y = load(data)
    wrap = (sharded if os.environ.get("SHARDS")
            else torch.nn.parallel.DistributedDataParallel)
    module = wrap(cluster_nets.build(net))
    if os.environ.get("COMPILES"):
        import partita_torch
        module = partita_torch.compile(module)
    optimizer = OPTIMIZERS[optimizer](module.parameters(), lr=float(rate))
    batches = len(x) // (batch * ranks)
    lines = []
    start = time.perf_counter()
    for step in range(steps):
        first = step % batches * batch * ranks + rank * batch
        optimizer.zero_grad()
        loss = loss_of(module, x[first:first + batch], y[first:first + batch])
        loss.backward()
        optimizer.step()
        lines.append({"step": step + 1, "loss": loss.item(),
                      "seconds": time.perf_counter() - start})
        if test and (step + 1) % int(every) == 0:
            lines.append({"eval_after_step": step + 1,
                          "eval_loss": evaluate(module, test, rank, ranks)})
    # The mean over ranks: what the first step has computed.
    first_loss = torch.tensor(lines[0]["loss"])
    distributed.all_reduce(first_loss)
    lines[0]["loss"] = first_loss.item() / ranks
    if rank == 0:
        with open(metrics, "w") as file:
            file.writelines(json.dumps(line) + "\n" for line in lines)
    distributed.destroy_process_group()


if __name__ == "__main__":
    main(*sys.argv[1:])
