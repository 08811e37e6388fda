# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""usage: toolkits.py NVCC CASE...

The compiler runs in an installation whose link file names NVIDIA's wheels, and
these have empty libraries.
"""

import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path
from unittest import mock

import runs

NVCC = sys.argv[1]
MIXTRAL = Path(__file__).parents[2] / "Inputs/exports/mixtral.onnx"
SITE = Path("site").resolve()
FOLDERS = {"cublas": "cu13", "cudnn": "cudnn", "nccl": "nccl"}
CUDA = ["--target", "cuda", "--arch", "sm_80"]


def write(path, text=""):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def install(cudnn):
    """Installs the compiler beside the wheels, with this minor cuDNN."""
    if not Path("bin").exists():
        os.mkdir("bin")
        os.link(Path(shutil.which("partita")).resolve(), "bin/partita")
        os.environ["PATH"] = f"{Path('bin').resolve()}:{os.environ['PATH']}"
    shutil.rmtree(SITE, ignore_errors=True)
    lines = []
    for name, major in ("cublas", 13), ("cudnn", 9), ("nccl", 2):
        folder = SITE / "nvidia" / FOLDERS[name] / "lib"
        write(folder / f"lib{name}.so.{major}")
        os.utime(folder / f"lib{name}.so.{major}", (0, 0))
        lines += [f"search {folder}", f"find lib{name}.so.{major}"]
    write(Path("lib/PartitaRuntimeCuda.link"), "\n".join(lines))
    parts = {"MAJOR": 9, "MINOR": cudnn, "PATCHLEVEL": 1}
    write(
        SITE / "nvidia/cudnn/include/cudnn_version.h",
        "".join(f"#define CUDNN_{x} {n}\n" for x, n in parts.items()),
    )
    for name in "cudnn", "nccl":
        write(SITE / f"nvidia_{name}_cu13-1.dist-info/RECORD")
    os.environ["CUDACXX"] = "false"


def partita(*words, code=1, **variables):
    with mock.patch.dict(os.environ, variables):
        done = subprocess.run(
            ["partita", *words], capture_output=True, text=True
        )
    assert done.returncode == code, done.stderr
    return done.stdout + done.stderr


def build(*flags, model="net.onnx", **options):
    return partita("compile", model, *CUDA, "-o", "program", *flags, **options)


def plans_for_the_linked_cudnn():
    write(
        Path("card.yaml"),
        "groups: [{devices: 2, kind: a100-80}]\nlinks: {inside: pcie-4}",
    )
    job = "--batch 256 --loss causal_lm --precision bf16 --machine card.yaml"

    def step(said):
        return re.search(r"^planned .*", said, re.M)[0]

    def built(*flags):
        return build(*job.split(), "--ranks", "2", *flags, model=MIXTRAL)

    install(cudnn=28)
    new = built()
    install(cudnn=26)
    old = built()
    note = "cuDNN without grouped matmuls"
    assert note in old and note not in new and step(old) != step(new), old + new
    assert step(built("--cudnn", "9.28")) == step(new)
    assert "a version such as 9.28" in build("--cudnn", "nine", code=2)


def cache_knows_the_libraries():
    def key(**variables):
        with mock.patch.dict(os.environ, variables):
            said = runs.train(*CUDA, code=1)
        return re.search(r"compiling program (\w+)", said)[1]

    install(cudnn=26)
    keys = [key()]
    write(Path("share/partita/commit"), "0123456789ab\n")
    assert "(commit 0123456789ab)" in partita("--version", code=0)
    assert key() == keys[0]
    write(Path("other/libcudnn.so.9.28.0"))
    keys.append(key(PARTITA_LIBRARY_PATH=str(Path("other").resolve())))
    for library in SITE.glob("nvidia/*/lib/*"):
        write(library, "upgraded in place")
        keys.append(key())
    assert len(set(keys)) == 5, keys


def conflicts_are_named():
    install(cudnn=20)
    assert "overwrite" not in build()
    write(SITE / "nvidia_nccl_cu12-2.27.5.dist-info/RECORD")
    assert (
        "nvidia-nccl-cu12 and nvidia-nccl-cu13 overwrite each other" in build()
    )
    part = Path("system/libcudnn_engines_tensor_ir.so.9").resolve()
    write(part)
    system = {"LD_LIBRARY_PATH": str(part.parent)}
    assert f"would load '{part}'" in build(**system)
    write(SITE / "nvidia/cudnn/lib" / part.name)
    assert "would load" not in build(**system)


def real_nvcc_on(header=""):
    """Returns an nvcc that preprocesses and parses a source of one line."""
    write(Path("small.cu"), header)
    return runs.write_script(
        "nvcc",
        '[ "$3" = -ccbin ] && cd "${0%/*}" || exit 1; '
        f'{shlex.quote(NVCC)} -ccbin "$4" -cuda small.cu && echo took "$4"; exit 1',
    )


def older_compiler_is_found():
    install(cudnn=28)
    real = os.environ["NVCC_CCBIN"]
    too_new = f'exec {real} -U__GNUC__ -D__GNUC__=99 "$@"'
    for name in "g++", "g++-30":
        runs.write_script(f"bin/{name}", too_new)
    older = runs.write_script("bin/g++-29", f'exec {real} "$@"')
    tools = {"CUDACXX": real_nvcc_on(), "CXX": "g++", "CUDAHOSTCXX": ""}
    assert f"took {older}" in build(**tools)
    said = build(**tools | {"CUDAHOSTCXX": "g++-30"})
    assert re.search(r"install g\+\+ (\d+) \(the package g\+\+-\1 or", said), (
        said
    )
    for name in "g++", "g++-30", "g++-29":
        os.remove(f"bin/{name}")


def new_glibc_is_named():
    install(cudnn=28)
    # Whichever way this toolkit declares the function, one of the two clashes.
    clash = 'extern "C" double rsqrt(double) noexcept({});\n'
    nvcc = real_nvcc_on(clash.format("true") + clash.format("false"))
    said = build(CUDACXX=nvcc, CXX="g++")
    assert "glibc; name the nvcc of CUDA 13.2" in said, said


runs.main(globals(), sys.argv[2:])
