# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Offloading changes where tensors live, and no bit of any result."""

import json
import math
from pathlib import Path

from test_recomputation import use
from train_harness import expect_text, forms, metric, run

ALL = "optimizer,master,activations,frozen,gradients,weights"
LLAMA = "--batch 16 --class-axis=-1 --optimizer adamw"


def classes():
    return json.loads(Path("train.src/certificate.json").read_text())["classes"]


def outcome(h, flags):
    h.compile(flags)
    run(
        *"./train --synthetic --steps 3 --eval --metrics metrics.jsonl".split(),
        *"--save saved --dump-step step.safetensors".split(),
    )
    assert len(set(metric("loss"))) == 3
    files = ["saved/parameters.safetensors", "step.safetensors"]
    return (
        metric("loss"),
        metric("eval_loss"),
        [Path(f).read_bytes() for f in files],
    )


def expect_same_bits(h, flags):
    expected = outcome(h, flags)
    assert outcome(h, f"{flags} --offload {ALL}") == expected
    assert all(each["host"] > 0 for each in classes())


@forms("cpu", full="cpu-plans")
def test_transformer(h):
    use("exports/llama.onnx")
    for plan in h.plans(
        "--ranks 2 --zero 1 --micro-batch 3 --recompute layers --clip-norm 1",
        "--ranks 3 --zero 3 --micro-batch 2 --precision bf16",
        "--ranks 2 --pipeline 2 --micro-batch 3 --recompute layers",
        "--grid 2:model --dropout *_proj=0.1",
        "--lora q_proj=2 --frozen-type nf4 --recompute *",
        "--ranks 2 --sync gossip --mix-every 2",
    ):
        expect_same_bits(h, f"{LLAMA} {plan}")


@forms(full="cpu-plans")
def test_resnet(h):
    use("models/resnet_tiny.onnx")
    for plan in h.plans("--grid 2:domain", "--ranks 4 --zero 2 --zero-group 2"):
        expect_same_bits(h, f"--batch 16 --momentum 0.9 {plan}")


def copied_bytes(stream):
    step = next(p for p in classes()[0]["phases"] if p["phase"] == "step")
    copies = [
        a for a in step["actions"] if "copy" in a and a["stream"] == stream
    ]
    return sum(4 * step["buffers"][a["copy"]]["count"] for a in copies)


@forms("cpu")
def test_traffic(h):
    """Moments travel once each way in a step, and frozen weights never return."""
    use("exports/llama.onnx")
    h.lower(f"{LLAMA} --micro-batch 4 --clip-norm 1 --offload optimizer")
    proof = json.loads(Path("train.src/certificate.json").read_text())
    moments = 8 * sum(math.prod(p["shape"]) for p in proof["parameters"])
    assert classes()[0]["host"] == moments
    assert copied_bytes("upload") == copied_bytes("download") == moments
    h.lower(f"{LLAMA} --lora q_proj=2 --offload frozen")
    assert (
        classes()[0]["host"]
        <= copied_bytes("upload")
        <= 2 * classes()[0]["host"]
    )
    assert copied_bytes("download") == 0


@forms("cpu")
def test_as_little_as_fits(h):
    use("exports/llama.onnx")
    flags = f"{LLAMA} --micro-batch 1 --recompute layers --bucket-size 4096"
    h.lower(flags)
    whole, before = classes()[0]["arena"], 0
    for share in (0.9, 0.7, 0.5):
        memory = int(share * whole)
        Path("m.yaml").write_text(
            f"groups: [{{nodes: 1, devices: 1, kind: rtx-4090, memory: {memory} B, host_memory: 64 GB}}]\n"
            "links: {inside: pcie-4, between: ethernet-1}\n"
        )
        expect_text(h.lower(f"{flags} --machine m.yaml"), "coherent")
        found = classes()[0]
        assert 0.9 * memory < found["arena"] <= memory, (found["arena"], memory)
        assert found["host"] > before
        before = found["host"]
