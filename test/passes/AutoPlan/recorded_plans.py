# ===- recorded_plans.py - The search keeps its quality --------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Compares the search with plans that release e1053f0 has chosen.

usage: recorded_plans.py [--record PARTITA] [CASE...]   (in an empty directory)

Today's compiler simulates both plans, so a corrected price favours neither.
"""

import argparse
import gzip
import json
from pathlib import Path

from pipeline_search import INPUTS, WIRE, machine, run, simulate, small

RECORD = Path(__file__).parent / "Inputs/recorded_plans.json.gz"
TOLERANCE = 1.02


def device(flops, memory="1 GB", more="nodes: 1"):
    return (
        f"{{{more}, kind: g{flops}, flops: {flops} G, "
        f"bandwidth: {flops} GB/s, memory: {memory}}}"
    )


def model(name, batch):
    return f"{INPUTS}/models/{name}.onnx --batch {batch} --optimizer adam"


# A case has a function that writes its model, its groups, and its network.
CASES = {
    "mlp_ethernet": (
        lambda: model("mlp", 256),
        "{nodes: 4, kind: cpu-core}",
        "ethernet-1",
    ),
    "lenet_unequal": (
        lambda: model("lenet5", 64),
        f"{device(5, more='devices: 2')}, {device(2)}, {device(0.05)}",
        "ethernet-10",
    ),
    "unet_few_samples": (
        lambda: model("unet_tiny", 2),
        device(1, more="devices: 4"),
        "ethernet-10",
    ),
    "resnet_nodes": (
        lambda: model("resnet_tiny", 32),
        device(2, more="nodes: 2, devices: 2"),
        "ethernet-1",
    ),
    "llama_one_card": (
        lambda: small(2, 16),
        "{kind: rtx-4090, memory: 1 GB}",
        "ethernet-1",
    ),
    "llama_zero": (
        lambda: small(2, 16),
        "{devices: 4, kind: rtx-4090, memory: 450 MB}",
        "ethernet-1",
    ),
    "llama_pipeline": (
        lambda: f"{small(4, 16)} {WIRE}",
        "{nodes: 3, kind: rtx-4090, memory: 900 MB}",
        "ethernet-1",
    ),
    "llama_unequal": (
        lambda: f"{small(4, 32)} {WIRE}",
        "{nodes: 1, kind: rtx-3090}, {nodes: 2, kind: rtx-4090}",
        "ethernet-25",
    ),
    "llama_lora": (
        lambda: f"{small(4, 16)} --lora all-linear=8 --frozen-type nf4",
        "{kind: rtx-4090, memory: 400 MB}, {kind: rtx-3090, memory: 250 MB}",
        "ethernet-1",
    ),
    "llama_nvlink": (
        lambda: small(2, 64),
        "{nodes: 2, devices: 4, kind: a100-80}",
        "infiniband-100",
    ),
}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--record", metavar="PARTITA")
    parser.add_argument("cases", nargs="*", default=list(CASES))
    arguments = parser.parse_args()
    plans = json.loads(gzip.decompress(RECORD.read_bytes())) if RECORD.exists() else {}
    slower = []
    for name in arguments.cases:
        write_model, groups, network = CASES[name]
        options = f"{write_model()} {machine(groups, network)}"
        if arguments.record:
            text = run(f"{arguments.record} compile {options} --emit plan-file")
            plans[name] = json.loads(text.stdout)
            RECORD.write_bytes(gzip.compress(json.dumps(plans).encode(), mtime=0))
            continue
        Path("plan.json").write_text(json.dumps(plans[name]))
        recorded, found = simulate(f"{options} --plan plan.json"), simulate(options)
        assert recorded and found, (name, recorded, found)
        print(f"{name}: {found / recorded:.3f} times the recorded step")
        if found > TOLERANCE * recorded:
            slower.append(name)
    assert not slower, slower


if __name__ == "__main__":
    main()
