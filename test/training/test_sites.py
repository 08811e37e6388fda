# ===- test_sites - checkpoints of DiLoCo ----------------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Replicas keep their state at their sites, and come and go."""

import os
import shutil
import signal
from pathlib import Path

import numpy as np
import pytest
import torch
from resumable import (
    ADAMW,
    RECIPE,
    index_of,
    mpirun,
    newest,
    remove,
    running,
    steps_in,
    train,
    write_network,
)
from safetensors.numpy import load_file
from test_checkpoints import build
from test_diloco import bytes_of_round, shared_parameters
from test_gossip import network, wide_network
from test_replicas import PARAMETERS, write_classifier
from train_harness import (
    expect_close,
    expect_text,
    forms,
    metric,
    write_data,
)

DILOCO = "--sync diloco --mix-every 4 --mix-delay 2 --mix-bits 4"
JOINS = "has no state of its own"


def expect_same_sites(found, expected):
    for key in "files", "sites", "updates":
        assert index_of(found)[key] == index_of(expected)[key], key


def expect_bitwise_resume(program):
    """An exchange is under way after each step from the second on."""
    remove("whole", "parts", "saved")
    flags = f"{RECIPE} --check-replicas"
    train(f"{flags} --steps 12 --checkpoint whole", program)
    losses = metric("loss")
    for steps in 1, 5, 8, 12:
        more = "--eval-every 3 --checkpoint-every 2 --keep 2 --save saved"
        said = train(
            f"{flags} {more} --steps {steps} --checkpoint parts --resume auto",
            program,
        )
        assert "shared parameters" not in said, said
    assert metric("loss") == losses
    expect_same_sites("parts", "whole")
    assert steps_in("parts/sites") == steps_in("parts") == [10, 12]


@forms("cpu", full="cpu-plans cuda-plans")
def test_resume(h):
    write_network(width=40)
    plans = [
        "--ranks 3",
        "--ranks 4 --zero-group 2 --precision bf16 --state-type bf16 "
        "--optimizer adamw_8bit --ema 0.5",
        "--ranks 4 --pipeline 2 --micro-batch 1 --batch-norm frozen",
        "--ranks 3 --lora 5.weight=2 --offload optimizer",
        "--ranks 4 --zero-group 2 --zero 3 --precision bf16",
        "--grid 2x2 --ema 0.5",
    ]
    if h.target == "cuda":
        plans[0] += " --precision fp16"
    for plan in plans if h.full else plans[:2]:
        remove("sites.src")
        build(h, "sites", f"{DILOCO} {plan}")
        expect_bitwise_resume("./sites")
        # The saved model is the one that was evaluated.
        evaluated = metric("eval_loss")[-1]
        train(f"--weights saved/{PARAMETERS} --eval", "./sites")
        expect_close(metric("eval_loss"), [evaluated], "evaluation", 1e-6)
        if h.target == "cpu" and plan == "--ranks 3":
            shutil.move("whole", "threads")
            expect_bitwise_resume(mpirun(3) + "./sites")
            expect_same_sites("whole", "threads")


@forms("cpu", full="cpu-plans")
def test_coming_and_going(h):
    write_classifier(120, 12)
    for count in 2, 3:
        build(h, f"r{count}", f"--ranks {count} {DILOCO}")
    build(h, "exact", "--ranks 2")
    train("--steps 8 --checkpoint c --checkpoint-every 7", "./r3")
    shutil.rmtree(newest("c"))
    own = newest("c/sites").with_name(newest("c").name)
    shared = load_file(own / "replica-0-0.safetensors")["outer/shared"]
    # A checkpoint amid a run has the shared parameters.
    stored = load_file(newest("c") / PARAMETERS)
    flat = np.concatenate([stored[name].ravel() for name in sorted(stored)])
    assert flat.tobytes() == shared.tobytes()

    def replicas_after_resume(program, source="c"):
        """Returns what was said, and the files of a run that takes no step."""
        remove("copy")
        said = train(f"--steps 7 --resume {source} --checkpoint copy", program)
        files = sorted(newest("copy/sites").iterdir())
        return said, [load_file(file) for file in files]

    before = replicas_after_resume("./r3")[1]
    assert (before[1]["own/0.weight"] != before[2]["own/0.weight"]).any()
    # The second site is lost, and the third takes its number.
    (own / "replica-1-0.safetensors").unlink()
    said, left = replicas_after_resume("./r2")
    assert JOINS not in said
    for found, expected in zip(left, before[::2], strict=True):
        for name in found.keys() - {"outer/errors"}:
            np.testing.assert_array_equal(found[name], expected[name], name)
    shutil.move("copy", "two")

    # It returns, or its file is damaged.
    os.truncate(own / "replica-2-0.safetensors", 1000)
    for source, joining in ("two", [2]), ("c", [1, 2]):
        said, after = replicas_after_resume("./r3", source)
        assert said.count(JOINS) == len(joining), said
        for replica in joining:
            expect_text(said, f"replica {replica} {JOINS}")
            for name, values in stored.items():
                found = after[replica][f"own/{name}"]
                np.testing.assert_array_equal(found, values.ravel(), name)
        train(
            "--steps 20 --resume auto --checkpoint copy --check-replicas",
            "./r3",
        )
        assert len({each.tobytes() for each in shared_parameters("copy")}) == 1

    # Other plans take the ordinary files, and so does a run without its sites.
    expect_text(
        train("--steps 9 --resume c", "./exact"), "from the shared parameters"
    )
    remove("c/sites")
    said = train("--steps 9 --checkpoint c --resume auto", "./r3", status=1)
    expect_text(said, "no replica finds its state", "--resume c")
    expect_text(
        train("--steps 9 --resume c", "./r3"), "from the shared parameters"
    )
    train("--steps 3 --checkpoint plain", "./exact")
    assert "shared parameters" not in train("--steps 9 --resume plain", "./r3")


