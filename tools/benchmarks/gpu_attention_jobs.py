# ===- gpu_attention_jobs - a small Llama on padded and packed rows --------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Writes two exports of one Llama, their data, and PyTorch's gradients.

    gpu_attention_jobs.py FOLDER

Both jobs hold the same samples, and PyTorch computes them one by one, without
any mask.
"""

from __future__ import annotations

import sys
from pathlib import Path

import numpy as np
import torch
import transformers
from torch.nn import functional

sys.path.append(str(Path(__file__).resolve().parents[1] / "python"))
from partita_torch import export
from partita_torch.packed_model import packed

LENGTH, WORDS, IGNORED = 128, 64, -100
# The lengths of the samples in each packed row.
ROWS = ((128,), (70, 37, 9), (50, 50, 20, 5))

Row = dict[str, torch.Tensor]


def row_of(samples: list[torch.Tensor], before: int = 0) -> Row:
    """Returns the arrays of both jobs, with `before` pad tokens in front."""

    def joined(parts: list[torch.Tensor], padding: int) -> torch.Tensor:
        tokens = torch.cat(parts)
        behind = LENGTH - before - len(tokens)
        return functional.pad(tokens, (before, behind), value=padding)

    first = torch.tensor([IGNORED])
    return {
        "input_ids": joined(samples, 0),
        "labels": joined([torch.cat([first, x[1:]]) for x in samples], IGNORED),
        "attention_mask": joined([torch.ones_like(x) for x in samples], 0),
        "position_ids": joined([torch.arange(len(x)) for x in samples], 0),
        "sample_lengths": joined(
            [torch.full_like(x, len(x)) for x in samples], 1
        ),
    }


def write_job(
    module: torch.nn.Module, rows: list[Row], inputs: list[str], path: Path
) -> None:
    arrays = {name: torch.stack([r[name] for r in rows]) for name in rows[0]}
    data = path.with_suffix(".data")
    data.mkdir()
    for name in (*inputs, "labels"):
        np.save(data / f"{name}.npy", arrays[name].numpy())
    example = {name: arrays[name] for name in inputs}
    export(module, example, path.with_suffix(".onnx"), dynamic_batch=False)


def main(folder: Path) -> None:
    torch.manual_seed(0)
    config = transformers.AutoConfig.for_model(
        "llama",
        vocab_size=WORDS,
        hidden_size=32,
        intermediate_size=32,
        num_hidden_layers=1,
        num_attention_heads=2,
        num_key_value_heads=1,
        head_dim=64,
        initializer_range=0.2,
        use_cache=False,
    )
    module = transformers.AutoModelForCausalLM.from_config(config).eval()
    rows = [[torch.randint(1, WORDS, (n,)) for n in row] for row in ROWS]
    samples = [sample for row in rows for sample in row]
    logits = torch.cat([module(x[None]).logits[0, :-1] for x in samples])
    loss = functional.cross_entropy(logits, torch.cat([x[1:] for x in samples]))
    names, parameters = zip(*module.named_parameters(), strict=True)
    gradients = [g.numpy() for g in torch.autograd.grad(loss, parameters)]
    np.savez(
        folder / "gradients.npz", **dict(zip(names, gradients, strict=True))
    )

    # Every third sample is padded in front, which no length expresses.
    padded = [
        row_of([x], LENGTH - len(x) if i % 3 == 1 else 0)
        for i, x in enumerate(samples)
    ]
    write_job(
        module, padded, ["input_ids", "attention_mask"], folder / "padded"
    )
    with packed(module, len(rows), LENGTH) as inputs:
        write_job(module, [*map(row_of, rows)], [*inputs], folder / "packed")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
