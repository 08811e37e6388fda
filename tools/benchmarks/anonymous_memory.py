# ===- anonymous_memory - memory against the size of the data -------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Counts the memory of a program that no file backs."""

import contextlib
import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import numpy as np
from PIL import Image

FORMATS = (
    "npy",
    "npy, Fortran order",
    "npz",
    "npz, deflated",
    "images",
    "Dataset",
)
DATASET = """import numpy
class samples:
    def __len__(self): return {}
    def __getitem__(self, i): return numpy.ones((3, 32, 32)), i % 2
"""


def write_samples(folder: Path, form: str, samples: int) -> str:
    """Returns the value of --data."""
    if form == "Dataset":
        (folder / "own.py").write_text(DATASET.format(samples))
        return f"{folder}/own.py:samples"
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
    return str(folder)


def unbacked_bytes(process: int) -> int:
    """Returns the anonymous and shared memory of a process and its descendants."""
    status = Path(f"/proc/{process}/status").read_text()
    children = Path(f"/proc/{process}/task/{process}/children").read_text()
    own = re.findall(r"Rss(?:Anon|Shmem):\s*(\d+) kB", status)
    others = (unbacked_bytes(int(child)) for child in children.split())
    return 1024 * sum(map(int, own)) + sum(others)


def peak_bytes(program: Path, form: str, samples: int) -> int:
    """The most such memory that is seen from the start until an epoch is over."""
    with tempfile.TemporaryDirectory(dir=program.parent) as folder:
        data = write_samples(Path(folder), form, samples)
        metrics = Path(folder, ".metrics")
        metrics.touch()
        flags = "--quiet --threads 1 --data-threads 1 --lr 0 --epochs 1000000"
        with subprocess.Popen(
            [program, "--data", data, "--metrics", metrics, *flags.split()],
            env=os.environ | {"PARTITA_PYTHON": sys.executable},
        ) as job:
            try:
                peak, is_over = 0, False
                while not is_over:
                    time.sleep(0.002)
                    is_over = '"epoch":2' in metrics.read_text()
                    if job.poll() is not None:
                        raise RuntimeError(f"{program} failed on {form}")
                    # A process that tries the first sample may just have ended.
                    with contextlib.suppress(OSError):
                        peak = max(peak, unbacked_bytes(job.pid))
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
