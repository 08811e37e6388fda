# ===- explain_rivals - explain's figures are simulate's -------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""usage: explain_rivals.py LAYER OPTION...

Prints what partita explain says of a layer. Checks that simulate gives the
step and memory of the chosen split for the same options, and those of each
rival for the flags that explain prints.
"""

import csv
import re
import shlex
import subprocess
import sys
from pathlib import Path


def run(*words):
    return subprocess.run(["partita", *words], capture_output=True, text=True)


def partita(*words):
    done = run(*words)
    assert done.returncode == 0, (words, done.stderr)
    return done.stdout


def check(row, options):
    if row[""] == "does not compile":
        assert run("simulate", *options).returncode == 1, options
        return
    if row[""] == "does not fit":
        # Without a plan file, the compiler may make it fit by ZeRO.
        done = run("simulate", *options)
        assert "expected at most the" in done.stderr or "ZeRO" in done.stdout, (
            done
        )
        return
    text = partita("simulate", *options, "--csv", "step.csv")
    step = re.search(r"^step time +([\d.]+) ms", text, re.M)[1]
    assert step == row["step ms"], (step, row, options)
    result = next(csv.DictReader(Path("step.csv").read_text().splitlines()))
    memory = next(float(v) for k, v in result.items() if k.startswith("memory"))
    assert f"{memory / 1e6:.2f}" == row["memory MB"], (memory, row, options)


def main():
    layer, *options = sys.argv[1:]
    text = partita("explain", *options, "--layer", layer)
    print(text)
    assert max(map(len, text.splitlines())) <= 100
    table = partita("explain", *options, "--layer", layer, "--csv").splitlines()
    chosen, *others = csv.DictReader(row for row in table if row[0] != "#")
    assert re.search(r"([\d.]+) ms per step", text)[1] == chosen["step ms"]
    check(chosen, options)

    unwrapped = re.sub(r"\n {4}(?=\S)", " ", text)
    tries = dict(re.findall(r"^rival: (\S+)\n  try: (.*)", unwrapped, re.M))

    def name_of(row):
        return row["sync" if row["split"] == chosen["split"] else "split"]

    rivals = [row for row in others if name_of(row) in tries]
    assert rivals == [
        r for r in others if r["compute ms"] or "does not" in r[""]
    ]
    advice = " ".join(text.split())
    if written := re.search(r"same options and (-o plan.json)", advice):
        partita("plan", *options, *written[1].split())
    if "but --allow" in advice:
        del options[options.index("--allow") : options.index("--allow") + 2]
    for row in rivals:
        check(row, options + shlex.split(tries[name_of(row)]))
    syncs = sum(row["split"] == chosen["split"] for row in rivals)
    print("rivals checked:", len(rivals) - syncs)
    print("sync methods checked:", syncs)


if __name__ == "__main__":
    main()
