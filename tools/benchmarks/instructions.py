# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Counts the instructions of our CUDA kernels, and sets them beside their price.

This needs no GPU, and all times are estimates for an H100. It records the
kernels of a step, with the engines that the real cuDNN gives such a card, and
follows a few blocks of each through nvcc's code for sm_90. A kernel takes 2.7 us
and the longest of three times: for its bytes, to issue its instructions, and for
its threads to wait for their loads. Libraries are taken at their price.
"""

import argparse
import json
import math
import os
import re
import shlex
import subprocess
import sys
from collections import defaultdict
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
from sass_code import Binary
from sass_walk import REGION_BITS, Launch, Region, Walk

ROOT = Path(__file__).resolve().parents[2]
LAUNCH_SECONDS = 2.7e-6
AROUND_LIBRARIES = "nn.conv", "nn.dft", "nn.matmul"
# The price of these does not tell our kernels from their matmuls.
MIXED = "nn.linear_", "nn.routed", "nn.recurrent"
Json = dict[str, Any]


class Row(NamedTuple):
    kernel: str
    shapes: str
    times: int
    priced: float
    counted: float
    instructions: float
    moved_bytes: float
    bound: str


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "models",
        nargs="*",
        default=["resnet50", "unet3d", "fourier", "layers"],
        help="some of %(default)s, or 'FILE.onnx FLAG...' without attention",
    )
    parser.add_argument("--precision", default="bf16", help="default bf16")
    parser.add_argument(
        "--all",
        action="store_true",
        help="list every launch, not each kernel's worst",
    )


def output_of(*words: object, **options: Any) -> str:
    return str(
        subprocess.check_output(list(map(str, words)), text=True, **options)
    )


def build_recorder(build: Path, source: Path) -> Path:
    """Links a measuring program with the recorder in place of CUDA."""
    names = "Recorder HopperKernels DeviceCuda DeviceStream KernelSizes RuntimeBase RuntimeText"
    targets = [f"Partita{name}" for name in names.split()]
    output_of("cmake", "--build", build, "--target", *targets)
    recipe = (build / "lib/PartitaMeasureCuda.link").read_text()
    nvcc = re.findall(r"tool nvcc (.*)", recipe)[0]
    program, unit = source.with_suffix(""), source.with_suffix(".o")
    include = f"-I{ROOT}/runtime/include"
    output_of(nvcc, "-O3", "-arch=sm_90", include, "-c", source, "-o", unit)
    files = [unit, *(build / f"lib/lib{name}.a" for name in targets)]
    symbols = output_of("nm", *files)
    used, defined = (
        set(re.findall(rf" {kind} (_*cu(?:da|blas|fft)\w+)", symbols))
        for kind in "UT"
    )
    output_of(
        *("c++", "-o", program, "-Wl,--allow-multiple-definition"),
        *("-Wl,--start-group", *files, "-Wl,--end-group"),
        *(f"-Wl,--defsym,{name}=succeed" for name in used - defined),
        *re.findall(r"link (.*libcudnn.so.*)", recipe),
    )
    return program


def shape_of(text: str) -> tuple[list[int], int]:
    dims, _, size = text.partition(":")
    return [int(each) for each in dims.split("x") if each], int(size or 4)


def operands_of(launch: Json) -> dict[int, Region]:
    shapes = list(map(shape_of, launch["inputs"] + launch["outputs"]))
    regions = [Region(math.prod(dims) * size) for dims, size in shapes]
    for i, (_, size) in enumerate(shapes):
        if size == 8:
            regions[i] = regions[i]._replace(content=np.array([0, 0, 1, 0]))
    if launch["kernel"] == "nn.remap":
        # This band has as many entries as the real matrix. The table holds that
        # twice, with the offsets of its rows and of its columns.
        axis = launch["params"]["axis"][0]
        rows, columns = shapes[-1][0][axis], shapes[0][0][axis]
        entries = (shapes[-3][0][0] - rows - columns - 1) // 2
        offsets = rows + 1 + np.arange(rows + 1) * entries // rows
        table = np.append(offsets, np.arange(entries) * columns // entries)
        regions[-3] = regions[-3]._replace(content=table)
    return dict(enumerate(regions, 1))


def count(binary: Binary, price: Json, recorded: list[str]) -> Row:
    launch = price["launch"]
    name, regions = launch["kernel"], operands_of(launch)
    seconds: dict[str, float] = defaultdict(float)
    instructions = moved = 0.0
    for kind, first, *rest in map(str.split, recorded):
        if kind == "memory":
            regions[int(first, 16) >> REGION_BITS] = Region(int(rest[0]))
            continue
        grid, block = (tuple(map(int, each.split(","))) for each in rest[:2])
        kernel = Launch(first, grid, block, tuple(map(bytes.fromhex, rest[2:])))
        counts = Walk(binary.kernel(first), kernel, regions).run()
        bound = max(counts.bounds, key=counts.bounds.__getitem__)
        seconds[bound] += counts.bounds[bound]
        seconds["launches"] += LAUNCH_SECONDS
        instructions += counts.instructions
        moved += counts.moved_bytes
    if name.startswith(AROUND_LIBRARIES) or not seconds:
        seconds["library"] = price["seconds"] - price.get("staged_seconds", 0)
    shapes = " ".join([*launch["inputs"][:2], "->", *launch["outputs"][:1]])
    return Row(
        name,
        shapes,
        price["count"],
        price["seconds"],
        sum(seconds.values()),
        instructions,
        moved,
        max(seconds, key=seconds.__getitem__),
    )


def count_step(build: Path, model: list[str]) -> list[Row]:
    """This writes its files to the current directory."""
    sys.path.append(str(ROOT / "test/cudnn"))
    from grouped import environment  # type: ignore[import-not-found]
    from judge import properties_of  # type: ignore[import-not-found]

    partita = build / "bin/partita"
    Path("h100.yaml").write_text("groups: [{nodes: 1, devices: 1, kind: h100}]")
    model = [*model, "--target=cuda", "--machine=h100.yaml"]
    output_of(partita, "simulate", *model, "--kernels=prices.jsonl")
    lines = Path("prices.jsonl").read_text().splitlines()
    prices = list(map(json.loads, lines))
    # Only the source of the measuring program is needed.
    source = Path("measure.cu").resolve()
    source.unlink(missing_ok=True)
    done = subprocess.run(
        [partita, "profile", *model, "--save-temps=."],
        env={**os.environ, "CUDACXX": "false"},
        capture_output=True,
    )
    assert source.exists(), done.stderr
    program = build_recorder(build, source)
    binary, rows = Binary(program), []
    text = output_of(program, properties_of(90), env=environment())
    for part in text.split("launch ")[1:]:
        description, *recorded = part.splitlines()
        launch = json.loads(description)
        price = next(each for each in prices if each["launch"] == launch)
        is_mixed = launch["kernel"].startswith(MIXED)
        rows.append(count(binary, price, [] if is_mixed else recorded))
    return rows


def print_rows(name: str, rows: list[Row], lists_all: bool) -> None:
    priced = sum(row.times * row.priced for row in rows)
    counted = sum(row.times * row.counted for row in rows)
    print(
        f"\n{name}: {1e3 * priced:.2f} ms priced, {1e3 * counted:.2f} ms by counts"
    )
    print(f"{'':27}priced us  counted  ratio  instr./B  mostly    operands")
    shown = set()
    for row in sorted(rows, key=lambda row: row.priced / row.counted):
        if row.instructions and (lists_all or row.kernel not in shown):
            shown.add(row.kernel)
            print(
                f"{row.kernel:27}{1e6 * row.priced:9.1f}{1e6 * row.counted:9.1f}"
                f"{row.counted / row.priced:7.2f}"
                f"{row.instructions / max(row.moved_bytes, 1):10.1f}  "
                f"{row.bound:10}{row.times} x {row.shapes}",
                flush=True,
            )


def run(options: argparse.Namespace) -> None:
    sys.path.append(str(ROOT / "tools/python"))
    from conv_models import MODELS

    folder, build = (
        options.folder.resolve() / "instructions",
        options.build.resolve(),
    )
    folder.mkdir(parents=True, exist_ok=True)
    home = Path.cwd()
    os.chdir(folder)
    for text in options.models:
        name, *flags = shlex.split(text)
        known = MODELS.get(name)
        model = (
            known.export(folder / f"{name}.onnx")
            if known
            else [str(home / name)]
        )
        model += [*flags, "--precision", options.precision]
        print_rows(name, count_step(build, model), options.all)
