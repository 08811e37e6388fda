# ===- test_failures - no work is lost ------------------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Whatever ends a run, what it saves is a state of the unbroken run."""

import json
import os
import random
import re
import signal
import subprocess
import time
from pathlib import Path

import pytest
import torch
from resumable import (
    ADAMW,
    PLANS,
    RECIPE,
    command,
    expect_same_state,
    has_trained,
    mpirun,
    newest,
    ranks_of,
    remove,
    running,
    steps_in,
    train,
    wait_for,
    write_network,
)
from train_harness import (
    Model,
    expect_text,
    export,
    forms,
    metric,
    run,
    write_data,
)

OUTPUTS = "--checkpoint c --save saved --status status.json"
ENDLESS = f"--steps 100000000 {OUTPUTS}"


def expect_saved(flags="", program="./train"):
    """Returns the step of what OUTPUTS hold, and removes them."""
    step = steps_in("c")[-1]
    train(f"{flags} --steps {step} --checkpoint unbroken", program)
    expect_same_state(newest("c"), newest("unbroken"))
    name = "parameters.safetensors"
    assert Path("saved", name).read_bytes() == (newest("c") / name).read_bytes()
    remove("c", "saved", "unbroken")
    return step


def outcome():
    return json.loads(Path("status.json").read_text())["outcome"]


@forms("cpu", full="cpu-plans cuda-plans")
def test_bad_steps(h):
    """At 0 the first layer's gradient overflows, and nothing else does."""
    model = Model(
        lambda m, x: m.b((m.a(x) * 1e25 * 1e25).tanh()),
        a=torch.nn.Linear(5, 40, bias=False),
        b=torch.nn.Linear(40, 3),
    )
    x, labels = torch.randn(48, 5), torch.arange(48) % 3
    export(model, {"x": x}, 6)
    flags = "--no-shuffle --check-data off"
    for plan in h.plans(
        PLANS[0],
        *PLANS[2:5],
        "--ranks 2 --micro-batch 2",
        "--ranks 2 --clip-norm 1",
        "--grid 2:model",
        "--pipeline 2 --ranks 3 --micro-batch 1",
    ):
        h.compile(f"{ADAMW} {plan}")
        cases = [("./train", step) for step in (2, 5, 8)]
        if plan == PLANS[0] and h.target == "cpu":
            cases.append((mpirun(3) + "./train", 5))
        for program, step in cases:
            sample = 6 * step - 1
            for value, more, text in (
                (0, "", f"'a.weight' is not finite at step {step}"),
                (torch.nan, "", f"sample {sample} "),
                (
                    torch.nan,
                    "--allow-non-finite",
                    f"not a number at step {step}",
                ),
            ):
                write_data(
                    x=x.index_fill(0, torch.tensor(sample), value),
                    labels=labels,
                )
                said = train(f"{flags} {more} {OUTPUTS}", program, status=1)
                expect_text(said, text, f"after step {step - 1} is saved")
                assert outcome() == "failed" and metric("step")[-1] <= step
                assert expect_saved(flags, program) == step - 1
        write_data(x=x * 0, labels=labels)
        expect_text(train(OUTPUTS, status=1), "at step 1 ")
        assert not os.listdir("saved") and not os.listdir("c")


def check_outputs():
    for option in (
        "save",
        "checkpoint",
        "keep-best",
        "tensorboard",
        "predict",
        "trace",
        "dump-step",
        "status",
        "metrics",
    ):
        said = train(f"--steps 3 --eval --{option} model.onnx/out", status=1)
        expect_text(said, "model.onnx/out")
        assert not has_trained(1)
    expect_text(train("--trace data", status=1), "is a directory")
    expect_text(train(f"{OUTPUTS} --metrics /dev/full", status=1), "No space")
    assert expect_saved() == 1


def check_full_disk():
    train("--steps 2 --checkpoint c --keep 1")
    # Room for the parameters, and not for Adam's two moments.
    limit = (newest("c") / "parameters.safetensors").stat().st_size + 1000
    flags = f"--steps 9 {OUTPUTS} --keep 1 --checkpoint-every 3 --resume auto"
    said = run(
        "prlimit", f"--fsize={limit}", *command(flags, "./train"), status=1
    )
    expect_text(
        said,
        "warning: no checkpoint of step 3",
        "error: no checkpoint of step 9",
    )
    assert os.listdir("c") == ["step-000000002"]
    train("--checkpoint c --resume auto --steps 9")
    assert expect_saved() == 9


def check_bad_evaluation(x, labels):
    write_data(x=x.index_fill(0, torch.tensor(17), torch.nan))
    os.rename("data", "bad")
    write_data(x=x, labels=labels)
    for flags, step in (("--eval-every 3", 3), ("--eval", 7)):
        said = train(
            f"--steps 7 {OUTPUTS} --eval-data bad --check-data off {flags}",
            mpirun(3) + "./train",
            status=1,
        )
        expect_text(said, "sample 17 ")
        assert expect_saved(program=mpirun(3) + "./train") == step


