# ===- test_classes - new heads, and the names of classes ------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Classes keep their meaning, and --num-labels gives a file new ones."""

import ast
import json
import shutil
from pathlib import Path

import numpy as np
import onnx
import pytest
import torch
from PIL import Image
from safetensors.torch import load_file
from served_graph import Net, export, lint, randn, serve
from train_harness import (
    expect_close,
    expect_text,
    forms,
    metric,
    run,
    write_data,
)

NAMES = ["zebra", "T-shirt/top", "o'clock", "Ant"]


def metadata():
    return {x.key: x.value for x in onnx.load("trained.onnx").metadata_props}


def save(net, **entries):
    model = onnx.shape_inference.infer_shapes(net.model())
    onnx.helper.set_model_props(model, entries)
    onnx.save(model, "model.onnx")


def gemm(net, x):
    net.Softmax(
        net.Gemm(net.Flatten(x), net.weight(3, 27), net.weight(3), transB=1)
    )


def matmul(net, x):
    product = net.MatMul(net.Flatten(x), net.Transpose(net.weight(3, 27)))
    net.LogSoftmax(net.Div(net.Add(net.weight(1, 3), product), 2.0))


def pooled(net, x):
    """SqueezeNet's head, with Paddle's bias."""
    bias = net.Reshape(net.weight(3), [1, 3, 1, 1])
    maps = net.Relu(net.Add(net.Conv(x, net.weight(3, 3, 1, 1)), bias))
    net.Softmax(net.Reshape(net.GlobalAveragePool(maps), [-1, 3]))


def computed_target(net, x):
    y = net.Conv(
        net.GlobalAveragePool(x), net.weight(3, 3, 1, 1), net.weight(3)
    )
    y = net.BatchNormalization(y, *(abs(randn(3)) for _ in range(4)))
    net.Reshape(y, net.Concat(net.Shape(y, end=1), [3], axis=0))


def pixels(net, x):
    """Only the axis tells the classes from the sides of this image."""
    y = net.Conv(x, net.weight(3, 3, 1, 1), net.weight(3))
    net.Softmax(net.Transpose(y, perm=[0, 2, 3, 1]))


def shared(net, x):
    weight = net.weight(3, 3)
    net.MatMul(
        net.Tanh(net.MatMul(net.ReduceMean(x, [2, 3], keepdims=0), weight)),
        weight,
    )


def classifier(head, batch=1):
    net = Net(x=[batch, 3, 3, 3])
    head(net, net.Tanh(net.Conv("x", net.weight(3, 3, 1, 1, name="trunk"))))
    return net


def expect_new_classes(h, flags="", shape=(6,)):
    """The trained file computes what the program has learnt."""
    x = randn(6, 3, 3, 3)
    write_data(x=x, labels=np.random.randint(5, size=shape))
    assert "warning" not in h.compile(
        f"--batch 6 --ranks 2 --num-labels 5 {flags}"
    )
    h.start("--steps 20 --save saved --predict predicted.npy")
    assert metric("loss")[-1] < metric("loss")[0]
    export()
    onnx.checker.check_model("trained.onnx", full_check=True)
    found = serve("trained.onnx", {"x": x})
    assert found.shape == (*shape, 5)
    expect_close(found, np.load("predicted.npy"), "scores", 1e-3)


@forms("cpu", full="cuda")
@pytest.mark.parametrize(
    ("head", "batch", "flags"),
    [
        (gemm, 1, "--freeze all-pretrained"),
        (matmul, "N", "--lora trunk=2"),
        (pooled, 1, ""),
        (computed_target, "N", ""),
        (pixels, "N", ""),
        (shared, 2, "--freeze * --unfreeze trunk --seed 3"),
    ],
)
def test_new_head(h, head, batch, flags):
    save(classifier(head, batch), labels="a,b,c")
    expect_new_classes(h, flags, (6, 3, 3) if head is pixels else (6,))
    assert metadata()["labels"] == "0,1,2,3,4"


@forms("cpu")
@pytest.mark.parametrize(
    ("sides", "labels", "is_sequence"),
    [([1, 1], [], False), ([2, 2], [2, 2], False), ([4], [4], True)],
)
def test_only_sequences_print_a_perplexity(h, sides, labels, is_sequence):
    net = Net(x=[6, 3, *sides])
    net.Conv("x", net.weight(3, 3, *[1] * len(sides)))
    save(net)
    write_data(
        x=randn(6, 3, *sides), labels=np.random.randint(3, size=[6, *labels])
    )
    h.compile("--batch 6")
    assert ("perplexity" in h.start("--epochs 0 --eval")) == is_sequence


@forms(full="cpu")
@pytest.mark.parametrize("dynamo", [False, True])
def test_new_head_of_a_module(h, dynamo):
    def module(classes):
        nn = torch.nn
        return nn.Sequential(
            nn.Flatten(2), nn.Linear(9, 4), nn.Tanh(), nn.Linear(4, classes)
        ).eval()

    torch.onnx.export(
        module(4),
        (torch.randn(1, 3, 3, 3),),
        "model.onnx",
        input_names=["x"],
        dynamo=dynamo,
    )
    expect_new_classes(h, "--class-axis -1", (6, 3))
    run(
        *"partita export model.onnx --weights saved --format torch -o state.safetensors".split()
    )
    module(5).load_state_dict(load_file("state.safetensors"))


