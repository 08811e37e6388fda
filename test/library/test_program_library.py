# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""A program's library computes the bits of its training program."""

import ctypes as c
import re
from pathlib import Path
from typing import Any

import numpy as np
import onnx
import pytest
import torch
from binding import (
    Array,
    Buffer,
    Library,
    Program,
    build_library,
    refused,
)
from connections import on_each_rank
from partita_torch.compiled.c_interface import BAD_CALL, BAD_VALUES, Kind
from safetensors.numpy import load_file
from torch import nn
from train_harness import Harness, Model, export, forms, metric, run, write_data

BATCH, STEPS, SEED = 11, 3, 5
Data = dict[str, Array]


def classifier(has_norm: bool = True) -> Data:
    layers = [
        nn.Linear(6, 64),
        nn.Tanh(),
        nn.Linear(64, 8),
        nn.Tanh(),
        nn.Dropout(0.2),
        nn.Linear(8, 4),
    ]
    if has_norm:
        layers.insert(3, nn.BatchNorm1d(8))
    x = torch.randn(BATCH * STEPS, 6)
    export(
        nn.Sequential(*layers).train(),
        {"x": x},
        BATCH,
        training=torch.onnx.TrainingMode.TRAINING,
    )
    return {"x": x.numpy(), "labels": np.random.randint(4, size=len(x))}


def batch_of(data: Data, step: int) -> Data:
    return {
        name: x[step * BATCH : (step + 1) * BATCH] for name, x in data.items()
    }


def train(program: Program, data: Data, rows: Any = np.s_[:]) -> list[float]:
    losses = []
    for step in range(STEPS):
        program.write(
            **{name: x[rows] for name, x in batch_of(data, step).items()}
        )
        losses.append(program.step())
    return losses


def expect_same_training(h: Harness, data: Data, plan: str) -> Library:
    write_data(**data)
    h.compile(plan)
    h.start(
        f"--steps {STEPS} --seed {SEED} --threads 1 --save saved --predict y.npy"
    )
    library = build_library("train.src", h.target)
    with Program(library, seed=SEED) as program:
        # The weights that this packs must not outlast a step.
        program.write(**batch_of(data, 0))
        program.call("predict")
        assert train(program, data) == np.float32(metric("loss")).tolist()
        program.write(**batch_of(data, 0))
        program.call("predict")
        np.testing.assert_array_equal(
            program.read("y"), np.load("y.npy")[:BATCH]
        )
        saved = load_file("saved/parameters.safetensors")
        if "--ema" not in plan and "nf4" not in plan:
            for each in library.tensors():
                if each.kind in (Kind.WEIGHT, Kind.STATE):
                    np.testing.assert_array_equal(
                        program.read(each.name), saved[each.name]
                    )
    return library


@forms("cpu", full="cpu-plans cuda-plans")
def test_plans(h: Harness) -> None:
    data = classifier()
    for plan in h.plans(
        "--ranks 3 --zero 3 --optimizer adam --ignore-index 2 --class-weights 1,2,0.5,3",
        "",
        "--grid 2x2 --clip-norm 0.1 --ema 0.5",
        "--ranks 2 --sync parameter_server --servers 2 --momentum 0.9 --ema 0.5",
        "--ranks 2 --sync factor_broadcast --precision bf16",
        "--ranks 2 --zero 1 --optimizer adamw --offload optimizer,activations",
        "--ranks 2 --optimizer adamw_8bit --comm-precision bf16",
    ):
        expect_same_training(h, data, plan)


@forms("cpu")
def test_predictions_follow_written_weights(h: Harness) -> None:
    x = torch.randn(BATCH, 64)
    model = nn.Linear(64, 64)
    export(model, {"x": x}, BATCH)
    h.compile("--optimizer adam")
    with (
        Program(build_library("train.src", h.target)) as program,
        torch.no_grad(),
    ):
        for _ in range(2):
            model.reset_parameters()
            program.write(
                x=x.numpy(),
                weight=model.weight.numpy(),
                bias=model.bias.numpy(),
            )
            for _ in range(2):
                program.call("predict")
                np.testing.assert_allclose(
                    program.read("y"), model(x), atol=1e-5
                )


