# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Identifies weights and graphs by their contents."""

import hashlib
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import onnx_ir as ir
import torch


def digest_of(parts: Iterable[Any]) -> str:
    digest = hashlib.sha256()
    for part in parts:
        if isinstance(part, torch.Tensor):
            part = (
                part.detach()
                .cpu()
                .contiguous()
                .view(-1)
                .view(torch.uint8)
                .numpy()
            )
        digest.update(part.encode() if isinstance(part, str) else part)
    return digest.hexdigest()


def digest_of_weights(module: torch.nn.Module) -> str:
    return digest_of(filter(torch.is_tensor, module.state_dict().values()))


def digest_of_graph(model: Path, module: torch.nn.Module) -> str:
    """Identifies what an export computes, whatever weights the module has."""
    graph = ir.load(model).graph
    state = module.state_dict()
    parts: list[Any] = [str(each.shape) for each in graph.inputs]
    for node in graph.all_nodes():
        parts += [
            node.op_type,
            str([each and each.name for each in node.inputs]),
        ]
        parts += (
            each.value.tobytes()
            if each.type == ir.AttributeType.TENSOR
            else str(each)
            for each in node.attributes.values()
        )
    parts += (
        each.const_value.tobytes()
        for name, each in graph.initializers.items()
        if name not in state and each.const_value is not None
    )
    return digest_of(parts)
