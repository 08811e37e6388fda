# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Compiles emitted sources fast: -O0, a precompiled header, and ccache.

A precompiled header names its own folder and its includes, and ccache hashes it.
So it lies in the user's cache beside a copy of the includes, and all clones with
the same headers share it and the programs that were compiled with it.
"""

import fcntl
import functools
import hashlib
import os
import shutil
import subprocess
import time
from pathlib import Path

OWN_HEADERS = "kernels.h program.h redistribution.h tables.h"
STANDARD_HEADERS = (
    "cmath cstdint initializer_list memory optional utility vector"
)
KEPT_SECONDS = 14 * 86400
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
# Clang compiles twice as fast as GCC.
CLANG = shutil.which("clang++-22")


def run(command, limit=300, env=None, **options):
    result = subprocess.run(
        command,
        capture_output=True,
        text=True,
        timeout=limit,
        env=env,
        **options,
    )
    if result.returncode:
        text = (result.stderr or result.stdout).strip()
        raise RuntimeError(f"{' '.join(command)[:300]}\n{text[:2000]}")
    return result


def digest_of_header(compiler, includes, text):
    """Identifies all that a precompiled header and its users depend on."""
    flags = [f"-I{folder}" for folder in includes]
    rule = run([*compiler, *flags, "-xc++", "-M", "-"], input=text).stdout
    system = [shutil.which(compiler[0])]
    system += [word for word in rule.split() if word.startswith("/usr/")]
    times = [os.path.getmtime(name) for name in system if os.path.exists(name)]
    digest = hashlib.sha256(repr((compiler, text, times)).encode())
    for folder in includes:
        for path in sorted(filter(Path.is_file, folder.rglob("*"))):
            digest.update(bytes(path.relative_to(folder)) + path.read_bytes())
    return digest.hexdigest()[:16]


def precompile(compiler, includes, text):
    """Returns the flags that find the copied includes, and use the header."""
    headers = CACHE / "partita/test-headers"
    folder = headers / digest_of_header(compiler, includes, text)
    copies = [folder / f"include{i}" for i in range(len(includes))]
    flags = [f"-I{copy}" for copy in copies]
    header = folder / "all.h"
    result = f"{header}.pch" if CLANG else f"{header}.gch"
    headers.mkdir(parents=True, exist_ok=True)
    with open(headers / "lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not os.path.exists(result):
            for old in filter(Path.is_dir, headers.iterdir()):
                if old.stat().st_mtime < time.time() - KEPT_SECONDS:
                    shutil.rmtree(old)
            for original, copy in zip(includes, copies, strict=True):
                shutil.copytree(original, copy, dirs_exist_ok=True)
            header.write_text(text)
            draft = f"{result}.new"
            run([*compiler, *flags, "-xc++-header", str(header), "-o", draft])
            os.rename(draft, result)
        os.utime(folder)
    use = ["-include-pch", result] if CLANG else ["-include", str(header)]
    return flags, use


class Toolchain:
    """Builds programs for the runtime that a link file describes."""

    def __init__(self, link_file, source="train.cpp", may_fail=True):
        self.source, self.link = source, []
        self.is_library = "Library" in Path(link_file).name
        includes, flags = [], ["-fPIC"] * self.is_library
        for line in Path(link_file).read_text().splitlines():
            kind, _, text = line.partition(" ")
            path = os.path.abspath(Path(link_file).parent / text)
            if kind == "include":
                includes.append(Path(path))
            # The library has GCC's OpenMP.
            elif kind == "compile" and not (CLANG and text == "-fopenmp"):
                flags.append(text)
            elif kind in ("library", "link"):
                self.link.append(path if kind == "library" else text)
        compiler = [CLANG or "g++", "-std=c++17", "-O0", "-w", "-fopenmp-simd"]
        if CLANG:
            flags += ["-Xclang", "-fno-pch-timestamp"]
            flags += ["-fpch-instantiate-templates"]
            # Cleaning up after exceptions is 30 % of the compile time.
            flags += [] if may_fail else ["-fignore-exceptions"]
        else:
            flags += ["-fpch-preprocess"]
        # The runtimes of a sanitizer are those of the compiler that used it.
        is_sanitized = any("-fsanitize" in flag for flag in self.link)
        self.linker = compiler[0] if is_sanitized else "g++"
        if not is_sanitized and shutil.which("ld.gold"):
            self.link.append("-fuse-ld=gold")
        names = OWN_HEADERS.split() + ["cuda.h"] * source.endswith(".cu")
        text = "".join(f'#include "partita/{name}"\n' for name in names)
        text += "".join(f"#include <{x}>\n" for x in STANDARD_HEADERS.split())
        search, self.include = precompile(compiler + flags, includes, text)
        launcher = ["ccache"] if shutil.which("ccache") else []
        self.compiler = launcher + compiler + flags + search

    def build(self, folder, program):
        entries = Path(folder).glob(f"entry-*{Path(self.source).suffix}")
        objects = []
        for source in (self.source, *sorted(each.name for each in entries)):
            objects.append(os.path.abspath(f"{program}{len(objects) or ''}.o"))
            # Inside the folder, the command is the same wherever the source lies.
            words = ["-x", "c++", "-c", source, "-o", objects[-1]]
            run(self.compiler + self.include + words, cwd=folder)
        if self.is_library:
            exports = Path(folder, "library.map")
            objects += ["-shared", f"-Wl,--version-script={exports}"]
        run([self.linker, *objects, "-o", program, *self.link])


@functools.cache
def toolchain_for(target, may_fail=True, kind="Runtime"):
    """Returns that of the tested build for "cpu", or for emulated "cuda".

    With the `kind` "Library", it builds shared objects.
    """
    release = Path(__file__).resolve().parents[2] / "build/release"
    lib = Path(os.environ.get("PARTITA_TEST_BUILD", release), "lib")
    if target == "cuda":
        return Toolchain(
            lib / f"PartitaEmulated{kind}.link", "train.cu", may_fail
        )
    return Toolchain(lib / f"Partita{kind}Cpu.link", "train.cpp", may_fail)