@forms("cuda", full="cpu-plans cuda-plans")
def test_micro_batches(h: Harness) -> None:
    data = classifier(has_norm=False)
    for plan in h.plans(
        "--ranks 4 --pipeline 2 --micro-batch 2 --ignore-index 1 --zero 1",
        "--ranks 2 --micro-batch 2",
        "--ranks 2 --micro-batch 3,1 --ignore-index 1",
        "--ranks 2 --pipeline 3 --pipeline-placement ends --micro-batch 3",
    ):
        library = expect_same_training(h, data, plan)
        expected = np.float32(metric("loss")).tolist()

        def body(
            options: dict[str, Any], library: Library = library
        ) -> tuple[list[float], Array]:
            with Program(library, seed=SEED, **options) as program:
                losses = train(program, data, library.samples(options["rank"]))
                return losses, program.read("0.weight")

        saved = load_file("saved/parameters.safetensors")["0.weight"]
        for connection in ["messages"] + ["nccl"] * library.on_gpus:
            for losses, weight in on_each_rank(library, connection, body):
                assert losses == expected
                np.testing.assert_array_equal(weight, saved)


@forms(full="cuda")
def test_loss_scaling(h: Harness) -> None:
    plan = "--ranks 2 --optimizer adam --precision fp16 --loss-scale 1e6"
    data = classifier()
    with Program(expect_same_training(h, data, plan)) as program:
        train(program, data)
        assert program.get("updates") < program.get("steps") == STEPS
        assert program.get("loss_scale") < 1e6


@forms(full="cpu cuda")
def test_causal_lm(h: Harness) -> None:
    tokens = torch.randint(11, (BATCH * STEPS, 7))
    mask = (torch.arange(7) < torch.randint(2, 8, (len(tokens), 1))).long()
    model = Model(
        lambda m, x, mask: m.head((m.table(x) + mask[..., None]).tanh()),
        table=nn.Embedding(11, 4),
        head=nn.Linear(4, 11),
    )
    export(model, {"x": tokens, "attention_mask": mask}, BATCH)
    data = {"x": tokens.numpy(), "attention_mask": mask.numpy()}
    plan = "--loss causal_lm --ranks 2 --pipeline 2 --micro-batch 3"
    expect_same_training(h, data, plan)
    data["labels"] = np.where(data["x"] % 3, data["x"], -100)
    expect_same_training(h, data, "--loss causal_lm --grid 2:domain")


