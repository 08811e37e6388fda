# ===- test_losses - losses and labels against PyTorch --------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Built-in losses and a model's own, in training and evaluation."""

import os

import numpy as np
import torch
import torch.nn.functional as F
from torch import nn, randint, randn
from train_harness import (
    Model,
    expect_close,
    expect_text,
    export,
    forms,
    metric,
    run,
    write_data,
)

EVERY = slice(None)


def classifier(ignore):
    """Batches of 5 with some, none, all and one label ignored; 3 more."""
    model = nn.Sequential(nn.Linear(4, 6), nn.Tanh(), nn.Linear(6, 3))
    x, labels = randn(23, 4), randint(3, (23,))
    labels[2:5] = labels[10:16] = labels[21] = ignore
    export(model, {"x": x}, 5)
    write_data(x=x, labels=labels)

    def loss(m, rows):
        return F.cross_entropy(m(x[rows]), labels[rows], ignore_index=ignore)

    return model, loss, (model(x).argmax(1) == labels)[labels != ignore]


@forms("cpu", full="cpu-plans cuda-plans")
def test_ignored_labels(h):
    model, loss, hits = classifier(-100)
    for plan in h.plans(
        "--ranks 2",
        "--ranks 1",
        "--ranks 7",
        "--grid 2x2",
        "--grid a=3 --split loss=d1:a",
        "--ranks 3 --sync parameter_server",
        "--ranks 2 --sync parameter_server --servers 1",
        "--ranks 2 --sync *.weight=factor_broadcast",
        "--ranks 3 --search on",
    ):
        h.compile(plan)
        said = h.expect_training(model, loss, 5, 4)
        assert said.count("all labels of step 3 are ignored") == 1, said
        h.expect_evaluation(loss(model, EVERY), hits)
    if h.full and h.target == "cpu":
        h.launcher = ["mpirun", "--oversubscribe", "-np", "3"]
        h.expect_training(model, loss, 5, 4)
        h.launcher = []

    # Equal samples have one loss, whichever of them a shuffled batch counts.
    labels = torch.where(torch.rand(5000) < 0.2, -100, 1)
    write_data(x=torch.ones(5000, 4), labels=labels)
    each = F.cross_entropy(model(torch.ones(4)), torch.tensor(1)).item()
    for steps in (20, 1020) if h.target == "cpu" else (20,):
        run(
            "./train",
            "--data",
            "data",
            "--lr",
            0,
            "--steps",
            steps,
            "--metrics",
            "metrics.jsonl",
        )
        counted = [value for value in metric("loss") if value != 0]
        assert len(counted) > 0.9 * steps
        expect_close(counted, each, "shuffled losses")

    labels[-1] = -1
    write_data(labels=labels)
    os.truncate("metrics.jsonl", 0)
    for flags in ("", "--check-data off"):
        said = h.start(flags, status=1)
        expect_text(said, "sample 4999", "label -1", "--ignore-index")
        assert not metric("loss"), "trained before it refused"


@forms("cpu", full="cpu-plans cuda-plans")
def test_ignored_class(h):
    model, loss, hits = classifier(0)
    h.compile("--ignore-index 0 --grid a=2,b=2 --split loss=d0:a,d1:b")
    h.expect_training(model, loss, 5, 4)
    h.expect_evaluation(loss(model, EVERY), hits)
    expect_text(h.lower("--loss mse --ignore-index 0", status=2), "belongs to")
    if h.target == "cuda":
        for precision in h.plans("fp16 --loss-scale 64", "bf16"):
            h.compile(f"--ignore-index 0 --ranks 2 --precision {precision}")
            h.expect_training(model, loss, 5, 4, tolerance=3e-2)