@forms("cpu", full="cpu-plans")
def test_other_period(h):
    """A new plan may choose another period, and applies what was under way."""
    write_classifier(120, 12)
    for plan in h.plans("--ranks 4 --zero-group 2 --zero 0", "--ranks 3"):
        remove("c", "copy", "old.src", "new.src")
        build(h, "old", f"{plan} --sync diloco --mix-every 4 --mix-delay 2")
        build(h, "new", f"{plan} --sync diloco --mix-every 7")
        train("--steps 6 --checkpoint c", "./old")
        said = train("--steps 6 --resume c --checkpoint copy", "./new")
        assert "shared parameters" not in said, said
        files = (sorted(newest(f"{x}/sites").iterdir()) for x in ("c", "copy"))
        moved = 0
        for pair in zip(*files, strict=True):
            before, after = map(load_file, pair)
            for name in (
                "outer/shared",
                "outer/momentum",
                "own/0.weight.exp_avg",
                "own/2.weight",
            ):
                np.testing.assert_array_equal(before[name], after[name], name)
            # The first fragment has just been sent, so no step lies between.
            moved += (before["own/0.bias"] != after["own/0.bias"]).sum()
            biases = after["own/0.bias"]
            first = load_file(newest("copy/sites") / "replica-0-0.safetensors")
            np.testing.assert_array_equal(biases, first["own/0.bias"])
        assert moved > 0
        train(
            "--steps 20 --resume auto --checkpoint copy --check-replicas",
            "./new",
        )


@forms("cpu", full="cpu-plans")
def test_inspection(h):
    """Traces, compared collectives and gradients leave the run as it is."""
    write_classifier(120, 12)
    h.compile(
        f"{ADAMW} --ranks 4 --zero-group 2 --precision bf16 --state-type bf16 {DILOCO}"
    )
    train("--steps 9")
    losses = metric("loss")
    for flags in (
        "--trace t.json",
        "--debug-collectives",
        "--grad-norm --dump-step g",
    ):
        train(f"--steps 9 {flags}")
        assert metric("loss") == losses, flags
    norm = np.sqrt(
        sum((each.astype(float) ** 2).sum() for each in load_file("g").values())
    )
    expect_close(metric("grad_norm")[0], norm, "norm", 1e-2)


@forms("cpu", full="cpu-plans")
def test_endings(h):
    """Signals, bad samples, and a site that cannot write."""
    _, x, _ = write_classifier(120, 12)
    h.compile(f"{ADAMW} --ranks 3 {DILOCO}")
    with running(
        "--steps 100000000 --checkpoint c --save saved", steps=9
    ) as job:
        job.terminate()
        assert job.wait() == 128 + signal.SIGTERM
    step = steps_in("c")[-1]
    train(f"--steps {step} --checkpoint unbroken --save result")
    assert index_of("c")["sites"] == index_of("unbroken")["sites"]
    assert (
        Path("saved", PARAMETERS).read_bytes()
        == Path("result", PARAMETERS).read_bytes()
    )

    Path("file").touch()
    said = train("--steps 3 --checkpoint d --site-dir file/sites")
    expect_text(said, "warning: rank 2: ", "--site-dir says where")
    expect_text(train("--steps 5 --resume d"), "from the shared parameters")
    said = train("--steps 3 --checkpoint e --snapshots shared", status=1)
    expect_text(said, "DiLoCo keeps no snapshots")

    write_data(x=x.index_fill(0, torch.tensor(83), torch.nan))
    flags = (
        "--no-shuffle --check-data off --allow-non-finite --checkpoint-every 3"
    )
    said = train(f"{flags} --steps 1000 --checkpoint f", status=1)
    expect_text(said, "not a number at step 7")
    assert steps_in("f") == steps_in("f/sites") == [3, 6]
    assert np.isfinite(shared_parameters("f")).all()


@pytest.mark.requires("network-namespaces")
@forms(full="cpu")
def test_wire(h):
    """Bytes on the links of four sites, which have no directory in common."""
    # Acknowledgements and heartbeats add about 20 kB to a step of any model.
    size, count, every = wide_network(1024) / 4, 4, 5
    with network.Cluster(count) as cluster:

        def sent(flags):
            remove(*Path().glob("host*"))
            own = "host$OMPI_COMM_WORLD_RANK"
            script = (
                f"mkdir {own} && cd {own} && exec ../train --data ../data "
                f"--quiet --threads 1 {flags}"
            )
            before = sum(cluster.sent_bytes())
            assert cluster.start_mpi(["sh", "-c", script]).wait() == 0
            return sum(cluster.sent_bytes()) - before

        for bits in 4, 32:
            h.compile(
                f"{ADAMW} --ranks {count} --sync diloco --mix-every {every} --mix-bits {bits}"
            )
            expected = bytes_of_round(size, count, bits)
            found = (
                sent(f"--steps {12 * every}") - sent(f"--steps {2 * every}")
            ) / 10
            print(f"   {bits} bits: {found / expected:.3f} of the formula")
            assert abs(found / expected - 1) < 0.05, (found, expected)

        flags = f"--steps {2 * every} --checkpoint c"
        each = (sent(f"{flags} --checkpoint-every 1") - sent(flags)) / (
            2 * every - 1
        )
        print(
            f"   a checkpoint: {each:.0f} bytes, for a model of {4 * size:.0f}"
        )
        assert each < 0.05 * bytes_of_round(size, count, 4), each
        for host in range(count):
            files = newest(f"host{host}/c/sites").iterdir()
            assert [file.name for file in files] == [
                f"replica-{host}-0.safetensors"
            ]
