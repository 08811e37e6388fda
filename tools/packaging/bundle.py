# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Makes an installation independent of the toolchain that has built it."""

import json
import re
import shutil
import subprocess
from collections.abc import Iterable
from os.path import relpath
from pathlib import Path

from toolchain import TRIPLE, BuildError, run

# These are paths in the installation. Open MPI stands apart, so that a program
# can be linked with a cluster's own instead.
LIBRARIES = Path("lib/partita")
OPEN_MPI = Path("libexec/openmpi")

# These folders of the toolchain have shared libraries.
TOOLCHAIN_LIBRARIES = ("lib", "graphviz/lib", "graphviz/lib/graphviz")

CUDA_PLACES = (
    "/usr/local/cuda/lib64",
    "/usr/lib/x86_64-linux-gnu",
    "/usr/lib64",
)

# Their code is in Partita's binaries, though none of their files is copied.
COMPILED_IN = (
    *("dlpack", "libstdcxx-devel_linux-64", "llvmdev", "mlir"),
    *("nlohmann_json", "sysroot_linux-64", "xxhash"),
)

RELOCATED = """\
#!/bin/sh
# Open MPI was built for another directory, and must be told where it is.
prefix=$(dirname "$(dirname "$(readlink -f "$0")")")
export OPAL_PREFIX="$prefix" PMIX_PREFIX="$prefix" PRTE_PREFIX="$prefix"
exec "$prefix/libexec/{name}" "$@"
"""


def output_of(*command: str | Path) -> str:
    return subprocess.run(
        command, check=True, capture_output=True, text=True, env={}
    ).stdout


def files_below(directory: Path) -> list[Path]:
    return sorted(each for each in directory.rglob("*") if each.is_file())


def is_elf(path: Path) -> bool:
    with path.open("rb") as file:
        return file.read(4) == b"\x7fELF"


