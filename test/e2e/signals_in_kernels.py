# ===- signals_in_kernels - training under a storm of SIGCONT --------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""usage: signals_in_kernels.py PARTITA WORKDIR"""

import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import numpy as np
import onnx
from onnx import helper, numpy_helper

# Weight gradients over so many rows make oneDNN's sgemm use a heap buffer.
ROWS, WIDTH, HIDDEN, STEPS = 1024, 96, 384, 200


def write_model():
    generator = np.random.default_rng(0)
    weights = [
        0.05 * generator.standard_normal(shape, np.float32)
        for shape in [(WIDTH, HIDDEN), (HIDDEN, WIDTH)]
    ]
    x, y = (
        helper.make_tensor_value_info(n, onnx.TensorProto.FLOAT, [ROWS, WIDTH])
        for n in "xy"
    )
    nodes = [
        helper.make_node("MatMul", ["x", "a"], ["h"]),
        helper.make_node("MatMul", ["h", "b"], ["y"]),
    ]
    tensors = list(map(numpy_helper.from_array, weights, "ab"))
    graph = helper.make_graph(nodes, "products", [x], [y], tensors)
    onnx.save(helper.make_model(graph), "model.onnx")


def threads_that_take(number, pid):
    masks = [
        int(status.read_text().split("SigBlk:")[1].split()[0], 16)
        for status in Path(f"/proc/{pid}/task").glob("*/status")
    ]
    return sum(not mask >> (number - 1) & 1 for mask in masks), len(masks)


def start(metrics, steps):
    return subprocess.Popen(
        ["./train", "--quiet", "--synthetic", "--threads", "2"]
        + ["--steps", str(steps), "--metrics", metrics]
    )


def losses(metrics):
    lines = map(json.loads, Path(metrics).read_text().splitlines())
    return [line["loss"] for line in lines if "step" in line]


def main(partita, folder):
    os.chdir(folder)
    write_model()
    subprocess.run(
        [partita, "compile", "model.onnx", "--quiet", "-o", "train"], check=True
    )
    assert start("calm", STEPS).wait() == 0

    program, metrics = start("storm", 10**9), Path("storm")
    try:
        while not metrics.exists() or metrics.read_text().count("\n") <= STEPS:
            assert program.poll() is None, program.returncode
            for _ in range(100):
                os.kill(program.pid, signal.SIGCONT)
        taking, threads = threads_that_take(signal.SIGTERM, program.pid)
        assert taking == 1 and threads > 2, (taking, threads)
        program.terminate()
        assert program.wait() == 128 + signal.SIGTERM
    finally:
        program.kill()
    assert losses("storm")[:STEPS] == losses("calm")
    assert len(losses("calm")) == STEPS


if __name__ == "__main__":
    main(*sys.argv[1:])
