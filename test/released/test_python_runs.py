# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Run directories that the Python commands of b10b0d8 wrote resume and export.

Each run stopped after two steps, and NAME.jsonl has the four of an unbroken one.
These files are never regenerated: a failure here is a fault of the product.
"""

import shutil
import sys
from pathlib import Path

import partita_torch
import pytest
import torch
from harness import metrics, run
from safetensors.torch import load_file
from torch import nn

RELEASE = Path(__file__).parent / "Inputs/b10b0d8"


@pytest.fixture(autouse=True)
def released_files(working_directory):
    shutil.copytree(RELEASE, ".", dirs_exist_ok=True)


def tune(data, name, steps):
    return run(
        Path(sys.executable),
        *f"-m partita_torch train chat/hub {data} --run-dir {name}.run".split(),
        *"--sequence-length 48 --batch 2 --lora all-linear=2 --lr 0.01".split(),
        *"--lr-schedule constant --warmup 0 --target cpu --threads 1".split(),
        *f"--cache-dir cache --steps {steps}".split(),
    )


def call(name, steps):
    net = nn.Sequential(nn.Linear(4, 5), nn.Tanh(), nn.Linear(5, 3))
    values = load_file("call-inputs.safetensors")
    data = torch.utils.data.TensorDataset(values.pop("x"), values.pop("y"))
    net.load_state_dict(values)
    partita_torch.train(
        net,
        data,
        nn.CrossEntropyLoss(),
        run_dir=f"{name}.run",
        steps=steps,
        batch=2,
        optimizer="adam",
        lr=0.05,
        target="cpu",
        threads=1,
        cache_dir="cache",
    )
    return net.state_dict()


def expect_resumed(name, weights):
    log = f"{name}.run/metrics.jsonl"
    # A step that was taken again would have another duration.
    assert metrics("seconds", log)[:2] == metrics("seconds", RELEASE / log)
    expected = metrics("loss", f"{name}.jsonl")
    assert metrics("loss", log) == pytest.approx(expected, rel=1e-4)
    torch.testing.assert_close(
        weights, load_file(f"{name}.safetensors"), rtol=1e-3, atol=1e-4
    )


@pytest.mark.parametrize(
    ("name", "data"), [("chats", "chat/rows.jsonl"), ("dpo", "pairs.jsonl")]
)
def test_the_command_resumes(name, data):
    adapter = f"{name}.run/adapter/adapter_model.safetensors"
    run(f"partita export {name}.run --format peft -o exported")
    torch.testing.assert_close(
        load_file("exported/adapter_model.safetensors"), load_file(adapter)
    )
    tune(data, name, steps=4)
    expect_resumed(name, load_file(adapter))


def test_the_call_resumes():
    run("partita export call.run --format torch -o stored.safetensors")
    stored, weights = load_file("stored.safetensors"), call("call", steps=4)
    assert stored.keys() == weights.keys()
    expect_resumed("call", weights)