def test_new_heads_that_would_be_useless():
    save(classifier(gemm))
    expect_text(lint("--num-labels 1", status=1), "pass --num-labels 2")
    net = Net(x=["N", 3, 4, 4])
    net.Conv(net.Conv("x", net.weight(1, 3, 1, 1)), net.weight(1, 1, 3, 3))
    save(net)
    expect_text(lint("--num-labels 3", status=1), "only filters one channel")


def test_equal_heads_must_be_named():
    net = Net(x=["N", 4])
    near, far = net.linear("x", 4, 3), net.linear("x", 4, 3)
    model = net.model()
    model.graph.output.append(onnx.helper.make_tensor_value_info(near, 1, None))
    onnx.save(model, "model.onnx")
    expect_text(lint("--num-labels 5", status=1), "both have 3 classes")
    words = "partita lint model.onnx --batch 4 --num-labels 5 --loss".split()
    said = run(*words, f"{near}=bce", "--loss", f"{far}=bce")
    expect_text(said, f"{near} Nx5", f"{far} Nx5")
    expect_text(run(*words, f"{near}=bce,{far}=bce", status=1), "--loss of its own")


def test_new_classes_in_the_last_dimension():
    net = Net(x=["N", 1, 1, 4])
    net.linear("x", 4, 6)
    save(net)
    said = run(*"partita lint model.onnx --batch 4 --num-labels 3".split())
    expect_text(said, "labels Nx1x1, classes 0 to 2")


def test_heads_that_stay():
    save(classifier(gemm))
    expect_text(lint("--num-labels 3"), "keeps its last layer")
    net = Net(x=["N", 4])
    y = net.linear("x", 4, 6)
    net.Reshape(y, [0, -1, 2])
    save(net)
    expect_text(lint("--num-labels 8", 1), "not one output for each class")
    net.Slice(y, [1], [6], [1])
    save(net)
    expect_text(lint("--num-labels 8", 1), "found no Gemm", "--output")
    expect_text(lint(f"--num-labels 8 --output {y}", 1), "the Slice node")


def row_detector(**entries):
    """The model tells which of four rows is lit."""
    net = Net(x=[1, 1, 4, 4])
    net.Gemm(net.Flatten("x"), np.eye(4).repeat(4, 0) + randn(16, 4) / 50)
    save(net, **entries)


def write_folders(rows):
    shutil.rmtree("data", ignore_errors=True)
    for name, row in rows.items():
        Path("data", name).mkdir(parents=True)
        lit = np.uint8(255 * np.eye(4)[row, :, None].repeat(4, 1))
        Image.fromarray(lit).save(f"data/{name}/0.png")


def accuracy(h, rows, flags=""):
    write_folders(rows)
    h.start(f"--lr 0 --steps 1 --eval --save saved {flags}")
    return metric("eval_accuracy")[-1]


@forms("cpu")
def test_folders(h):
    row_detector(names=str(dict(enumerate(NAMES))))
    h.compile("--batch 2")
    for rows in {"ant": 3, "t-shirt_top": 1, "o'clock": 2}, {"03": 3, "2": 2}:
        assert accuracy(h, rows) == 1
        export()
        assert metadata()["names"] == str(dict(enumerate(NAMES)))
    assert accuracy(h, {str(i + 1): i for i in range(4)}) == 1
    for rows in {"ant": 0, "zebre": 1}, {"2": 0, "7": 1}:
        write_folders(rows)
        expect_text(h.start(status=1), "none of the model's", "--num-labels 2")
        assert accuracy(h, rows, "--class-order sorted") == 1

    write_folders({"cat": 0, 'd"og': 1})
    expect_text(h.start("--steps 1 --save pets"), "replace the model's")
    export("pets")
    names = ast.literal_eval(metadata()["names"])
    assert names == {0: "cat", 1: 'd"og', 2: "LABEL_2", 3: "LABEL_3"}
    assert accuracy(h, {'d"og': 1, "LABEL_3": 3}, "--weights pets") == 1


@forms("cpu")
@pytest.mark.requires("mpi")
def test_resumed_run_keeps_its_numbers(h):
    """Releases have sorted all folders."""
    row_detector()
    h.compile("--batch 2 --ranks 2")
    rows = {"2": 0, "3": 1}
    assert accuracy(h, rows) == 0
    assert accuracy(h, rows, "--class-order sorted --checkpoint kept") == 1
    for h.launcher in (
        [],
        "mpirun --allow-run-as-root --oversubscribe -np 2".split(),
    ):
        assert accuracy(h, rows, "--resume kept --steps 2") == 1


def test_forms_of_names():
    def recorded(**entries):
        row_detector(**entries)
        text = run("partita", "compile", "model.onnx", "--emit=import")
        return (
            text.partition('"class-names" = "')[2]
            .partition('"')[0]
            .replace("\\22", '"')
        )

    for key, text in [
        ("classes", json.dumps(NAMES)),
        ("class_names", str(NAMES)),
        ("id2label", json.dumps(dict(reversed(list(enumerate(NAMES)))))),
        ("label2id", json.dumps({name: i for i, name in enumerate(NAMES)})),
        ("labels", ", ".join(NAMES)),
        ("Labels", "\r\n".join(NAMES)),
        ("character", "\n".join(NAMES)),
    ]:
        assert json.loads(recorded(**{key: text})) == NAMES
    for text in "{0: 'a', 7: 'b'}", "['a", "labels.txt":
        assert not recorded(names=text)
