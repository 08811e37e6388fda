# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""A halo costs its own bytes, and the borders that it mends are verified."""

import re
from pathlib import Path

import pytest
import torch
from harness import run
from one_step import Scored, expect_step, export_scored, schedule
from torch import nn
from torch.nn import functional

full = pytest.mark.full


def layers(dims, width):
    """Every kind of window that has a halo, forward and backward."""
    conv, up, largest, mean = (
        getattr(nn, f"{name}{dims}d")
        for name in ("Conv", "ConvTranspose", "MaxPool", "AvgPool")
    )
    return nn.Sequential(
        conv(2, width, 3, padding=1),
        nn.Tanh(),
        conv(width, width, 3, padding=2, dilation=2, groups=2, bias=False),
        largest(3, 1, 1),
        conv(width, width, 3, stride=2, padding=1),
        nn.Tanh(),
        up(width, width, 4, stride=2, padding=1),
        mean(3, 1, 1, count_include_pad=False),
        conv(width, 2, 2),
    )


def problem(batch, width, *sizes):
    net, x = layers(len(sizes), width), torch.randn(batch, 2, *sizes)
    return Scored(net, functional.mse_loss), x, torch.randn_like(net(x))


ROWS = "--grid 2:domain"
TILES = "--grid a=2,b=2 --split *conv*=domain.h:a,domain.w:b"
CASES = {
    "rows": ((2, 16, 64, 6), ROWS),
    "uneven": ((3, 4, 131), "--grid 3:domain"),
    "tiles": ((1, 16, 64, 66), TILES),
    "volume": ((1, 16, 98, 4, 6), "--grid 3:domain"),
    "micro_batches": ((3, 16, 64, 6), f"{ROWS} --micro-batch 2 --zero 3"),
    "recomputed": ((2, 16, 64, 6), f"{ROWS} --recompute * --overlap off"),
    "stages": ((4, 4, 64, 6), f"{ROWS} --pipeline 2 --offload activations"),
}


@pytest.mark.parametrize(
    "name, target",
    [
        pytest.param(name, target, marks=[] if is_default else full)
        for name in CASES
        for target in ("cpu", "cuda")
        for is_default in [(name, target) in [("rows", "cpu"), ("uneven", "cuda")]]
    ],
)
def test_step(name, target):
    shape, plan = CASES[name]
    # On this machine every exchange is worth hiding, so shards are mended.
    Path("slow.yaml").write_text(
        "{groups: [{nodes: 4, kind: slow, flops: 100 G, bandwidth: 1 GB/s, "
        "memory: 4 GB}], links: {between: ethernet-1}}"
    )
    flags = *plan.split(), "--target", target, "--machine", "slow.yaml"
    expect_step(*problem(*shape), *flags)
    assert '"nn.insert_slice"' in schedule(shape[0], *flags)


def test_a_shard_moves_no_more_than_one_device():
    net = nn.Sequential(
        nn.Conv2d(32, 32, 3, padding=1),
        nn.ReLU(),
        nn.Conv2d(32, 32, 3, padding=1),
    )
    x = torch.empty(1, 32, 2048, 2048)
    export_scored(Scored(net, functional.mse_loss), x, x, dynamic_batch=False)

    def large_launches(ranks):
        """Returns the launches that write a whole shard, and the arena."""
        flags = "--target cuda --precision bf16 --grid".split()
        text = schedule(1, *flags, f"{ranks}:domain")
        # The class in the middle has both halos.
        step = re.findall(r"func @step.*?return", text, re.S)[ranks > 1]
        launches = re.findall(r'launch "(\S+)".*-> memref<1x(\S+)>', step)
        large = []
        for kernel, shape in launches:
            *sizes, element = shape.split("x")
            elements = torch.Size(map(int, sizes)).numel()
            if kernel != "nn.insert_slice" and elements >= x.numel() / ranks:
                large.append((kernel, element))
        arenas = map(int, re.findall(r"arena_bytes = (\d+)", text))
        return sorted(large), max(arenas)

    (one, whole), (four, part) = large_launches(1), large_launches(4)
    assert ("nn.conv", "bf16") in one and four == one
    assert part < 1.03 * whole / 4


def test_a_norm_after_a_join_stays_sharded():
    class Block(nn.Module):
        def __init__(self):
            super().__init__()
            self.first = nn.Conv2d(3, 64, 3, padding=1)
            self.time, self.norm = nn.Linear(3, 64), nn.GroupNorm(8, 64)
            self.last = nn.Conv2d(64, 3, 3, padding=1)

        def forward(self, x):
            shift = self.time(x.new_ones(1, 3))[:, :, None, None]
            return self.last(functional.silu(self.norm(self.first(x) + shift)))

    x = torch.empty(1, 3, 2048, 2048)
    module = Scored(Block(), functional.mse_loss)
    export_scored(module, x, x, dynamic_batch=False)
    text = schedule(1, "--target", "cuda", "--ranks", 8)
    assert "halo_exchange" in text and "all_to_all" not in text


def shifted(line, name, index, by):
    """Changes one number of a list attribute."""
    found = re.search(rf"\b{name} = array<i64: ([^>]*)>", line)
    numbers = [int(each) for each in found[1].split(", ")]
    numbers[index] += by
    text = ", ".join(map(str, numbers))
    return line[: found.start(1)] + text + line[found.end(1) :]


def mutants(line):
    """Yields wrong forms of a line that mends a border of dimension 2."""
    if "starts = " in line:
        yield shifted(line, "starts", 2, 1)
        yield shifted(line, "starts", 2, -1)
    if '"nn.insert_slice"' in line:
        yield ""
    if re.search(r'launch "nn.(conv|\w+_pool)', line):
        yield shifted(line, "pads", 0, 1)


def test_wrong_borders_are_rejected():
    net = nn.Sequential(
        nn.Conv1d(2, 2, 5, padding=2),
        nn.MaxPool1d(3, 1, 1),
        nn.Conv1d(2, 2, 3, stride=2, padding=1),
    )
    x = torch.ones(1, 2, 96)
    module = Scored(net, functional.mse_loss)
    export_scored(module, x, x[..., :48], dynamic_batch=False)
    text = schedule(1, "--grid", "3:domain")
    run("partita compile right.mlir --emit certificate -o right.json")
    step = re.findall(r"func @step.*?return", text, re.S)[1]
    kernels = set()
    for line in step.splitlines():
        for wrong in mutants(line):
            changed = text.replace(step, step.replace(line, wrong, 1))
            Path("wrong.mlir").write_text(changed)
            command = "partita compile wrong.mlir --emit certificate -o a.json"
            said = run(command, status=1)
            assert "contract of the schedule phase" in said
            kernels.add(re.search(r'launch "\w+\.(\w+)"', line)[1])
    assert kernels == {
        *("conv", "conv_input_grad", "conv_filter_grad", "max_pool"),
        *("max_pool_grad", "unpack", "slice", "insert_slice"),
    }
