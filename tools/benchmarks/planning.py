#===- planning - how long the search for a plan takes --------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#
"""Times planning over models and numbers of ranks.

Each line of the first table is one plan, made alone on the machine: operations
of the training step, operations whose split is decided and decisions once
repeated blocks are tied, grids; seconds of the search, plans that were then
scheduled and simulated and the seconds of that, both together (all measured); and
the chosen plan beside data parallelism (simulated). Two tables of growth
follow, seconds by operations and ranks. Models are published architectures
without their weights.
"""

import pathlib
import re
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parent.parent.parent
sys.path.insert(0, str(ROOT / "test" / "passes" / "AutoPlan"))

import planner_models  # noqa: E402

CNNS = ("alexnet", "vgg19", "resnet50")
SINGLE = """groups:
  - nodes: {ranks}
    kind: v100
links:
  between: ethernet-10
"""
EIGHTS = """groups:
  - nodes: {nodes}
    devices: 8
    kind: a100-80
links:
  inside: nvlink-3
  between: infiniband-100
"""


def add_options(parser):
    parser.add_argument("--csv", action="store_true",
                        help="comma-separated values")
    parser.add_argument("--quick", action="store_true",
                        help="few ranks and blocks")


def search(arguments, model, ranks, batch, machine):
    file = arguments.folder / "machine.yaml"
    file.write_text(machine, encoding="utf-8")
    command = [arguments.build / "bin" / "partita", "plan", model, "--machine",
               file, "--ranks", str(ranks), "--batch", str(batch),
               "--train-constants", "--init", "xavier_normal"]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    if result.returncode:
        sys.exit(f"{' '.join(map(str, command))}\n{result.stderr}")
    search_line = re.search(
        r"search: (\d+) grids, (\d+) anchors in (\d+) decisions, (\d+) "
        r"operations, ([0-9.]+) s", result.stdout)
    # Large models are left to the estimate of the search.
    played = re.search(r"schedules: (\d+) plans simulated, ([0-9.]+) s",
                       result.stdout)
    times = dict(re.findall(
        r"^(chosen|data parallel) .*?= \d+ +([0-9.]+) ", result.stdout, re.M))
    gap = re.search(r"optimality gap: ([0-9.]+)", result.stdout).group(1)
    grids, anchors, decisions, operations, seconds = search_line.groups()
    plays, playing = played.groups() if played else ("0", "0")
    return {
        "operations": operations, "anchors": anchors, "decisions": decisions,
        "grids": grids, "search s": seconds, "played": plays,
        "playing s": playing,
        "total s": f"{float(seconds) + float(playing):.3f}",
        "step ms": times.get("chosen", ""),
        "data parallel ms": times.get("data parallel", ""), "gap %": gap}


def print_table(rows, csv):
    """Rows of cells, the first one the head; all but the first column right."""
    widths = [max(len(row[i]) for row in rows) for i in range(len(rows[0]))]
    for row in rows:
        if csv:
            print(",".join(f'"{cell}"' if "," in cell else cell
                           for cell in row))
        else:
            print("  ".join(cell.ljust(widths[i]) if i == 0 else
                            cell.rjust(widths[i])
                            for i, cell in enumerate(row)).rstrip())


def growth(lines, column):
    """The cells of a column by operations, down, and ranks, across."""
    ranks = sorted({line["ranks"] for line in lines}, key=int)
    rows = [["model", "operations"] + [f"{each} ranks" for each in ranks]]
    cells = {(line["model"], line["ranks"]): line[column] for line in lines}
    for model, operations in sorted(
            {(line["model"], line["operations"]) for line in lines},
            key=lambda each: int(each[1])):
        rows.append([model, operations] +
                    [cells.get((model, each), "") for each in ranks])
    return rows


def run(arguments):
    arguments.folder.mkdir(parents=True, exist_ok=True)
    lines = []

    def add(name, model, ranks, batch, machine):
        lines.append({"model": name, "ranks": str(ranks)} |
                     search(arguments, model, ranks, batch, machine))
        print(".", end="", flush=True, file=sys.stderr)

    for name in CNNS:
        model = arguments.folder / f"{name}.onnx"
        getattr(planner_models, name)(str(model))
        for ranks in (8, 64) if arguments.quick else (8, 16, 32, 64, 128, 256,
                                                      512):
            add(name, model, ranks, 32 * ranks, SINGLE.format(ranks=ranks))
    for blocks in (2, 6) if arguments.quick else (6, 12, 24, 48, 96):
        model = arguments.folder / f"gpt{blocks}.onnx"
        planner_models.gpt(str(model), blocks, 2048, 512, 50257)
        for ranks in (16,) if arguments.quick else (64, 256, 1024):
            add(f"gpt, {blocks} blocks", model, ranks, 2 * ranks,
                EIGHTS.format(nodes=ranks // 8))
    print(file=sys.stderr)
    print_table([list(lines[0])] + [list(line.values()) for line in lines],
                arguments.csv)
    for column, text in (("search s", "the search"),
                         ("total s", "search and simulated schedules")):
        print(f"\nseconds of {text} by operations and ranks, measured")
        print_table(growth(lines, column), arguments.csv)
