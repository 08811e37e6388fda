# ===- test_step_counts - launches, traffic and memory of a step -----------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Counts the work of full-size models in the CUDA program, in bf16."""

import collections
import math
import os
import re
import subprocess

import pytest
import torch
import transformers

BYTES = {"i1": 1, "bf16": 2, "f32": 4, "i64": 8, "f64": 8}
Launch = collections.namedtuple("Launch", "kernel text inputs outputs body")
Tensor = collections.namedtuple("Tensor", "shape element")


def tensors_in(text):
    return [
        Tensor([int(size) for size in sizes.split("x")[:-1]], element)
        for sizes, element in re.findall(r"memref<((?:\d+x)*)(\w+)>", text)
    ]


def step_of(model, *flags):
    """The launches of a step, and the bytes of the arena."""
    text = subprocess.run(
        ["partita", "compile", model, "--target=cuda", "--precision=bf16",
         "--optimizer=adamw", "--ranks=1", "--search=off", "--recompute=off",
         "--emit=schedule", *flags],
        check=True, stdout=subprocess.PIPE, text=True,
    ).stdout
    step = re.search(r"func.func @\S*step.*?\n  }", text, re.DOTALL)[0]
    launches = []
    for piece in step.split('spmd.launch "')[1:]:
        line = piece.split("\n")[0]
        inputs, outputs = line.rsplit(" -> ", 1)
        launches.append(
            Launch(
                line.split('"')[0], line, tensors_in(inputs), tensors_in(outputs),
                re.findall(r"(?:arith|math)\.(\w+)", piece),
            )
        )
    return launches, int(re.search(r"arena_bytes = (\d+)", text)[1])


def traffic_of(launch):
    """Each buffer once, and what the chunks of the logits add."""
    inputs = launch.inputs
    if launch.kernel.startswith("nn.attention"):
        # q, k and v are views of one tensor.
        names = re.findall(r"%[\w.#-]+", launch.text)
        inputs = dict(zip(names, inputs, strict=False)).values()
    total = sum(
        math.prod(each.shape) * BYTES[each.element]
        for each in [*inputs, *launch.outputs]
    )
    if launch.kernel == "nn.linear_cross_entropy":
        rows = math.prod(launch.outputs[0].shape)
        total += rows * max(launch.inputs[1].shape) * (4 + 4 + 2 + 2 + 2)
    return total


def export_gpt2(path, blocks, length):
    class Logits(torch.nn.Module):
        def __init__(self):
            super().__init__()
            config = transformers.GPT2Config(n_layer=blocks, n_positions=length)
            self.model = transformers.GPT2LMHeadModel(config)

        def forward(self, x):
            return self.model(x, use_cache=False).logits

    torch.onnx.export(
        Logits().eval(), (torch.zeros(2, length, dtype=torch.int64),), path,
        input_names=["x"], dynamic_shapes=({0: "batch"},), optimize=False,
        verbose=False,
    )
    return path


def test_gpt2():
    flags = ("--batch=16", "--loss=causal_lm")
    launches, arena = step_of(export_gpt2("12.onnx", 12, 1024), *flags)
    fewer, _ = step_of(export_gpt2("1.onnx", 1, 1024), *flags)
    per_block = (len(launches) - len(fewer)) / 11
    traffic = sum(map(traffic_of, launches))
    print(f"{len(launches)} launches, {per_block:.1f} per block")
    print(f"{traffic / 1e9:.1f} GB of traffic, an arena of {arena / 1e9:.1f} GB")
    assert per_block <= 30 and traffic <= 100e9 and arena <= 12e9


def test_attention():
    """Eight times the length take no more memory than eight times the batch."""
    arenas = [
        step_of(
            export_gpt2(f"{length}.onnx", 1, length),
            f"--batch={batch}", "--loss=causal_lm", "--freeze=*wpe*",
        )[1]
        for batch, length in ((16, 1024), (2, 8192))
    ]
    print("arenas of", arenas, "bytes")
    assert arenas[1] <= 1.02 * arenas[0]


def resnet50_model():
    import onnx

    light = os.path.dirname(onnx.__file__) + "/backend/test/data/light"
    return f"{light}/light_resnet50.onnx", "--train-constants", "--init=zeros"


@pytest.mark.full
@pytest.mark.requires("cuda")
def test_spills():
    """No kernel needs local memory, on the oldest and the newest GPUs too."""
    import gpu_programs

    gpt = export_gpt2("12.onnx", 12, 1024), "--loss=causal_lm", "--init=zeros"
    for model in gpt, resnet50_model():
        for precision, gpus in ("fp16", ["sm_75"]), ("bf16", ["sm_80", "sm_90", "sm_120"]):
            options = [*model, "--batch=16", "--optimizer=adamw", "--precision", precision]
            problems, kernels, registers = gpu_programs.build(
                "partita", "program", options, gpus
            )
            print(f"{model[0]}, {gpus}: {kernels} kernels, {registers} registers")
            assert kernels and not problems, problems


def test_resnet50():
    """Images stay channels last and in 16 bits between convolutions."""
    launches, _ = step_of(*resnet50_model(), "--batch=37")
    convolutions = [each for each in launches if each.kernel.startswith("nn.conv")]
    assert len(convolutions) == 3 * 53 - 1
    assert all("channels_last" in each.text for each in convolutions)
    moves = [
        each
        for each in launches
        if each.outputs[0].shape[:1] == [37]
        and (
            each.kernel in ("nn.transpose", "copy")
            or (each.kernel == "nn.fused" and set(each.body) <= {"truncf", "extf"})
        )
    ]
    print(len(launches), "launches,", len(moves), "that only move or cast images")
    print(f"{sum(map(traffic_of, launches)) / 37e6:.0f} MB of traffic per image")
    assert len(moves) <= 10, [each.text for each in moves]
