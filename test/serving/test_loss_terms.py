# ===- test_loss_terms - several losses, and losses in files ---------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Terms and loss files train as PyTorch does, and defaults lead somewhere."""

import shutil
from pathlib import Path

import onnx
import partita_torch
import pytest
import torch
import torch.nn.functional as F
from served_graph import Net, export
from torch import nn
from train_harness import (
    Model,
    expect_close,
    expect_text,
    forms,
    metric,
    run,
    write_data,
)

BATCH, SAMPLES = 5, 17
PLANS = [
    "--ranks 2 --micro-batch 2",
    "--ranks 3",
    "--grid 2:model",
    "--pipeline 2",
    "--ranks 2 --zero 3 --micro-batch 1",
]
COSINE = """(float[N, D] boxes, float[N, D] target) => (float loss) {
    direction = LpNormalization(boxes)
    products = Mul(direction, target)
    agreement = ReduceMean<keepdims = 0>(products)
    one = Constant<value_float = 1.0>()
    loss = Sub(one, agreement) }"""


def write_loss(text, path="loss.onnx"):
    header = '<ir_version: 10, opset_import: ["": 17]> loss '
    onnx.save(onnx.parser.parse_model(header + text), path)


def two_heads():
    """Writes a detector for one sample. Returns it, and inputs for it."""

    def forward(m, x):
        hidden = m.trunk(x).tanh()
        return m.kind(hidden).softmax(1), m.place(hidden)

    model = Model(
        forward,
        trunk=nn.Linear(4, 6),
        kind=nn.Linear(6, 3),
        place=nn.Linear(6, 4),
    )
    x = torch.randn(SAMPLES, 4)
    torch.onnx.export(
        model,
        x[:1],
        "model.onnx",
        input_names=["x"],
        output_names=["scores", "boxes"],
        dynamo=False,
    )
    return model, x


def lint(flags="", status=0):
    return run(
        *f"partita lint model.onnx --batch 4 {flags}".split(), status=status
    )


def expect_same_interface():
    export()
    before, after = (onnx.load(x).graph for x in ("model.onnx", "trained.onnx"))
    assert (before.input, before.output) == (after.input, after.output)
    assert len(before.initializer) == len(after.initializer)


@forms("cpu", full="cpu-plans cuda-plans")
def test_terms(h):
    model, x = two_heads()
    kinds, places = torch.randint(3, (SAMPLES,)), torch.randn(SAMPLES, 4)
    # The second batch has no class at all.
    kinds[1] = kinds[5:10] = -100

    def terms(m, rows):
        p, y = m(x[rows])
        weights = torch.tensor([1, 2, 0.5])
        surprise = F.cross_entropy(
            p.log(), kinds[rows], weights, label_smoothing=0.1
        )
        return {
            "scores": 0 * p.sum() if surprise.isnan() else surprise,
            "boxes.l1": F.l1_loss(y, places[rows]),
            "boxes.mse": F.mse_loss(y, places[rows]),
        }

    def loss(m, rows):
        a, b, c = terms(m, rows).values()
        return a + 0.5 * b + 2 * c

    for plan in h.plans(*PLANS):
        write_data(x=x, scores=kinds, boxes=places)
        h.compile(
            f"--batch {BATCH} {plan} --loss scores=cross_entropy --loss boxes=l1:0.5 "
            "--loss boxes=mse:2 --class-weights 1,2,0.5 --label-smoothing 0.1"
        )
        expect_text(
            h.expect_training(model, loss, BATCH, 3), "terms of the loss"
        )
        h.start("--steps 2 --loss-terms-every 1")
        assert metric("terms_after_step") == [1, 2]
        for name, value in terms(model, slice(BATCH)).items():
            expect_close(metric(f"loss_{name}")[0], value.item(), name)
        hits = (model(x)[0].argmax(1) == kinds)[kinds >= 0]
        h.expect_evaluation(loss(model, slice(None)), hits)
        for name, value in terms(model, slice(None)).items():
            expect_close(metric(f"eval_loss_{name}"), [value.item()], name)
    expect_same_interface()
    write_data(scores=kinds.abs())
    expect_text(h.start(status=1), "scores.npy", "expected 0 to 2")


