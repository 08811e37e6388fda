# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Lets pip build Partita: CMake builds it, and Hatch packs the result."""

import os
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface
from hatchling.metadata.plugin.interface import MetadataHookInterface

# Hatch loads this file by its path, without its neighbours.
sys.path.insert(0, str(Path(__file__).parent))

import toolchain  # noqa: E402
from bundle import Bundle  # noqa: E402

ROOT = toolchain.HERE.parents[1]
OPTIONS = (
    "-GNinja",
    "-DCMAKE_BUILD_TYPE=Release",
    "-DPARTITA_BUILD_TESTS=OFF",
    "-DPARTITA_BUILD_MEASURE_CUDA=OFF",
    "-DPARTITA_STATIC_MLIR=ON",
    # manylinux_2_28 allows only the C++ library of GCC 8.
    "-DCMAKE_EXE_LINKER_FLAGS=-static-libstdc++ -Wl,--as-needed,--gc-sections",
)


def parallel_jobs() -> str:
    """Asks tools/setup.sh how many compilers this machine has room for."""
    script = ("bash", "-c", '. "$0" && parallel_jobs', ROOT / "tools/setup.sh")
    return subprocess.check_output(script, text=True).strip()


def build_installation() -> Path:
    variables = toolchain.activation(with_cuda=True)
    env = {**toolchain.without_python_settings(), **variables}
    for name in ("CFLAGS", "CXXFLAGS", "CUDAFLAGS", "CUDAARCHS", "LDFLAGS"):
        env.pop(name, None)
    # With relative paths, the builds of all clones share the compiler cache.
    env["CCACHE_BASEDIR"] = str(ROOT)
    compilers, cuda = toolchain.compilers(), toolchain.cuda_wheels()
    build, prefix = ROOT / "build/wheel/cmake", ROOT / "build/wheel/partita"
    cache = build / "CMakeCache.txt"
    if cache.exists() and not all(
        str(each) in cache.read_text() for each in (compilers, cuda)
    ):
        shutil.rmtree(build)
    shutil.rmtree(prefix, ignore_errors=True)
    cmake = compilers / "bin/cmake"
    frontend = f"-DPARTITA_CUDNN_FRONTEND_INCLUDE_DIR={cuda}/include"
    toolchain.run(cmake, "-S", ROOT, "-B", build, *OPTIONS, frontend, env=env)
    jobs = os.environ.get("CMAKE_BUILD_PARALLEL_LEVEL") or parallel_jobs()
    toolchain.run(cmake, "--build", build, "--parallel", jobs, env=env)
    toolchain.run(cmake, "--install", build, "--prefix", prefix, env=env)
    # The wheel has this package where Python finds it.
    shutil.rmtree(prefix / "share/partita/python")
    Bundle(prefix, compilers, cuda).make(ROOT)
    return prefix


class BuildHook(BuildHookInterface[Any]):
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        try:
            build_data["force_include"][str(build_installation())] = "partita"
        except toolchain.BuildError as error:
            sys.exit(f"partita: error: {error}")
        build_data["pure_python"] = False
        build_data["tag"] = "py3-none-manylinux_2_28_x86_64"


class MetadataHook(MetadataHookInterface):
    def update(self, metadata: dict[str, Any]) -> None:
        """Takes the requirements of partita-torch from its own description."""
        text = (ROOT / "tools/python/pyproject.toml").read_text()
        project = tomllib.loads(text)["project"]
        metadata["optional-dependencies"] = {
            "hub": project["dependencies"]
            + project["optional-dependencies"]["hub"],
            "cuda": self.config["cuda"],
        }
