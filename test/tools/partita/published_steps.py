# ===- published_steps.py - simulated steps against published ones --------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Simulates language models on GPU presets, and prints each step's deviation.

    published_steps.py FOLDER [CASE...]

docs/reference/gpu-presets.md has the sources. GPT-2's MLP is replaced by a
gated one of equal work. A deviation is never a reason to change a preset's
figures, which come from single kernels.
"""

import csv
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

SHAPES = Path(__file__).parents[2] / "Inputs" / "python" / "llama_shapes.py"
TRAINING = (
    "--loss causal_lm --init zeros --optimizer adamw --clip-norm 1"
    " --precision bf16"
)
TOLERANCE = 0.15


class Case(NamedTuple):
    model: str
    group: str
    links: str
    batch: int
    flags: str
    seconds: float


def bound_by_ports(blocks: int) -> Case:
    """Llama-70B's blocks under ZeRO 3, on nodes with one port for 8 GPUs."""
    width, mlp, vocabulary = 8192, 28672, 128256
    block = width * (2 * width + 2 * width // 8 + 3 * mlp)
    weights = blocks * block + 2 * vocabulary * width
    # Each of two micro-steps gathers bf16 weights for both passes and reduces
    # fp32 gradients. A ring takes 63 of 64 shards through a port of 50 GB/s.
    seconds = 2 * (2 + 2 + 4) * weights * 63 / 64 / 50e9
    return Case(
        f"--blocks {blocks} --width {width} --heads 64 --kv-heads 8 --mlp {mlp}"
        f" --vocabulary {vocabulary} --sequence 4096",
        "nodes: 8, devices: 8, kind: h100",
        "inside: nvlink-4, between: infiniband-400",
        256,
        "--search off --zero 3 --micro-batch 2 --recompute layers",
        seconds,
    )


CASES = {
    "llm.c-124m": Case(
        "--blocks 12 --width 768 --heads 12 --mlp 2048 --vocabulary 50304"
        " --sequence 1024 --tied",
        "nodes: 1, devices: 8, kind: a100-80",
        "inside: nvlink-3",
        512,
        "--search off --zero 1 --micro-batch 64",
        0.30,
    ),
    "llm.c-1558m": Case(
        "--blocks 48 --width 1600 --heads 25 --mlp 4264 --vocabulary 50304"
        " --sequence 1024 --tied",
        "nodes: 1, devices: 8, kind: h100",
        "inside: nvlink-4",
        1024,
        "--search off --zero 1 --micro-batch 16",
        2.80,
    ),
    "ports-8-blocks": bound_by_ports(8),
    "ports-80-blocks": bound_by_ports(80),
}


def simulate(case: Case, folder: Path) -> float:
    model, machine = folder / "model.onnx", folder / "machine.yaml"
    table = folder / "step.csv"
    subprocess.run(
        [sys.executable, str(SHAPES), str(model), *case.model.split()],
        check=True,
    )
    machine.write_text(f"groups: [{{{case.group}}}]\nlinks: {{{case.links}}}\n")
    subprocess.run(
        ["partita", "simulate", str(model), "--machine", str(machine)]
        + f"--batch {case.batch} {TRAINING} {case.flags}".split()
        + ["--csv", str(table)],
        check=True,
        stdout=subprocess.DEVNULL,
    )
    row = next(csv.DictReader(table.read_text().splitlines()))
    return case.batch / float(row["samples_per_second_simulated"])


def main() -> int:
    folder = Path(sys.argv[1])
    folder.mkdir(parents=True, exist_ok=True)
    worst = 0.0
    for name in sys.argv[2:] or CASES:
        seconds = simulate(CASES[name], folder)
        deviation = seconds / CASES[name].seconds - 1
        print(f"{name}: {seconds:.3f} s, {100 * deviation:+.1f} %")
        worst = max(worst, abs(deviation))
    return int(worst > TOLERANCE)


if __name__ == "__main__":
    sys.exit(main())
