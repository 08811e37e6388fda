# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Runs a language model on made-up weights, to see how it treats positions.

The real weights may not be loaded. The made-up ones are overlapping views of
one random array, so a model of any size takes the memory of one matrix.
"""

import contextlib
import functools
import math
from collections.abc import Iterator
from typing import Any
from unittest import mock

import torch

from ..tracing.repeated_blocks import find_blocks

# Each weight begins at its own offset, up to this one.
_LAST_OFFSET = 4096
# The rows of a linear layer repeat after this prime, which no head size has as a factor.
_PERIOD = 251


class _ReachedHeadError(Exception):
    """Ends the run before the large matmul with the vocabulary."""

    def __init__(self, features: torch.Tensor) -> None:
        super().__init__()
        self.features = features


def _periodic_linear(layer: Any, x: torch.Tensor) -> torch.Tensor:
    """To read all rows would take as long as the export of a large model."""
    y = torch.nn.functional.linear(x, layer.weight[:_PERIOD])
    y = y[..., torch.arange(len(layer.weight)) % _PERIOD]
    return y if layer.bias is None else y + layer.bias


@contextlib.contextmanager
def one_block_of_each_kind(module: Any) -> Iterator[None]:
    """Lets the other blocks return what the last one has returned."""
    blocks = find_blocks(module)
    firsts = {kind: name for name, kind in reversed(blocks.items())}
    results: dict[object, Any] = {}

    def call(forward: Any, name: str, /, *args: Any, **more: Any) -> Any:
        owner = name.rpartition(".")[0]
        if name not in skipped or owner not in results:
            results[owner] = forward(*args, **more)
        return results[owner]

    skipped = blocks.keys() - firsts.values()
    with contextlib.ExitStack() as undo:
        for owner in {name.rpartition(".")[0] for name in blocks}:
            for key, each in module.get_submodule(owner).named_children():
                own = functools.partial(call, each.forward, f"{owner}.{key}")
                undo.enter_context(mock.patch.object(each, "forward", own))
        yield


def run_with_stand_ins(
    module: Any, inputs: dict[str, torch.Tensor]
) -> torch.Tensor:
    """Returns what the output embedding reads, or else the logits.

    The module runs in eval mode, on the same weights in every call. They need
    no gradient.
    """

    def stop(_head: object, args: tuple[torch.Tensor, ...]) -> None:
        raise _ReachedHeadError(args[0])

    head = module.get_output_embeddings()
    with contextlib.ExitStack() as undo:
        for each in module.modules():
            undo.callback(setattr, each, "training", each.training)
        module.eval()
        undo.enter_context(
            mock.patch.object(torch.nn.Linear, "forward", _periodic_linear)
        )
        if head is not None:
            undo.enter_context(head.register_forward_pre_hook(stop))
        width = module.get_input_embeddings().weight.shape[-1]
        weights = stand_ins(module, width, head)
        try:
            result = torch.func.functional_call(module, weights, (), inputs)
        except _ReachedHeadError as reached:
            return reached.features
        logits: torch.Tensor = result.logits
        return logits


def stand_ins(
    module: Any, width: int, head: Any = None
) -> dict[str, torch.Tensor]:
    """Makes up the parameters of a module whose tokens have `width` features."""
    random = torch.Generator().manual_seed(0)
    # No matmul reads these, so their rows can overlap too.
    tables = {
        weight
        for each in module.modules()
        if isinstance(each, torch.nn.Embedding) or each is head
        for weight in each.parameters(recurse=False)
    }
    layouts: dict[str, tuple[torch.Size, list[int]]] = {}
    weights = {}
    for name, weight in module.named_parameters():
        if weight.dim() < 2:
            noise = 0.1 * torch.randn(weight.shape, generator=random)
            weights[name] = noise if name.endswith("bias") else 1 + noise
            continue
        strides = [1] * weight.dim()
        strides[-2] = 1 if weight in tables else weight.shape[-1]
        layouts[name] = weight.shape, strides
    extent = max(
        sum(size * stride for size, stride in zip(*layout, strict=True))
        for layout in layouts.values()
    )
    # Small weights keep a deep model from amplifying rounding errors.
    scale = 0.5 / math.sqrt(width)
    pool = torch.randn(extent + _LAST_OFFSET, generator=random).mul_(scale)
    for name, (shape, strides) in layouts.items():
        offset = int(torch.randint(_LAST_OFFSET, (), generator=random))
        weights[name] = pool.as_strided(shape, strides, offset)
    return weights
