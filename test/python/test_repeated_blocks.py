# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""An export that traces one block of each kind has the graph of a whole trace."""

import re

import onnx
import pytest
import torch
from harness import run
from partita_torch import export
from torch import nn


class Block(nn.Module):
    def __init__(self, index, work):
        super().__init__()
        self.index, self.work = index, work
        self.first, self.second = nn.Linear(4, 4), nn.Linear(4, 4)
        flag = torch.tensor(work is reads and index < 2, device="cpu")
        self.register_buffer("flag", flag)

    def forward(self, x, shared):
        return x + self.second(self.work(self, self.first(x), shared))


class Stack(nn.Module):
    def __init__(self, work, depth):
        super().__init__()
        self.stem = nn.Parameter(torch.ones(4))
        self.blocks = nn.ModuleList(Block(i, work) for i in range(depth))

    def forward(self, x):
        x = x * self.stem
        shared = {"count": 0, "total": x * 2}
        for block in self.blocks:
            x = block(x, shared)
        return x + shared["total"]


def reads(block, y, _):
    return y.sin() if block.flag else y.cos()


def keeps(block, y, shared):
    if block.index == 3:
        shared["total"] = y
    return y


def counts(block, y, shared):
    shared["count"] += 1
    return y * (shared["count"] > 2)


def writes(block, y, shared):
    shared["total"].add_(y)
    return y


# Each has what a block does, and how many of six blocks have to be traced.
WORKS = {
    "equal": (lambda block, y, _: y.tanh(), 1),
    "alternating": (lambda b, y, _: y.tanh() if b.index % 2 else y.relu(), 2),
    "one_unlike": (lambda block, y, _: y * (2 if block.index == 4 else 3), 2),
    "scaled": (lambda block, y, _: y / (block.index + 1), 6),
    "buffer": (reads, 2),
    "counting": (counts, 2),
    "keeping": (keeps, 6),
    "writing": (writes, 6),
}


def formula_of(path):
    """Returns what the outputs compute, and the modules of all Gemm nodes."""
    graph = onnx.load(path).graph
    formulas, modules = {}, []
    for node in graph.node:
        operands = tuple(formulas.get(x, x) for x in node.input)
        settings = re.sub(r'\n\s+name: "\w+"', "", str(node.attribute))
        for i, name in enumerate(node.output):
            formulas[name] = hash((node.op_type, operands, settings, i))
        notes = {x.key: x.value for x in node.metadata_props}
        if node.op_type == "Gemm":
            modules.append(notes["pkg.torch.onnx.name_scopes"].split("'")[-4])
    return [formulas[x.name] for x in graph.output], modules


@pytest.fixture
def export_stack(monkeypatch):
    """Exports a Stack, and returns how many of its blocks PyTorch has translated."""
    translate, counts = torch.onnx.export, []

    def counting(program, **options):
        targets = [node.target for node in program.graph.nodes]
        counts.append(targets.count(torch.ops.aten.linear.default) // 2)
        return translate(program, **options)

    def export_stack(work, depth, path, repeats):
        with torch.device("meta"):
            module = Stack(work, depth)
        export(module, torch.zeros(2, 4), path, repeat_blocks=repeats)
        return counts[-1]

    monkeypatch.setattr(torch.onnx, "export", counting)
    return export_stack


@pytest.mark.parametrize("kind", WORKS)
def test_only_blocks_with_the_same_calls_are_copies(kind, export_stack):
    work, traced = WORKS[kind]
    assert export_stack(work, 6, "whole.onnx", repeats=False) == 6
    assert export_stack(work, 6, "copied.onnx", repeats=True) == traced
    assert formula_of("copied.onnx") == formula_of("whole.onnx")


def test_a_deep_model_is_one_trace_with_all_its_layers(export_stack):
    assert export_stack(WORKS["equal"][0], 50, "model.onnx", repeats=True) == 1
    said = run("partita plan model.onnx --batch 2 --loss mse --csv")
    layers = re.findall(r"(?m)^blocks\.(\d+)\.second\b", said)
    assert [*dict.fromkeys(layers)] == [str(i) for i in range(50)]
