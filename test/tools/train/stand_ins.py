# ===- stand_ins.py - GPUs that are not there ------------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Stand-ins for nvidia-smi, which answers for $CARDS, and for the driver."""

import json
import os
import subprocess
import sys

FIELDS = "name compute_cap memory.total memory.free".split()
T4 = ["Tesla T4", "7.5", 15360, 15095]
DISPLAY_3060 = ["NVIDIA GeForce RTX 3060", "8.6", 12288, 9500]
RTX_3090 = ["NVIDIA GeForce RTX 3090", "8.6", 24576, 24250]
A100 = ["NVIDIA A100-SXM4-40GB", "8.0", 40960, 40400]
V100 = ["Tesla V100-SXM2-32GB", "7.0", 32768, 32500]
RTX_5090 = ["NVIDIA GeForce RTX 5090", "12.0", 32607, 32100]


def uuid(card, mig=0):
    return f"{card:04}{mig:04}-0000-0000-0000-000000000000"


def install(*cards, **fields):
    """Puts the stand-in on the path. All cards get the further `fields`."""
    folder = os.path.abspath("stand-ins")
    os.makedirs(folder, exist_ok=True)
    with open(f"{folder}/nvidia-smi", "w") as script:
        script.write(f'#!/bin/sh\nexec {sys.executable} -S {__file__} "$@"\n')
    os.chmod(script.name, 0o755)
    # An empty file hides the driver of a host that has one.
    open(f"{folder}/libcuda.so.1", "w").close()
    for name in "PATH", "LD_LIBRARY_PATH":
        old = os.environ.get(name, "")
        if not old.startswith(folder):
            os.environ[name] = f"{folder}:{old}".rstrip(":")
    os.environ["CARDS"] = json.dumps([cards, fields])


def install_driver(headers, version, *devices):
    """Adds the driver to `install`. driver.c describes a device's figures."""
    source = os.path.join(os.path.dirname(__file__), "driver.c")
    library = ["-shared", "-fPIC", "-o", "stand-ins/libcuda.so.1"]
    subprocess.run(["cc", f"-I{headers}", source, *library], check=True)
    os.environ["DRIVER_VERSION"] = str(version)
    for index, device in enumerate([*devices, []]):
        os.environ[f"DEVICE_{index}"] = " ".join(map(str, device))


def install_mig(headers):
    """Installs an A100 whose driver shows a process both of its MIG devices."""
    install(A100, mig=["3g.20gb"] * 2)
    half = [80, 19968, 42, 1410, 1215, 2560, f"{A100[0]} MIG 3g.20gb"]
    install_driver(headers, 13000, [0, 1, *half], [0, 2, *half])


def answer(words):
    cards, fields = json.loads(os.environ["CARDS"])
    if words[0] == "topo":
        cell = "CNS" if "-p2p" in words else "PHB"
        if "nvlinks" in fields:
            cell = "OK" if "-p2p" in words else f"NV{fields['nvlinks']}"
        print("\t" + "\t".join(f"GPU{i}" for i in range(len(cards))))
        for i in range(len(cards)):
            row = ("X" if i == j else cell for j in range(len(cards)))
            print(f" GPU{i}\t" + "\t".join(row))
        return
    for index, card in enumerate(cards):
        if words[0] == "-L":
            print(f"GPU {index}: {card[0]} (UUID: GPU-{uuid(index)})")
            for mig, profile in enumerate(fields.get("mig", [])):
                name = f"MIG-{uuid(index, mig + 1)}"
                print(f"  MIG {profile:11} Device  {mig}: (UUID: {name})")
            continue
        is_idle = "HAS_CONTEXT" not in os.environ
        known = {
            "uuid": f"GPU-{uuid(index)}",
            "driver_version": fields.get("driver", "580.95.05"),
            "compute_mode": fields.get("mode", "Default"),
            "pcie.link.gen.max": 4,
            "pcie.link.width.current": fields.get("idle", 8) if is_idle else 8,
            "pcie.link.width.max": 16,
            **dict(zip(FIELDS, card, strict=True)),
        }
        asked = words[0].removeprefix("--query-gpu=").split(",")
        print(", ".join(str(known[field]) for field in asked))


if __name__ == "__main__":
    answer(sys.argv[1:])
