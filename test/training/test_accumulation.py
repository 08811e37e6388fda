# ===- test_accumulation - micro-batches against the whole batch ----------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""--micro-batch against PyTorch and against the unaccumulated program."""

import copy
import json
from pathlib import Path

import numpy as np
import onnx
import torch
import torch.nn.functional as F
from safetensors.numpy import load_file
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

TRAINING = torch.onnx.TrainingMode.TRAINING
UNEVEN = "--grid d=3 --split *=batch:d=2/8/3"
LOOP, LAST = (
    ("forward", "backward"),
    ("last_forward", "last_backward", "update"),
)


def tagger(dropout=0.0):
    """Tied weights, a table with a row per sample, and ignored labels."""
    offsets = randn(13, 1, 6)

    def formula(m, tokens):
        x = m.drop(m.embed(tokens) + offsets)
        x = m.drop(m.fc(x.transpose(0, 1)).tanh()).transpose(0, 1)
        return F.linear(x, m.embed.weight).transpose(1, 2)

    model = Model(
        formula,
        embed=nn.Embedding(7, 6),
        fc=nn.Linear(6, 6),
        drop=nn.Dropout(dropout),
    )
    return model, sequences(model)


def sequences(model):
    tokens, labels = randint(7, (39, 4)), randint(7, (39, 4))
    labels[:5] = labels[8, 1:] = labels[25] = -100
    export(model, {"tokens": tokens}, 13, training=TRAINING)
    write_data(tokens=tokens, labels=labels)
    return lambda m, rows: F.cross_entropy(m(tokens[rows]), labels[rows])


def classifier(*middle, batch=13):
    model = nn.Sequential(
        nn.Conv2d(2, 4, 3, padding=1, bias=False),
        *middle,
        nn.Tanh(),
        nn.Flatten(),
        nn.Linear(96, 5),
    )
    x, labels = randn(3 * batch, 2, 6, 4), randint(5, (3 * batch,))
    labels[1:4] = -100
    export(copy.deepcopy(model), {"x": x}, batch, training=TRAINING)
    write_data(x=x, labels=labels)
    return model, x, labels


@forms("cpu", full="cpu-plans cuda")
def test_plans(h):
    model, x, labels = classifier()
    for plan in h.plans(
        f"{UNEVEN} --micro-batch 2,3,1",
        "--micro-batch 1",
        "--micro-batch 12",
        "--ranks 2 --micro-batch 3",
        "--ranks 4 --micro-batch 1 --overlap off",
        "--ranks 2 --micro-batch 2 --sync *=parameter_server",
        "--ranks 2 --micro-batch 2 --sync *=parameter_server --servers 1",
        "--grid 2x2 --micro-batch 2",
        "--grid 2x2 --micro-batch 4,1",
        "--grid 2x2:paper --micro-batch 2",
        "--grid 3:domain --micro-batch 1",
    ):
        h.compile(plan)
        h.expect_training(
            model, lambda m, r: F.cross_entropy(m(x[r]), labels[r]), 13, 3
        )
        h.expect_evaluation(F.cross_entropy(model(x), labels))
        h.start("--epochs 0 --predict y.npy")
        expect_close(np.load("y.npy"), model(x).detach(), "predictions")
        h.start("--steps 2 --debug-collectives")


@forms(full="cpu-plans cuda-plans")
def test_tied_weights(h):
    model, loss_of = tagger()
    for plan in h.plans(
        "--ranks 2 --micro-batch 3",
        "--ranks 3 --micro-batch 5,1,3",
        "--grid 2:model --micro-batch 1",
    ):
        h.compile(plan)
        h.expect_training(model, loss_of, 13, 3)