@forms("cpu", full="cpu-plans cuda-plans")
def test_file_beside_a_term(h):
    """A file may read an inner tensor, an input, a weight and constants."""
    model, x = two_heads()
    target, kinds = torch.randn(SAMPLES, 4), torch.randint(3, (SAMPLES,))
    scale = torch.rand(4)

    def extra(boxes, hidden, x, weight, target):
        fit = (scale * (boxes - x - target)).square().mean()
        return fit, fit - hidden.abs().mean() / 3 + 0.1 * weight.square().sum()

    def loss(m, rows):
        p, y = m(x[rows])
        parts = (
            y,
            m.trunk(x[rows]).tanh(),
            x[rows],
            m.place.weight,
            target[rows],
        )
        return extra(*parts)[1] + F.nll_loss(p.log(), kinds[rows])

    names = ["boxes", "/Tanh_output_0", "x", "place.weight", "target"]
    torch.onnx.export(
        Model(lambda _, *parts: extra(*parts)),
        tuple(map(torch.randn, [(2, 4), (2, 6), (2, 4), (4, 6), (2, 4)])),
        "extra.onnx",
        input_names=names,
        output_names=["fit", "loss"],
        dynamic_axes={name: {0: "N"} for name in names if "weight" not in name},
        dynamo=False,
    )
    write_data(x=x, target=target, scores=kinds)
    errors = (scale * (model(x)[1].detach() - x - target)).square()
    for plan in h.plans(*PLANS):
        h.compile(
            f"--batch {BATCH} {plan} --loss extra.onnx --loss scores=cross_entropy"
        )
        h.expect_training(model, loss, BATCH, 3)
        h.expect_evaluation(loss(model, slice(None)))
        expect_close(metric("eval_fit"), [errors.mean()], "a part")
        h.start("--steps 1")
        expect_close(metric("loss_fit"), [errors[:BATCH].mean()], "a part")
    expect_same_interface()
    shutil.rmtree("data")
    write_data(x=x)
    h.start("--predict predicted")
    assert Path("predicted/boxes.npy").exists()


@forms("cpu", full="cpu-plans cuda")
def test_file_sees_the_whole_batch(h):
    model, x = two_heads()
    write_loss(
        """(float[N, 4] boxes, float[N, 4] keys) => (float[N, 1] losses) {
        pairs = Gemm<transB = 1>(boxes, keys)
        all = ReduceLogSumExp<axes = [1]>(pairs)
        products = Mul(boxes, keys)
        axes = Constant<value_ints = [1]>()
        own = ReduceSum(products, axes)
        losses = Sub(all, own) }"""
    )
    keys = torch.randn(SAMPLES, 4)
    # The only target may have the usual name.
    write_data(x=x, labels=keys)

    def loss(m, rows):
        return F.cross_entropy(
            m(x[rows])[1] @ keys[rows].T, torch.arange(BATCH)
        )

    for plan in h.plans("--ranks 3", "--pipeline 2"):
        h.compile(f"--batch {BATCH} {plan} --loss loss.onnx")
        h.expect_training(model, loss, BATCH, 3)
    expect_text(
        lint("--loss loss.onnx --micro-batch 2", 1), "leave out --micro-batch"
    )


