# ===- data - what reading data costs -------------------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Image decoding beside a ResNet-18 step, and memory at 1x and 10x the data.

All runs have one core, so prefetching hides nothing. Decoding is timed as the
step of a model that only averages its input, with the ImageNet augmentation, on
generated JPEG files of ImageNet's usual size. Runs take turns. Datasets are
measured first, on all cores, beside PyTorch's DataLoader.
"""

import argparse
import json
import os
import statistics
import subprocess
import sys
import warnings
from pathlib import Path

import data_loader
import numpy as np
import torch
from anonymous_memory import memory_by_format
from PIL import Image
from torch import nn
from torchvision.models import resnet18  # type: ignore[import-untyped]

AUGMENTATION = ["--crop", "random-resized", "--flip", "--normalize", "imagenet"]
WARM_UP_STEPS = 2


def write_jpegs(folder: Path, count: int) -> float:
    """Smooth colours with grain, 500 x 375. Returns the mean file size."""
    random = np.random.default_rng(0)
    paths = [folder / f"{i % 2}/{i}.jpg" for i in range(count)]
    for path in paths:
        coarse = Image.fromarray(
            random.integers(256, size=(12, 16, 3), dtype="u1")
        )
        pixels = np.array(coarse.resize((500, 375))) + random.normal(
            0, 12, (375, 500, 1)
        )
        path.parent.mkdir(parents=True, exist_ok=True)
        Image.fromarray(pixels.clip(0, 255).astype("u1")).save(
            path, quality=94, subsampling=0
        )
    return statistics.mean(path.stat().st_size for path in paths)


def build(
    arguments: argparse.Namespace, name: str, model: nn.Module, *shape: int
) -> Path:
    program: Path = arguments.folder.resolve() / "data" / name
    with warnings.catch_warnings(action="ignore"):
        torch.onnx.export(
            model,
            (torch.zeros(arguments.batch, *shape),),
            f"{program}.onnx",
            input_names=["x"],
            dynamo=False,
            training=torch.onnx.TrainingMode.TRAINING,
            do_constant_folding=False,
        )
    compiler = arguments.build / "bin" / "partita"
    subprocess.run(
        [compiler, "compile", f"{program}.onnx", "-o", program], check=True
    )
    return program


def step_seconds(program: Path, steps: int, data: list[str]) -> float:
    metrics = program.with_suffix(".jsonl")
    # The last step has no next batch to decode, and is left out.
    flags = f"--quiet --threads 1 --lr 0 --steps {WARM_UP_STEPS + steps + 1}"
    subprocess.run(
        [program, *data, "--metrics", metrics, *flags.split()], check=True
    )
    rows = map(json.loads, metrics.read_text().splitlines())
    ends: list[float] = [row["seconds"] for row in rows if "loss" in row]
    return (ends[-2] - ends[WARM_UP_STEPS - 1]) / steps


def run(arguments: argparse.Namespace) -> None:
    tree = arguments.folder / "data" / "jpegs"
    size = write_jpegs(tree, 4 * arguments.batch)
    images = ["--data", str(tree), *AUGMENTATION]
    average = nn.Sequential(
        nn.AdaptiveAvgPool2d(1), nn.Flatten(), nn.Linear(3, 2)
    )
    resnet = build(arguments, "resnet18", resnet18(), 3, 224, 224)
    decoder = build(arguments, "average224", average, 3, 224, 224)
    reader = build(arguments, "average32", average, 3, 32, 32)
    voxels = nn.Sequential(
        nn.AdaptiveAvgPool3d(1), nn.Flatten(), nn.Linear(2, 2)
    )
    os.environ |= {"JPEG_TREE": str(tree), "PARTITA_PYTHON": sys.executable}
    print("samples per second of a Dataset; the ratio's median (range)")
    print(f"{'':<10}{'workers':>8}{'Partita':>10}{'DataLoader':>12}")
    for name, model, program in (
        ("photos", average, decoder),
        ("Patches", voxels, build(arguments, "voxels", voxels, 2, 64, 64, 64)),
        ("tensors", average, reader),
    ):
        data_loader.compare(
            name, model, program, arguments.batch, arguments.rounds
        )
    print()
    os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})
    cases = {
        "ResNet-18, synthetic": (resnet, arguments.steps, ["--synthetic"]),
        "ResNet-18, JPEG": (resnet, arguments.steps, images),
        "decoding alone": (decoder, 10 * arguments.steps, images),
    }
    rounds = np.array(
        [
            [step_seconds(*case) for case in cases.values()]
            for _ in range(arguments.rounds)
        ]
    )
    print(
        f"measured on one core; batch {arguments.batch}, {size / 1e3:.0f} kB a file"
    )
    print(f"{'':<22}{'ms a step':>10}   of the synthetic step, median (range)")
    for name, seconds in zip(cases, rounds.T, strict=True):
        share = seconds / rounds[:, 0]
        print(
            f"{name:<22}{1e3 * np.median(seconds):>10.1f}   {np.median(share):.1%}"
            f" ({share.min():.1%} to {share.max():.1%})"
        )
    samples = arguments.samples
    print(
        f"\nanonymous and shared memory in kB at {samples} and {10 * samples} samples"
    )
    print(f"{'':<22}{'1x':>10}{'10x':>10}   bytes per added sample")
    for name, small, large in memory_by_format(reader, samples):
        added = (large - small) / (9 * samples)
        print(f"{name:<22}{small // 1000:>10}{large // 1000:>10}   {added:.1f}")


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--batch", type=int, default=16)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument(
        "--steps", type=int, default=3, help="measured per round"
    )
    parser.add_argument(
        "--samples", type=int, default=5000, help="for memory, at 1x"
    )
