# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Takes a large model from its folder to a linked CUDA program in little memory.

usage: large_model.py WORKDIR [llama|experts]

The weights are holes in sparse files. `partita` must be on the path, and
partita_torch importable.
"""

import contextlib
import json
import math
import os
import re
import subprocess
import sys
import time
from pathlib import Path

import safetensors
import torch
import transformers

SHARDS = 4
# The configuration, the machine, more flags, and the bytes a process may take.
MODELS = {
    # Llama 3 8B on one card.
    "llama": (
        transformers.LlamaConfig(
            vocab_size=128256,
            hidden_size=4096,
            intermediate_size=14336,
            num_hidden_layers=32,
            num_attention_heads=32,
            num_key_value_heads=8,
            max_position_embeddings=8192,
            architectures=["LlamaForCausalLM"],
            dtype="bfloat16",
        ),
        "groups: [{devices: 1, kind: rtx-4090}]",
        "",
        4e9,
    ),
    # Qwen3-30B-A3B on two. Its experts are stored stacked, since the export
    # would fill the holes as it stacks them.
    "experts": (
        transformers.Qwen3MoeConfig(
            vocab_size=151936,
            hidden_size=2048,
            moe_intermediate_size=768,
            num_hidden_layers=48,
            num_attention_heads=32,
            num_key_value_heads=4,
            head_dim=128,
            num_experts=128,
            num_experts_per_tok=8,
            norm_topk_prob=True,
            architectures=["Qwen3MoeForCausalLM"],
            dtype="bfloat16",
        ),
        "groups: [{devices: 2, kind: rtx-4090}]\nlinks: {inside: pcie-4}",
        "--frozen-type nf4 --balancing-loss 0.001 --micro-batch 1",
        # This is a tenth of the checkpoint. Most of it goes to nvcc's parser.
        6e9,
    ),
}


def write_sparse(config, folder, auto=transformers.AutoModelForCausalLM):
    config.save_pretrained(folder)
    with torch.device("meta"):
        model = auto.from_config(config)
    state = model.state_dict()
    files = {}
    for shard in range(SHARDS):
        name = f"model-{shard + 1:05}-of-{SHARDS:05}.safetensors"
        header, end = {}, 0
        for key in list(state)[shard::SHARDS]:
            files[key] = name
            header[key] = {
                "dtype": "BF16",
                "shape": list(state[key].shape),
                "data_offsets": [end, end := end + 2 * state[key].numel()],
            }
        text = json.dumps(header).encode()
        text += b" " * (-len(text) % 8)
        with open(folder / name, "wb") as file:
            file.write(len(text).to_bytes(8, "little") + text)
            file.truncate(8 + len(text) + end)
    index = json.dumps({"metadata": {}, "weight_map": files})
    (folder / "model.safetensors.index.json").write_text(index)


def anonymous_bytes(pid):
    """The most that a process or one of its descendants has now."""
    sizes = [0]
    with contextlib.suppress(OSError):
        status = Path(f"/proc/{pid}/status").read_text()
        sizes += [
            1024 * int(x) for x in re.findall(r"RssAnon:\s*(\d+)", status)
        ]
        for children in Path(f"/proc/{pid}/task").glob("*/children"):
            sizes += map(anonymous_bytes, children.read_text().split())
    return max(sizes)


def run_within(limit, *command):
    peak = 0
    with subprocess.Popen(command) as process:
        while process.poll() is None:
            peak = max(peak, anonymous_bytes(process.pid))
            time.sleep(0.1)
    print(f"{' '.join(command)}: {peak / 1e9:.2f} GB", flush=True)
    assert process.returncode == 0 and 0 < peak < limit


def adapter_bytes(path):
    """The random start values of LoRA, which no checkpoint has."""
    with safetensors.safe_open(path, "pt") as file:
        return sum(
            4 * math.prod(file.get_slice(name).get_shape())
            for name in file.keys()  # noqa: SIM118
            if name.endswith(".lora_A")
        )


def main():
    Path(sys.argv[1], "hub").mkdir(parents=True)
    os.chdir(sys.argv[1])
    config, machine, flags, limit = MODELS[
        sys.argv[2] if sys.argv[2:] else "llama"
    ]
    write_sparse(config, Path("hub"))
    export = "-m partita_torch export hub --sequence-length 2048 --pack-samples"
    run_within(limit, sys.executable, *export.split(), "-o", "model.onnx")
    Path("card.yaml").write_text(machine)
    run_within(
        limit,
        *"partita compile model.onnx --target cuda --machine card.yaml".split(),
        *"--batch 8 --lora all-linear=8 --precision bf16".split(),
        *"--optimizer adamw --clip-norm 1 -o train".split(),
        *flags.split(),
    )
    assert b"libcublasLt" in Path("train").read_bytes()
    written = sum(each.lstat().st_blocks * 512 for each in Path().rglob("*"))
    adapters = adapter_bytes("train.src/weights.safetensors")
    print(
        f"{written / 1e6:.0f} MB on disk, {adapters / 1e6:.0f} MB of it adapters"
    )
    # A copy of a single layer of either model would take more, even in NF4.
    assert written - adapters < 100e6


if __name__ == "__main__":
    main()