@pytest.mark.full
def test_config_resumes_and_notices_another_file():
    _, x = two_heads()
    write_data(x=x, target=x, scores=torch.randint(3, (SAMPLES,)))
    Path("job").mkdir()
    write_loss(COSINE, "job/cosine.onnx")
    Path("job/a.yaml").write_text(
        'loss: [cosine.onnx, "scores=cross_entropy:2"]'
    )
    start = "model.onnx --config job/a.yaml --data data --batch 4 --ranks 1 --cache-dir cache"
    run(*f"partita train {start} --steps 2".split())
    again = "partita train --config model.run/config.yaml --steps".split()
    said = run(*again, 3)
    assert "resumed" in said and "in the checkpoint and is a" not in said
    write_loss(COSINE.replace("1.0", "100.0"), "job/cosine.onnx")
    expect_text(run(*again, 4, status=1), "--loss FILE was")
    run(*again, 4, "--resume", "model.run/checkpoints")
    shutil.copy("model.run/metrics.jsonl", ".")
    assert [round(x, -2) for x in metric("loss_cosine.onnx")] == [0, 0, 100]


def test_refusals():
    two_heads()
    for flags, status, text in [
        ("boxes=hinge", 2, "TENSOR=KIND:WEIGHT"),
        ("boxes=mse:-1", 2, "not below 0"),
        ("boxes=mse:0", 2, "always 0"),
        ("boxes=mse --loss l1", 2, "each of several"),
        ("l1 --loss boxes=mse", 2, "each of several"),
        ("boxes=mse --loss boxes=mse:2", 2, "each once"),
        ("boxes=mse --output scores", 2, "leave out --output"),
        ("boxes=mse --ignore-index 1", 2, "not to boxes=mse"),
        ("boxs=mse", 1, "'boxes'"),
        ("scores=mse --loss scores=cross_entropy", 1, "share their labels"),
        ("absent.onnx", 1, "absent.onnx"),
        ("cross_entropy --loss mse", 0, "can be trained"),
        ("/Tanh=mean --loss /kind/Gemm=bce", 0, "can be trained"),
    ]:
        expect_text(lint(f"--loss {flags}", status), text)
    for old, new, flags, status, text in [
        ("boxes", "boxs", "", 1, "'boxes'"),
        ("D] boxes", "5] boxes", "", 1, "is 4x4"),
        ("N,", "2,", "", 1, "dynamic batch"),
        ("N,", "1,", "", 0, "can be trained"),
        ("D] target", "E] target", "", 1, "--dim E=N"),
        ("D] target", "E] target", "--dim E=1", 0, "shape 4x1"),
        ("[N, D] target", " target", "", 1, "--set-input"),
        ("[N, D] target", " target", "--set-input target=2", 0, "can be"),
        ("Mul(direction", "Mul(target", "", 1, "trains nothing"),
    ]:
        write_loss(COSINE.replace(old, new))
        expect_text(lint(f"--loss loss.onnx {flags}", status), text)


def test_defaults():
    net = Net(x=["N", 4])
    features = net.Mul("x", [0.3, 0.2, 0.7, 0.4])
    score = net.linear(features, 4, 1)
    net.save()
    expect_text(lint(status=1), "always 0", "--loss bce", "with --loss mse")
    expect_text(lint(f"--loss {score}=cross_entropy", 1), f"'{score}=bce'")
    lint("--loss bce")
    probability = net.Sigmoid(score)
    model = net.model()
    model.graph.output.insert(
        0, onnx.helper.make_tensor_value_info(features, 1, None)
    )
    onnx.save(model, "model.onnx")
    expect_text(lint(), "--loss bce", f"takes '{probability}'")
    expect_text(lint("--loss cross_entropy", 1), "always 0")
    expect_text(lint(f"--output {features}", 1), f"--output '{probability}'")


def test_scripts_are_sent_to_their_own_means():
    data = [(torch.randn(4), 0)] * 4
    for keywords, text in [
        ({"loss": "y=mse"}, "pass a function"),
        ({"loss": ["y=mse", "y=l1"]}, "pass a function"),
        ({"num_labels": 5}, "new last layer"),
    ]:
        with pytest.raises(Exception, match=text):
            partita_torch.train(nn.Linear(4, 3), data, batch=2, **keywords)
