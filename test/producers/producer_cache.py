# ===- producer_cache - installed producers and their files ----------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Installs each producer and runs its writer once for all clones of a user.

A producer's packages lie in a folder of their own, which only its writer has in
front of build/python. So their pins may conflict with ours and each other's.
"""

import fcntl
import hashlib
import os
import shutil
import subprocess
import sys
import time
from pathlib import Path

from quick_build import CACHE, KEPT_SECONDS

HERE = Path(__file__).resolve().parent
CONSTRAINTS = HERE.parents[1] / "tools/constraints.txt"
ROOT = CACHE / "partita/producers"


def cached(name, sources, fill):
    """Returns the folder that `fill` has made from files with these contents."""
    digest = hashlib.sha256(sys.implementation.cache_tag.encode())
    for source in sources:
        digest.update(source.read_bytes())
    folder = ROOT / name / digest.hexdigest()[:16]
    folder.parent.mkdir(parents=True, exist_ok=True)
    with open(folder.with_name("lock"), "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not folder.exists():
            draft = folder.with_name("draft")
            oldest = time.time() - KEPT_SECONDS
            for old in filter(Path.is_dir, folder.parent.iterdir()):
                if old == draft or old.stat().st_mtime < oldest:
                    shutil.rmtree(old)
            fill(draft)
            draft.rename(folder)
        os.utime(folder)
    return folder


def run_python(*words, **variables):
    command = [sys.executable, *map(str, words)]
    subprocess.run(command, env=os.environ | variables, check=True)


def pins_of(name):
    return HERE / f"requirements/{name}.txt"


def packages(name):
    """Returns the folder with the packages of requirements/NAME.txt."""

    def install(folder):
        pip = "-m pip install --quiet --no-compile --no-deps --target".split()
        run_python(*pip, folder, "-r", pins_of(name))

    return cached(f"{name}-packages", [pins_of(name)], install)


def run_writer(name, *arguments):
    run_python(
        HERE / f"write_{name}.py",
        *arguments,
        PYTHONPATH=str(packages(name)),
        OMP_NUM_THREADS="1",
    )


def sources_of(name):
    script = HERE / f"write_{name}.py"
    return [script, HERE / "produced_model.py", pins_of(name), CONSTRAINTS]


def models_of(producer):
    """Returns the folder that has a folder for each of the producer's models."""
    sources = sources_of(producer)
    plain = cached(producer, sources, lambda to: run_writer(producer, to))

    def add_variants(folder):
        shutil.copytree(plain, folder)
        run_writer("variants", *sorted(folder.iterdir()))

    everything = sources + sources_of("variants")
    return cached(f"{producer}-variants", everything, add_variants)
