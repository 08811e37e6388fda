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
        pytest.param("compile 0..19", marks=pytest.mark.sanitized),
        long("compile 20..1999"),
        "quick 0..2",
        long("quick 3..149"),
        "optimized 200",
        long("optimized 201..259"),
        "emulated 300..301",
        long("emulated 302..379"),
        "traced 500..502",
        long("traced 503..649"),
        long("traced 650..829"),
        "pins 921..922",
        long("pins 923..1099"),
        "quick 0..2 --short",
        long("quick 3..59 --short"),
        "compile 0..17 --function",
        long("compile 18..899 --function"),
        "quick 0..2 --function",
        long("quick 3..134 --function"),
        "emulated 301 --function",
        # This model writes a weight that it trains.
        "quick 310 --function",
        long("emulated 302..364 --function"),
        long("optimized 200..217 --function"),
        # Large tensors bring the fused loss head, chunked evaluation and other
        # schedules.
        "compile 400 --large",
        long("optimized 400..411 --large"),
        long("compile 412..471 --large"),
    ],
)
def test_seeds(command):
    assert random_programs.main([*command.split(), "."]) == 0


def test_a_wrong_update_is_noticed(capsys):
    assert random_programs.main(["quick", "0", ".", "--perturb"]) == 1
    assert "1 WRONG" in capsys.readouterr().out


def test_a_wrong_gradient_of_a_function_is_noticed(capsys):
    words = ["quick", "0", ".", "--function", "--perturb"]
    assert random_programs.main(words) == 1
    assert "1 WRONG" in capsys.readouterr().out
