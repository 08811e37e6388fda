# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""usage: layer_sums.py MODEL OPTION...

Checks that plan and simulate print the same table of layers, and that its
columns add up to figures that the simulator reports in other ways.
"""

import csv
import re
import subprocess
import sys
from pathlib import Path


def partita(*words: str) -> str:
    return subprocess.check_output(["partita", *words], text=True)


def table_of(report: str) -> str:
    found = re.search(
        r"^layers, simulated.*?^sum: .*?\n\n", report, re.M | re.S
    )
    assert found, report
    return found[0]


def figure(pattern: str, report: str) -> float:
    found = re.search(pattern, " ".join(report.split()))
    assert found, (pattern, report)
    return float(found[1])


def main() -> None:
    job = sys.argv[1:]
    simulated = partita("simulate", *job, "--csv", "step.csv")
    (step,) = csv.DictReader(Path("step.csv").read_text().splitlines())
    table = table_of(simulated)
    assert table == table_of(partita("plan", *job)), table
    print(table)

    lines = re.findall(r"^[^#].*", partita("plan", *job, "--csv"), re.M)
    end = next(i for i, line in enumerate(lines) if line.startswith("plan,"))
    rows = list(csv.DictReader(lines[:end]))
    rounding = 0.0005 * (len(rows) + 1)

    def total(column: str) -> float:
        return sum(float(row[column]) for row in rows)

    compute, exposed = total("compute ms"), total("exposed ms")
    step_ms = figure(r"step time ([\d.]+)", simulated)
    assert abs(compute - figure(r"([\d.]+) ms of comp", table)) < rounding
    assert abs(exposed - figure(r"([\d.]+) ms exposed", table)) < rounding
    if "pipeline ranks" in " ".join(table.split()):
        ranks = figure(r"(\d+) pipeline ranks", table)
        assert abs(compute + exposed - ranks * step_ms) < 2 * rounding
        return

    if "host memory" in " ".join(table.split()):
        exposed -= figure(r"([\d.]+) ms for host memory", table)
    wanted = next(float(v) for k, v in step.items() if "exposed" in k)
    assert abs(exposed - 1e3 * wanted) < rounding, (exposed, wanted)
    assert compute + total("exposed ms") < step_ms + 2 * rounding
    share = figure(r"computes ([\d.]+) % of the step", simulated) / 100
    assert compute > (share - 0.001) * step_ms - rounding, (compute, share)
    memory = next(float(v) for k, v in step.items() if k.startswith("memory"))
    assert abs(total("memory MB") - memory / 1e6) < 10 * rounding
    # Nearly all work belongs to a layer.
    others = next(row for row in rows if row["layer"] == "(others)")
    assert float(others["exposed ms"]) <= 0.1 * step_ms, others


if __name__ == "__main__":
    main()
