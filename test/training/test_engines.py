# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""GPU programs check, time and keep the engines of cuDNN and cuBLASLt."""

import json
import os
from pathlib import Path
from unittest import mock

import pytest
import torch
from torch import nn
from train_harness import expect_text, export, forms, metric, write_data

# These are the first engines of the emulation in fp32.
CONV, MATMUL = 20, 30


def emulating(**settings):
    values = {f"PARTITA_EMULATION_{k}": str(v) for k, v in settings.items()}
    return mock.patch.dict(os.environ, values)


def compile_model(h):
    """A smaller copy of these layers would hide the seeded faults."""
    model = nn.Sequential(
        nn.Conv2d(2, 4, 3, padding=1),
        nn.Tanh(),
        nn.Flatten(),
        nn.Linear(4 * 40 * 40, 3),
    )
    x = torch.randn(16, 2, 40, 40) / 8
    export(model, dict(x=x), 4)
    write_data(x=x, labels=torch.randint(3, (16,)))
    h.compile("--ranks 2")


def stored_engines():
    index = max(Path("run").glob("*/index.json"))
    return json.loads(index.read_text())["engines"]


@forms("cuda")
def test_a_faulty_engine_is_trained_around(h):
    compile_model(h)
    h.start("--steps 4")
    right = metric("loss")
    for engine, route, name in (
        (CONV, "conv-cudnn", "cuDNN's engine 21"),
        (MATMUL, "matmul", "cuBLASLt's choice 2"),
    ):
        with emulating(WRONG=engine):
            h.start("--steps 4")
            assert metric("loss") != pytest.approx(right, rel=1e-4)
            said = h.start(f"--steps 2 --check-kernels --checkpoint {route}")
            expect_text(
                said, f"fallback from {route}: rank 1", f"runs on {name}"
            )
            # The resumed run has no check of its own.
            h.start(f"--steps 4 --resume {route} --check-replicas")
            assert metric("loss") == right

    with emulating(DROP="conv_filter_grad"):
        said = h.start("--steps 1 --check-kernels", status=1)
    expect_text(said, "the filter gradient", "no other engine is right")
    with emulating(FAIL="engines"):
        expect_text(
            h.start("--steps 1", status=1), "lacks one of its libraries"
        )


@forms("cuda")
def test_a_resume_keeps_the_timed_engines(h):
    compile_model(h)
    with emulating(SLOW=CONV, WRONG=MATMUL + 1):
        expect_text(
            h.start("--steps 1 --autotune --checkpoint run"), "autotuned"
        )
    chosen = stored_engines()
    assert len(chosen) == 5
    assert all(n > 0 for call, n in chosen.items() if "convolution" in call)
    assert all(n == 0 for call, n in chosen.items() if "with a bias" in call)
    with emulating(SLOW=MATMUL):
        h.start("--steps 2 --autotune --checkpoint run --resume run")
    assert stored_engines() == chosen
