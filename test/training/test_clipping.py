# ===- test_clipping - the global norm, and gradients that are not finite -===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""--clip-norm against clip_grad_norm_, its proof, and the guard of updates."""

import copy
import shutil
from pathlib import Path

import certificates
import numpy as np
import torch
import torch.nn.functional as F
from safetensors.numpy import load_file
from test_accumulation import UNEVEN, certificate, classifier, tagger
from test_accumulation import step as step_phase
from torch import nn, randint, randn
from train_harness import (
    RATE,
    Model,
    expect_close,
    expect_text,
    export,
    forms,
    metric,
    run,
    write_data,
)

OWNED = "--sync *=parameter_server"
SERVED = f"--grid 2x2 {OWNED} --servers"


def sgd(model):
    return torch.optim.SGD(model.parameters(), lr=RATE)


def expect_clipped(h, model, loss_of, limit, optimizer=sgd, tolerance=1e-4):
    """Norms and updates of three steps are PyTorch's; returns the norms."""
    h.start("--steps 3 --save saved --check-replicas")
    trained = copy.deepcopy(model)
    optimizer, norms = optimizer(trained), []
    for step in range(3):
        optimizer.zero_grad()
        loss_of(trained, slice(13 * step, 13 * step + 13)).backward()
        norm = nn.utils.clip_grad_norm_(trained.parameters(), limit)
        norms.append(norm.item())
        optimizer.step()
    assert max(norms) > limit, norms
    expect_close(metric("grad_norm"), norms, "norms", tolerance)
    saved = load_file("saved/parameters.safetensors")
    for name, after in trained.state_dict().items():
        error = np.linalg.norm(saved[name] - after.numpy())
        change = (after - model.state_dict()[name]).norm()
        assert error <= tolerance * change, (name, error, change)
    return norms


def images():
    model, x, labels = classifier()
    return model, lambda m, rows: F.cross_entropy(m(x[rows]), labels[rows])


@forms("cpu", full="cpu-plans cuda-plans")
def test_plans(h):
    model, loss_of = images()
    for plan in h.plans(
        "--grid 2x2:paper --sync 3.weight=parameter_server --servers 1",
        "",
        UNEVEN,
        "--grid 3:domain",
        "--grid 6:model",
        "--grid 2x2 --overlap off",
        "--grid 2x2:paper --bucket-size 64",
        "--ranks 2 --sync *=factor_broadcast",
        f"--ranks 3 {OWNED} --bucket-size 64",
        f"--grid 2x2 {OWNED} --micro-batch 2",
        f"{SERVED} 3 --overlap off",
        f"--grid 2x2:paper {OWNED} --servers 2 --micro-batch 2",
    ):
        h.compile(f"--clip-norm 0.5 {plan}")
        expect_clipped(h, model, loss_of, 0.5)
        first = metric("grad_norm")[0]
        dumped = np.concatenate([g.ravel() for g in h.gradients().values()])
        expect_close(np.linalg.norm(dumped), first, "dumped gradients")
        h.start("--steps 2 --debug-collectives")
    if h.full:
        h.launcher = ["mpirun", "--oversubscribe", "-np", "6"]
        expect_clipped(h, model, loss_of, 0.5)
        h.launcher = []


@forms(full="cpu-plans")
def test_some_steps(h):
    """A norm below the limit changes nothing."""
    model, loss_of = images()
    h.compile("--clip-norm 1.1 --ranks 2")
    norms = expect_clipped(h, model, loss_of, 1.1)
    assert min(norms) < 1.1, norms


@forms(full="cpu-plans")
def test_recipes(h):
    """Tied weights count once, frozen ones not at all, and decay comes later."""

    def grouped(m):
        bias = {"params": [m.fc.bias], "lr": RATE / 2, "weight_decay": 0}
        groups = [{"params": [m.embed.weight]}, bias]
        return torch.optim.Adam(groups, lr=RATE, weight_decay=0.1)

    model, loss_of = tagger()
    model.fc.weight.requires_grad = False
    for plan in h.plans("--grid 2x2", "--ranks 3 --micro-batch 5,1,3"):
        h.compile(
            "--clip-norm 0.1 --optimizer adam --weight-decay 0.1 --freeze "
            f"fc.weight --group fc.bias:lr_scale=0.5,weight_decay=0 {plan}"
        )
        expect_clipped(h, model, loss_of, 0.1, grouped)


@forms("cuda", full="cuda-plans")
def test_mixed_precision(h):
    model, loss_of = images()
    for plan, tolerance in h.plans(
        (f"fp16 {SERVED} 1", 3e-3),
        ("fp16 --ranks 2", 3e-3),
        ("bf16 --grid 2x2", 2e-2),
    ):
        h.compile(f"--clip-norm 0.5 --precision {plan}")
        expect_clipped(h, model, loss_of, 0.5, tolerance=tolerance)


