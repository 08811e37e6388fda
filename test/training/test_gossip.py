# ===- test_gossip - decentralized training -------------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""--sync gossip and AccumAdam against sequential.py; their traffic."""

import json
import math
import re
from itertools import product
from pathlib import Path

import network
import numpy as np
import pytest
import torch
import torch.nn.functional as F
from resumable import mpirun, newest, remove, write_network
from safetensors.numpy import load_file
from sequential import OPTIMIZERS, Replicas, aer, complete, exp, ring
from test_checkpoints import build, expect_all_pairs, expect_bit_equal_resume
from torch import nn, randint, randn
from train_harness import (
    Model,
    expect_text,
    export,
    forms,
    metric,
    write_data,
)

BATCH, STEPS, TOLERANCE = 24, 20, 1e-5
TOPOLOGIES = complete, ring, exp, aer
# For each number of ranks, those of each node.
NODES = {2: (1, 1), 3: (2, 1), 4: (2, 2), 6: (2, 2, 2), 8: (2, 2, 2, 2)}


def prepare(model, x, labels):
    labels[1:4] = -100
    training = torch.onnx.TrainingMode.TRAINING
    # Tracing moves running statistics, in the model as in the file.
    export(model, {"x": x}, BATCH, training=training)
    write_data(x=x, labels=labels)
    return model, x, labels


def classifier(*middle):
    model = nn.Sequential(
        nn.Conv2d(2, 4, 3, padding=1, bias=False),
        *middle,
        nn.Tanh(),
        nn.Flatten(),
        nn.Linear(48, 14),
        nn.Tanh(),
        nn.Linear(14, 5),
    )
    return prepare(model, randn(5 * BATCH, 2, 4, 3), randint(5, (5 * BATCH,)))


def machine(sizes):
    """Returns the flag for nodes of these sizes, and their members."""
    groups = [{"nodes": 1, "devices": n, "kind": "v100"} for n in sizes]
    links = {"inside": "nvlink-2", "between": "ethernet-25"}
    Path("machine.yaml").write_text(
        json.dumps({"groups": groups, "links": links})
    )
    members = torch.arange(sum(sizes)).split(sizes)
    return "--machine machine.yaml", [node.tolist() for node in members]


def apart(count):
    return [[i] for i in range(count)]


