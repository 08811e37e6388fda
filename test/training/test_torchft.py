# ===- test_torchft - DiLoCo beside torchft --------------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Three replicas of torchft, each a thread, train as --sync diloco does.

torchft drops the steps that a replica takes during a delay, and weighs all
replicas alike. So the comparison has no delay, and equal shares.
"""

import copy
import sys
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from pathlib import Path

import numpy as np
import pytest
import torch
import torch.nn.functional as F
from safetensors.numpy import load_file
from sequential import OPTIMIZERS
from test_gossip import BATCH, TOLERANCE, classifier, distance
from torch.distributed import TCPStore
from train_harness import forms, metric, run

REPLICAS, EVERY, STEPS = 3, 5, 20
PATIENCE = timedelta(seconds=120)


def train_replica(number, lighthouse, model, x, labels):
    """Returns the model, and the replica's terms of the losses."""
    from torchft import Manager, ProcessGroupGloo
    from torchft.local_sgd import DiLoCo

    model = copy.deepcopy(model)
    inner = OPTIMIZERS["adamw"][1](model.parameters())
    outer = torch.optim.SGD(model.parameters(), 0.7, 0.9, nesterov=True)
    store = TCPStore("localhost", 0, is_master=True, wait_for_workers=False)
    manager = Manager(
        pg=ProcessGroupGloo(PATIENCE),
        load_state_dict=model.load_state_dict,
        state_dict=model.state_dict,
        min_replica_size=REPLICAS,
        use_async_quorum=False,
        init_sync=False,
        replica_id=str(number),
        hostname="localhost",
        store_addr="localhost",
        store_port=store.port,
        rank=0,
        world_size=1,
        lighthouse_addr=lighthouse,
        port=0,
        timeout=PATIENCE,
    )
    losses, share = [], BATCH // REPLICAS
    with DiLoCo(manager, [model], inner, outer, EVERY, pin_memory=False):
        for step in range(STEPS):
            first = step * BATCH % len(x)
            counted = (labels[first : first + BATCH] != -100).sum()
            rows = slice(first + number * share, first + (number + 1) * share)
            inner.zero_grad()
            loss = F.cross_entropy(
                model(x[rows]), labels[rows], reduction="sum"
            )
            (REPLICAS * loss / counted).backward()
            inner.step()
            losses.append((loss / counted).item())
    manager.shutdown(wait=False)
    return model, losses


@pytest.mark.requires("gcc-x86")
@forms(full="cpu")
def test_classic(h):
    pins = Path(__file__).with_name("torchft_requirements.txt")
    install = "pip install --quiet --no-compile --no-deps --target packages -r"
    run(sys.executable, "-m", *install.split(), pins)
    sys.path.insert(0, str(Path("packages").resolve()))
    from torchft.coordination import LighthouseServer

    task = classifier()
    h.compile(
        f"--ranks {REPLICAS} --optimizer adamw {OPTIMIZERS['adamw'][0]} "
        f"--sync diloco --mix-every {EVERY} --mix-delay 0"
    )
    h.start(f"--steps {STEPS} --save saved")
    lighthouse = LighthouseServer(bind="127.0.0.1:0", min_replicas=REPLICAS)
    address = "http://localhost:" + lighthouse.address().rsplit(":", 1)[1]
    with ThreadPoolExecutor(REPLICAS) as pool:
        results = list(
            pool.map(
                lambda i: train_replica(i, address, *task), range(REPLICAS)
            )
        )
    lighthouse.shutdown()
    losses = np.sum([each for _, each in results], 0)
    np.testing.assert_allclose(metric("loss"), losses, TOLERANCE)
    error = distance(load_file("saved/parameters.safetensors"), results[0][0])
    print(f"   relative distance: {error:.2g}")
    assert error < TOLERANCE