def poisoned(rows):
    """In `rows` the loss is finite, and one element of one gradient is not."""

    def formula(m, x, z):
        return m.last(m.first(x) * (1 - m.gain * z / 4).acos() + m.mask.exp())

    model = Model(
        formula,
        first=nn.Linear(5, 37),
        gain=nn.Parameter(torch.rand(37) + 1),
        mask=nn.Parameter(randn(37).relu().log()),
        last=nn.Linear(37, 3),
    )
    inputs = {"x": randn(24, 5), "z": torch.ones(24, 37)}
    export(model, inputs, 4)
    inputs["z"][rows, 36] = 0
    write_data(**inputs, labels=randint(3, (24,)))


def expect_stop(h, step):
    """The run names `gain` in `step`, and saves the state before that."""
    h.start(f"--steps {step - 1} --save good")
    shutil.rmtree("saved", ignore_errors=True)
    said = h.start("--save saved", status=1)
    expect_text(said[said.index("error") :], "'gain'", f"step {step}")
    saved = load_file("saved/parameters.safetensors")
    for name, value in load_file("good/parameters.safetensors").items():
        np.testing.assert_array_equal(saved[name], value, name)


@forms("cpu", full="cpu-plans cuda-plans")
def test_bad_gradient(h):
    poisoned(11)
    for plan in h.plans(
        "--ranks 2 --optimizer adam",
        "",
        f"--ranks 3 {OWNED}",
        f"{SERVED} 1",
        "--grid 2x2 --clip-norm 1",
        f"{SERVED} 3 --clip-norm 1",
    ):
        h.compile(plan)
        expect_stop(h, 3)


@forms("cuda", full="cuda-plans")
def test_least_scale(h):
    poisoned(slice(8, None))
    for plan in h.plans("--ranks 2", f"{SERVED} 1 --clip-norm 1"):
        h.compile(f"--precision fp16 --loss-scale 4 {plan}")
        expect_stop(h, 5)
        assert metric("loss_scale")[:4] == [4, 4, 2, 1]


@forms("cpu")
def test_counts(h):
    """The norm takes one number more, and only where gradients are sharded."""
    classifier()

    def collectives(flags):
        h.lower(flags)
        actions = step_phase(certificate())["actions"]
        return [a["count"] for a in actions if "call" in a]

    for plan, more in (("--ranks 2", []), ("--grid 2:model", [1])):
        plain = collectives(plan)
        assert collectives(f"{plan} --clip-norm 1") == plain + more


@forms("cpu")
def test_seeded_faults(h):
    def squares(actions):
        return [a for a in actions if a.get("launch") == "sum_of_squares"][-1]

    def twice(actions):
        actions.insert(actions.index(squares(actions)), dict(squares(actions)))

    def never(actions):
        actions.remove(squares(actions))

    def wrong_weight(actions):
        squares(actions)["copies"] += 1

    def all_shards(actions):
        del squares(actions)["parts"]

    def not_reset(actions):
        fill = [a for a in actions if "neutral" in a][-1]
        fill.update(neutral="prod", linear=False)

    def local_norm(actions):
        actions[:] = [
            a for a in actions if a.get("label") != "gradient squares"
        ]

    def update(actions):
        return next(a for a in actions if a.get("launch") == "nn.sgd")

    def unclipped(actions):
        update(actions)["reads"].pop()

    def update_first(actions):
        early = update(actions)
        actions.remove(early)
        actions.insert(actions.index(squares(actions)), early)

    def expect_rejected(fault, message, classes=slice(-1, None)):
        proof = certificates.load(Path("train.src/certificate.json"))
        for each in proof["classes"][classes]:
            fault(certificates.step_of(each)["actions"])
        Path("fault.json").write_text(certificates.text_of(proof))
        expect_text(run("partita", "check", "fault.json", status=1), message)

    classifier()
    for plan in ("--grid 2x2:paper", f"--ranks 3 {OWNED}", f"{SERVED} 1"):
        h.lower(f"--clip-norm 1 --bucket-size 64 {plan}")
        expect_rejected(twice, "2 times")
        expect_rejected(never, "0 times")
        expect_rejected(wrong_weight, " the norm ")
        expect_rejected(not_reset, "does not start at 0")
        expect_rejected(local_norm, "shards of other ranks", slice(None))
        expect_rejected(unclipped, "updated before the norm is known")
        expect_rejected(update_first, "'gradient factor'")
        if OWNED in plan:
            expect_rejected(all_shards, "has only its part")
