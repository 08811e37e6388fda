# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""A run of bb20fd6, which has divided a table of uint8 by 255, goes on so.

Its files are never regenerated: a failure here is a fault of the product.
"""

import json
import shutil
from pathlib import Path

import pytest
from quick_build import run, toolchain_for

STORED = Path(__file__).parent / "Inputs/bb20fd6/bytes"


def losses_in(file):
    rows = map(json.loads, Path(file).read_text().splitlines())
    return [row["loss"] for row in rows if "loss" in row]


def train(flags):
    Path("today.jsonl").unlink(missing_ok=True)
    run(f"./train --data data --metrics today.jsonl {flags}".split())
    return losses_in("today.jsonl")


def test_a_stored_run_reads_bytes_as_it_began():
    shutil.copytree(STORED, ".", dirs_exist_ok=True)
    flags = "--batch 4 --lr 0.1 --emit=source -o train.src"
    run(f"partita compile table.onnx {flags}".split())
    toolchain_for("cpu").build("train.src", "train")
    released = losses_in("metrics.jsonl")
    # The second start resumes a checkpoint that the first has written.
    for step in 3, 4:
        found = train(f"--resume auto --checkpoint checkpoint --steps {step}")
        assert found == pytest.approx([released[step - 1]], rel=1e-5)
    assert train("--steps 4 --normalize 0/255") == pytest.approx(
        released, rel=1e-5
    )

    kept = train("--steps 4")
    assert kept[0] > 10 * released[0]
    train("--checkpoint new --steps 2")
    assert train("--resume auto --checkpoint new --steps 4") == kept[2:]
