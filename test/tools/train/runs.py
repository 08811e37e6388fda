# ===- runs - partita train on a small classifier --------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""What the tests of partita train share. They run in an empty directory."""

import contextlib
import json
import os
import shlex
import subprocess
import time
from pathlib import Path

import numpy as np
import onnx
from onnx import TensorProto, helper, numpy_helper

# Names that a shell, rsync or mpirun could take for something else.
DATA = "-my 'data' [1] $(touch hacked)"
RUN = Path("-run: \"a\" 'b' *;")
FOREVER = ["--steps", 10**9]


def write_model(seed=0):
    rng = np.random.default_rng(seed)
    shapes = {"w1": (16, 64), "w2": (64, 4)}
    graph = helper.make_graph(
        [
            helper.make_node("MatMul", ["x", "w1"], ["h"], "first"),
            helper.make_node("Tanh", ["h"], ["a"], "tanh"),
            helper.make_node("MatMul", ["a", "w2"], ["y"], "second"),
        ],
        "net",
        [helper.make_tensor_value_info("x", TensorProto.FLOAT, [10, 16])],
        [helper.make_tensor_value_info("y", TensorProto.FLOAT, [10, 4])],
        [
            numpy_helper.from_array(rng.normal(0, 0.2, shape).astype("f"), name)
            for name, shape in shapes.items()
        ],
    )
    model = helper.make_model(
        graph, opset_imports=[helper.make_opsetid("", 17)], ir_version=8
    )
    Path("net.data").unlink(missing_ok=True)
    onnx.save(
        model,
        "net.onnx",
        save_as_external_data=True,
        location="net.data",
        size_threshold=0,
    )


def write_script(name, text):
    path = Path(name).resolve()
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)
    return str(path)


def set_up():
    write_model()
    x = np.random.default_rng(1).normal(size=(5000, 16)).astype("f")
    os.mkdir(DATA)
    np.save(f"{DATA}/x.npy", x)
    np.save(f"{DATA}/labels.npy", x[:, :4].argmax(1))
    compiler = shlex.quote(os.environ.get("CXX", "c++"))
    os.environ["CXX"] = write_script("cxx", f'exec {compiler} "$@" -O0')


def command(*flags, run=RUN):
    words = ["partita", "train", "net.onnx", "--data", DATA, "--momentum", 0.5]
    words += ["--cache-dir", "cache", "--threads", 1]
    words += ["--run-dir", run] if run else []
    return list(map(str, [*words, *flags]))


class Job:
    def __init__(self, *flags, run=RUN, start=subprocess.Popen):
        self.log = Path(f"{time.monotonic_ns()}.log")
        with self.log.open("w") as log:
            self.process = start(
                command(*flags, run=run), stdout=log, stderr=log
            )

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()

    def said(self):
        return self.log.read_text()

    def until(self, condition):
        while not condition():
            assert self.process.poll() is None, self.said()
            time.sleep(0.02)

    def ends(self, code=0, saying=""):
        assert self.process.wait() == code, (
            self.process.returncode,
            self.said(),
        )
        assert saying in self.said(), self.said()
        return self.said()


def train(*flags, code=0, saying="", **options):
    with Job(*flags, **options) as job:
        return job.ends(code, saying)


def checkpoint(run=RUN):
    """The step of the newest checkpoint, or 0."""
    return max(
        (int(path.name[5:]) for path in Path(run).glob("checkpoints/step-*")),
        default=0,
    )


def metric(key, run=RUN):
    rows = map(json.loads, Path(run, "metrics.jsonl").read_text().splitlines())
    return [row[key] for row in rows if key in row]


def weights(run=RUN):
    model = onnx.load(Path(run, "trained.onnx"))
    return {
        each.name: numpy_helper.to_array(each)
        for each in model.graph.initializer
    }


def expect_same_training(run, unbroken, tolerance=0):
    assert metric("step", run) == metric("step", unbroken)
    np.testing.assert_allclose(
        metric("loss", run), metric("loss", unbroken), rtol=tolerance
    )
    for name, expected in weights(unbroken).items():
        np.testing.assert_allclose(
            weights(run)[name], expected, rtol=0, atol=tolerance
        )


def ranks():
    """The processes of the programs that this test has compiled."""
    found = []
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            program = (process / "exe").readlink()
            if program.name == "train" and program.is_relative_to(Path.cwd()):
                found.append(int(process.name))
    return found


def signal_all(variable, number):
    """Signals each process that has `variable`, as a scheduler does a job's."""
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if variable.encode() in (process / "environ").read_bytes().split(b"\0"):
                os.kill(int(process.name), number)


def main(cases, names):
    set_up()
    for name in names:
        print(name, flush=True)
        cases[name]()
        assert not ranks()
    assert not list(Path().rglob("hacked"))
