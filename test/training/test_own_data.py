# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""--own-data, and the one rule by which a replica normalises its loss."""

import shutil
from pathlib import Path

import numpy as np
import torch
import torch.nn.functional as F
from resumable import index_of, mpirun, remove, train
from safetensors.numpy import load_file
from sequential import OPTIMIZERS, Sites
from test_diloco import STREAMING, flags_of, unequal
from test_gossip import TOLERANCE, expect_equal
from test_replicas import PARAMETERS, write_classifier
from train_harness import expect_text, forms, metric, write_data

SGD = f"--optimizer sgd {OPTIMIZERS['sgd'][0]}"
DATASET = """
import numpy as np

def make():
    return list(zip(np.load("data/x.npy"), np.load("data/labels.npy")))
"""


def distribute(x, labels, rows_of_ranks):
    """Returns a command under which each rank sees its own folder as data."""
    for rank, rows in enumerate(rows_of_ranks):
        remove(f"host{rank}")
        write_data(x=x[rows], labels=labels[rows])
        shutil.copytree("data", f"host{rank}/data")
        Path(f"host{rank}/metrics.jsonl").symlink_to("../metrics.jsonl")
    Path("site").write_text('cd host$OMPI_COMM_WORLD_RANK; exec ../train "$@"')
    return mpirun(len(rows_of_ranks)) + "sh site"


@forms("cpu", full="cpu-plans")
def test_unequal_amounts(h):
    """The second site has fewer samples than it takes in a step."""
    model, x, labels = write_classifier(100, 24)
    labels[::7] = -100
    first, second = range(97), range(97, 100)
    # The first and the last replica have the same samples, and divide them.
    cases = [
        (unequal((5, 13, 6)), (5, 13, 6), [first, second, first]),
        (
            "--ranks 4 --zero-group 2 --micro-batch 4",
            (12, 12),
            [first, first, second, second],
        ),
        (
            "--ranks 4 --pipeline 2 --micro-batch 5",
            (12, 12),
            [first, first, second, second],
        ),
    ]
    for plan, shares, held in cases if h.full else cases[:1]:
        h.compile(f"{SGD} {plan} {flags_of(STREAMING)}")
        program = distribute(x, labels, held)
        expect_text(train("", program, status=1), "--own-data")
        steps = 2 * -(-97 // (24 - shares[1]))
        streams = [iter([*first] * 100), iter([*second] * 1000)]
        order = [
            next(streams[i == 1])
            for _ in range(steps)
            for i, share in enumerate(shares)
            for _ in range(share)
        ]
        sites = Sites(model, "sgd", shares, STREAMING)
        average = sites.train(x[order], labels[order], steps).average()
        train(
            "--own-data --epochs 2 --no-shuffle --eval --save ../saved", program
        )
        np.testing.assert_allclose(metric("loss"), sites.losses, TOLERANCE)
        expect_equal(load_file(f"saved/{PARAMETERS}"), average)
        assert metric("eval_samples") == [100]
        loss = F.cross_entropy(average(x.double()), labels).item()
        np.testing.assert_allclose(metric("eval_loss"), loss, TOLERANCE)

        for folder, end in ("whole", 25), ("parts", 11), ("parts", 25):
            train(
                f"--own-data --steps {end} --checkpoint {folder} --resume auto",
                program,
            )
        assert (
            index_of("host0/whole")["sites"] == index_of("host0/parts")["sites"]
        )


@forms("cpu")
def test_refusals(h):
    _, x, labels = write_classifier(40, 8)
    h.compile("--ranks 4 --zero-group 2 --sync diloco")
    program = distribute(x, labels, [range(9), *[range(20)] * 3])
    expect_text(train("--own-data", program, status=1), "train one replica")
    program = distribute(x, labels, [range(20)] * 4)
    for rank in 2, 3:
        Path(f"host{rank}/data/classes.json").write_text('["c", "b", "a"]')
    expect_text(train("--own-data", program, status=1), "has other classes")
    expect_text(train("--own-data --predict p.npy", status=2), "keeps there")


@forms("cpu", full="cpu-plans cuda-plans")
def test_ignored_labels(h):
    """Labels that are counted step by step weigh as those that are known before."""
    _, x, labels = write_classifier(120, 12)
    labels[torch.rand(120) < 0.6] = -100
    write_data(x=x, labels=labels)
    Path("own.py").write_text(DATASET)
    for method in h.plans(
        "--sync diloco --mix-every 6 --mix-delay 3 --micro-batch 2",
        "--sync gossip",
    ):
        h.compile(f"--ranks 2 {method}")
        h.start("--steps 23 --eval-every 5")
        losses = metric("loss")
        for flags in (
            "--own-data",
            "--data own.py:make",
            "--data own.py:make --own-data",
        ):
            h.start(f"--steps 23 --eval-every 5 {flags}")
            np.testing.assert_allclose(metric("loss"), losses, 1e-6)
