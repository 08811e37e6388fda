# ===- test_staged_state - checkpoints of pipelines -----------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Runs with stages resume, and are resumed by, runs under other plans."""

import json
import os
import signal
from pathlib import Path

import numpy as np
import onnx
import torch
from onnx import numpy_helper
from resumable import (
    RECIPE,
    expect_same_state,
    mpirun,
    newest,
    ranks_of,
    remove,
    running,
    steps_in,
    train,
    wait_for,
)
from safetensors.numpy import load_file, save_file
from test_checkpoints import build, expect_all_pairs, expect_bit_equal_resume
from torch import nn
from train_harness import (
    Harness,
    Model,
    expect_text,
    export,
    forms,
    metric,
    run,
    write_data,
)

STAGES = "--pipeline 2 --ranks 4 --micro-batch 1"


def write_tied_network() -> None:
    """Four steps of six samples are an epoch."""

    def formula(m: Model, x: torch.Tensor) -> torch.Tensor:
        hidden = m.drop(m.a(m.table(x).mean(1)).tanh())
        return m.c(m.b(hidden).tanh()) @ m.table.weight.T

    model = Model(
        formula,
        table=nn.Embedding(11, 8),
        a=nn.Linear(8, 24),
        drop=nn.Dropout(0.25),
        b=nn.Linear(24, 24),
        c=nn.Linear(24, 8),
    )
    x, labels = torch.randint(11, (27, 3)), torch.randint(11, (27,))
    labels[::7] = -100
    export(model, {"x": x}, 6, training=torch.onnx.TrainingMode.TRAINING)
    write_data(x=x, labels=labels)


def of_ranks(key: str) -> list[int]:
    return [rank[key] for rank in metric("ranks")[-1]]


def state_bytes(folder: str) -> int:
    files = newest(folder).glob("*.safetensors")
    return sum(a.nbytes for file in files for a in load_file(file).values())


def expect_shares(program: str) -> None:
    """`program` has two pipeline ranks of two ranks each."""
    remove("c")
    said = train("--steps 1 --checkpoint c --save saved", program)
    expect_text(said, "written by 4 ranks")
    kept, state = of_ranks("snapshot_bytes"), state_bytes("c")
    assert sum(kept) == state, (kept, state)
    assert abs(kept[0] - kept[1]) <= 8 and abs(kept[2] - kept[3]) <= 8, kept
    train("--steps 2 --resume c", program)
    read = of_ranks("resumed_bytes")
    tied = 3 * load_file("saved/parameters.safetensors")["table.weight"].nbytes
    assert read[0] == read[1] and read[0] + read[2] == state + tied, read


def expect_export() -> None:
    run(*"partita export model.onnx --weights saved -o trained.onnx".split())
    saved = load_file("saved/parameters.safetensors")
    found = {
        each.name: numpy_helper.to_array(each)
        for each in onnx.load("trained.onnx").graph.initializer
    }
    assert set(saved) <= set(found), (list(saved), list(found))
    for name, value in saved.items():
        np.testing.assert_array_equal(found[name], value)


@forms("cpu", full="cpu-plans")
def test_across_plans(h: Harness) -> None:
    write_tied_network()
    plans = ["--ranks 1", STAGES]
    if h.full:
        plans += [
            "--pipeline 2 --pipeline-widths 2,1 --micro-batch 1",
            "--pipeline 3 --pipeline-placement ends --micro-batch 2",
            "--pipeline 2 --ranks 4 --zero 3 --micro-batch 1",
        ]
    expect_all_pairs([build(h, f"p{i}", x) for i, x in enumerate(plans)])
    expect_shares("./p1")
    expect_export()


def expect_lost_writer(program: str) -> None:
    """A rank dies while checkpoints are being written all the time."""
    remove("c", "unbroken")
    flags = "--steps 100000000 --checkpoint c --checkpoint-every 1"
    with running(flags, program) as job:
        wait_for(lambda: len(steps_in("c")) > 1, job)
        wait_for(Path("c/.incomplete").exists, job)
        os.kill(ranks_of(job)[3], signal.SIGKILL)
        assert job.wait() != 0
    step = steps_in("c")[-1] + 1
    said = train(f"--steps {step} --checkpoint c --resume auto", program)
    assert "damaged" not in said, said
    train(f"--steps {step} --checkpoint unbroken", program)
    expect_same_state(newest("c"), newest("unbroken"))


@forms(full="cpu-plans")
def test_processes(h: Harness) -> None:
    write_tied_network()
    program = mpirun(4) + "./" + build(h, "staged", STAGES)
    losses = expect_bit_equal_resume(program, "five")
    expect_shares(program)
    expect_lost_writer(program)
    said = train(
        "--epochs 3 --resume five --checkpoint alone --shared-files off", program
    )
    assert "written by" not in said and not any(of_ranks("resumed_bytes")[1:])
    expect_same_state(newest("alone"), newest("whole"))

    plan = json.loads(Path("staged.src/plan.json").read_text())
    Path("plan.json").write_text(json.dumps({**plan, "devices": [2, 3, 1, 0]}))
    # Each process has a working directory, and the third is rank 0.
    build(h, "ordered", "--plan plan.json")
    Path("start").write_text(
        "mkdir $OMPI_COMM_WORLD_RANK && cd $OMPI_COMM_WORLD_RANK && "
        'ln -s ../data && exec ../ordered "$@"'
    )
    flags = f"{RECIPE} --epochs 3 --checkpoint c --status status.json"
    expect_text(train(flags, mpirun(4) + "sh start"), "is not the first process")
    assert list(Path().glob("?/status.json")) == [Path("2/status.json")]
    os.replace("2/metrics.jsonl", "metrics.jsonl")
    assert metric("loss") == losses and of_ranks("device") == [2, 3, 1, 0]
    expect_same_state(newest("2/c"), newest("whole"))


@forms(full="cpu-plans")
def test_own_weights(h: Harness) -> None:
    """The second stage runs without the file of the first one's weights."""
    write_tied_network()
    program = mpirun(2) + "./" + build(h, "train0", "--pipeline 2")
    train("--steps 3 --checkpoint expected", program)
    start = load_file("train0.src/weights.safetensors")
    files = {
        name: "first.safetensors" if name[:2] == "a." else "rest.safetensors"
        for name in start
    }
    for rank, own in enumerate([set(files.values()), {"rest.safetensors"}]):
        folder = Path(str(rank), "hub")
        folder.mkdir(parents=True)
        index = json.dumps({"weight_map": files})
        (folder / "model.safetensors.index.json").write_text(index)
        for file in own:
            part = {k: v for k, v in start.items() if files[k] == file}
            save_file(part, folder / file)
    Path("start").write_text(
        'cd $OMPI_COMM_WORLD_RANK && ln -s ../data && exec ../train0 "$@"'
    )
    train("--steps 3 --checkpoint c --weights hub", mpirun(2) + "sh start")
    expect_same_state(newest("0/c"), newest("expected"))
    # Digests that the stages have computed are those of one process.
    said = train("--steps 4 --resume 0/c --weights 0/hub", "./train0")
    assert "warning" not in said, said


@forms(full="cpu-plans")
def test_gossip(h: Harness) -> None:
    """Two pipelines of two stages each average their weights."""
    write_tied_network()
    build(h, "pipelines", f"{STAGES} --sync gossip:ring --mix-every 2")
    build(h, "whole_models", "--ranks 2 --micro-batch 1 --sync gossip:ring")
    expect_bit_equal_resume("./pipelines", "five")
    said = train("--steps 7 --resume five", "./whole_models")
    expect_text(said, "from the average of the checkpoint's 2 replicas")
