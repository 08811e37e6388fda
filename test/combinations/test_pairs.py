# ===- test_pairs - every pair of options works or is refused --------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Compiles every pair of options.py on the models of models.py.

A pair must be proven in some row of a covering array, or be refused as
options.REFUSALS says. Rows then go on through round_trip.py.
"""

import functools
import random
import re
import shutil
import subprocess
import sys
import warnings
from itertools import product, zip_longest
from pathlib import Path

import onnx
import partita_torch
import pytest
import torch
from covering import Covering, matching
from models import MODELS
from options import (
    FIXED_ROWS,
    IRRELEVANT,
    MACHINE,
    OF_FUNCTIONS,
    OF_THE_PROGRAM,
    OPTIONS,
    PENALTY,
    PLANNED,
    REFUSALS,
    SLOW,
    flags_of,
)
from quick_build import toolchain_for
from round_trip import round_trip
from train_harness import run

GROUPS = {"model": list(MODELS), **OPTIONS}
TRAINED = [name for name in MODELS if name != "packed"]
ALL = [(group, flags) for group in GROUPS for flags in GROUPS[group]]
DEFAULTS = {group: flags[0] for group, flags in OPTIONS.items()}
NOT_FOR_USERS = r"compiler bug|contract of|not proven|#dist|spmd\.|%[\w.]+ = "


def check_flags():
    """Returns the flags and choices of the compiler that nobody has listed."""
    text = run("partita", "compile", "--help")
    known = dict(re.findall(r"^ {1,4}(--[\w-]+)(?: (\S+))?", text, re.M))
    used = "".join(f"{x} " for group, x in ALL if group not in OF_THE_PROGRAM)
    used += "".join(f"{x} " for group in OF_FUNCTIONS.values() for x in group)
    used += " ".join(model.usual_loss for model in MODELS.values())
    listed = {*re.findall(r"--[\w-]+", used), *IRRELEVANT}
    problems = [
        f"{flag} is not both in partita compile --help and in options.py"
        for flag in sorted(listed ^ set(known))
    ]
    for flag, choices in known.items():
        if flag in IRRELEVANT or not re.fullmatch(r"[a-z\d_|]+", choices):
            continue
        unused = [c for c in choices.split("|") if f"{flag} {c} " not in used]
        # One is the default.
        if len(unused) > 1:
            problems.append(f"options.py lacks {flag} {' or '.join(unused)}")
    return problems


class Subject:
    """A model, exported into the current folder."""

    def __init__(self, name):
        torch.manual_seed(0)
        self.name, self.model = name, MODELS[name]()
        inputs = self.model.inputs(4)
        outputs = self.model.outputs
        partita_torch.export(
            self.model, inputs, "model.onnx", output_names=outputs
        )
        Path("unequal.yaml").write_text(MACHINE)
        onnx.save(onnx.parser.parse_model(PENALTY), "penalty.onnx")

    def flags(self, row, without=()):
        return flags_of(row, self.model, [*without, *OF_THE_PROGRAM])

    def describe(self, row):
        return f"{self.name}: {' '.join(flags_of(row, self.model))}"

    def compile(self, row, keeps_ir=False):
        """Writes train.src. Returns the errors, "" if the program is proven."""
        shutil.rmtree("train.src", ignore_errors=True)
        source = ["--emit=source", "-o", "train.src"]
        source += ["--save-temps", "temps"] if keeps_ir else []
        commands = [self.flags(row) + source]
        if row["plan file"]:
            plan = ["--emit=plan-file", "-o", "plan.json"]
            commands = [
                self.flags(row, ["plan file"]) + plan,
                self.flags(row, PLANNED) + source,
            ]
        for flags in commands:
            result = subprocess.run(
                ["partita", "compile", "model.onnx", "--quiet", *flags],
                capture_output=True,
                text=True,
                check=False,
            )
            if result.returncode not in (0, 1, 2):
                return f"compiler bug: exit {result.returncode} {result.stderr}"
            if result.returncode:
                return result.stderr[max(result.stderr.find("error:"), 0) :]
            if found := re.search("is left out: (?!.*a replica).*", result.stderr):
                return f"error: an entry {found[0]}"
        return ""

    def compare_with_plan(self, row):
        """Returns how compile differs from plan and compile --plan, or ""."""
        flags = self.flags(row, ["plan file"])
        schedule = ["compile", "model.onnx", "--quiet", "--emit=schedule"]
        reread = [*self.flags(row, [*PLANNED, "plan file"]), "--plan=p.json"]
        try:
            run("partita", *schedule, *flags, "-o", "direct.mlir")
            run("partita", "plan", "model.onnx", *flags, "-o", "p.json")
            run("partita", *schedule, *reread, "-o", "planned.mlir")
        except (AssertionError, RuntimeError) as error:
            return str(error)
        request = r"partita\.request = \{([^{}]|\{[^{}]*\})*\}"
        direct, planned = (
            re.sub(request, "", Path(name).read_text()).splitlines()
            for name in ("direct.mlir", "planned.mlir")
        )
        for one, other in zip_longest(direct, planned):
            if one != other:
                return f"compile has\n{one}\nand with its plan\n{other}"
        return ""

    def minimize(self, row, errors):
        """Leaves out the options that the first error does not need."""
        for group, default in DEFAULTS.items():
            fewer = {**row, group: default}
            if fewer != row and self.compile(fewer)[:60] == errors[:60]:
                row = fewer
        return row

    def check_refusal(self, options, message):
        """Returns what is wrong with the refusal of these options, or ""."""
        row = {**DEFAULTS, **dict(options)}
        errors = self.compile(row)
        if message not in errors or re.search(NOT_FOR_USERS, errors):
            return f"{self.describe(row)}\n  expected '{message}': {errors}"
        return ""


def refused_cases(name, conflicts, excluded):
    """The options of each combination that is to be refused, and the message.

    These are all pairs that no row has, and an example of each refusal.
    """
    model = ("model", name)
    cases = {}
    for (message, *_), sets in zip(REFUSALS, conflicts, strict=True):
        ways = [
            frozenset(options) - {model}
            for options in product(*(sorted(s, key=ALL.index) for s in sets))
            if len(dict([model, *options])) == len({model, *options})
        ]
        pairs = [way for way in ways if len(way) < 2 or way in excluded]
        cases |= dict.fromkeys(ways[:1] + pairs, message)
    # Some pairs meet one refusal or another, whatever else a row has.
    for pair in sorted(excluded, key=sorted):
        cases.setdefault(pair - {model}, "error: ")
    # What is refused on its own need not be tried with every other option.
    return [
        (options, message)
        for options, message in cases.items()
        if not any(other < options for other in cases)
    ]


def fixed_rows(name):
    rows = []
    for patterns in FIXED_ROWS:
        rows.append(dict(DEFAULTS))
        for pattern in patterns:
            ((group, flags),) = matching(pattern, ALL)
            rows[-1][group] = flags
    return [row for row in rows if row["model"] == name]


def check_model(name, seed, most_trained, most_compared, most_rows):
    """Yields what is wrong. Only so many rows compile, train, or are planned first."""
    toolchains = functools.partial(toolchain_for, may_fail=False)
    subject = Subject(name)
    conflicts = [[matching(p, ALL) for p in each[1:]] for each in REFUSALS]
    covering = Covering(
        {**GROUPS, "model": [name]},
        conflicts,
        matching(SLOW, ALL),
        f"{seed}/{name}",
    )
    excluded = set(map(frozenset, covering.excluded))
    refused = refused_cases(name, conflicts, excluded)
    for options, message in refused:
        if problem := subject.check_refusal(options, message):
            yield problem
    drawn = random.Random(seed).sample(
        covering.rows, min(most_rows, len(covering.rows))
    )
    rows = fixed_rows(name) + drawn
    trained = fixed_rows(name) + drawn[:most_trained]
    if not getattr(subject.model, "has_reference", True):
        trained = []
    compared = random.Random(seed).sample(rows, min(most_compared, len(rows)))
    for row in compared:
        if difference := subject.compare_with_plan(row):
            yield f"{subject.describe(row)}\n  {difference}"
    for row in rows:
        if errors := subject.compile(row, keeps_ir=row in trained):
            least = subject.describe(subject.minimize(row, errors))
            yield f"{least}\n  {errors}  out of {subject.describe(row)}"
        elif row in trained:
            # Only a CUDA program has engines to choose from.
            own = row if row["target"] else {**row, "engines": ""}
            try:
                round_trip(
                    subject.model,
                    subject.flags(row),
                    " ".join(own[group] for group in OF_THE_PROGRAM),
                    toolchains,
                )
            except (AssertionError, RuntimeError) as error:
                yield f"{subject.describe(row)}\n  {error}"
    print(
        f"{name}: {covering.pairs} pairs, {len(excluded)} of them refused; "
        f"{len(rows)} rows, {len(trained)} of them trained and "
        f"{len(compared)} compared with their plan; "
        f"{len(refused)} refusals",
        flush=True,
    )


def expect_right(name, config, most_trained, most_compared, most_rows=sys.maxsize):
    warnings.simplefilter("ignore")
    seed = config.option.pairs_seed
    found = check_model(name, seed, most_trained, most_compared, most_rows)
    if problems := [problem[:1500] for problem in found]:
        pytest.fail("\n".join(problems), pytrace=False)


def test_every_flag_is_listed():
    assert check_flags() == []


@pytest.mark.parametrize("name", ["own", "transformer"])
def test_some_pairs(name, pytestconfig, many_gpus):
    """This is the short form of the next test."""
    expect_right(name, pytestconfig, most_trained=1, most_compared=1, most_rows=8)


@pytest.mark.full
@pytest.mark.parametrize("name", MODELS)
def test_pairs(name, pytestconfig, many_gpus):
    """Every pair is proven or refused, and a sample trains."""
    expect_right(name, pytestconfig, most_trained=1, most_compared=8)


@pytest.mark.full
@pytest.mark.parametrize("name", TRAINED)
def test_round_trips(name, pytestconfig, many_gpus):
    """Every pair trains, resumes and exports."""
    expect_right(name, pytestconfig, sys.maxsize, sys.maxsize)
