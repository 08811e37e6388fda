# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""What the compiler chooses unasked leaves losses and metrics as they are."""

import json
from pathlib import Path

import pytest
import torch
import torch.nn.functional as F
from partita_torch import InputError
from partita_torch.options import TrainOptions
from partita_torch.training import ddp
from torch import nn
from train_harness import Model, expect_text, export, forms, run, write_data

TRAINING = dict(training=torch.onnx.TrainingMode.TRAINING)
UNEQUAL = """groups:
  - {devices: 2, kind: quick, memory: 1 GB, flops: 90 M, bandwidth: 1 GB/s}
  - {devices: 1, kind: slow, memory: 1 GB, flops: 10 M, bandwidth: 1 GB/s}
"""
FAST_LINKS = "links: {inside: nvlink-3, between: infiniband-100}\n"
SLOW_LINK = "{bandwidth: 10 kB/s, latency: 50 ms}"
SLOW_LINKS = f"links: {{inside: {SLOW_LINK}, between: {SLOW_LINK}}}\n"


def normed(batch, width=8):
    """Writes a model whose first norm follows no layer, and two batches."""
    model = nn.Sequential(
        *(nn.BatchNorm1d(6), nn.Linear(6, width, bias=False)),
        *(nn.BatchNorm1d(width), nn.Tanh(), nn.Linear(width, 2)),
    )
    x, labels = torch.randn(2 * batch, 6), torch.randn(2 * batch, 2)
    export(model, dict(x=x), batch, **TRAINING)
    write_data(x=x, labels=labels)
    return model, x, labels


def expect_groups(h, task, batch, divide):
    """Norms see the parts of a batch that `divide` returns."""
    model, x, labels = task

    def loss_of(m, rows):
        y = torch.cat([m(part) for part in divide(x[rows])])
        return F.mse_loss(y, labels[rows])

    h.expect_training(model, loss_of, batch, 2, 2e-3)


def plan_of(flags):
    """Returns the plan, and what the compiler says about it."""
    command = "partita compile model.onnx --emit=plan-file -o plan.json"
    said = run(*command.split(), *flags.split())
    return json.loads(Path("plan.json").read_text()), said


@forms("cpu", full="cpu-plans cuda-plans")
def test_local_norms_keep_their_groups(h):
    """Slow links favour model splits or one device, and fast ones shares."""
    task = normed(14, width=64)
    Path("slow.yaml").write_text(UNEQUAL + SLOW_LINKS)
    Path("fast.yaml").write_text(UNEQUAL + FAST_LINKS)
    for flags, groups in h.plans(
        ("--machine slow.yaml", 3),
        ("--machine fast.yaml", 3),
        ("--grid 2x2", 4),
    ):
        h.compile(f"--loss mse --batch-norm local --search on {flags}")
        expect_groups(h, task, 14, lambda x, n=groups: x.tensor_split(n))


@forms(full="cpu")
def test_given_micro_batches_keep_their_samples(h):
    task = normed(18, width=64)
    for links in SLOW_LINKS, FAST_LINKS:
        Path("m.yaml").write_text(UNEQUAL + links)
        h.compile("--loss mse --micro-batch 2 --search on --machine m.yaml")
        expect_groups(h, task, 18, lambda x: x.split(6))


@forms("cpu", full="cuda")
def test_a_pipeline_keeps_the_statistics_of_the_batch(h):
    task = normed(32)
    expect_text(h.compile("--loss mse --pipeline 2"), "--micro-batch N")
    expect_groups(h, task, 32, lambda x: [x])


@pytest.mark.parametrize(
    "number, change",
    [
        (lambda y: y.max(), "the logged output 'number'"),
        (lambda y: y.mean().exp(), "the metric 'number'"),
        (lambda y: 2 * y.mean() + y.abs().mean() + 1, None),
    ],
)
def test_metrics_that_forbid_micro_batches(number, change):
    def outputs(m, x):
        y = m.b(m.a(x).tanh())
        return y.square().mean() + y.abs().mean(), number(y)

    model = Model(outputs, a=nn.Linear(4, 256), b=nn.Linear(256, 2))
    names = dict(input_names=["x"], output_names=["loss", "number"])
    x = torch.randn(512, 4)
    torch.onnx.export(model, (x,), "model.onnx", dynamo=False, **names)
    plan, said = plan_of("--loss output:loss --pipeline 2")
    assert ("micro_batch" in plan) == (not change)

    Path("m.yaml").write_text("groups: [{kind: cpu-core, memory: 200 kB}]\n")
    flags = "--loss output:loss --machine m.yaml"
    if change:
        expect_text(said, f"micro-batches would change {change}")
        said = run("partita", "plan", "model.onnx", *flags.split(), status=1)
        expect_text(said, "no plan fits", "--micro-batch")
    else:
        assert "micro_batch" in plan_of(flags)[0]


@forms("cpu")
def test_norms_without_sound_groups_are_refused(h):
    normed(5)
    local = "--loss mse --batch-norm local"
    for flags, message in (
        ("--loss mse --batch 1", "one value of each channel"),
        (f"{local} --ranks 3", "on some rank, batch norm sees one value"),
        (f"{local} --micro-batch 2", "another --micro-batch"),
        (f"{local} --pipeline 2 --ranks 3", "choose the cuts by --stage"),
    ):
        expect_text(h.lower(flags, status=1), message)
    h.lower("--loss mse --batch 1 --batch-norm frozen")
    # An evaluation takes no statistics.
    h.lower("--loss mse --eval-entry batch=1")

    views = Model(lambda m, x: m.bn(torch.cat([x, -x])), bn=nn.BatchNorm1d(6))
    views = Model(lambda m, x: m.both(x)[:4].square().mean(), both=views)
    export(views, dict(x=torch.randn(4, 6)), 4, **TRAINING)
    flags = "--loss output:y --batch-norm local --ranks 2 --search on"
    expect_text(h.lower(flags, status=1), "as after a concatenation")


def test_ddp_needs_a_batch_shard_for_each_process(monkeypatch):
    monkeypatch.setattr(ddp, "process_group", lambda: (0, 2))

    def chosen(**options):
        options = TrainOptions(options)
        return ddp.batch_norm_options(nn.BatchNorm1d(3), options, False)

    assert chosen() == dict(batch_norm="local", ranks=2)
    assert chosen(ranks=4, batch_norm="local") == {}
    for options in (
        dict(ranks=4, pipeline=2),
        dict(layout="dp=2,tp=2"),
        dict(layout="fsdp=auto", ranks=2),
        dict(grid="3x2"),
        dict(plan="plan.json"),
    ):
        assert chosen(**options) == dict(batch_norm="local")
    for options in (
        dict(ranks=4),
        dict(pipeline=2),
        dict(layout="tp=2", ranks=2),
        dict(grid="2:model"),
    ):
        with pytest.raises(InputError, match="each of 2 processes"):
            chosen(**options)
