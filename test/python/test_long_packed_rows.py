# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Rows that are long enough for GPUs to skip their hidden scores train as on CPUs."""

from pathlib import Path

import numpy as np
import pytest
from harness import export, metrics, run, save_model, save_tokenizer, tokenize
from quick_build import toolchain_for

pytestmark = pytest.mark.full

LENGTH = 4096
FLAGS = "--loss causal_lm --batch 1 --search off --lr 1"


def losses_of_program():
    Path("log").unlink(missing_ok=True)
    run("./train --data data --threads 1 --steps 2 --metrics log")
    return metrics("loss", "log")


def test_emulated_gpus(monkeypatch):
    save_tokenizer()
    save_model(
        num_attention_heads=4, head_dim=8, max_position_embeddings=LENGTH
    )
    export("--pack-samples", length=LENGTH)
    sizes = 1300, 500, 200, 30, 700, 700, 300, 90, 5
    texts = [{"text": ("rye and oats " * 100)[:size]} for size in sizes]
    tokenize(texts, "--pack-samples", length=LENGTH)
    run(f"partita compile model.onnx {FLAGS} -o train")
    expected = losses_of_program()
    assert expected[1] < expected[0] - 0.5

    run(
        f"partita compile model.onnx {FLAGS} --target cuda --precision fp16 "
        "--loss-scale 256 --emit=source -o gpu.src"
    )
    tools = toolchain_for("cuda")
    tools.build("gpu.src", "train")
    # The first has cuDNN's attention, and the second block-sparse matmuls.
    for architecture in "80", "75":
        monkeypatch.setenv("PARTITA_EMULATION_ARCH", architecture)
        np.testing.assert_allclose(losses_of_program(), expected, rtol=1e-3)
        assert "attentions are right" in run("./train --self-check")
