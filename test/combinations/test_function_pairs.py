# ===- test_function_pairs.py - the options beside --function --------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Compiles every pair of options as a function, or expects a refusal by name."""

import random
import re
import sys
import warnings

import pytest
from covering import Covering, matching
from models import MODELS
from options import (
    NOT_OF_FUNCTIONS,
    OF_FUNCTIONS,
    OF_THE_PROGRAM,
    OPTIONS,
    SLOW,
)
from test_pairs import ALL, NOT_FOR_USERS, Subject

REFUSED = matching(NOT_OF_FUNCTIONS, ALL)
GROUPS = {
    group: [x for x in each if (group, x) not in REFUSED] or [""]
    for group, each in OPTIONS.items()
    if group not in OF_THE_PROGRAM
} | OF_FUNCTIONS
GROUPS["precision"] += ["--precision tf32", "--precision fp16 --attention fast"]
DEFAULTS = {group: each[0] for group, each in GROUPS.items()}
FLOAT_INPUTS = {"cnn": ",x", "own": ",query,document"}

# These mean the same as in options.REFUSALS.
CONFLICTS = [
    ("model: (?!experts)", "=expert|ep=2"),
    ("tf32|fp16", "target: $"),
    ("model: cnn", "factor_b", "--unfreeze|--lora stem"),
    ("model: own", "factor_b"),
    ("--gradients none", "sync: ."),
]


class FunctionSubject(Subject):
    def flags(self, row, without=()):
        own = " ".join(row[group] for group in OF_FUNCTIONS).format(
            float_input=FLOAT_INPUTS.get(self.name, "")
        )
        return super().flags(row, without) + own.split()

    def describe(self, row):
        return f"{self.name}: {' '.join(self.flags(row))}"


def check_rows(name, seed, most):
    warnings.simplefilter("ignore")
    subject = FunctionSubject(name)
    groups = GROUPS | {"model": list(MODELS)}
    options = [(group, x) for group in groups for x in groups[group]]
    covering = Covering(
        groups | {"model": [name]},
        [[matching(each, options) for each in sets] for sets in CONFLICTS],
        matching(SLOW, options),
        f"{seed}/{name}",
    )
    rows = covering.rows
    problems = [
        f"{subject.describe(row)}\n  {errors[:600]}"
        for row in random.Random(seed).sample(rows, min(most, len(rows)))
        if (errors := subject.compile(row))
    ]
    assert not problems, "\n".join(problems)


def test_some_pairs(pytestconfig):
    check_rows("cnn", pytestconfig.option.pairs_seed, 6)


@pytest.mark.full
@pytest.mark.parametrize("name", MODELS)
def test_pairs(name, pytestconfig):
    check_rows(name, pytestconfig.option.pairs_seed, sys.maxsize)


def test_what_needs_a_loop_is_refused_by_name():
    warnings.simplefilter("ignore")
    subject = FunctionSubject("cnn")
    problems = []
    for group, flags in sorted(REFUSED):
        row = DEFAULTS | {group: flags}
        errors = subject.compile(row)
        given = set(subject.flags(row)) - set(subject.flags(DEFAULTS))
        is_named = any(x in errors for x in given if x.startswith("--"))
        if not is_named or re.search(NOT_FOR_USERS, errors):
            problems.append(f"{subject.describe(row)}\n  {errors}")
    assert not problems, "\n".join(problems)