def equal(count):
    return [BATCH // count] * count


def distance(saved, model):
    """The largest relative error of a tensor."""
    return max(
        np.linalg.norm(saved[name] - tensor.numpy()) / tensor.norm().item()
        for name, tensor in model.state_dict().items()
        if tensor.is_floating_point()
    )


def expect_equal(saved, model):
    assert distance(saved, model) < TOLERANCE, distance(saved, model)


def micro_batches(flags, count):
    """The samples of each replica in a micro-step."""
    if sizes := re.search(r"--micro-batch (\S+)", flags):
        group = re.search(r"--zero-group (\d+)", flags)
        ranks = int(group[1]) if group else 1
        return ([ranks * int(n) for n in sizes[1].split(",")] * count)[:count]
    return None


def check(h, task, flags, optimizer, shares, rounds, processes=0, **options):
    """Compares the losses, every replica and their average with PyTorch."""
    model, x, labels = task
    h.compile(
        f"--optimizer {optimizer} {OPTIMIZERS[optimizer][0]} {flags} "
        "--bucket-size 512"
    )
    options["micro"] = micro_batches(flags, len(shares))
    replicas = Replicas(model, optimizer, shares, rounds, **options)
    average = replicas.train(x, labels, STEPS).average().eval()
    outputs = average(x.double() if x.is_floating_point() else x)
    launchers = [[]]
    if processes and h.target == "cpu":
        launchers.append(mpirun(processes).split())
    for h.launcher in launchers:
        remove("state")
        h.start(
            f"--steps {STEPS} --save saved --checkpoint state --eval --threads 1"
        )
        np.testing.assert_allclose(metric("loss"), replicas.losses, TOLERANCE)
        expect_equal(load_file("saved/parameters.safetensors"), average)
        if len(shares) > 1:
            each = load_file(newest("state") / "replicas.safetensors")
            for i, replica in enumerate(replicas.models):
                expect_equal({k: v[i] for k, v in each.items()}, replica)
            np.testing.assert_allclose(
                metric("consensus_distance")[-1], replicas.spread(), 1e-4
            )
        np.testing.assert_allclose(
            metric("eval_loss"),
            F.cross_entropy(outputs, labels).item(),
            TOLERANCE,
        )
    h.launcher = []
    return replicas


@forms(full="cpu-plans")
def test_sensitivity(h):
    """The comparison tells the topologies and the optimizers apart."""
    model, x, labels = classifier()
    nodes = machine(NODES[8])[1]
    averages = [
        Replicas(model, optimizer, equal(8), topology(nodes))
        .train(x, labels, STEPS)
        .average()
        for topology, optimizer in (
            *product(TOPOLOGIES, ["sgd"]),
            *product([exp], list(OPTIMIZERS)[1:]),
        )
    ]
    for i, average in enumerate(averages):
        saved = {k: v.numpy() for k, v in average.state_dict().items()}
        assert all(distance(saved, b) > 100 * TOLERANCE for b in averages[:i])


@forms("cpu cuda", full="cpu-plans cuda-plans")
def test_topologies(h):
    task = classifier()
    cases = [(aer, "accum_adamw", 6), (ring, "sgd", 3)]
    if h.full:
        cases = product(TOPOLOGIES, OPTIMIZERS, NODES)
    if h.full and h.target == "cuda":
        # Each topology with each optimizer, and with each number of ranks.
        cases = [
            (topology, optimizer, list(NODES)[(i + j) % len(NODES)])
            for i, topology in enumerate(TOPOLOGIES)
            for j, optimizer in enumerate(OPTIMIZERS)
        ]
    for topology, optimizer, ranks in cases:
        flag, nodes = machine(NODES[ranks])
        flags = f"{flag} --ranks {ranks} --sync gossip:{topology.__name__}"
        check(h, task, flags, optimizer, equal(ranks), topology(nodes), ranks)


@forms(full="cpu-plans")
def test_default_topologies(h):
    task = classifier()
    for sizes, topology in ((4, 4), aer), ((1, 3, 2), aer), ((4,), exp):
        flag, nodes = machine(sizes)
        ranks = sum(sizes)
        flags = f"{flag} --ranks {ranks} --sync gossip"
        check(h, task, flags, "sgd", equal(ranks), topology(nodes))
    check(h, task, "--ranks 6 --sync gossip", "sgd", equal(6), exp(apart(6)))
    check(
        h, task, "--ranks 4 --sync gossip:aer", "sgd", equal(4), aer(apart(4))
    )


@forms("cpu", full="cpu-plans")
def test_one_replica(h):
    """Also AccumAdam under exact plans."""
    task = classifier()
    for optimizer, flags in h.plans(
        ("accum_adam", "--ranks 1 --sync gossip"),
        ("accum_adamw", "--ranks 3"),
        ("accum_adam", "--ranks 3 --zero 3 --micro-batch 3"),
        ("accum_adamw", "--grid 2x2 --sync *=parameter_server --servers 1"),
        ("adam", "--ranks 2 --zero-group 2 --sync gossip:ring"),
    ):
        check(h, task, flags, optimizer, [BATCH], [[]])


@forms("cpu", full="cpu-plans")
def test_tied_weights(h):
    def formula(m, tokens):
        x = m.fc(m.embed(tokens)).tanh()
        return F.linear(x, m.embed.weight).transpose(1, 2)

    model = Model(formula, embed=nn.Embedding(7, 6), fc=nn.Linear(6, 6))
    task = prepare(model, *randint(7, (2, 5 * BATCH, 4)))
    for flags in h.plans(
        "--ranks 4",
        "--ranks 4 --micro-batch 4",
        "--ranks 8 --zero-group 2 --zero 3",
    ):
        flags += " --sync gossip:exp"
        check(h, task, flags, "adamw", equal(4), exp(apart(4)))


@forms("cpu", full="cpu-plans cuda-plans")
def test_clipping(h):
    """By the norm of a replica's whole gradient."""
    task = classifier()
    for flags, optimizer in h.plans(
        ("--ranks 6 --zero-group 2", "sgd"),
        ("--ranks 3", "accum_adam"),
        ("--grid 2x3", "sgd"),
        ("--ranks 6 --zero-group 2 --zero 3 --micro-batch 3", "sgd"),
    ):
        flags += " --sync gossip:ring --clip-norm 0.6"
        rounds = ring(apart(3))
        norms = check(
            h, task, flags, optimizer, equal(3), rounds, clip=0.6
        ).norms
        assert min(norms) < 0.6 < max(norms), norms


@forms("cpu", full="cpu-plans")
def test_batch_norm(h):
    """Statistics are a replica's own, and averaged in the end."""
    task = classifier(nn.BatchNorm2d(4))
    for shares, flags in h.plans(
        ((5, 13, 6), "--grid d=3 --split *=batch:d=5/13/6"),
        (equal(3), "--ranks 3 --batch-norm local"),
        (equal(3), "--ranks 6 --zero-group 2"),
        (equal(3), "--ranks 3 --micro-batch 3"),
    ):
        check(
            h, task, f"{flags} --sync gossip:exp", "sgd", shares, exp(apart(3))
        )


@forms("cpu", full="cpu-plans cuda-plans")
def test_unequal_shares(h):
    task = classifier()
    for shares, flags in h.plans(
        ((5, 13, 6), "--micro-batch 2,5,6"),
        ((5, 13, 6), ""),
        ((14, 0, 10), ""),
    ):
        split = "/".join(map(str, shares))
        flags += f" --grid d=3 --split *=batch:d={split} --sync gossip:ring"
        check(h, task, flags, "sgd", shares, ring(apart(3)), 3 * h.full)


@forms("cpu", full="cpu-plans cuda-plans")
def test_mix_every(h):
    task = classifier()
    for every, optimizer, flags in h.plans(
        (3, "accum_adam", "--ranks 4"),
        (2, "sgd", "--ranks 4 --micro-batch 4"),
        (2, "adamw", "--ranks 8 --zero-group 2 --zero 3"),
        # More phases than parameters.
        (7, "sgd", "--ranks 4"),
    ):
        flags += f" --sync gossip:exp --mix-every {every}"
        check(h, task, flags, optimizer, equal(4), exp(apart(4)), every=every)


@forms("cpu", full="cpu-plans cuda-plans")
def test_inside_replicas(h):
    """What a replica's ranks do among themselves is exact."""
    task = classifier()
    for count, ranks, flags in h.plans(
        (2, 4, "--grid 2x2"),
        (4, 8, "--ranks 8 --zero-group 2 --zero 0"),
        (4, 8, "--ranks 8 --zero-group 2 --zero 1 --overlap off"),
        (2, 6, "--ranks 6 --zero-group 3 --zero 2 --micro-batch 3"),
        (3, 6, "--ranks 6 --zero-group 2 --zero 3"),
        (2, 4, "--ranks 4 --zero-group 2 --zero 3 --state-shares 1,3,1,3"),
        (3, 6, "--grid 2x3 --micro-batch 3"),
        (2, 4, "--grid 2x2:paper"),
        (2, 4, "--grid a=2,b=2 --split /0/*=domain.h:a,batch:b"),
        (4, 4, "--ranks 4 --overlap off"),
        (4, 4, "--ranks 4 --overlap-steps off"),
        (4, 4, "--ranks 4 --recompute *"),
    ):
        flags += " --sync gossip:exp"
        rounds = exp(apart(count))
        check(
            h, task, flags, "accum_adamw", equal(count), rounds, ranks * h.full
        )


@forms("cpu", full="cpu-plans cuda-plans")
def test_windows(h):
    """A checkpoint in the middle of a window; windows that cannot be."""
    write_network()
    plans = h.plans(
        "--ranks 2 --zero 1", "--grid a=3 --split /5/*=model:a", "--ranks 1"
    )
    accum = "--optimizer accum_adamw --accum-window 3"
    expect_all_pairs(
        [build(h, f"plan{i}", f"{accum} {x}") for i, x in enumerate(plans)]
    )
    if h.full:
        build(h, "mixing", f"{accum} --ranks 3 --sync gossip --mix-every 2")
        expect_bit_equal_resume("./mixing", "mixing.5")
    for flags, text in (
        ("accum_adam --accum-window 0", "expected an integer not below 1"),
        ("accum_adam --accum-window 2.5", "expected an integer not below 1"),
        ("adam --accum-window 4", "belongs to --optimizer accum_adam or"),
    ):
        expect_text(h.lower(f"--optimizer {flags}", status=2), text)


def wide_network(width=512):
    """Returns the bytes of its parameters."""
    model = nn.Sequential(
        nn.Linear(width, width), nn.Tanh(), nn.Linear(width, width)
    )
    prepare(model, randn(BATCH, width), randint(width, (BATCH,)))
    return 4 * sum(p.numel() for p in model.parameters())


@forms("cpu", full="cpu-plans")
def test_traffic(h):
    """A group of n sends the parameters 2 (n - 1) times."""
    size = wide_network()
    flag, nodes = machine((2, 2))
    for topology, every in h.plans((aer, 2), *product(TOPOLOGIES, [1])):
        h.compile(
            f"{flag} --ranks 4 --sync gossip:{topology.__name__} "
            f"--mix-every {every}"
        )
        rounds = topology(nodes)
        h.start(f"--steps {2 * every * len(rounds)}")
        expected = 2 * size * sum(2 * (len(g) - 1) for r in rounds for g in r)
        (sent,) = metric("network_bytes_sent")
        assert abs(sent / expected - 1) < 0.05, (sent, expected)


@pytest.mark.requires("network-namespaces")
@forms(full="cpu")
def test_wire(h):
    """Bytes that leave a node of four ranks in a step, counted on its link."""
    size, per_node, count, steps = wide_network(), 4, 2, 6
    ranks = per_node * count
    flag, _ = machine((per_node,) * count)
    # The paper counts rings. The runtime's own choice first reduces inside each
    # node, and a node then sends what one of a pair of ranks does.
    pairs = per_node * math.log2(count) / math.log2(ranks)
    cases = {
        "complete": (2 * (ranks - 1) / ranks, 1),
        "exp": (pairs, pairs),
        "aer": ((2 * per_node - 1) / (2 * per_node), 1 / 2),
    }
    with network.Cluster(count) as cluster:

        def sent(environment, steps):
            before = sum(cluster.sent_bytes())
            command = [*environment, "./train", "--data", "data", "--quiet"]
            command += ["--threads", "1", "--steps", str(steps)]
            assert cluster.start_mpi(command, per_node).wait() == 0
            return (sum(cluster.sent_bytes()) - before) / count / size

        for topology, expected in cases.items():
            h.compile(f"{flag} --ranks {ranks} --sync gossip:{topology}")
            found = [
                (sent(each, 2 * steps) - sent(each, steps)) / steps
                for each in (["env", "PARTITA_NODE_SIZE=1"], [])
            ]
            print("   times the model:", found)
            np.testing.assert_allclose(found, expected, 0.05)