class Bundle:
    """Copies into `prefix` what its programs need of the `toolchain`."""

    def __init__(self, prefix: Path, toolchain: Path, cuda: Path) -> None:
        self.prefix, self.toolchain, self.cuda = prefix, toolchain, cuda
        self.patchelf = toolchain / "bin/patchelf"
        self.sources: set[Path] = set()

    def make(self, source_tree: Path) -> None:
        # The CMake package would look for the toolchain's oneDNN and MPI.
        shutil.rmtree(self.prefix / "lib/cmake")
        own = self.dynamic_binaries()
        for link_file in sorted(self.prefix.glob("lib/*.link")):
            self.rewrite(link_file)
        self.add_libraries_of(self.prefix.glob("bin/*"), LIBRARIES)
        self.add_open_mpi()
        self.add_libraries_of(own, OPEN_MPI / "lib")
        for binary in self.dynamic_binaries():
            self.relocate(binary)
        self.add_licences()
        self.erase([self.toolchain, self.cuda, source_tree])

    def copy(self, source: Path, target: Path) -> None:
        (self.prefix / target).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(source, self.prefix / target)
        self.sources.add(source.resolve())

    def dynamic_binaries(self) -> list[Path]:
        readelf = self.toolchain / f"bin/{TRIPLE}-readelf"
        return [
            each
            for each in files_below(self.prefix)
            if is_elf(each)
            and "(NEEDED)" in output_of(readelf, "--dynamic", each)
        ]

    def soname_of(self, library: Path) -> str:
        return output_of(self.patchelf, "--print-soname", library).strip()

    def add_libraries_of(self, binaries: Iterable[Path], place: Path) -> None:
        """Adds all that they load, unless the toolchain leaves it to glibc."""
        for binary in binaries:
            needed = output_of(self.patchelf, "--print-needed", binary)
            for name in needed.split():
                if self.find_library(name):
                    self.add_library(name, place)

    def find_library(self, name: str) -> Path | None:
        paths = (self.toolchain / at / name for at in TOOLCHAIN_LIBRARIES)
        return next(filter(Path.exists, paths), None)

    def add_library(self, name: str, place: Path) -> None:
        if not any(
            (self.prefix / at / name).exists() for at in (LIBRARIES, place)
        ):
            source = self.find_library(name)
            if not source:
                raise BuildError(f"{self.toolchain} has no library {name}")
            self.copy(source, place / name)
            self.add_libraries_of([source], place)

    def add_open_mpi(self) -> None:
        """Adds the programs of --hosts, of which rsync is one."""
        places = {name: "bin" for name in ("prted", "prterun", "rsync")}
        places |= {name: "libexec" for name in ("mpirun", "ompi_info")}
        for name, place in places.items():
            self.copy(self.toolchain / "bin" / name, OPEN_MPI / place / name)
            if place != "bin":
                script = self.prefix / OPEN_MPI / "bin" / name
                script.write_text(RELOCATED.format(name=name))
                script.chmod(0o755)
        # The plugins of Open MPI itself are left out: they are for GPU memory,
        # which programs never hand to MPI.
        patterns = ["lib/pmix/*.so", "etc/*mca-params.conf"]
        patterns += [f"share/{x}/**/*.txt" for x in ("openmpi", "pmix", "prte")]
        for pattern in patterns:
            for file in self.toolchain.glob(pattern):
                self.copy(file, OPEN_MPI / file.relative_to(self.toolchain))
        self.add_library("libmpi.so.40", OPEN_MPI / "lib")
        self.add_libraries_of(
            [
                x
                for x in self.dynamic_binaries()
                if self.prefix / OPEN_MPI in x.parents
            ],
            OPEN_MPI / "lib",
        )

    def relocate(self, binary: Path) -> None:
        run(self.toolchain / f"bin/{TRIPLE}-strip", "--strip-unneeded", binary)
        folders = [self.prefix / LIBRARIES]
        if binary.parent not in folders:
            folders.append(self.prefix / OPEN_MPI / "lib")
        path = [f"$ORIGIN/{relpath(each, binary.parent)}" for each in folders]
        # Unlike a run path, this comes before the user's LD_LIBRARY_PATH, which
        # may lead to an older C++ library.
        run(
            self.patchelf,
            "--force-rpath",
            "--set-rpath",
            ":".join(path),
            binary,
        )

    def rewrite(self, link_file: Path) -> None:
        """Rewrites a link file (codegen/Program/RuntimeLink.cmake)."""
        openmpi = relpath(OPEN_MPI, "lib")
        lines = [f"tool mpirun {openmpi}/bin/mpirun", f"search {openmpi}/lib"]
        if "Cuda" in link_file.name:
            lines += [f"search {place}" for place in CUDA_PLACES]
        bundled, found = [self.toolchain / "lib/libstdc++.so.6"], []
        for line in link_file.read_text().splitlines():
            match = re.search(r"/.*(\.so[.0-9]*|\.a)(?=,|$)", line)
            if line.startswith("tool ") or "-rpath" in line:
                continue
            if not line.startswith("link ") or not match:
                if str(self.toolchain) not in line:
                    lines.append(line)
                continue
            library = Path(match[0])
            if "sysroot" in library.parts:
                lines.append(f"link -l{library.stem.removeprefix('lib')}")
            elif library.name == "libculibos.a":
                # Only the static cuBLAS needs it.
                continue
            elif library.suffix == ".a":
                found.append(library.name)
            elif self.cuda in library.parents or library.name == "libmpi.so":
                # Any minor version will do.
                found.append(
                    re.sub(r"(\.so\.\d+).*", r"\1", self.soname_of(library))
                )
            else:
                bundled.append(library)
        # NVRTC finds its builtins only if they are loaded already.
        lines.append("link -Wl,--no-as-needed,--disable-new-dtags")
        for name in dict.fromkeys(map(self.soname_of, bundled)):
            self.add_library(name, LIBRARIES)
            lines.append(f"library {relpath(LIBRARIES, 'lib')}/{name}")
        # Only programs with a Fourier transform load and ship cuFFT.
        optional = [name for name in found if name.startswith("libcufft.")]
        for name in dict.fromkeys(found):
            lines += [f"find {name}"] * (name not in optional)
        lines += ["link -Wl,--as-needed", *(f"find {name}" for name in optional)]
        lines.append("link -Wl,--no-as-needed")
        lines += ["link -pthread", "link -ldl", "link -lrt"]
        link_file.write_text("\n".join(lines) + "\n")

    def add_licences(self) -> None:
        """Adds the licence of each package that has given code, and a list."""
        folder = self.prefix / "share/doc/partita/licenses"
        listed = []
        for record in [
            *sorted(self.toolchain.glob("conda-meta/*.json")),
            *sorted(self.toolchain.glob("graphviz/conda-meta/*.json")),
        ]:
            package = json.loads(record.read_text())
            files = {record.parents[1] / name for name in package["files"]}
            if package["name"] not in COMPILED_IN and not files & self.sources:
                continue
            texts = Path(package["extracted_package_dir"], "info/licenses")
            if "GCC-exception" in package["license"]:
                # GCC's packages install the exception; rsync brings the GPL.
                texts = self.toolchain / "share/licenses/gcc"
            if not texts.is_dir():
                raise BuildError(
                    f"the licence of {record.stem} is not in {texts}; remove "
                    f"{self.toolchain} and build again"
                )
            shutil.copytree(texts, folder / package["name"])
            listed.append(f"{record.stem}: {package['license']}")
        shutil.copytree(self.toolchain / "share/doc/onednn", folder / "onednn")
        frontend = next(self.cuda.glob("nvidia_cudnn_frontend-*/licenses"))
        shutil.copytree(frontend, folder / "cudnn-frontend")
        (folder / "README.txt").write_text(
            "The wheel holds code of oneDNN, cudnn-frontend, pocketfft and these\n"
            "packages of conda-forge, whose recipes name their sources.\n\n"
            + "\n".join(listed)
            + "\n"
        )

    def erase(self, directories: list[Path]) -> None:
        """Overwrites the paths of this machine that files have kept, in place."""
        paths = b"|".join(re.escape(bytes(each)) for each in directories)
        pattern = re.compile(rb"(?:%s)(?![\w.-])" % paths)

        def nowhere(match: re.Match[bytes]) -> bytes:
            return b"/nonexistent".ljust(len(match[0]), b"/")[: len(match[0])]

        for file in files_below(self.prefix):
            if self.prefix / "share/doc" not in file.parents:
                file.write_bytes(pattern.sub(nowhere, file.read_bytes()))
