# ===- cluster_pipeline_torch - PyTorch's side of the pipeline -------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""usage: cluster_pipeline_torch.py fsdp|1f1b|zbv JOB.json

One of two ranks that train a Llama with AdamW over gloo. Rank 0 writes the loss
and the end of each step as Partita's --metrics does.
"""

import itertools
import json
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import numpy as np
import torch
import transformers
from torch import distributed, nn

# The parameters of a rank, and what computes their gradients for a batch. That
# returns this rank's term of the loss.
Trainer = tuple[list[Any], Callable[[Any], float]]


def loss_of(logits: Any, tokens: Any) -> Any:
    # Shifting the labels saves a copy of the logits.
    labels = nn.functional.pad(tokens[:, 1:], (0, 1), value=-100)
    return nn.functional.cross_entropy(logits.flatten(0, 1), labels.flatten())


class Stage(nn.Module):  # type: ignore[misc]
    """Some blocks, with the embedding or the head at the ends of the model."""

    def __init__(self, model: Any, blocks: range, first: bool, last: bool):
        super().__init__()
        body = model.model
        self.embedding = body.embed_tokens if first else nn.Identity()
        self.rotary = body.rotary_emb
        self.blocks = nn.ModuleList(body.layers[i] for i in blocks)
        self.head = nn.Sequential(*([body.norm, model.lm_head] if last else []))

    def forward(self, x: Any) -> Any:
        x = self.embedding(x)
        angles = self.rotary(x, torch.arange(x.shape[1])[None])
        for block in self.blocks:
            x = block(x, position_embeddings=angles)
        return self.head(x)


def cuts_of(model: Any, stages: int) -> list[int]:
    """Returns the blocks at which stages of about equal work begin and end."""
    blocks = len(model.model.layers)
    each = sum(p.numel() for p in model.model.layers[0].parameters())
    work = blocks + model.lm_head.weight.numel() / each
    inner = (
        min(round(work * i / stages), blocks - (stages - 1 - i))
        for i in range(1, stages)
    )
    return [0, *inner, blocks]


def with_fsdp(model: Any) -> Trainer:
    from torch.distributed.fsdp import fully_shard

    mesh = distributed.init_device_mesh("cpu", (2,))
    for block in model.model.layers:
        fully_shard(block, mesh=mesh)
    fully_shard(model, mesh=mesh)

    def step(tokens: Any) -> float:
        own = tokens.chunk(2)[distributed.get_rank()]
        loss = loss_of(model(own).logits, own)
        loss.backward()
        return float(loss.item()) / 2

    return list(model.parameters()), step


def with_pipeline(model: Any, is_v: bool, micro_batches: int) -> Trainer:
    from torch.distributed import pipelining

    rank = distributed.get_rank()
    placement = [0, 1, 1, 0] if is_v else [0, 1]
    count = len(placement)
    bounds = list(itertools.pairwise(cuts_of(model, count)))
    stages = [
        pipelining.PipelineStage(
            Stage(model, range(*bounds[i]), i == 0, i == count - 1),
            i,
            count,
            torch.device("cpu"),
        )
        for i in range(count)
        if placement[i] == rank
    ]

    # A schedule's own scaling would divide a weight of two stages twice.
    def share_of_loss(logits: Any, tokens: Any) -> Any:
        return loss_of(logits, tokens) / micro_batches

    kind = pipelining.ScheduleZBVZeroBubble if is_v else pipelining.Schedule1F1B
    schedule = kind(
        stages if is_v else stages[0],
        micro_batches,
        share_of_loss,
        scale_grads=False,
    )
    embedding = model.model.embed_tokens.weight
    tied = embedding if embedding is model.lm_head.weight else None

    def step(tokens: Any) -> float:
        losses: list[Any] = []
        inputs = [tokens] if rank == 0 else []
        target = tokens if rank == placement[-1] else None
        schedule.step(
            *inputs, target=target, losses=losses, return_outputs=False
        )
        # Both ends hold a copy of a tied weight, as in Megatron.
        if tied is not None and not is_v:
            distributed.all_reduce(tied.grad)
        return sum(float(loss.item()) for loss in losses)

    modules = nn.ModuleList(stage.submod for stage in stages)
    return list(modules.parameters()), step


def load(side: str, job: dict[str, Any]) -> Trainer:
    """The weights of other ranks' stages are freed when this returns."""
    model = transformers.AutoModelForCausalLM.from_pretrained(
        job["model"], dtype="float32", use_cache=False, local_files_only=True
    ).train()
    if side == "fsdp":
        return with_fsdp(model)
    return with_pipeline(model, side == "zbv", job["micro_batches"])


def main(side: str, job: dict[str, Any]) -> None:
    torch.set_num_threads(1)
    distributed.init_process_group("gloo")
    parameters, step = load(side, job)
    optimizer = torch.optim.AdamW(
        parameters, lr=job["rate"], weight_decay=0, fused=side != "fsdp"
    )
    batches = torch.from_numpy(np.load(job["tokens"])).split(job["batch"])
    lines = []
    distributed.barrier()
    start = time.perf_counter()
    for number, tokens in enumerate(batches[: job["steps"]], 1):
        optimizer.zero_grad()
        loss = torch.tensor(step(tokens), dtype=torch.float32)
        optimizer.step()
        distributed.all_reduce(loss)
        seconds = time.perf_counter() - start
        lines.append({"step": number, "loss": loss.item(), "seconds": seconds})
    if distributed.get_rank() == 0:
        text = "".join(json.dumps(line) + "\n" for line in lines)
        Path(job["metrics"]).write_text(text)
    distributed.destroy_process_group()


if __name__ == "__main__":
    main(sys.argv[1], json.loads(Path(sys.argv[2]).read_text()))