@forms("cpu", full="cpu-plans cuda-plans")
def test_causal_lm(h):
    tokens, mask = randint(11, (10, 7)), torch.ones(10, 7, dtype=torch.int64)
    mask[0, 4:] = mask[1, :3] = mask[2] = mask[5, 1:] = mask[9, 5:] = 0
    targets = tokens.masked_fill(mask == 0, -100)[:, 1:]
    model = Model(
        lambda m, x, *masks: m.head(
            sum((k[..., None] for k in masks), m.table(x)).tanh()
        ),
        table=nn.Embedding(11, 4),
        head=nn.Linear(4, 11),
    )

    def check(inputs, flags):
        def logits(m, rows):
            return m(*(x[rows] for x in inputs.values()))[:, :-1].mT

        def loss(m, rows):
            return F.cross_entropy(logits(m, rows), targets[rows])

        export(model, inputs, 4)
        write_data(**inputs)
        h.compile("--loss causal_lm " + flags)
        h.expect_training(model, loss, 4, 2)
        hits = logits(model, EVERY).argmax(1) == targets
        h.expect_evaluation(loss(model, EVERY), hits[targets != -100])

    for plan in h.plans(
        "--grid a=3,b=2 --split loss=d1:a,d2:b",
        "--ranks 5",
        "--grid 2:model",
        "--grid a=7 --split loss=d1:a",
    ):
        check({"input_ids": tokens, "attention_mask": mask}, plan)
    assert "labels.npy  [" not in run("./train", "--help")
    run("./train", "--synthetic", "--steps", 2)
    # The folder's mask counts even where the model takes none.
    check({"text": tokens.int()}, "--ranks 2")
    write_data(text=-tokens.int())
    expect_text(h.start(status=1), "has the token -")
    if h.full:
        os.remove("data/attention_mask.npy")
        targets = tokens.masked_fill(tokens == 3, -100)[:, 1:]
        check({"text": tokens}, "--ignore-index 3")
    export(model, {"a": tokens, "b": mask}, 4)
    expect_text(h.lower("--loss causal_lm", status=1), "found 2", "'input_ids'")


@forms(full="cpu-plans cuda-plans")
def test_padded_llama(h):
    """Under left padding, a fully masked position predicts the first token."""
    from transformers import LlamaConfig, LlamaForCausalLM

    model = Model(
        lambda m, x, mask: m.llama(x, mask).logits,
        llama=LlamaForCausalLM(
            LlamaConfig(
                vocab_size=19,
                hidden_size=8,
                intermediate_size=12,
                use_cache=False,
                num_hidden_layers=1,
                num_attention_heads=2,
                initializer_range=0.3,
            )
        ),
    )
    tokens, mask = randint(19, (8, 6)), torch.ones(8, 6, dtype=torch.int64)
    mask[0, :3] = mask[2, 4:] = mask[5, :1] = 0
    labels = tokens.masked_fill(mask == 0, -100)
    inputs = {"input_ids": tokens, "attention_mask": mask}
    export(model, inputs, 4, dynamo=True, optimize=False)
    write_data(**inputs)
    for plan in h.plans("--ranks 3", "--grid 2x2"):
        h.compile("--loss causal_lm " + plan)
        h.expect_training(
            model,
            lambda m, rows: (
                m.llama(tokens[rows], mask[rows], labels=labels[rows]).loss
            ),
            4,
            2,
        )


def expect_ranking(h, logits, labels, k=2):
    """Top-k accuracy and perplexity of logits with the classes last."""
    logits, labels = logits[labels != -100], labels[labels != -100]
    h.start(f"--epochs 0 --eval --top-k {k}")
    hits = (logits.topk(k).indices == labels[:, None]).any(1)
    expect_close(metric("eval_top_k_accuracy"), [hits.float().mean()], "top-k")
    perplexity = F.cross_entropy(logits, labels).exp().item()
    expect_close(metric("eval_perplexity"), [perplexity], "perplexity")


