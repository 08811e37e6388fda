# ===- test_checkpoints - stopping and resuming ---------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Resumed runs against unbroken ones; schedules against transformers."""

import os
import shutil
from itertools import product
from pathlib import Path

import numpy as np
import torch
from resumable import (
    ADAMW,
    PLANS,
    RECIPE,
    expect_same_state,
    index_of,
    mpirun,
    newest,
    remove,
    steps_in,
    train,
    write_network,
)
from safetensors.numpy import load_file
from train_harness import (
    expect_text,
    forms,
    metric,
    write_data,
)


def expect_bit_equal_resume(program, own):
    """Leaves step 5 in `own` and step 12 in "whole"; returns the losses."""
    remove("whole", "rest", own)
    train(f"{RECIPE} --epochs 3 --checkpoint whole", program)
    losses = metric("loss")
    train(
        f"{RECIPE} --steps 5 --checkpoint {own} --checkpoint-every 2", program
    )
    assert steps_in(own) == [2, 4, 5]
    # The checkpoint knows the recipe, and evaluation does not disturb.
    train(
        f"--epochs 3 --resume {own} --checkpoint rest --eval-every 4 --check-replicas",
        program,
    )
    assert metric("loss") == losses and metric("step") == list(range(1, 13))
    assert metric("eval_after_step") == [8, 12]
    expect_same_state(newest("rest"), newest("whole"))
    return losses


def expect_all_pairs(programs):
    for program in programs:
        losses = expect_bit_equal_resume(f"./{program}", f"{program}.5")
    for writer, reader in product(programs, programs):
        remove("copy", "rest")
        train(f"--steps 5 --resume {writer}.5 --checkpoint copy", f"./{reader}")
        expect_same_state(newest("copy"), newest(f"{writer}.5"))
        train(
            f"--steps 12 --resume {writer}.5 --checkpoint rest", f"./{reader}"
        )
        np.testing.assert_allclose(metric("loss")[-7:], losses[5:], rtol=1e-5)
        for file in newest("whole").glob("*.safetensors"):
            found = load_file(newest("rest") / file.name)
            for name, expected in load_file(file).items():
                error = np.linalg.norm(found[name] - expected)
                assert error <= 1e-5 * np.linalg.norm(expected), (
                    writer,
                    reader,
                    name,
                )


def build(h, name, flags):
    h.compile(f"{ADAMW} {flags}")
    os.rename("train", name)
    os.rename("train.src", f"{name}.src")
    return name


@forms("cpu", full="cpu-plans cuda")
def test_all_pairs(h):
    write_network()
    plans = PLANS if h.full else PLANS[:3]
    expect_all_pairs(
        [build(h, f"plan{i}", plan) for i, plan in enumerate(plans)]
    )
    for i in range(len(plans)):
        remove("shared")
        flags = f"{RECIPE} --steps 5 --checkpoint shared --snapshots shared"
        train(flags, f"./plan{i}")
        expect_same_state(newest("shared"), newest(f"plan{i}.5"))
    if h.target == "cpu":
        expect_bit_equal_resume(mpirun(3) + "./plan0", "processes")


@forms(full="cuda")
def test_other_target(h):
    write_network()
    programs = [build(h, "gpu", PLANS[0])]
    build(h, "half", "--ranks 2 --precision fp16")
    expect_bit_equal_resume("./half", "half.5")
    assert "loss_scale" in load_file(newest("half.5") / "optimizer.safetensors")
    train("--steps 7 --resume half.5", "./gpu")
    h.target = "cpu"
    expect_all_pairs([*programs, build(h, "cpu", PLANS[1])])
    train("--steps 7 --resume cpu.5", "./half")


@forms(full="cpu-plans")
def test_large_tensors(h):
    """Shards that cross chunks, frozen parameters and accumulation."""
    write_network(width=4001, norm=False)
    plans = [
        "--grid a=3 --split /5/*=model.in:a",
        PLANS[0] + " --micro-batch 1",
    ]
    flags = "--lr 1e-4 --freeze 0.weight"
    expect_all_pairs(
        [build(h, f"p{i}", f"{x} {flags}") for i, x in enumerate(plans)]
    )
    expect_bit_equal_resume(mpirun(3) + "./p0", "processes")


@forms(full="cpu-plans")
def test_bounded_memory(h):
    """A rank holds a copy of its shards, never the state of the others."""
    write_network(width=100_000)
    h.compile(
        f"{ADAMW} --grid a=4 --split /5/*=model:a --split /7/*=model.in:a"
    )
    peaks = []
    for flags in (
        "--steps 3",
        "--steps 3 --checkpoint c --checkpoint-every 1",
        "--steps 6 --checkpoint c --checkpoint-every 1 --resume auto",
    ):
        train(flags, mpirun(4) + "./train")
        peaks.append(metric("resident_bytes")[-1])
    state = sum(file["bytes"] for file in index_of("c")["files"].values())
    assert max(peaks) - peaks[0] < state / 4 + 24e6, (peaks, state)


@forms(full="cpu-plans")
def test_other_program(h):
    write_network()
    h.compile(ADAMW)
    train("--steps 5 --checkpoint c")
    h.compile(f"{ADAMW} --batch 4")
    said = train("--epochs 3 --checkpoint c --resume auto", status=1)
    expect_text(said, "the batch size was 6", "--resume c")
    said = train("--epochs 3 --checkpoint c --resume c")
    expect_text(said, "the batch size was 6")
    # 21 samples are left of the second epoch.
    assert metric("epoch")[5:] == [2] * 5 + [3] * 6
    write_network(width=7)
    h.compile("--optimizer sgd")
    said = train("--resume c", status=1)
    expect_text(
        said,
        "optimizer is adamw, expected sgd",
        "'5.weight' is [19, 140]",
        "--weights",
    )


