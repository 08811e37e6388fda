# ===- stand_ins.py - GPUs that are not there ------------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""A stand-in for nvidia-smi, which answers for the cards in $CARDS."""

import json
import os
import sys

FIELDS = "name compute_cap memory.total memory.free".split()
T4 = ["Tesla T4", "7.5", 15360, 15095]
DISPLAY_3060 = ["NVIDIA GeForce RTX 3060", "8.6", 12288, 9500]
RTX_3090 = ["NVIDIA GeForce RTX 3090", "8.6", 24576, 24250]
RTX_5090 = ["NVIDIA GeForce RTX 5090", "12.0", 32607, 32100]


def install(*cards):
    """Puts the stand-in on the path, with these cards."""
    folder = os.path.abspath("stand-ins")
    os.makedirs(folder, exist_ok=True)
    with open(f"{folder}/nvidia-smi", "w") as script:
        script.write(f'#!/bin/sh\nexec {sys.executable} -S {__file__} "$@"\n')
    os.chmod(script.name, 0o755)
    if not os.environ["PATH"].startswith(folder):
        os.environ["PATH"] = f"{folder}:{os.environ['PATH']}"
    os.environ["CARDS"] = json.dumps(cards)


def answer(words):
    cards = json.loads(os.environ["CARDS"])
    if words[0] == "topo":
        cell = "CNS" if "-p2p" in words else "PHB"
        print("\t" + "\t".join(f"GPU{i}" for i in range(len(cards))))
        for i in range(len(cards)):
            row = ("X" if i == j else cell for j in range(len(cards)))
            print(f" GPU{i}\t" + "\t".join(row))
        return
    for index, card in enumerate(cards):
        known = {
            "uuid": f"GPU-{index:04}",
            "driver_version": "580.95.05",
            "pcie.link.gen.max": 4,
            "pcie.link.width.current": 8,
            **dict(zip(FIELDS, card, strict=True)),
        }
        asked = words[0].removeprefix("--query-gpu=").split(",")
        print(", ".join(str(known[field]) for field in asked))


if __name__ == "__main__":
    answer(sys.argv[1:])
