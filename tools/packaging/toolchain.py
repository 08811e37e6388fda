# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Installs pinned compilers and libraries for building Partita, without root.

As a program, it prints the shell commands that activate them. It runs on the
Python that a machine happens to have, which may be as old as 3.8.
"""

from __future__ import annotations

import argparse
import asyncio
import fcntl
import hashlib
import os
import platform
import shlex
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

HERE = Path(__file__).resolve().parent
RATTLER = "py-rattler==0.30.0"
TRIPLE = "x86_64-conda-linux-gnu"


class BuildError(Exception):
    """A failure whose message tells the user what to try."""


def run(*command: str | Path, env: dict[str, str] | None = None) -> None:
    """Runs a command, and keeps its output off our own standard output."""
    if subprocess.call(command, env=env, stdout=sys.stderr) != 0:
        raise BuildError(f"{shlex.join(map(str, command))[:300]} failed")


def without_python_settings() -> dict[str, str]:
    """Returns this environment without what pip sets to isolate a build."""
    hidden = ("PYTHONHOME", "PYTHONPATH", "PIP_BUILD_TRACKER", "PIP_CONSTRAINT")
    kept = {k: v for k, v in os.environ.items() if k not in hidden}
    return {**kept, "PYTHONNOUSERSITE": "1"}


def pip_install(prefix: Path, *arguments: str | Path) -> None:
    run(
        prefix / "bin/python3",
        *("-m", "pip", "install", "--quiet", "--no-deps", "--no-compile"),
        "--root-user-action=ignore",
        *arguments,
        env=without_python_settings(),
    )


def cached(name: str, pins: list[Path], fill: Callable[[Path], None]) -> Path:
    """Returns a directory that `fill` has completed for these pins."""
    digest = hashlib.sha256(b"".join(each.read_bytes() for each in pins))
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    directory = cache / "partita" / f"{name}-{digest.hexdigest()[:12]}"
    directory.parent.mkdir(parents=True, exist_ok=True)
    with open(directory.with_suffix(".lock"), "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (directory / ".complete").exists():
            print(f"installing the {name} into {directory}", file=sys.stderr)
            shutil.rmtree(directory, ignore_errors=True)
            fill(directory)
            (directory / ".complete").touch()
    return directory


def install_with_rattler(specs: list[str], prefix: Path, alone: bool) -> None:
    """Serves machines without a conda client, through conda's own library."""
    with tempfile.TemporaryDirectory() as scratch:
        pip = (sys.executable, "-m", "pip", "install", "--quiet")
        try:
            run(*pip, "--target", scratch, RATTLER)
        except BuildError as error:
            raise BuildError(f"{error}; install micromamba or pip") from None
        sys.path.insert(0, scratch)
        import rattler

        async def install() -> None:
            # Only MatchSpec reads conda's form, name=version=build.
            wanted = [rattler.MatchSpec(spec) for spec in specs]
            if alone:
                (records,) = await rattler.Gateway().query(
                    ["conda-forge"], ["linux-64"], wanted, recursive=False
                )
            else:
                system = rattler.VirtualPackage.detect()
                records = await rattler.solve(
                    ["conda-forge"], wanted, virtual_packages=system
                )
            await rattler.install(records, prefix, show_progress=False)

        asyncio.run(install())


def install_conda(pins: Path, prefix: Path, alone: bool = False) -> None:
    """With `alone`, the pinned packages come without their dependencies."""
    lines = pins.read_text().splitlines()
    specs = [line for line in lines if line and not line.startswith("#")]
    client = shutil.which("micromamba") or shutil.which("mamba")
    if not client:
        return install_with_rattler(specs, prefix, alone)
    run(
        *(client, "create", "--yes", "--quiet", "--prefix", prefix),
        *("--override-channels", "--channel", "conda-forge", *specs),
        *["--no-deps"] * alone,
    )


def compilers() -> Path:
    """Returns the prefix with GCC, CMake, MLIR, Open MPI and the libraries."""
    if (sys.platform, platform.machine()) != ("linux", "x86_64"):
        raise BuildError(
            f"the pinned toolchain is for Linux on x86_64, not {sys.platform} "
            f"on {platform.machine()}; build with the distribution's packages "
            "(docs/reference/installing.md)"
        )

    def fill(prefix: Path) -> None:
        install_conda(HERE / "conda.txt", prefix)
        install_conda(HERE / "conda-nvcc.txt", prefix / "nvcc-host")
        graphviz = HERE / "conda-graphviz.txt"
        install_conda(graphviz, prefix / "graphviz", alone=True)
        pip_install(prefix, "--requirement", HERE / "pypi.txt")

    pins = ("conda.txt", "conda-nvcc.txt", "conda-graphviz.txt", "pypi.txt")
    return cached("toolchain", [HERE / name for name in pins], fill)


def cuda_wheels() -> Path:
    """Returns a directory with NVIDIA's wheels, usable as a CUDA toolkit."""

    def fill(target: Path) -> None:
        pins = ("--requirement", HERE / "cuda.txt")
        pip_install(compilers(), "--target", target, *pins)
        # Wheels hold no symbolic links, but CMake and nvcc look for these.
        for library in list(target.glob("nvidia/*/lib/lib*.so.*")):
            plain = library.with_name(library.name.split(".so.")[0] + ".so")
            if not plain.exists():
                plain.symlink_to(library.name)
        (target / "nvidia/cu13/lib64").symlink_to("lib")

    return cached("cuda", [HERE / "cuda.txt"], fill)


def test_tools() -> Path:
    """Returns the prefix with the linters and shells of tools/run-tests."""
    pins = HERE / "conda-tests.txt"
    return cached("test-tools", [pins], lambda to: install_conda(pins, to))


def activation(with_cuda: bool, with_tests: bool = False) -> dict[str, str]:
    """Returns the variables under which CMake finds only pinned inputs."""
    prefix = compilers()
    roots = [prefix]
    path = [prefix / "bin", prefix / "libexec/llvm"]
    variables = {
        "PARTITA_TOOLCHAIN": str(prefix),
        "CMAKE_TOOLCHAIN_FILE": str(HERE / "Toolchain.cmake"),
    }
    if with_cuda:
        wheels = cuda_wheels()
        roots += [wheels, *sorted((wheels / "nvidia").glob("*/"))]
        path.append(wheels / "nvidia/cu13/bin")
        variables["CUDACXX"] = str(path[-1] / "nvcc")
    if with_tests:
        path.append(test_tools() / "bin")
    variables["CMAKE_PREFIX_PATH"] = os.pathsep.join(map(str, roots))
    variables["PATH"] = os.pathsep.join([*map(str, path), os.environ["PATH"]])
    return variables


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--cuda", action="store_true", help="also CUDA")
    parser.add_argument("--tests", action="store_true", help="also linters")
    arguments = parser.parse_args()
    try:
        variables = activation(arguments.cuda, arguments.tests)
    except (BuildError, OSError) as error:
        sys.exit(f"toolchain: error: {error}")
    for name, value in variables.items():
        print(f"export {name}={shlex.quote(value)}")


if __name__ == "__main__":
    main()