def flip(path, at):
    content = bytearray(path.read_bytes())
    content[at] ^= 1
    path.write_bytes(content)


def replace(path, old, new):
    path.write_text(path.read_text().replace(old, new))


def check_damage():
    train("--steps 8 --checkpoint good --checkpoint-every 2 --keep 2")
    assert steps_in("good") == [6, 8]
    last = Path("c/step-000000008")
    for damage in (
        lambda: flip(last / "optimizer.safetensors", -3),
        lambda: os.truncate(last / "parameters.safetensors", 100),
        lambda: os.remove(last / "parameters.safetensors"),
        lambda: shutil.copy("c/step-000000006/optimizer.safetensors", last),
        lambda: os.truncate(last / "index.json", 0),
        lambda: replace(last / "index.json", '"updates": 8', '"updates": 9'),
        lambda: replace(last / "index.json", '"version": 1', '"version": 3'),
    ):
        remove("c")
        shutil.copytree("good", "c")
        damage()
        said = train("--checkpoint c --resume auto")
        expect_text(said, f"'{last}' is damaged", "after step 6")
        expect_same_state(last, newest("good"))
        assert Path(f"{last}.damaged").exists()
        assert metric("step") == list(range(1, 9))
    for file in Path("c").glob("*/parameters.safetensors"):
        flip(file, -1)
    expect_text(train("--checkpoint c --resume auto", status=1), "no intact")
    assert steps_in("c") == [6, 8]


def check_refusals():
    for flags, status, text in (
        ("--checkpoint good", 1, "--resume auto"),
        ("--checkpoint good --resume good/step-000000006", 1, "step-000000008"),
        ("--resume data", 1, "has no checkpoint"),
        ("--resume nowhere", 1, "nowhere"),
        ("--resume auto", 2, "--checkpoint"),
        ("--keep 2", 2, "--checkpoint"),
        ("--keep-best best", 2, "--eval-every"),
        ("--min-lr 1", 2, "--lr"),
        *(
            (f"--checkpoint d --checkpoint-every={x}", 2, "such as 30s")
            for x in ("0", "1.5", "-1m", "m", "10ms", "1h30")
        ),
    ):
        expect_text(train(flags, status=status), text)
    assert steps_in("good") == [6, 8] and len(metric("loss")) == 8
    expect_text(train("--resume good --save saved"), "no step is left")
    assert (
        Path("saved/parameters.safetensors").read_bytes()
        == (newest("good") / "parameters.safetensors").read_bytes()
    )
    train("--checkpoint timed --checkpoint-every 1h30min --resume auto")
    assert steps_in("timed") == [4]


def check_best():
    os.rename("data", "held-out")
    write_data(x=torch.randn(27, 2, 7, 5), labels=torch.randint(5, (27,)))
    flags = "--lr 0.02 --eval-every 3 --eval-data held-out --keep-best best --checkpoint b --resume auto"
    train(f"{flags} --steps 21")
    train(f"{flags} --steps 31")
    assert metric("eval_after_step") == [*range(3, 31, 3), 31]
    losses = metric("eval_loss")
    assert np.argmin(losses) < 7, "the best has to outlast the resume"
    train("--eval --eval-data held-out --weights best")
    assert metric("eval_loss") == [min(losses)]
    train("--eval --eval-data held-out --resume b")
    assert metric("eval_loss")[-1] == losses[-1]


def check_schedules():
    from transformers import optimization as peer

    for flags, make in {
        "constant --warmup 4": lambda o: peer.get_scheduler(
            "constant_with_warmup", o, 4
        ),
        "linear --warmup 4": lambda o: peer.get_scheduler("linear", o, 4, 20),
        "linear --schedule-steps 9": lambda o: peer.get_scheduler(
            "linear", o, 0, 9
        ),
        "cosine --warmup 4": lambda o: peer.get_scheduler("cosine", o, 4, 20),
        "cosine --min-lr 0.002": lambda o: (
            torch.optim.lr_scheduler.CosineAnnealingLR(o, 20, 0.002)
        ),
        "inverse-sqrt --warmup 4": lambda o: peer.get_scheduler(
            "inverse_sqrt", o, 4
        ),
        "polynomial": lambda o: torch.optim.lr_scheduler.PolynomialLR(o, 20, 0.9),
        "polynomial --lr-power 2 --warmup 4 --min-lr 0.001": lambda o: (
            peer.get_polynomial_decay_schedule_with_warmup(o, 4, 20, 0.001, 2)
        ),
        "inverse-sqrt": lambda o: peer.get_scheduler("inverse_sqrt", o, 0),
        "step --lr-step-size 6 --lr-gamma 0.5": lambda o: (
            torch.optim.lr_scheduler.StepLR(o, 6, 0.5)
        ),
    }.items():
        schedule = make(torch.optim.SGD([torch.zeros(1)], lr=0.01))
        expected = []
        for _ in range(20):
            expected += schedule.get_last_lr()
            schedule.step()
        train(f"--steps 20 --lr 0.01 --lr-schedule {flags}")
        np.testing.assert_allclose(
            metric("lr"), expected, rtol=1e-8, err_msg=flags
        )


@forms("cpu")
def test_options(h):
    write_network()
    h.compile(f"{ADAMW} --ranks 2")
    check_damage()
    check_refusals()
    check_best()
    check_schedules()
