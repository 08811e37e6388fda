# ===- anonymous_memory - memory against the size of the data -------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Counts the memory of a program that no file backs."""

import re
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import numpy as np
from PIL import Image

FORMATS = ("npy", "npy, Fortran order", "npz", "npz, deflated", "images")


def write_samples(folder: Path, form: str, samples: int) -> None:
    x = np.ones((samples, 3, 32, 32), "f2", "F" if "Fortran" in form else "C")
    labels = np.arange(samples) % 2
    if form == "images":
        for name in "01":
            (folder / name).mkdir()
        for i, label in enumerate(labels):
            Image.new("RGB", (32, 32)).save(folder / f"{label}/{i:08}.jpg")
    elif form.startswith("npz"):
        save = np.savez if form == "npz" else np.savez_compressed
        save(folder / "all.npz", x=x, labels=labels)
    else:
        np.save(folder / "x.npy", x)
        np.save(folder / "labels.npy", labels)


def peak_bytes(program: Path, form: str, samples: int) -> int:
    """The largest RssAnon seen from the start until an epoch is over."""
    with tempfile.TemporaryDirectory(dir=program.parent) as folder:
        write_samples(Path(folder), form, samples)
        metrics = Path(folder, ".metrics")
        metrics.touch()
        flags = "--quiet --threads 1 --data-threads 1 --lr 0 --epochs 1000000"
        with subprocess.Popen(
            [program, "--data", folder, "--metrics", metrics, *flags.split()]
        ) as job:
            try:
                peak, is_over = 0, False
                while not is_over:
                    time.sleep(0.002)
                    is_over = '"epoch":2' in metrics.read_text()
                    status = Path(f"/proc/{job.pid}/status").read_text()
                    found = re.search(r"RssAnon:\s*(\d+) kB", status)
                    if not found:
                        raise RuntimeError(f"{program} failed on {form}")
                    peak = max(peak, int(found[1]) * 1024)
            finally:
                job.kill()
    return peak


def memory_by_format(
    program: Path, samples: int
) -> Iterator[tuple[str, int, int]]:
    """Bytes at 1x and 10x the samples, for an input x of [N, 3, 32, 32]."""
    for form in FORMATS:
        yield (
            form,
            peak_bytes(program, form, samples),
            peak_bytes(program, form, 10 * samples),
        )