@forms(full="cpu-plans cuda-plans")
def test_fused_head(h):
    """A tied vocabulary that is no multiple of 8, and large enough to fuse."""
    classes = 33001

    def formula(m, tokens):
        return F.linear(m.norm(m.embed(tokens)), m.embed.weight, m.bias)

    model = Model(
        formula,
        embed=nn.Embedding(classes, 4),
        norm=nn.LayerNorm(4),
        bias=nn.Parameter(randn(classes)),
    )
    tokens = randint(classes, (10, 65))
    tokens[:, ::3] = classes - 1
    export(model, {"tokens": tokens}, 5)
    write_data(tokens=tokens)

    def loss_of(m, rows):
        logits = m(tokens[rows])[:, :-1]
        return F.cross_entropy(logits.transpose(1, 2), tokens[rows, 1:])

    plan = "--loss causal_lm --micro-batch 2"
    h.compile(plan)
    added = {a["launch"]: a.get("adds") for a in actions(certificate(), LOOP)}
    assert "nn.accumulate" not in added, added
    assert added["nn.linear_cross_entropy"] == [[2, 0, 2], [3, 0, 1]], added
    assert added["nn.scatter_add"] == [[0, 1, 2]], added
    h.expect_training(model, loss_of, 5, 2)
    if h.full:
        exact = h.gradients()
        h.compile(f"{plan} --precision bf16")
        for name, found in h.gradients().items():
            error = np.linalg.norm(found - exact[name])
            assert error <= 2e-2 * np.linalg.norm(exact[name]), name


def expect_unaccumulated(h, flags, others, tolerance=1e-5):
    def outcome(plan):
        h.compile(f"{flags} {plan}")
        gradients = h.gradients()
        h.start()
        return {"losses": metric("loss"), **gradients}

    whole = outcome("")
    for plan in others:
        for name, found in outcome(plan).items():
            error = np.linalg.norm(np.subtract(found, whole[name]))
            assert error <= tolerance * np.linalg.norm(whole[name]), name


@forms("cpu cuda", full="cpu-plans")
def test_dropout(h):
    tagger(dropout=0.4)
    expect_unaccumulated(
        h,
        "",
        h.plans(
            "--ranks 3 --micro-batch 5,1,3",
            "--micro-batch 4",
            "--grid 2x2 --micro-batch 2",
        ),
    )
    expect_text(Path("train.src/certificate.json").read_text(), "dropout_mask")


@forms(full="cpu-plans")
def test_sequence_first(h):
    """Samples that are not contiguous: rows are [sequence * batch]."""

    def formula(m, tokens):
        x = m.embed(tokens).transpose(0, 1).reshape(52, 6)
        return m.fc(m.drop(x)).view(4, 13, 7).permute(1, 2, 0)

    layers = {"embed": nn.Embedding(7, 6), "fc": nn.Linear(6, 7)}
    sequences(Model(formula, drop=nn.Dropout(0.3), **layers))
    expect_unaccumulated(
        h, "", h.plans("--micro-batch 5", "--ranks 2 --micro-batch 2")
    )


@forms(full="cuda")
def test_mixed_precision(h):
    classifier()
    for precision in ("bf16", "fp16 --loss-scale 64"):
        plan = "--ranks 2 --micro-batch 2"
        expect_unaccumulated(h, f"--precision {precision}", [plan], 1e-2)


@forms("cpu", full="cpu-plans")
def test_own_loss(h):
    x, labels = randn(14, 5), randint(3, (14,))
    labels[:3] = -100
    write_data(x=x, labels=labels)
    for formula in h.plans(
        lambda m, x, y: F.cross_entropy(m.fc(x), y),
        lambda m, x, y: (
            m.fc(x * y.sign()[:, None]).square().mean()
            + m.fc.weight.square().sum()
        ),
    ):
        model = Model(formula, fc=nn.Linear(5, 3))
        export(model, {"x": x, "labels": labels}, 7)
        h.compile("--loss output:y --ranks 2 --micro-batch 1")
        h.expect_training(model, lambda m, r: m(x[r], labels[r]), 7, 2)
        h.expect_evaluation(model(x, labels))


