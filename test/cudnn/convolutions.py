# ===- convolutions.py - the real cuDNN judges our convolutions -----------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""The real cuDNN has a good engine for each tile of real convolutions.

usage: convolutions.py [--installed] SM...

It asks the cuDNN that PyTorch installs and, without --installed, the one that
this build links. It needs no GPU, and checks no computed number.
"""

import importlib.util
import itertools
import json
import mmap
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

from grouped import environment
from judge import environment_for, linked_cudnn, properties_of

PRECISIONS = "fp32", "tf32", "bf16", "fp16"
MOST_STAGED, MOST_WORKSPACE = 256 << 20, 512 << 20


class Layer(NamedTuple):
    batch: int
    inputs: int
    outputs: int
    cells: tuple[int, ...]
    kernel: int = 3
    stride: int = 1
    dilation: int = 1
    groups: int = 1
    # A shard lacks this much of the padding at its first row.
    shard: int = 0

    def words(self):
        axes = len(self.cells)
        pad = self.dilation * (self.kernel - 1) // 2
        windows = self.kernel, self.stride, self.dilation
        return [
            self.inputs + self.outputs >= 32,
            *(self.batch, self.inputs, self.outputs, self.groups, axes),
            *self.cells,
            *(each for each in windows for _ in range(axes)),
            *(pad - self.shard, *[pad] * (2 * axes - 1)),
        ]


LAYERS = {
    "stem": Layer(32, 3, 64, (224, 224), kernel=7, stride=2),
    "residual": Layer(32, 256, 256, (14, 14)),
    "pointwise": Layer(32, 1024, 256, (14, 14), kernel=1),
    "dilated": Layer(4, 256, 256, (65, 65), dilation=12),
    "depthwise": Layer(32, 96, 96, (56, 56), kernel=7, groups=96),
    "audio": Layer(8, 512, 512, (3001,), stride=2),
    "border": Layer(1, 64, 64, (3, 4096), shard=1),
    "shard": Layer(1, 32, 32, (161, 320, 320), shard=1),
    "first of a volume": Layer(1, 1, 16, (256, 256, 256)),
    "depthwise volumes": Layer(2, 32, 32, (128, 128, 128), groups=32),
    "top of a U-Net": Layer(2, 32, 32, (128, 128, 128)),
    "bottom of a U-Net": Layer(2, 128, 256, (16, 16, 16)),
    "two volumes of 2^30": Layer(2, 64, 32, (256, 256, 256)),
    "a volume of 2^32": Layer(1, 32, 32, (512, 512, 512)),
}


def compare_errata():
    """Each engine that the installed PyTorch avoids is on our list."""
    torch = Path(importlib.util.find_spec("torch").origin).parent
    rules, end = [], 0
    with open(torch / "lib/libtorch_cuda.so", "rb") as file:
        data = mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ)
    while (at := data.find(b'"rule_id"', end)) >= 0:
        begin, end = data.rfind(b"\0", 0, at) + 1, data.find(b"\0", at)
        rules += json.loads(data[begin:end])["rules"]
    assert rules, "PyTorch keeps its errata in another form"
    listed = subprocess.check_output(["conv-judge", "errata"], text=True)
    ours = [tuple(map(int, line.split())) for line in listed.splitlines()]
    for rule in rules:
        kind = ["ConvFwd", "ConvBwdData", "ConvBwdFilter"].index(
            rule["operation"]
        )
        assert any(
            each[:2] == (kind, rule["engine"])
            and each[2] <= rule["cudnn_version_start"]
            and each[3] >= rule["cudnn_version_end"] % 2**64
            for each in ours
        ), f"add {rule} to CudnnErrata.h"


def check_beside_another_cudnn():
    """A program's run path names only the main library, as preloading does."""
    env = environment()
    driver, own, _ = env["LD_LIBRARY_PATH"].split(":", 2)
    mixed = {
        "LD_LIBRARY_PATH": f"{driver}:{linked_cudnn()}",
        "LD_PRELOAD": f"{own}/libcudnn.so.9",
    }
    cases = [("residual", kind, 2, 0) for kind in range(3)]
    assert ask(89, cases, env | mixed) == ask(89, cases, env)


def ask(capability, cases, env):
    return subprocess.check_output(
        ["conv-judge", str(capability), properties_of(capability)],
        input="\n".join(
            " ".join(str(int(each)) for each in form + LAYERS[name].words())
            for name, *form in cases
        ),
        env=env,
        text=True,
    ).splitlines()


def check(capability, env, excused=()):
    # Turing has no bf16, which Partita refuses there.
    precisions = range(4) if capability >= 80 else (0, 1, 3)
    cases = list(itertools.product(LAYERS, range(3), precisions, (0, 1)))
    answers, faults = ask(capability, cases, env), []
    for (name, kind, precision, wide), answer in zip(
        cases, answers, strict=True
    ):
        tiles, loops, plain, staged, workspace, *engines = map(
            int, answer.split()
        )
        layer, precision = LAYERS[name], PRECISIONS[precision]
        # Without tensor cores, no other engine is deterministic for this one.
        may_be_slow = (name, kind) == ("dilated", 1) and "32" in precision
        wants_cores = "16" in precision and layer.inputs % 8 == 0
        if (capability, name, kind) in excused:
            wants_cores, may_be_slow = False, name.startswith("depthwise")
        if (
            loops
            or (precision == "fp32" and plain < tiles)
            or (wants_cores and layer.groups == 1 and plain)
            or (0 in engines and not may_be_slow)
            or (kind == 1 and len(layer.cells) == 3 and 23 in engines)
            or staged > MOST_STAGED
            or workspace > MOST_WORKSPACE
        ):
            faults.append(f"{name}, pass {kind}, {precision}, {wide}: {answer}")
    assert not faults, f"sm_{capability}:\n" + "\n".join(faults)
    print(f"sm_{capability}: {len(cases)} convolutions have their engines")


if __name__ == "__main__":
    compare_errata()
    check_beside_another_cudnn()
    for capability in map(int, filter(str.isdigit, sys.argv[1:])):
        check(capability, environment())
        # cuDNN 9.19 lists no engine on tensor cores for these gradients, and
        # only engine 0 for some tiles of the second.
        excused = (90, "dilated", 2), (100, "depthwise volumes", 1)
        if "--installed" not in sys.argv:
            check(capability, environment_for(linked_cudnn()), excused)