@forms("cpu", full="cpu-plans cuda-plans")
def test_weights_and_smoothing(h):
    model, x, labels = nn.Linear(4, 5), randn(17, 3, 4), randint(5, (17, 3))
    labels[0, 1:] = labels[5:10] = labels[16, 0] = -100
    weights = torch.tensor([0.5, 2.0, 0.0, 1.0, 3.0])
    export(model, {"x": x}, 5)
    write_data(x=x, labels=labels)
    np.save("weights.npy", weights.double().numpy())
    np.savetxt("weights.txt", weights.numpy())

    def check(plan, source, smoothing, tolerance=1e-4):
        def loss(m, rows):
            return F.cross_entropy(
                m(x[rows]).mT,
                labels[rows],
                weights if source else None,
                label_smoothing=smoothing,
            )

        flags = f"{plan} --class-axis -1 --label-smoothing {smoothing}"
        h.compile(flags + (f" --class-weights {source}" if source else ""))
        h.expect_training(model, loss, 5, 3, tolerance)
        hits = model(x).argmax(2) == labels
        h.expect_evaluation(loss(model, EVERY), hits[labels != -100])
        expect_ranking(h, model(x), labels)

    for case in h.plans(
        ("--grid a=2,b=2 --split loss=d0:a,d2:b", "weights.npy", 0.1),
        ("--ranks 1", "0.5,2,0,1,3", 0),
        ("--ranks 2", None, 0),
        ("--ranks 7", None, 0.2),
        ("--grid 2x2 --micro-batch 2", "weights.txt", 0.1),
        ("--ranks 3 --search on", "weights.txt", 1),
    ):
        check(*case)
    if h.target == "cuda":
        check("--precision fp16 --loss-scale 64", "weights.npy", 0.1, 3e-2)
    expect_text(h.lower("--class-weights 1,2", 1), "found 2", "3 classes")
    expect_text(h.lower("--class-weights 1,2,-1", 1), "none below 0")
    expect_text(h.lower("--class-weights gone.txt", 2), "No such file")
    expect_text(h.lower("--loss l1 --label-smoothing 0.1", 2), "belongs to")


@forms("cpu", full="cpu-plans cuda-plans")
def test_regression(h):
    model, x, targets = nn.Linear(4, 3), randn(11, 4), randn(11, 3)
    export(model, {"x": x}, 5)
    write_data(x=x, labels=targets)

    def check(flags, formula):
        h.compile("--loss " + flags)
        h.expect_training(
            model, lambda m, r: formula(m(x[r]), targets[r]), 5, 2
        )
        h.expect_evaluation(formula(model(x), targets))

    check("l1 --ranks 2 --micro-batch 2", nn.L1Loss())
    check("huber --huber-delta 0.7 --grid 2x2", nn.HuberLoss(delta=0.7))
    if h.full:
        check("huber", nn.HuberLoss())


@forms("cpu", full="cpu-plans cuda-plans")
def test_one_logit(h):
    model, x, labels = nn.Linear(4, 1), randn(11, 4), randint(2, (11,))
    x[0], x[1] = 300, -300
    export(model, {"x": x}, 5)
    write_data(x=x, labels=labels * 0)
    h.compile()
    expect_text(h.start(status=1), "one class", "--loss bce")
    h.start("--predict y.npy")
    expect_close(np.load("y.npy"), model(x).detach(), "predictions")
    h.compile("--loss bce --ranks 2")

    def loss(m, rows):
        return F.binary_cross_entropy_with_logits(
            m(x[rows])[:, 0], labels[rows].float()
        )

    for stored in (
        labels,
        labels.bool(),
        labels.byte(),
        labels.double()[:, None],
    ):
        write_data(x=x, labels=stored)
        h.expect_training(model, loss, 5, 2)
    h.expect_evaluation(loss(model, EVERY), (model(x)[:, 0] > 0) == labels)
    run("./train", "--synthetic", "--steps", 2)
    write_data(labels=labels * 2)
    expect_text(h.start(status=1), "expected 0 to 1")


@forms(full="cpu-plans cuda-plans")
def test_soft_targets(h):
    model = nn.Sequential(nn.Linear(4, 3), nn.Sigmoid())
    x, labels = randn(8, 4), torch.rand(8, 3)
    export(model, {"x": x}, 4)
    write_data(x=x, labels=labels)
    h.compile("--loss bce --grid 2x2")
    h.expect_training(
        model,
        lambda m, rows: F.binary_cross_entropy(m(x[rows]), labels[rows]),
        4,
        2,
    )


