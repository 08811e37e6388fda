# ===- test_row_slices - the same step from slices of the row --------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""--row-slice against the program that takes all tokens at once."""

import shutil
import sys
from pathlib import Path
from typing import Any

import numpy as np
from safetensors.numpy import load_file
from test_recomputation import INPUTS, first_class, temporary_bytes, use
from train_harness import Harness, expect_close, forms, metric, run


def write_llama(**sizes: int) -> None:
    flags = [f"--{k.replace('_', '-')}={v}" for k, v in sizes.items()]
    run(sys.executable, INPUTS / "python/llama_shapes.py", "model.onnx", *flags)


def write_small_llama() -> None:
    write_llama(
        blocks=2, width=64, heads=4, mlp=192, vocabulary=50, sequence=7, seed=1
    )


def launches(kernel: str) -> int:
    actions = first_class()["phases"][0]["actions"]
    return sum(action.get("launch") == kernel for action in actions)


def outcome(h: Harness, flags: str) -> tuple[list[float], dict[str, Any]]:
    """Returns the losses, and the momentum: a sum of both steps' gradients."""
    h.compile(f"{flags} --momentum 0.5")
    options = "--steps 2 --eval --check-replicas --metrics metrics.jsonl"
    shutil.rmtree("saved", ignore_errors=True)
    run("./train", "--synthetic", *options.split(), "--checkpoint", "saved")
    assert metric("eval_loss")
    momentum = load_file(max(Path("saved").rglob("optimizer.safetensors")))
    return metric("loss") + metric("eval_loss"), momentum


def expect_same_step(
    h: Harness,
    flags: str,
    tokens: int,
    tolerance: float = 2e-5,
    kernel: str = "nn.matmul",
) -> None:
    losses, expected = outcome(h, flags)
    before = launches(kernel)
    sliced_losses, found = outcome(h, f"{flags} --row-slice {tokens}")
    assert launches(kernel) > 1.4 * before, (launches(kernel), before)
    expect_close(sliced_losses, losses, "losses", tolerance)
    assert expected and found.keys() == expected.keys()
    for name, value in expected.items():
        error = np.linalg.norm(found[name] - value)
        assert error < tolerance * np.linalg.norm(value), (name, error)


@forms("cpu", full="cpu-plans")
def test_transformer(h: Harness) -> None:
    """A row of 7 tokens has slices of 3, 3 and 1."""
    write_small_llama()
    common = "--loss causal_lm --dropout *_proj=0.1 --recompute *"
    for plan in h.plans(
        "--batch 2 --ranks 2",
        "--batch 2 --recompute off",
        "--batch 2 --offload activations,gradients,optimizer",
        "--batch 5 --ranks 2 --zero 3 --micro-batch 1",
        "--batch 1 --grid 3:model",
        "--batch 2 --grid 2:domain",
        "--batch 3 --micro-batch 1 --pipeline 2 --pipeline-schedule zero-bubble",
    ):
        expect_same_step(h, f"{common} {plan}", 3)


@forms(full="cpu-plans cuda")
def test_adapters(h: Harness) -> None:
    write_small_llama()
    flags = "--batch 2 --micro-batch 1 --loss causal_lm --recompute layers"
    flags += " --lora v_proj=2 --lora down_proj=2 --lora-dropout 0.2"
    expect_same_step(h, f"{flags} --frozen-type nf4", 4)


@forms(full="cuda")
def test_mixed_precision(h: Harness) -> None:
    """Slices of two samples and one. Another sum may flip a rounding."""
    write_small_llama()
    flags = "--batch 3 --loss causal_lm --recompute layers --precision bf16"
    expect_same_step(h, f"{flags} --dropout o_proj=0.1", 15, tolerance=2**-7)


@forms(full="cpu-plans")
def test_experts(h: Harness) -> None:
    use("exports/mixtral.onnx")
    common = "--batch 2 --class-axis=-1 --recompute layers"
    for plan in h.plans(
        "--balancing-loss 0.1", "--ranks 2 --split *.experts.*=expert:data"
    ):
        expect_same_step(h, f"{common} {plan}", 7, kernel="nn.routed_matmul")


@forms("cpu")
def test_counted_bytes(h: Harness) -> None:
    """QLoRA on two blocks with the proportions of Llama 8B."""
    tokens, at_once, width, mlp = 16384, 2048, 512, 1792
    sizes = {"blocks": 2, "heads": 4, "kv_heads": 1, "vocabulary": 16000}
    write_llama(width=width, mlp=mlp, sequence=tokens, **sizes)
    flags = "--batch 1 --loss causal_lm --init zeros --precision bf16"
    flags += " --lora q_proj=8 --frozen-type nf4 --attention fast --target cuda"
    h.lower(f"{flags} --recompute layers")
    whole = temporary_bytes()
    h.lower(f"{flags} --recompute * --row-slice {at_once}")
    step = first_class()["phases"][0]
    assert max(each["count"] for each in step["buffers"]) == tokens * width
    # Bytes for each feature of a token. The saved input and the residual's
    # gradient have 4 each. The norm's result, the queries, attention's result
    # and the gradients of these two have 2, and keys, values and theirs 1/2.
    narrow = (2 * 4 + 5 * 2 + 4 / 2) * tokens * width
    # The MLP's gradient reads three wide tensors, of one slice.
    wide = 3 * 2 * at_once * mlp
    assert temporary_bytes() <= narrow + wide < 0.55 * whole, temporary_bytes()