def masked_mean(logits, labels):
    losses = F.cross_entropy(logits, labels, reduction="none")
    return (losses * (labels > 9000)).sum() / (labels > 9000).sum()


@forms("cpu", full="cpu-plans cuda")
def test_own_loss_takes_one_head(h):
    """Its weights are known from the labels, as are sharded gradients' divisors."""
    classes = 33001
    tokens, labels = randint(20, (14, 130)), randint(classes, (14, 130))
    labels[:, ::3] = labels[1] = -100
    write_data(tokens=tokens, labels=labels)
    for loss, plan in h.plans(
        (F.cross_entropy, "--ranks 2 --zero 3 --micro-batch 2"),
        (F.cross_entropy, "--ranks 3 --recompute auto"),
        (F.cross_entropy, "--ranks 2 --pipeline 2"),
        (F.cross_entropy, "--ranks 2 --micro-batch 3"),
        (masked_mean, "--ranks 2"),
        (lambda z, y: F.cross_entropy(z, y, reduction="sum") / 500, ""),
    ):
        model = Model(
            lambda m, x, y, loss=loss: loss(
                m.head(m.fc(m.embed(x)).tanh()).flatten(0, 1), y.flatten()
            ),
            embed=nn.Embedding(20, 4),
            fc=nn.Linear(4, 4),
            head=nn.Linear(4, classes),
        )
        export(model, {"tokens": tokens, "labels": labels}, 7, training=TRAINING)
        h.compile(f"--loss output:y {plan}")
        last = step(certificate(), rank_class=-1)["actions"]
        heads = [a for a in last if "cross_entropy" in a.get("launch", "")]
        # The last micro-batch has code of its own.
        in_parts = "--micro-batch" in plan or "--pipeline" in plan
        assert [a["launch"] for a in heads] == ["nn.linear_cross_entropy"] * (
            1 + in_parts
        )
        if "--zero" in plan:
            in_loop = {a.get("kind") for a in actions(certificate(), LOOP)}
            assert "reduce_scatter" in in_loop, in_loop
        h.expect_training(model, lambda m, r: m(tokens[r], labels[r]), 7, 2)


@forms("cpu")
def test_the_search_with_a_count_of_the_whole_batch(h):
    """It looks up class weights, which is no layer that a plan could name."""
    x, labels = randn(16, 5), randint(40, (16,))
    labels[:3] = -100
    write_data(x=x, labels=labels)
    weights = torch.rand(40)
    model = Model(
        lambda m, x, y: F.cross_entropy(m.fc(x), y, weights) + m.fc(x).mean(),
        fc=nn.Linear(5, 40),
    )
    export(model, {"x": x, "labels": labels}, 8)
    flags = "--loss output:y --ranks 2 --micro-batch 2"
    run("partita", "plan", "model.onnx", *flags.split(), "-o", "plan.json")
    h.compile("--loss output:y --plan plan.json")
    h.expect_training(model, lambda m, r: m(x[r], labels[r]), 8, 2)


@forms("cpu", full="cpu-plans cuda")
def test_batch_norm(h):
    """As PyTorch users accumulate: statistics are those of a micro-batch."""
    model, x, labels = classifier(nn.BatchNorm2d(4), batch=11)
    h.compile("--ranks 2 --micro-batch 2 --batch-norm frozen")
    assert not calls(certificate(), LOOP)
    # Tracing has moved the running statistics of the file.
    for start in onnx.load("model.onnx").graph.initializer:
        values = torch.tensor(onnx.numpy_helper.to_array(start))
        model.state_dict()[start.name].copy_(values)
    h.expect_training(
        model.eval(), lambda m, r: F.cross_entropy(m(x[r]), labels[r]), 11, 2
    )
    statistics = {}

    def loss_of(m, rows):
        y = torch.cat([m(part) for part in x[rows].split(4)])
        statistics.update(m.named_buffers())
        return F.cross_entropy(y, labels[rows])

    for plan in h.plans(
        "--ranks 2 --micro-batch 2",
        "--micro-batch 4 --batch-norm local",
        "--ranks 4 --micro-batch 1",
    ):
        expect_text(h.compile(plan), "statistics are per micro-batch")
        h.expect_training(model.train(), loss_of, 11, 3)
        saved = load_file("saved/parameters.safetensors")
        for name in ("1.running_mean", "1.running_var"):
            expect_close(saved[name], statistics[name], name)
    h.lower("--ranks 2 --micro-batch 2 --batch-norm local")
    flags = ["model.onnx", "--ranks", 2, "--micro-batch", 2, "--lr", RATE]
    expect_text(run("partita", "plan", *flags), "per micro-batch")


