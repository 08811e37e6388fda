# ===- test_replicas - a whole run with gossip ----------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Evaluation, checkpoints and failures of programs that gossip."""

import json
import os
import re
import signal
from itertools import permutations
from pathlib import Path

import numpy as np
import torch
import torch.nn.functional as F
from resumable import (
    ADAMW,
    RECIPE,
    expect_same_state,
    index_of,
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
from safetensors.numpy import load_file
from test_checkpoints import build, expect_bit_equal_resume
from torch import nn
from train_harness import (
    Harness,
    Model,
    expect_close,
    expect_text,
    export,
    forms,
    metric,
    run,
    write_data,
)

PARAMETERS = "parameters.safetensors"
REPLICAS = "replicas.safetensors"


def has_mpi(h: Harness) -> bool:
    return h.target == "cpu"


def expect_same_replicas(found: str, expected: str) -> None:
    expect_same_state(newest(found), newest(expected))
    assert index_of(found)["files"] == index_of(expected)["files"]
    assert index_of(found)["gossip"] == index_of(expected)["gossip"]


def expect_average(checkpoint: Path, trained: list[str]) -> float:
    """Returns the consensus distance."""
    replicas = load_file(checkpoint / REPLICAS)
    average = load_file(checkpoint / PARAMETERS)
    average |= load_file(checkpoint / "optimizer.safetensors")
    for name, each in replicas.items():
        assert (each[0] != each[1]).any(), name
        mean = each.astype(np.float64).mean(0).astype(np.float32)
        np.testing.assert_array_equal(average[name], mean, name)
    assert "1.running_var" in replicas
    squares = sum(
        replicas[name].astype(np.float64).var(0).sum() for name in trained
    )
    return float(np.sqrt(squares))


def expect_whole_run(program: str, own: str) -> None:
    """Leaves step 5 in `own`. "./exact" is the program of one rank."""
    losses = expect_bit_equal_resume(program, own)
    expect_same_replicas("rest", "whole")
    assert metric("consensus_after_step") == [2, 4, 5, 8, 12]
    trained = [f"{i}.{kind}" for i in (1, 5, 7) for kind in ("weight", "bias")]
    distance = expect_average(newest("whole"), trained)
    expect_close(metric("consensus_distance")[-1], distance, "consensus", 1e-6)

    remove("best", "saved", "board")
    said = train(
        f"{RECIPE} --epochs 3 --eval --predict y.npy --keep-best best "
        "--save saved --debug-collectives --tensorboard board",
        program,
    )
    expect_text(said, "consensus distance", "and with the certificate")
    assert metric("loss") == losses
    (events,) = Path("board").iterdir()
    assert b"train/consensus_distance" in events.read_bytes()
    for folder in ("best", "saved"):
        found = Path(folder, PARAMETERS).read_bytes()
        assert found == (newest("whole") / PARAMETERS).read_bytes(), folder
    evaluated = metric("eval_loss")
    train(f"--weights saved/{PARAMETERS} --eval --predict z.npy", "./exact")
    expect_close(evaluated, metric("eval_loss"), "evaluation", 1e-5)
    expect_close(np.load("y.npy"), np.load("z.npy"), "predictions")


@forms("cpu", full="cpu-plans cuda-plans")
def test_whole_run(h: Harness) -> None:
    write_network()
    plans = [
        "--ranks 3 --sync gossip:ring --mix-every 2 --bucket-size 1K",
        "--ranks 4 --sync gossip --zero-group 2 --zero 3",
    ]
    if h.full:
        plans += [
            "--ranks 3 --sync gossip:complete --micro-batch 1",
            "--ranks 6 --sync gossip:exp --zero-group 2",
            "--grid a=2,b=2 --split *=batch:b --split /5/*=model.in:a,batch:b "
            "--sync gossip",
            "--grid d=2 --split *=batch:d=4/2 --sync gossip --clip-norm 1",
        ]
    frozen = "--freeze 0.weight"
    build(h, "exact", f"--ranks 1 {frozen}")
    train(f"{RECIPE} --steps 5 --checkpoint exact.5", "./exact")
    names = [build(h, f"p{i}", f"{x} {frozen}") for i, x in enumerate(plans)]
    for name in names:
        expect_whole_run(f"./{name}", f"{name}.5")
    if has_mpi(h):
        expect_bit_equal_resume(mpirun(3) + "./p0", "processes")
        expect_same_replicas("processes", "p0.5")

    for writer, reader in permutations(["exact", *names[:3]], 2):
        remove("copy")
        flags = f"--steps 5 --resume {writer}.5 --checkpoint copy"
        said = train(flags, f"./{reader}")
        assert ("from the average" in said) == (writer != "exact")
        assert metric("consensus_distance")[-1] == 0 or reader == "exact"
        expect_same_state(newest("copy"), newest(f"{writer}.5"))

    # Micro-batches do not change how replicas mix, so each replica continues.
    if h.full:
        build(h, "small", f"{plans[0]} --micro-batch 1 {frozen}")
        train(f"{RECIPE} --steps 5 --checkpoint small.5", "./small")
        for writer, reader in permutations(["p0", "small"]):
            remove("copy")
            flags = f"--steps 5 --resume {writer}.5 --checkpoint copy"
            assert "from the average" not in train(flags, f"./{reader}")
            expect_same_replicas("copy", f"{writer}.5")

    certificate = json.loads(Path("p0.src/certificate.json").read_text())
    certificate["gossip"]["rounds"].reverse()
    Path("other.json").write_text(json.dumps(certificate))
    said = train("--debug-collectives=other.json", "./p0", status=1)
    expect_text(said, "--debug-collectives: rank", "certificate")

    os.truncate(newest("p0.5") / REPLICAS, 100)
    said = train("--steps 5 --resume p0.5", "./p0")
    expect_text(said, f"damaged: {REPLICAS}", "after step 4")
    run("partita", "report", "--metrics", "metrics.jsonl", "--html", "r.html")
    expect_text(Path("r.html").read_text(), "Consensus distance")


def write_classifier(
    samples: int, batch: int
) -> tuple[nn.Module, torch.Tensor, torch.Tensor]:
    model = nn.Sequential(nn.Linear(5, 40), nn.Tanh(), nn.Linear(40, 3))
    x, labels = torch.randn(samples, 5), torch.arange(samples) % 3
    export(model, {"x": x}, batch)
    write_data(x=x, labels=labels)
    return model, x, labels


@forms("cpu", full="cpu-plans")
def test_mean_gradient(h: Harness) -> None:
    """Replicas start equal, so step 1 has the figures of the global batch."""
    model, x, labels = write_classifier(70, 7)
    loss = F.cross_entropy(model(x[:7]), labels[:7])
    loss.backward()
    norm = torch.cat([p.grad.flatten() for p in model.parameters()]).norm()
    for plan in h.plans(
        "--ranks 4 --zero-group 2 --clip-norm 0.01",
        "--ranks 3",
        "--ranks 4 --zero-group 2 --zero 3 --micro-batch 1",
        "--grid 2x2",
    ):
        h.compile(f"--sync gossip {plan}")
        for name, found in h.gradients().items():
            expect_close(found, model.get_parameter(name).grad, name)
        h.start("--steps 4")
        losses = metric("loss")
        expect_close(losses[0], loss.item(), "loss", 1e-6)
        assert "sorted" not in h.start("--steps 4 --grad-norm")
        expect_close(metric("grad_norm")[0], norm.item(), "norm")
        assert metric("loss") == losses

    write_data(labels=labels.sort().values)
    expect_text(h.start("--steps 1"), "note", "sorted by label")
    assert "sorted" not in train("--steps 1")


def expect_saved(flags: str, program: str) -> int:
    """Checkpoint "c" is a state of the unbroken run; returns its step."""
    step = steps_in("c")[-1]
    losses = metric("loss")[:step]
    train(f"{flags} --steps {step} --checkpoint unbroken", program)
    expect_same_replicas("c", "unbroken")
    assert losses == metric("loss")
    remove("c", "unbroken")
    return step


@forms("cpu", full="cpu-plans cuda-plans")
def test_bad_steps(h: Harness) -> None:
    """Only the last replica meets the bad sample."""
    model = Model(
        lambda m, x: m.b((m.a(x) * 1e25 * 1e25).tanh()),
        a=nn.Linear(5, 40, bias=False),
        b=nn.Linear(40, 3),
    )
    x, labels = torch.randn(48, 5), torch.arange(48) % 3
    export(model, {"x": x}, 6)
    flags = "--no-shuffle --check-data off"
    for plan in h.plans("--ranks 3", "--ranks 6 --zero-group 2 --zero 2"):
        h.compile(f"{ADAMW} --sync gossip:ring {plan}")
        programs = ["./train"]
        if h.full and has_mpi(h):
            programs.append(mpirun(int(plan.split()[1])) + "./train")
        for program in programs:
            for value, more, text in (
                (0, "", "'a.weight' is not finite at step 5"),
                (torch.nan, "", "sample 29 "),
                (torch.nan, "--allow-non-finite", "not a number at step 5"),
            ):
                write_data(
                    x=x.index_fill(0, torch.tensor(29), value), labels=labels
                )
                endless = f"{flags} {more} --steps 100000000 --checkpoint c"
                said = train(endless, program, status=1)
                expect_text(said, text, "after step 4 is saved")
                assert metric("step")[-1] <= 5
                assert expect_saved(flags, program) == 4


# Each rank tells which step it begins. Rank $HOLD waits before step 3.
PROBE = """
    std::printf("<%d begins %d>\\n", rank.index, int(rank.stepIndex));
    std::fflush(stdout);
    if (const char *held = std::getenv("HOLD"))
      while (rank.index == std::atoi(held) && rank.stepIndex == 3 &&
             access("go", F_OK) != 0) {
        rank.compute.sync();
        usleep(50000);
      }
"""


@forms("cpu", full="cpu-plans")
def test_held_rank(h: Harness) -> None:
    """In a ring, a delay reaches one more replica on each side per step."""
    write_classifier(80, 8)
    h.lower("--ranks 8 --sync gossip:ring")
    source = Path("train.src/train.cpp")
    text, count = re.subn(
        r"void (\w+::)?step\(\)( override)? \{",
        lambda found: found[0] + PROBE,
        source.read_text(),
    )
    assert count == 1
    source.write_text("#include <cstdio>\n#include <unistd.h>\n" + text)
    h.toolchain.build("train.src", "train")
    train("--steps 10")
    losses = metric("loss")
    reached = [3, 3, 4, 5, 6, 6, 5, 4]

    def all_have_reached() -> bool:
        log = Path("log").read_text()
        return all(f"<{i} begins {s}>" in log for i, s in enumerate(reached))

    launchers = ["", mpirun(8)] if h.full and has_mpi(h) else [""]
    for launcher in launchers:
        program = f"env HOLD=0 {launcher}./train"
        with running("--steps 10 --comm-thread on", program) as job:
            wait_for(all_have_reached, job)
            assert "<0 begins 4>" not in Path("log").read_text()
            Path("go").touch()
            assert job.wait() == 0
        os.remove("go")
        assert metric("loss") == losses and metric("step") == [*range(1, 11)]

    said = train("--steps 10 --watchdog 1", "env HOLD=5 ./train", status=1)
    stalled, peer = said.split("watchdog: ")[1].split(". ")[1:3]
    assert stalled.startswith("rank 5 computes"), said
    assert peer.startswith("rank 4 waits") and "with rank 5" in peer, said


@forms("cpu", full="cpu-plans")
def test_signals(h: Harness) -> None:
    write_network()
    h.compile(f"{ADAMW} --ranks 3 --sync gossip:ring --mix-every 3")
    endless = "--steps 100000000 --checkpoint c"
    with running(f"{endless} --checkpoint-every 0.05s") as job:
        wait_for(lambda: len(steps_in("c")) > 1, job)
        job.terminate()
        assert job.wait() == 128 + signal.SIGTERM
    assert metric("step")[-1] == expect_saved("", "./train")
    if not h.full or not has_mpi(h):
        return
    program = mpirun(3) + "./train"
    with running(endless, program, steps=3) as job:
        os.kill(ranks_of(job)[2], signal.SIGTERM)
        job.wait()
    assert metric("step")[-1] == expect_saved("", program)
    with running("--steps 100000000 --watchdog 3", program, steps=3) as job:
        os.kill(ranks_of(job)[2], signal.SIGSTOP)
        assert job.wait() != 0
    expect_text(Path("log").read_text(), "rank 2 has given no sign of life")


@forms("cuda", full="cuda-plans")
def test_graphs(h: Harness) -> None:
    """Each step of a period is issued, captured and then repeated."""
    write_classifier(80, 8)
    for plan in h.plans(
        "--ranks 3 --sync gossip:ring --mix-every 2",
        "--ranks 4 --sync gossip:exp --overlap-steps off",
        "--ranks 4 --sync gossip:ring --micro-batch 1",
    ):
        h.compile(f"{ADAMW} {plan}")
        remove("on", "off")
        for mode in ("on", "off"):
            flags = f"--graphs {mode} --checkpoint {mode}"
            said = train(f"--steps 18 --eval-every 7 {flags}")
            assert ("steps are CUDA graphs" in said) == (mode == "on")
        expect_same_replicas("on", "off")


@forms("cuda", full="cuda-plans")
def test_loss_scales(h: Harness) -> None:
    """A step that overflows in one replica is skipped there alone."""
    _, x, _ = write_classifier(48, 4)
    x[7, 0] = 1e6
    write_data(x=x)
    h.compile(f"{ADAMW} --ranks 2 --sync gossip --precision fp16")
    train("--no-shuffle --steps 8 --checkpoint whole")
    train("--no-shuffle --steps 4 --checkpoint c")
    first, second = index_of("c")["gossip"]["updates"]
    scales = load_file(newest("c") / REPLICAS)["loss_scale"]
    assert first > second and scales[0] > scales[1], (first, second, scales)
    train("--steps 8 --checkpoint c --resume auto")
    expect_same_replicas("c", "whole")
