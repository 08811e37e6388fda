# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Programs whose updates cast the weights, against those that cast at each use.

Both round the same numbers, so every result must have the same bits.
"""

import re
import shutil
from collections.abc import Callable
from pathlib import Path

import numpy as np
from resumable import (
    ADAMW,
    expect_same_state,
    newest,
    remove,
    train,
    write_network,
)
from test_accumulation import tagger
from test_checkpoints import expect_bit_equal_resume
from train_harness import (
    Harness,
    expect_text,
    forms,
    metric,
    run,
    write_data,
)

HOIST = "partita-hoist-weight-casts"


def build_both(h: Harness, flags: str) -> None:
    """Builds ./copying, and ./casting from a pipeline that lacks the pass."""
    print("  ", flags, flush=True)
    compile_ = ["partita", "compile", "--target", h.target, "--quiet"]
    options = f"--search off {ADAMW} {flags} --emit spmd -o spmd.mlir"
    run(*compile_, "model.onnx", *options.split())
    opt = ["partita-opt", "spmd.mlir", "--mlir-print-debuginfo", "-o"]
    said = run(
        *opt, "copying.mlir", "--partita-schedule-pipeline", "--dump-pass-pipeline"
    )
    pipeline = said[said.index("builtin.module") :].strip()
    pipeline, found = re.subn(HOIST + r",\s*", "", pipeline)
    assert found == 1, said
    run(*opt, "casting.mlir", f"--pass-pipeline={pipeline}")
    for name in ("copying", "casting"):
        shutil.rmtree(f"{name}.src", ignore_errors=True)
        run(*compile_, f"{name}.mlir", "--emit=source", "-o", f"{name}.src")
        h.toolchain.build(f"{name}.src", name)
    expect_text(Path("copying.src/certificate.json").read_text(), '"copy":{')
    assert '"copy":{' not in Path("casting.src/certificate.json").read_text()


def expect_same(results: Callable[[str], object]) -> None:
    assert results("./copying") == results("./casting")


def saved() -> bytes:
    return Path("saved/parameters.safetensors").read_bytes()


def trained(program: str) -> object:
    flags = "--steps 6 --eval-every 2 --debug-collectives --check-replicas"
    train(f"{flags} --save saved", program)
    assert len(set(metric("loss"))) == 6 and len(metric("eval_loss")) == 3
    return metric("loss"), metric("eval_loss"), saved()


@forms("cpu", full="cuda")
def test_zero_and_resume(h: Harness) -> None:
    x, labels = write_network()
    build_both(h, "--precision bf16 --zero 1 --ranks 3 --micro-batch 1")
    expect_same(trained)
    expect_bit_equal_resume("./copying", "own")

    def resumed(program: str) -> object:
        remove("rest")
        train("--steps 8 --resume own --checkpoint rest", program)
        return metric("loss"), (newest("rest") / "optimizer.safetensors").read_bytes()

    expect_same(resumed)

    def rolled_back(program: str) -> object:
        flags = "--steps 4 --no-shuffle --allow-non-finite --save saved"
        said = train(flags, program, status=1)
        expect_text(said, "the state after step 3 is saved")
        return saved()

    x[20] = np.nan
    write_data(x=x, labels=labels)
    expect_same(rolled_back)


@forms(full="cpu")
def test_plans(h: Harness) -> None:
    write_network()
    for plan in (
        "--ranks 1",
        "--zero 2 --ranks 4 --zero-group 2 --micro-batch 1",
        "--zero 3 --ranks 3 --state-shares 4,1,2 --micro-batch 1 --recompute *",
        "--zero 3 --grid 2x2 --eval-precision bf16",
        "--ranks 2 --sync *=parameter_server --servers 1",
        "--ranks 2 --sync gossip --eval-precision bf16",
        "--grid 2:domain",
    ):
        build_both(h, f"--precision bf16 {plan}")
        expect_same(trained)


@forms(full="cpu")
def test_checkpoints(h: Harness) -> None:
    """A checkpoint has the f32 values that only their owners keep."""
    write_network()
    h.compile(f"{ADAMW} --precision bf16 --zero 2 --ranks 3")
    train("--steps 3 --checkpoint sharded")
    train("--steps 4 --resume sharded --checkpoint next")
    expected = metric("loss")[-1]
    h.compile(f"{ADAMW} --precision bf16")
    train("--steps 3 --resume sharded --checkpoint whole")
    expect_same_state(newest("whole"), newest("sharded"))
    train("--steps 4 --resume sharded --checkpoint other")
    np.testing.assert_allclose(metric("loss")[-1], expected, rtol=1e-2)


@forms(full="cpu")
def test_tied(h: Harness) -> None:
    tagger()
    for plan in ("--zero 3 --ranks 2 --micro-batch 2", "--grid 2:model"):
        build_both(h, f"--precision bf16 {plan}")
        expect_same(trained)


@forms(full="cuda")
def test_skipped_steps(h: Harness) -> None:
    """The first steps overflow, and the following ones do not."""
    write_network()
    build_both(h, "--precision fp16 --loss-scale 1048576 --zero 1 --ranks 2")

    def results(program: str) -> object:
        train("--steps 10 --save saved", program)
        scales = metric("loss_scale")
        assert scales[0] > scales[-2] == scales[-1], scales
        return metric("loss"), saved()

    expect_same(results)