def certificate():
    return json.loads(Path("train.src/certificate.json").read_text())


def step(proof, rank_class=0):
    phases = proof["classes"][rank_class]["phases"]
    return next(each for each in phases if each["phase"] == "step")


def actions(proof, fragments):
    return [
        action
        for each in step(proof)["fragments"]
        if each["fragment"] in fragments
        for action in step(proof)["actions"][slice(*each["actions"])]
    ]


def calls(proof, fragments):
    return [a["count"] for a in actions(proof, fragments) if "call" in a]


@forms("cpu")
def test_counts(h):
    """Traffic of the whole batch, memory of one micro-batch, a fixed size."""
    model, x, _ = classifier()
    export(model, {"x": x}, 4, dynamic_axes={"x": {0: "batch"}})

    def lowered(flags):
        h.lower(f"--ranks 2 {flags}")
        return certificate()

    one = lowered("--batch 64")
    few = lowered("--batch 128 --micro-batch 32")
    many = lowered("--batch 64000 --micro-batch 32")
    assert step(many)["schedule"][0]["repeat"] == 999
    assert not calls(many, LOOP)
    assert calls(many, LAST) == [
        a["count"] for a in step(one)["actions"] if "call" in a
    ]
    assert step(many)["buffers"] == step(few)["buffers"]
    # Beside it, one term of the filter's gradient and the sum of the losses.
    extra = many["classes"][0]["arena"] - one["classes"][0]["arena"]
    assert extra <= 4 * 2 * 9 * 4 + 128, extra


@forms("cpu")
def test_in_place(h):
    """The kernels of a transformer add its gradients to their accumulators."""
    exports = Path(__file__).parent.parent / "Inputs" / "exports"
    lm = "--loss causal_lm --precision bf16 --optimizer adamw --batch 32"
    for model, plan in (
        ("llama", "--ranks 2"),
        ("llama", "--ranks 2 --zero 1 --recompute layers"),
        ("llama", "--ranks 2 --lora all-linear=4"),
        ("gpt2", "--ranks 3"),
    ):
        flags = f"{lm} {plan} --micro-batch 2 --search off --target {h.target}"
        emit = ("--emit", "certificate", "-o", "proof.json")
        run("partita", "compile", exports / f"{model}.onnx", *flags.split(), *emit)
        proof = json.loads(Path("proof.json").read_text())
        buffers, added = step(proof)["buffers"], set()
        for action in actions(proof, LOOP + LAST):
            assert action.get("launch") != "nn.accumulate", (plan, action)
            for write, _, _ in action.get("adds", []):
                added.add(buffers[action["writes"][write]]["name"])
        assert added > {each["name"] for each in proof["parameters"]}, plan