@forms("cpu", full="cpu-plans cuda-plans")
def test_classes_last(h):
    model, x, labels = nn.Linear(5, 10), randn(4, 6, 5), randint(10, (4, 6))
    export(model, {"x": x}, 4)
    write_data(x=x, labels=labels)
    said = h.compile()
    assert "--class-axis -1" in said and "warning" not in said, said
    expect_text(h.start(status=1), "--class-axis")
    assert "--class-axis" not in h.compile("--class-axis -1")
    h.expect_training(
        model, lambda m, _: F.cross_entropy(m(x).mT, labels), 4, 1
    )
    export(nn.Linear(5, 6), {"x": x}, 4)
    expect_text(h.lower(status=1), "error", "--class-axis -1")
    h.lower("--class-axis 1")


def own_loss(h, formula, shift=0, **options):
    """Trains and evaluates `formula(logits, labels)` inside the model."""
    model = Model(lambda m, x, y: formula(m.fc(x), y), fc=nn.Linear(5, 3))
    x, labels = randn(14, 4, 5), randint(3, (14, 4))
    labels[0, 1:] = labels[4:8] = labels[13, 2] = -100
    export(model, {"x": x, "labels": labels}, 4, **options)
    write_data(x=x, labels=labels)
    for plan in h.plans("--ranks 3", "--grid 2x2"):
        h.compile("--loss output:y " + plan)
        h.expect_training(model, lambda m, rows: m(x[rows], labels[rows]), 4, 3)
        h.expect_evaluation(model(x, labels))
        expect_ranking(h, model.fc(x)[:, : 4 - shift], labels[:, shift:])
    return labels


@forms("cpu", full="cpu-plans cuda-plans")
def test_eval_of_own_loss(h):
    labels = own_loss(
        h, lambda z, y: F.cross_entropy(z.view(-1, 3), y.view(-1))
    )
    labels[2, 1] = 7
    write_data(labels=labels)
    expect_text(h.start(status=1), "sample 2", "label 7, expected 0 to 2")


@forms("cpu", full="cpu-plans cuda-plans")
def test_label_beyond_classes(h):
    labels = own_loss(
        h,
        lambda z, y: F.cross_entropy(z[:, :-1].transpose(1, 2), y[:, 1:]),
        shift=1,
    )
    for wrong in (7, -1):
        labels[2, 1] = wrong
        write_data(labels=labels)
        expect_text(h.start("--drop-last", status=1), "3 rows")


@forms(full="cpu-plans cuda-plans")
def test_eval_of_batch_loss(h):
    model = Model(
        lambda m, x: m.fc(x).square().mean().sqrt(), fc=nn.Linear(5, 3)
    )
    x = randn(8, 5)
    export(model, {"x": x}, 4)
    write_data(x=x)
    assert "warning" not in h.compile("--loss output:y --ranks 2")
    h.expect_evaluation((model(x[:4]) + model(x[4:])) / 2)
    assert "warning" not in h.start("--epochs 0 --eval")
    write_data(x=x[:7])
    said = h.start("--epochs 0 --eval", status=1)
    expect_text(said, "3 of 4 samples", "--entry batch=3")


@forms(full="cpu-plans cuda-plans")
def test_label_smoothing(h):
    weights = torch.tensor([0.5, 2.0, 1.0])
    model = Model(
        lambda m, x, y: F.cross_entropy(
            m.fc(x), y, weights, label_smoothing=0.2
        ),
        fc=nn.Linear(5, 3),
    )
    x, labels = randn(4, 5), torch.tensor([0, -100, 1, 2])
    export(model, {"x": x, "labels": labels}, 4, dynamo=True)
    write_data(x=x, labels=labels)
    h.compile("--loss output:y --ranks 2")
    h.expect_training(model, lambda m, _: m(x, labels), 4, 2)


@forms("cpu", full="cpu-plans cuda-plans")
def test_attention_at_batch_one(h):
    model = Model(
        lambda m, x: m.attention(x, x, x)[0].mean(1),
        attention=nn.MultiheadAttention(6, 3, batch_first=True),
    )
    x, labels = randn(6, 5, 6), randn(6, 6)
    export(model, {"x": x}, 1)
    write_data(x=x, labels=labels)
    h.compile("--batch 3 --loss mse")
    h.expect_training(
        model, lambda m, rows: F.mse_loss(m(x[rows]), labels[rows]), 3, 2
    )
