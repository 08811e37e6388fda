# ===- test_function_faults.py - the rules for functions -------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Breaks the certificate of a function in ways that only its caller would see."""

import subprocess

import certificates
import onnx.parser
import pytest
from certificates import fragments_of, step_of
from train_harness import run

MODEL = """<ir_version: 10, opset_import: ["": 17]>
net (float[batch, 4] x) => (float[batch, 3] y)
<float[4, 3] w = {1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12}> {
  h = MatMul(x, w)
  y = Tanh(h)
}"""


@pytest.fixture(scope="module")
def proven(tmp_path_factory):
    folder = tmp_path_factory.mktemp("function")
    onnx.save(onnx.parser.parse_model(MODEL), folder / "model.onnx")
    run(
        *("partita", "compile", folder / "model.onnx", "--batch", "4"),
        *"--function --ranks 2 --search off --emit certificate".split(),
        *("-o", folder / "certificate.json"),
    )
    return certificates.load(folder / "certificate.json")


def check(certificate):
    done = subprocess.run(
        ["partita-check", "-"],
        input=certificates.text_of(certificate),
        capture_output=True,
        text=True,
        check=False,
    )
    return done.returncode, done.stdout + done.stderr


def number_of(step, name):
    return next(i for i, x in enumerate(step["buffers"]) if x["name"] == name)


def first_launch(step, fragment):
    return next(x for x in fragments_of(step)[fragment] if "launch" in x)


def drop_wait(step, stream):
    step["actions"] = [
        x for x in step["actions"] if "wait" not in x or x["stream"] != stream
    ]


def leave_comm_running(_, cls):
    drop_wait(step_of(cls), "compute")


def start_comm_early(_, cls):
    drop_wait(step_of(cls), "comm")


def read_gradient_in_forward(_, cls):
    step = step_of(cls)
    first_launch(step, "forward")["reads"].append(number_of(step, "y.grad"))


def read_input_in_backward(_, cls):
    step = step_of(cls)
    first_launch(step, "backward")["reads"].append(number_of(step, "x"))


def read_output_in_backward(_, cls):
    step = step_of(cls)
    first_launch(step, "backward")["reads"].append(number_of(step, "y"))


def overwrite_argument(_, cls):
    step = step_of(cls)
    first_launch(step, "backward")["writes"].append(number_of(step, "y.grad"))


def save_nothing(_, cls):
    cls["saved"] = 0


def cut_a_saved_value(_, cls):
    cls["saved"] = 4


def overlap_tensors(_, cls):
    buffers = step_of(cls)["buffers"]
    buffers[number_of(step_of(cls), "y")]["at"] = buffers[0]["at"]


def leave_a_gap(certificate, _):
    certificate["function"]["results"][0]["cut"][0]["ranges"][1] = [3, 4]


def misstate_shards(certificate, _):
    ranges = [[0, 1], [1, 4]]
    certificate["function"]["results"][0]["cut"][0]["ranges"] = ranges


def drop_reduction(_, cls):
    step = step_of(cls)
    step["actions"] = [x for x in step["actions"] if "call" not in x]


def test_the_certificate_is_proven(proven):
    code, text = check(proven)
    assert code == 0 and "2 results covered once" in text, text


@pytest.mark.parametrize(
    ("fault", "message"),
    [
        (leave_comm_running, "a call ends before its communication"),
        (start_comm_early, "communication may start before its call"),
        (read_gradient_in_forward, "the forward call uses a gradient"),
        (read_input_in_backward, "uses a tensor of the forward call"),
        (read_output_in_backward, "uses a tensor of the forward call"),
        (overwrite_argument, "a call overwrites its argument"),
        (save_nothing, "reads a temporary that it has not written"),
        (cut_a_saved_value, "a buffer lies in another's memory"),
        (overlap_tensors, "a buffer lies in another's memory"),
        (leave_a_gap, "shards of a result leave a gap"),
        (misstate_shards, "shard has another size than its class says"),
        (drop_reduction, "a result is still partial at the end"),
    ],
)
def test_fault(proven, fault, message):
    broken = certificates.copy_of(proven)
    fault(broken, broken["classes"][0])
    code, text = check(broken)
    assert code == 1 and message in text, text
