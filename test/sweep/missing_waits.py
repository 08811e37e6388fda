#!/usr/bin/env python3
#===- missing_waits - programs without one of their waits ----------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#
"""Leaves out each wait for an event of some programs for GPUs, one at a time.

usage: missing_waits.py PARTITA WORKDIR [TSAN-BUILD [--sample N]]

The checker of certificates gets the certificate without the wait. With a build
of the runtime under ThreadSanitizer (the preset tsan) the program runs without
it, too, on the emulation; --sample N runs N of each program's. Prints who has
noticed what. Exit status 1 when a wait is missed by nobody, or when a whole
program is objected to.
"""

import json
import os
import re
import shutil
import subprocess
import sys

import exactness

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(
    os.path.abspath(__file__))))
MODELS = os.path.join(ROOT, "test", "Inputs", "models")

PROGRAMS = [
    ("mlp", 2, ["--ranks", "2", "--search", "off", "--bucket-size", "16K"]),
    ("mlp", 3, ["--ranks", "3", "--sync", "parameter_server", "--optimizer",
                "adam", "--bucket-size", "16K"]),
    ("lenet5", 4, ["--grid", "pr=2,pc=2", "--split",
                   "*=batch:pc,domain.h:pr", "--sync", "poseidon",
                   "--bucket-size", "4K"]),
    # Streams do not drain between the micro-batches of these.
    ("mlp", 2, ["--ranks", "2", "--search", "off", "--micro-batch", "1",
                "--zero", "2", "--bucket-size", "16K"]),
    ("mlp", 2, ["--ranks", "2", "--search", "off", "--micro-batch", "1",
                "--zero", "3", "--bucket-size", "16K"]),
    ("mlp", 4, ["--ranks", "4", "--search", "off", "--micro-batch", "1",
                "--sync", "gossip", "--zero-group", "2", "--zero", "2"]),
]

CLASS = re.compile(r"^class (\w+) final : public RankProgram", re.M)
PHASE = re.compile(r"^  void (\w+)\(\) override \{", re.M)
WAIT = re.compile(r"\b(compute|comm)\.wait\((\w+)\);")


class Wait:
    def __init__(self, owner, phase, place, text, span):
        # `place` counts the waits of the phase, over all its fragments.
        self.owner, self.phase, self.place = owner, phase, place
        self.text, self.span = text, span


def last_before(found, position):
    return [match for match in found if match.start() < position][-1].group(1)


def waits_of(text):
    """The waits in the text of a program, in order."""
    classes, phases = list(CLASS.finditer(text)), list(PHASE.finditer(text))
    waits, counts = [], {}
    for match in WAIT.finditer(text):
        key = (last_before(classes, match.start()),
               last_before(phases, match.start()))
        counts[key] = counts.get(key, -1) + 1
        waits.append(Wait(*key, counts[key], match.group(0), match.span()))
    return waits


def rank_classes(text, owner, count):
    """The rank classes whose program is the class `owner`."""
    switch = re.search(r"switch \(rank.rankClass\) \{(.*?)\n    \}", text, re.S)
    if not switch:
        return range(count)
    for cases, name in re.findall(
            r"((?:\s*case \d+:)+)\s*return std::make_unique<(\w+)>",
            switch.group(1)):
        if name == owner:
            return [int(number) for number in re.findall(r"\d+", cases)]
    raise AssertionError("no rank is a " + owner)


def without(certificate, text, wait):
    """The certificate in which nobody waits there."""
    changed = json.loads(certificate)
    for index in rank_classes(text, wait.owner, len(changed["classes"])):
        phase = next(phase for phase in changed["classes"][index]["phases"]
                     if phase["phase"] == wait.phase)
        actions = phase["actions"]
        places = [i for i, action in enumerate(actions) if "wait" in action]
        action = actions[places[wait.place]]
        assert wait.text.startswith(action["stream"] + "."), wait.text
        # Others know actions by their places: a record that nobody asks for.
        event = max(action.get("record", 0) for action in actions) + 1
        actions[places[wait.place]] = {"record": event,
                                       "stream": action["stream"]}
    return json.dumps(changed)


def run(command, **options):
    return subprocess.run(command, capture_output=True, text=True, check=False,
                          timeout=600, **options)


def ask_checker(partita, folder, certificate):
    """What the checker objects to, or nothing."""
    path = os.path.join(folder, "changed.json")
    with open(path, "w") as file:
        file.write(certificate)
    result = run([partita, "check", path])
    assert result.returncode in (0, 1), result.stderr
    return result.stderr if result.returncode else ""


