# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Runs fixed seeds of random_scripts.py, which explains the verdicts."""

import subprocess
import sys
from pathlib import Path

import pytest
from drawn_script import Script
from plain_loop import loop
from script_features import Features, draw
from script_state import differences, state_of

RUNNER = Path(__file__).with_name("random_scripts.py")


def expect_to_follow(seeds, *flags):
    """The runner forks, which a process that has used autograd must not."""
    words = [sys.executable, RUNNER, ",".join(map(str, seeds)), ".", *flags]
    done = subprocess.run(words, stdout=subprocess.PIPE, text=True)
    print(done.stdout)
    assert done.returncode == 0
    # A call that refused everything must not pass.
    assert done.stdout.count(" follows  [") >= 0.9 * len(seeds)


def on(device, seeds):
    return [seed for seed in seeds if draw(seed).device == device]


def test_a_few_scripts():
    expect_to_follow([9, 11, 22])


@pytest.mark.full
@pytest.mark.parametrize("first", [100, 130])
def test_more_scripts(first):
    expect_to_follow(on("cpu", range(first, first + 30)))


@pytest.mark.full
@pytest.mark.requires("cuda")
def test_scripts_on_the_gpu():
    expect_to_follow(on("cuda", range(100)))


@pytest.mark.full
def test_loops_are_well_conditioned():
    expect_to_follow(on("cpu", range(100, 160)), "--loop-alone")


def test_a_lost_weight_decay_is_noticed():
    features = Features(
        0,
        data="dataset",
        batch=4,
        steps_per_epoch=2,
        form="step",
        optimizers=("AdamW",),
        groups="decay",
    )
    right, wrong = Script(features, None), Script(features, None)
    start = state_of(right)
    wrong.optimizers[0].param_groups[0]["weight_decay"] = 0
    for script in right, wrong:
        loop(script)
    faults = list(differences(state_of(wrong), state_of(right), start))
    assert faults[0].startswith("network.stem.weight is off by")
    assert "optimizer.0.param_groups.0.weight_decay is 0 for 0.2" in faults