@forms("cpu")
def test_seeded_faults(h):
    def sums(proof, fragments):
        """The launches of `kernel` that add to an accumulator."""
        return [
            a
            for a in actions(proof, fragments)
            if a.get("launch") == kernel
            and ("adds" in a or kernel == "nn.accumulate")
        ]

    def drop(action):
        """Makes it overwrite its accumulator in every micro-batch."""
        if not action.pop("adds", None):
            action["launch"] = "copy"

    def one_more_trip(proof):
        loop, *last = step(proof, -1)["schedule"]
        loop["repeat"] += 1
        for call in last[:2]:
            call["batch"] += 1

    def term_dropped(proof):
        drop(sums(proof, LOOP)[-1])

    def never_accumulated(proof):
        term_dropped(proof)
        drop(sums(proof, LAST)[-1])

    def added_twice(proof):
        _, backward, *later = step(proof)["fragments"]
        step(proof)["actions"].insert(
            backward["actions"][1], sums(proof, LOOP)[-1]
        )
        backward["actions"][1] += 1
        for fragment in later:
            fragment["actions"] = [end + 1 for end in fragment["actions"]]
        for parameter in proof["classes"][0]["parameters"]:
            parameter["update"] += 1

    def whole_terms(proof):
        for action in actions(proof, LOOP):
            action.pop("partial", None)
            action.pop("by", None)

    def mean_of_micro_batch(proof):
        for action in actions(proof, LOOP):
            if "mean" in action:
                action["mean"]["scale"] = 1 / 4

    def restarted(proof):
        sums(proof, LOOP)[-1]["adds"] = [[0, 0, 2]]

    def first_term_dropped(proof):
        for fragments in (LOOP, LAST):
            tied = sums(proof, fragments)[-1]["writes"]
            terms = [a for a in actions(proof, fragments) if "adds" in a]
            drop(next(a for a in terms if a["writes"] == tied))

    def no_such_term(proof):
        sums(proof, LOOP)[-1]["adds"] = [[0, 2, 2]]

    def expect_rejected(fault, message):
        proof = certificate()
        fault(proof)
        Path("fault.json").write_text(json.dumps(proof))
        expect_text(run("partita", "check", "fault.json", status=1), message)

    classifier()
    h.lower("--ranks 2 --micro-batch 2")
    expect_rejected(one_more_trip, "samples do not add up")
    for kernel in ("nn.accumulate", "nn.matmul"):  # noqa: B007
        expect_rejected(term_dropped, "different accumulators")
        expect_rejected(never_accumulated, "all micro-batches but the last")
        expect_rejected(added_twice, "before its sum is complete")
    expect_rejected(whole_terms, "different kinds of terms")
    expect_rejected(mean_of_micro_batch, "wrong weights")
    h.lower("--grid 2x2 --micro-batch 2")
    expect_rejected(one_more_trip, "different trip counts")
    # The embedding adds the second term of a tied weight.
    tagger()
    kernel = "nn.scatter_add"
    h.lower("--ranks 2 --micro-batch 2")
    expect_rejected(term_dropped, "different accumulators")
    expect_rejected(added_twice, "before its sum is complete")
    expect_rejected(restarted, "before its sum is complete")
    expect_rejected(first_term_dropped, "different accumulators")
    expect_rejected(no_such_term, "a term must be an integer from 0 to 1")


@forms("cpu")
def test_refusals(h):
    contrastive = Model(lambda m, x: m.fc(x) @ m.fc(x).T, fc=nn.Linear(5, 3))
    export(contrastive, {"x": randn(8, 5)}, 8)
    said = h.lower("--micro-batch 2", status=1)
    expect_text(said, "MatMul", "each sample with the others")
    h.lower("--micro-batch 0", status=2)
    normed = nn.Sequential(nn.Linear(5, 3), nn.BatchNorm1d(3))
    export(normed, {"x": randn(7, 5)}, 7, training=TRAINING)
    expect_text(h.lower("--micro-batch 3", status=1), "one value per channel")
    run("partita", "compile", "model.onnx", "--emit=plan", "-o", "plan.mlir")
    said = run("partita", "lint", "plan.mlir", "--micro-batch", 4, status=1)
    expect_text(said, "has been through phase plan without --micro-batch")