def check_signals():
    for name in ("TERM", "INT", "HUP", "USR1", "USR2", "XCPU"):
        number = getattr(signal, "SIG" + name)
        with running(ENDLESS, "env --default-signal ./train", steps=3) as job:
            job.send_signal(number)
            assert job.wait() == 128 + number and outcome() == "stopped"
        assert metric("step")[-1] == expect_saved()
    with running(f"{ENDLESS} --checkpoint-every 0.05s") as job:
        wait_for(lambda: len(steps_in("c")) > 1, job)
    assert metric("step")[-1] == expect_saved()


def check_truncated_data(x):
    with running(ENDLESS, steps=3) as job:
        os.truncate("data/x.npy", 0)
        assert job.wait() == 1
    expect_text(Path("log").read_text(), "can no longer be read")
    write_data(x=x)
    assert expect_saved() > 0


@forms("cpu")
def test_mishaps(h):
    x, labels = write_network()
    h.compile(f"{ADAMW} {PLANS[0]}")
    check_outputs()
    check_full_disk()
    check_bad_evaluation(x, labels)
    check_signals()
    check_truncated_data(x)
    check_kills(10)


# The disk is full from the first metrics until the run has warned twice.
FULL_FOR_A_WHILE = """
mount -t tmpfs -o size=16m tmpfs disk
./train --data data --threads 1 --steps 100000000 --metrics disk/metrics.jsonl \\
  --drop-last --tensorboard disk/events --save saved > log 2>&1 &
while kill -0 $! && ! [ -s disk/metrics.jsonl ]; do sleep 0.01; done
cat /dev/zero > disk/junk
while kill -0 $! && [ $(grep -c 'cannot write' log) -lt 2 ]; do sleep 0.01; done
rm disk/junk
kill $!; wait $!; echo "exit $?"
cat log; cp disk/metrics.jsonl .
"""


@forms("cpu")
def test_metrics_wait_for_room(h):
    mount = "unshare -rm mount -t tmpfs tmpfs .".split()
    if subprocess.run(mount, check=False).returncode:
        pytest.skip("cannot mount a small disk")
    write_network()
    h.compile(ADAMW)
    Path("disk").mkdir()
    said = run("unshare", "-rm", "sh", "-c", FULL_FOR_A_WHILE)
    expect_text(said, "exit 143", "training goes on")
    last = int(re.search(r"after step (\d+)", said)[1])
    assert metric("step") == list(range(1, last + 1))


@forms(full="cpu-plans")
def test_lost_ranks(h):
    write_network()
    h.compile(f"{ADAMW} --ranks 2")
    program = mpirun(2) + "./train"
    with running(ENDLESS, program, steps=3) as job:
        os.kill(ranks_of(job)[1], signal.SIGTERM)
        job.wait()
    assert metric("step")[-1] == expect_saved(program=program)
    # A stopped rank makes the step last for ever.
    with running(f"{ENDLESS} --watchdog 0", program, steps=3) as job:
        ranks = ranks_of(job)
        os.kill(ranks[1], signal.SIGSTOP)
        expect_text(
            train("--checkpoint c --resume auto", status=1), "another run"
        )
        os.kill(ranks[0], signal.SIGTERM)
        wait_for(Path("saved/parameters.safetensors").exists, job)
        os.kill(ranks[1], signal.SIGKILL)
    assert expect_saved(program=program) > 0
    for number in (signal.SIGSTOP, signal.SIGKILL):
        with running(f"{ENDLESS} --watchdog 3", program, steps=3) as job:
            os.kill(ranks_of(job)[1], number)
            assert job.wait() != 0
        assert expect_saved(program=program) > 0


def check_kills(count):
    flags = f"{RECIPE} --steps 12 --checkpoint c --checkpoint-every 1 --keep 1 --resume auto"
    train(flags)
    losses = metric("loss")
    os.rename("c", "unkilled")
    draw, kills, in_save = random.Random(0), 0, 0
    while kills < count:
        with running(flags) as job:
            step = draw.randrange(11)
            while job.poll() is None and max(steps_in("c"), default=0) < step:
                time.sleep(0.0005)
            time.sleep(draw.uniform(0, 0.01))
            job.kill()
            kills += job.wait() == -signal.SIGKILL
        in_save += Path("c/.incomplete").exists()
        assert max(steps_in("c"), default=0) >= step
        assert "damaged" not in train(flags)
        assert metric("loss") == losses
        expect_same_state(newest("c"), newest("unkilled"))
        remove("c")
    print(f"{kills} kills, {in_save} during a save")
    return in_save


@forms(full="cpu-plans")
def test_hundred_kills(h):
    write_network(width=1000)
    h.compile(f"{ADAMW} {PLANS[0]}")
    assert check_kills(100) >= 25
