# ===- grouped.py - the real cuDNN judges our grouped matmuls --------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""The cuDNN that PyTorch installs takes what Partita prices as its work.

usage: grouped.py SM...     the GPUs for which kernels are compiled too

It needs no GPU, and checks no computed number.
"""

import importlib.util
import itertools
import subprocess
import sys
from pathlib import Path

from judge import GPUS, environment_for, properties_of

# Tokens, choices, this rank's experts and all of them, and the features.
LAYERS = [
    (4096, 4, 32, 32, 2880, 5760),
    (4096, 4, 64, 64, 2048, 16),
    (4096, 4, 64, 64, 8, 3072),
    (32768, 8, 43, 128, 768, 2048),
    (16384, 2, 1, 8, 4096, 28672),
    (3, 1, 2, 5, 8, 8),
]
MOST_WORKSPACE = 32 << 20


def environment() -> dict[str, str]:
    """Returns the environment for the cuDNN that PyTorch brings along."""
    package = importlib.util.find_spec("nvidia.cudnn")
    assert package and package.submodule_search_locations
    libraries = Path(package.submodule_search_locations[0], "lib")
    return environment_for(libraries)


def check(
    mode: str,
    capability: int,
    cases: list[tuple[int, ...]],
    env: dict[str, str],
) -> None:
    answers = subprocess.check_output(
        ["grouped-judge", mode, str(capability), properties_of(capability)],
        input="\n".join(" ".join(map(str, case)) for case in cases),
        env=env,
        text=True,
    ).splitlines()
    for case, answer in zip(cases, answers, strict=True):
        suits, workspace, objection = answer.split(" ", 2)
        where = f"sm_{capability}, {case}: {answer}"
        assert (suits == "1") == (not objection) == (capability >= 80), where
        assert int(workspace) <= MOST_WORKSPACE, where
    print(f"sm_{capability}: {mode} agrees on {len(cases)} matmuls")


def main() -> None:
    env = environment()
    # A row for each choice, transposed matrices, their gradient, and fp16.
    forms = list(itertools.product((0, 1), repeat=4))
    for capability in GPUS:
        cases = [layer + form for layer in LAYERS for form in forms]
        check("support", capability, cases, env)
    passes = [(1, 1, 0, 0), (0, 0, 0, 0), (1, 1, 1, 0)]
    for capability in map(int, sys.argv[1:]):
        cases = [layer + form for layer in LAYERS[:2] for form in passes]
        check("compile", capability, cases, env)


if __name__ == "__main__":
    main()
