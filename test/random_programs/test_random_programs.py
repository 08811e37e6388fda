# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Runs fixed seeds of random_programs.py, which explains the modes."""

import pytest
import random_programs


def long(command):
    return pytest.param(command, marks=pytest.mark.full)


@pytest.mark.parametrize(
    "command",
    [
        pytest.param("compile 0..39", marks=pytest.mark.sanitized),
        long("compile 40..1999"),
        "quick 0..5",
        long("quick 6..149"),
        "optimized 200..202",
        long("optimized 203..259"),
        "emulated 300..303",
        long("emulated 304..379"),
        "traced 500..502",
        long("traced 503..649"),
        long("traced 650..829"),
        "pins 921..926",
        long("pins 927..1099"),
        # Large tensors bring the fused loss head, chunked evaluation and other
        # schedules.
        "optimized 400 --large",
        long("optimized 401..411 --large"),
        long("compile 412..471 --large"),
    ],
)
def test_seeds(command):
    assert random_programs.main([*command.split(), "."]) == 0


def test_a_wrong_update_is_noticed(capsys):
    assert random_programs.main(["quick", "0", ".", "--perturb"]) == 1
    assert "1 WRONG" in capsys.readouterr().out
