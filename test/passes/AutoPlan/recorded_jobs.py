# ===- recorded_jobs - the jobs whose plans are on record -----------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Each job writes its files to the current folder, and returns its options."""

import functools
import shutil
import sys
from pathlib import Path

from pipeline_search import INPUTS, WIRE, llama, machine, run

ROOT = INPUTS.parents[1]
sys.path.insert(0, str(ROOT / "tools/benchmarks"))
from regret_draws import draw  # noqa: E402
from simulated_jobs import LANGUAGE, TRAINING, Simulator  # noqa: E402

# These are blocks, width, heads, key-value heads, MLP width and vocabulary.
SIZES = {
    "0.5b": (24, 896, 14, 2, 4864, "151936 --tied"),
    "1b": (16, 2048, 32, 8, 8192, "128256 --tied"),
    "3b": (28, 3072, 24, 8, 8192, "128256 --tied"),
    "8b": (32, 4096, 32, 8, 14336, 128256),
    "8b-cut": (4, 4096, 32, 8, 14336, 32000),
    "14b": (48, 5120, 40, 8, 13824, 152064),
    "70b": (80, 8192, 64, 8, 28672, 128256),
    "405b": (126, 16384, 128, 8, 53248, 128256),
}
LORA = "--lora q_proj=8 --lora v_proj=8"
QLORA = f"{LORA} --frozen-type nf4"
FAST = "--attention fast"
SMALL_STATE = "--state-type bf16"


def on_cluster(size, tokens, batch, cluster, flags=""):
    def write():
        sizes = (
            "--blocks {} --width {} --heads {} --kv-heads {} --mlp {} "
            "--vocabulary {}".format(*SIZES[size])
        )
        model = llama("model", f"{sizes} --sequence {tokens}", batch)
        return f"{model} {machine(*cluster)} {flags}"

    return write


def cards(*groups, network="ethernet-1"):
    # The plans on record fill exactly this much of a card.
    sized = (x if " memory:" in x else f"{x}, memory: 24 GB" for x in groups)
    return ", ".join(f"{{{each}}}" for each in sized), network


def desktop(host):
    return cards(f"kind: rtx-4090, host_memory: {host} GB")


def hall(gpus):
    group = f"{{nodes: {gpus // 8}, devices: 8, kind: h100, memory: 80 GB}}"
    return group, "{kind: infiniband-400, sharing: device}", "nvlink-4"


def drawn(seed):
    job = draw(seed, 64).job
    Simulator(job, Path("partita"), Path())
    return (
        f"model.onnx --machine machine.yaml --batch {job.batch} "
        f"--precision {job.precision} {LANGUAGE} {TRAINING}"
    )


def example(script, options):
    def write():
        shutil.copytree(ROOT / "examples", ".", dirs_exist_ok=True)
        run(f"{sys.executable} {script}")
        return options

    return write


CARD = cards("kind: rtx-4090")
SITES = cards(
    "nodes: 4, kind: rtx-4090, host_memory: 64 GB",
    network="{bandwidth: 100 Mbit/s, latency: 20 ms}",
)
JOBS = {
    **{f"draw_{seed}": functools.partial(drawn, seed) for seed in range(60)},
    "readme_convnet": example(
        "convnet.py", "convnet.onnx --batch 256 --machine two-hosts.yaml"
    ),
    "readme_llama": example("llama.py", "--config llama.yaml --batch 64"),
    **{
        f"qlora_in_{gb}_gb": on_cluster(
            "8b",
            4096,
            4,
            cards(f"kind: rtx-4090, memory: {gb} GB"),
            "--lora all-linear=16 --frozen-type nf4",
        )
        for gb in (10, 12, 20, 32)
    },
    "long_row": on_cluster("8b-cut", 32768, 1, desktop(64), FAST),
    "long_row_slow_slot": on_cluster(
        "8b-cut",
        32768,
        1,
        cards(
            "kind: rtx-4080, memory: 16.3 GB, host_memory: 64 GB, "
            "host_link: pcie-3 x4"
        ),
        f"{FAST} {SMALL_STATE}",
    ),
    "lora_8b_one_card": on_cluster(
        "8b", 2048, 8, CARD, f"{LORA} --frozen-type bf16"
    ),
    "qlora_70b_three_hosts": on_cluster(
        "70b", 2048, 32, cards("nodes: 3, kind: rtx-4090"), QLORA
    ),
    "full_3b_gigabit": on_cluster(
        "3b", 2048, 64, cards("nodes: 4, kind: rtx-4090"), WIRE
    ),
    "full_8b_ten_gigabit": on_cluster(
        "8b",
        2048,
        64,
        cards("nodes: 4, devices: 2, kind: rtx-4090", network="ethernet-10"),
        WIRE,
    ),
    "full_3b_unequal": on_cluster(
        "3b",
        2048,
        64,
        cards("nodes: 2, kind: rtx-4090", "nodes: 2, kind: rtx-3090"),
        WIRE,
    ),
    "full_70b_64_h100": on_cluster("70b", 4096, 256, hall(64)),
    "full_half_b": on_cluster("0.5b", 1024, 512, CARD),
    "long_8b_eight_h100": on_cluster("8b", 131072, 1, hall(8)),
    "host_full_3b": on_cluster("3b", 2048, 64, desktop(64)),
    "host_full_14b": on_cluster("14b", 1024, 512, desktop(192), SMALL_STATE),
    "host_qlora_70b": on_cluster("70b", 2048, 32, desktop(64), QLORA),
    "host_long_8b": on_cluster(
        "8b", 131072, 1, desktop(128), f"{QLORA} {FAST}"
    ),
    "host_8b_two_desktops": on_cluster(
        "8b",
        2048,
        64,
        cards(*(f"kind: rtx-{n}, host_memory: 64 GB" for n in (4090, 3090))),
        f"{WIRE} {SMALL_STATE}",
    ),
    "sites_1b_gossip": on_cluster(
        "1b", 2048, 64, SITES, f"{WIRE} --sync gossip --mix-every 50"
    ),
    "sites_1b_diloco": on_cluster(
        "1b", 2048, 64, SITES, "--sync diloco --mix-every 50 --mix-bits 4"
    ),
    "large_70b": on_cluster("70b", 8192, 512, hall(1024), FAST),
    "large_70b_few_rows": on_cluster("70b", 8192, 256, hall(1024), FAST),
    "large_row": on_cluster("8b", 262144, 1, hall(32), FAST),
    "large_405b": on_cluster("405b", 8192, 2048, hall(8192), FAST),
}