class Runner:
    """One program, in which the environment says which wait is left out."""

    def __init__(self, tsan, folder, source, text, waits, ranks):
        changed, end = "", 0
        for i, wait in enumerate(waits):
            changed += text[end:wait.span[0]] + "if (missingWait() != %d) %s" \
                % (i, wait.text)
            end = wait.span[1]
        changed += text[end:]
        changed = changed.replace("namespace {\n", """namespace {
int missingWait() {
  static const int wait = std::atoi(std::getenv("MISSING_WAIT"));
  return wait;
}
""", 1).replace("#include", "#include <cstdlib>\n#include", 1)
        with open(os.path.join(source, "train.cu"), "w") as file:
            file.write(changed)
        self.program = os.path.join(folder, "train")
        link = os.path.join(tsan, "lib", "PartitaEmulatedRuntime.link")
        exactness.Toolchain(link, "train.cu").build(source,
                                                            self.program)
        self.ranks, self.folder = ranks, folder

    def finds(self, wait, phase):
        """Whether ThreadSanitizer reports a race in a phase without this wait.
        Graphs order whole steps, whatever these wait for."""
        suppressions = os.path.join(ROOT, "test", "tsan-suppressions.txt")
        phases = {"step": [], "eval": ["--eval"], "predict": [
            "--predict", os.path.join(self.folder, "out")]}
        result = run(
            [self.program, "--ranks", str(self.ranks), "--threads", "1",
             "--synthetic", "--steps", "3", "--graphs", "off"] + phases[phase],
            env=dict(os.environ, MISSING_WAIT=str(wait),
                     PARTITA_EMULATION_SEED="1",
                     TSAN_OPTIONS="exitcode=66 halt_on_error=1 suppressions="
                     + suppressions))
        assert result.returncode in (0, 66), result.stdout + result.stderr
        return result.returncode == 66


def main():
    arguments = sys.argv[1:]
    sample = None
    if "--sample" in arguments:
        at = arguments.index("--sample")
        sample = int(arguments[at + 1])
        del arguments[at:at + 2]
    if len(arguments) not in (2, 3):
        print(__doc__, file=sys.stderr)
        return 2
    partita, workdir = arguments[:2]
    totals = {"waits": 0, "checker": 0, "run": 0, "ThreadSanitizer": 0,
              "nobody": 0}
    for number, (model, ranks, options) in enumerate(PROGRAMS):
        folder = os.path.join(workdir, str(number))
        shutil.rmtree(folder, ignore_errors=True)
        os.makedirs(folder)
        source = os.path.join(folder, "train.src")
        emitted = run([partita, "compile", os.path.join(MODELS, model + ".onnx"),
                       "--batch", "8", "--quiet", "--target", "cuda",
                       "--emit=source", "-o", source] + options)
        assert emitted.returncode == 0, emitted.stderr
        text = open(os.path.join(source, "train.cu")).read()
        certificate = open(os.path.join(source, "certificate.json")).read()
        waits = waits_of(text)
        assert len(waits) >= 5, "%d waits in %s" % (len(waits), source)
        assert not ask_checker(partita, folder, certificate), "whole program"
        runner, chosen = None, set()
        if len(arguments) == 3:
            runner = Runner(arguments[2], folder, source, text, waits, ranks)
            count = min(sample or len(waits), len(waits))
            chosen = {i * len(waits) // count for i in range(count)}
            for phase in sorted({waits[i].phase for i in chosen}):
                assert not runner.finds(-1, phase), "a race in the whole program"
        print("%s %s" % (model, " ".join(options)))
        print("  %-46s %-8s %s" % ("without", "checker", "ThreadSanitizer"))
        for i, wait in enumerate(waits):
            objection = ask_checker(partita, folder,
                                    without(certificate, text, wait))
            race = runner.finds(i, wait.phase) if i in chosen else None
            totals["waits"] += 1
            totals["checker"] += bool(objection)
            totals["run"] += i in chosen
            totals["ThreadSanitizer"] += bool(race)
            totals["nobody"] += not objection and not race
            print("  %-46s %-8s %s" % (
                "%s: %s" % (wait.phase, wait.text),
                "objects" if objection else "-",
                {None: "not run", True: "race", False: "-"}[race]), flush=True)
    print("%(waits)d waits: the checker objects to %(checker)d missing ones, "
          "ThreadSanitizer to %(ThreadSanitizer)d of %(run)d; nobody to "
          "%(nobody)d" % totals)
    return 1 if totals["nobody"] else 0


if __name__ == "__main__":
    sys.exit(main())
