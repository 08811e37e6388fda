# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""A run of bb20fd6 has left out the rest of each epoch, and goes on so.

It has 11 samples in batches of 4, and the checkpoint is that of step 3 of 6.
These files are never regenerated: a failure here is a fault of the product.
"""

import shutil
from pathlib import Path

import pytest
from harness import metrics, run

RELEASE = Path(__file__).parent / "Inputs/bb20fd6/rest"


@pytest.mark.parametrize("flags", ["", "--drop-last"])
def test_the_run_keeps_its_batches(flags):
    shutil.copytree(RELEASE, ".", dirs_exist_ok=True)
    shutil.copytree("checkpoint", "net.run/checkpoints/step-000000003")
    said = run(
        "partita train net.onnx --data data.npz --batch 4 --loss mse --lr 0.1 "
        f"--lr-schedule linear --epochs 3 --threads 1 --cache-dir cache {flags}"
    )
    assert "each epoch leaves out 3 of 11 samples" in said
    expected = metrics("loss", "metrics.jsonl")[3:]
    found = metrics("loss", "net.run/metrics.jsonl")
    assert found == pytest.approx(expected, rel=1e-5)
