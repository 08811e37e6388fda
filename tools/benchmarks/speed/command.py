# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Runs the rows that the options choose, one after the other."""

import argparse
import importlib
import os
import shutil
import signal
import sys
import time
from importlib.metadata import version
from pathlib import Path

import torch
from measuring import note, output_of, processor

from . import PYTHON_PATH, models, report, rows
from .measure import Contest
from .sides import sides_of


def use_build(build: Path, folder: Path) -> None:
    if not (build / "bin" / "partita").exists():
        sys.exit(
            f"bench: error: {build}/bin/partita is missing; build it "
            "with tools/quickstart --all, or name a build with --build"
        )
    os.environ.update(
        PATH=os.pathsep.join([str(build / "bin"), os.environ["PATH"]]),
        PYTHONPATH=os.pathsep.join(
            [*PYTHON_PATH, str(Path(__file__).parents[1])]
        ),
        XDG_CACHE_HOME=str(folder / "cache"),
        TORCHINDUCTOR_CACHE_DIR=str(folder / "cache" / "inductor"),
        HF_HUB_OFFLINE="1",
    )


def setting_of(wish: argparse.Namespace) -> str:
    has_bf16 = any(
        x in Path("/proc/cpuinfo").read_text() for x in ("_bf16", " bf16")
    )
    peers = ["torch.compile"] if wish.first_step else wish.peers
    return (
        f"{output_of('partita', '--version').splitlines()[0]} on {processor()}, "
        f"{'with' if has_bf16 else 'without'} bf16 instructions. "
        f"PyTorch {version('torch')}, onnxruntime {version('onnxruntime')}.\n"
        f"Seed {wish.seed}, {wish.rounds} round(s), peers: {', '.join(peers)}."
    )


def run(wish: argparse.Namespace) -> None:
    # A process that has started OpenMP's threads cannot be forked.
    torch.set_num_threads(1)
    sides = {
        x: sides_of(x, wish.peers) for x in rows.draw(wish, models.candidates)
    }
    sides = {row: own for row, own in sides.items() if len(own) > 1}
    if not sides:
        sys.exit("bench: error: no row has these options and one of the peers")
    if wish.list:
        for row, own in sides.items():
            print(f"{row}: {', '.join(own)}")
        return
    try:
        earlier = report.read(wish.against) if wish.against else []
    except (OSError, ValueError, LookupError, TypeError) as error:
        sys.exit(f"bench: error: {wish.against} is no file of --json: {error}")
    folder = wish.folder.resolve() / "speed"
    use_build(wish.build.resolve(), folder)
    # An export of an earlier run may be that of another exporter.
    shutil.rmtree(folder / "shared", ignore_errors=True)
    (folder / "shared").mkdir(parents=True)
    # The sides are forks, so that this is imported once for all of them.
    importlib.import_module("partita_torch.exporter")
    # The exit ends the sides, which would otherwise stay stopped.
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    setting, results = setting_of(wish), []
    for number, (row, own) in enumerate(sides.items(), 1):
        began = time.monotonic()
        result = Contest(row, own, folder, wish).run()
        results.append(result)
        outcome = result.failure or f"{result.ratio():.2f} x {result.peer}"
        spent = time.monotonic() - began
        note(f"{number}/{len(sides)} {row}, {spent:.0f} s: {outcome}")
        if not (wish.keep or result.failure or result.lost_peers):
            shutil.rmtree(folder / str(row))
        if wish.json:
            report.write(wish.json, setting, results)
    report.print_report(setting, results, earlier)
    if failed := sum(bool(each.failure) for each in results):
        sys.exit(f"bench: error: {failed} of {len(results)} rows have failed")