@forms("cpu", full="cuda")
def test_state_and_bad_calls(h: Harness) -> None:
    data = classifier()
    h.lower("--ranks 2 --zero 1 --optimizer adam --precision bf16")
    library = build_library("train.src", h.target)
    first = batch_of(data, 0)
    with Program(library) as program, Program(library) as resumed:
        with refused(BAD_CALL, "'x' has no values yet"):
            program.step()
        with refused(BAD_CALL, "call partita_predict first"):
            program.read("y")
        program.set("lr", 0.02)
        train(program, data)
        for each in library.tensors():
            if each.kind in (Kind.WEIGHT, Kind.STATE, Kind.OPTIMIZER_STATE):
                resumed.write(**{each.name: program.read(each.name)})
        for name in "lr", "steps", "updates":
            resumed.set(name, program.get(name))
        program.write(**first)
        resumed.write(
            x=np.asfortranarray(first["x"], np.float64),
            labels=first["labels"].astype(np.int8),
        )
        for arrays, words in [
            ({"z": first["x"]}, "no tensor 'z' to write; it has 'x', 'labels'"),
            ({"x": first["x"][1:]}, r"\[10, 6\], expected \[11, 6\]"),
            (
                {"labels": np.arange(BATCH) // 10 * 4},
                "sample 10 .* 4, expected 0 to 3",
            ),
            ({"labels": np.full(BATCH, 0.5)}, "0.5, which i64 cannot hold"),
            ({"0.bias": np.full(64, 1e300)}, "f32 cannot hold"),
        ]:
            with refused(BAD_CALL, words):
                resumed.write(**arrays)
        with refused(BAD_CALL, "expected one of steps, updates, lr"):
            resumed.set("rate", 1)
        if library.on_gpus:
            library.c.partita_gpu_select(1)
            x = Buffer(library, first["x"], 1, library.c.partita_gpu_stream())
            resumed.call("write", b"x", c.byref(x.tensor), x.stream)
        assert [resumed.step(), resumed.step()] == [
            program.step(),
            program.step(),
        ]
        program.write(x=first["x"] * np.nan)
        with refused(BAD_VALUES, "loss is not finite at step 6"):
            program.step()


@forms("cpu")
def test_weights_name_their_initializers(h: Harness) -> None:
    # For a sequence, this exporter stores the weight's transpose.
    model, x = nn.Sequential(nn.Linear(6, 4)), torch.randn(BATCH, 3, 6)
    torch.onnx.export(model, (x,), "model.onnx", dynamo=False)
    h.lower("--loss mse")
    library = build_library("train.src", h.target)
    stored = {x.name: x for x in onnx.load("model.onnx").graph.initializer}
    description = library.describe()
    with Program(library) as program:
        weights = [
            each
            for each in description.tensors[: description.tensor_count]
            if each.kind == Kind.WEIGHT
        ]
        for each in weights:
            values = onnx.numpy_helper.to_array(stored[each.onnx_name.decode()])
            np.testing.assert_array_equal(
                program.read(each.name.decode()),
                values.T if each.onnx_transposed else values,
            )
    assert sorted(x.onnx_transposed for x in weights) == [0, 1]


@pytest.mark.full
def test_two_libraries_beside_pytorch() -> None:
    data, libraries = classifier(), []
    for flags in "--lr 0.1", "--ranks 2 --lr 0.5":
        name = f"{len(libraries)}.so"
        run(
            "partita",
            "compile",
            "model.onnx",
            "--search",
            "off",
            *flags.split(),
            "--emit",
            "library",
            "-o",
            name,
        )
        # Even then, one library's calls must not reach into the other.
        c.CDLL(str(Path(name).resolve()), c.RTLD_GLOBAL)
        libraries.append(Library(name))
    header = Path(__file__).parents[2] / "runtime/include/partita/library.h"
    symbols = run("nm", "-D", "0.so")
    exported = re.findall(r"^\w+ \w (\w+)", symbols, re.MULTILINE)
    assert set(exported) == set(
        re.findall(r"(partita_\w+)\(", header.read_text())
    )
    assert not re.findall(
        r" U (sigaction|signal|_?exit|execv\w*|fork|jpeg_\w+)\b", symbols
    )
    assert "runProgram" not in run("nm", "-C", "0.so")
    threads = torch.get_num_threads()
    with (
        Program(libraries[0], threads=threads + 1) as one,
        Program(libraries[1]) as two,
    ):
        assert (one.get("lr"), two.get("lr")) == (0.1, 0.5)
        losses = [train(one, data), train(two, data)]
        assert losses[0][0] == pytest.approx(losses[1][0]) and losses[0][
            1
        ] != pytest.approx(losses[1][1])
    assert torch.get_num_threads() == threads


@pytest.mark.parametrize(
    ("flags", "words"),
    [
        ("--ranks 2 --sync gossip", "gossip and DiLoCo"),
        ("--entry batch=3", "leave out --entry"),
    ],
)
def test_refused_plans(flags: str, words: str) -> None:
    model = Path(__file__).parents[1] / "Inputs/models/mlp.onnx"
    command = f"--batch 4 --search off {flags} --emit library -o model.so"
    assert words in run("partita", "compile", model, *command.split(), status=1)
    assert not list(Path().iterdir())
