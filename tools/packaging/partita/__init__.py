# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Starts the programs of Partita's wheel, which lie in this package."""

import os
import signal
import sys
from pathlib import Path

PREFIX = Path(__file__).resolve().parent
NVIDIA_LIBRARIES = ("nvidia/cu13/lib", "nvidia/cudnn/lib", "nvidia/nccl/lib")


def installed(name: str) -> list[str]:
    """Returns where the directories of Python's packages have this path."""
    places = (Path(each, name) for each in sys.path if os.path.isabs(each))
    return [str(place) for place in places if place.exists()]


def start(program: Path) -> None:
    """Replaces this process, so that the program gets its signals."""
    # NVIDIA's wheels may be in another directory of packages than this one.
    folders = [each for name in NVIDIA_LIBRARIES for each in installed(name)]
    if folders:
        given = os.environ.get("PARTITA_LIBRARY_PATH", "")
        os.environ["PARTITA_LIBRARY_PATH"] = ":".join([given, *folders])
    for nvcc in installed("nvidia/cu13/bin/nvcc"):
        os.environ.setdefault("CUDACXX", nvcc)
    # A Dataset runs in this environment, unless that holds only Partita.
    if installed("torch"):
        os.environ.setdefault("PARTITA_PYTHON", sys.executable)
    # Python ignores these two, and the program would inherit that.
    for number in (signal.SIGPIPE, signal.SIGXFSZ):
        signal.signal(number, signal.SIG_DFL)
    os.execv(program, [str(program), *sys.argv[1:]])


def tool() -> None:
    start(PREFIX / "bin" / Path(sys.argv[0]).name)


def mpirun() -> None:
    start(PREFIX / "libexec/openmpi/bin/mpirun")


def torch() -> int:
    try:
        from partita_torch.cli import main
    except ModuleNotFoundError as error:
        sys.exit(
            f"partita-torch: error: the Python package {error.name} is missing;"
            " install Partita's wheel with the extra 'hub'"
        )
    return main()
