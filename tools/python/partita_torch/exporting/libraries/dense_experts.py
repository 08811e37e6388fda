# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Routes the tokens of layers that run every expert on every token.

Such a layer, as Llama 4 has it, scales an expert's input by the router's score,
which is zero unless the expert is chosen.
"""

import contextlib
import functools
from collections.abc import Iterator
from typing import Any
from unittest import mock

import torch
from torch.func import functional_call

from .stand_ins import stand_ins


def _candidates(module: torch.nn.Module) -> Iterator[tuple[str, Any]]:
    for name, layer in module.named_modules():
        parts = dict(layer.named_children())
        if (
            parts.keys() == {"router", "experts", "shared_expert"}
            and isinstance(layer.router, torch.nn.Linear)
            and hasattr(layer.router, "top_k")
            and not hasattr(layer.experts, "is_transposed")
            and {weight.dim() for weight in layer.experts.parameters()} == {3}
        ):
            yield name, layer


def _routed_forward(
    layer: Any, hidden_states: torch.Tensor
) -> tuple[torch.Tensor, torch.Tensor]:
    x, count = hidden_states.flatten(0, -2), layer.router.top_k
    _, logits = layer.router(x)
    scores, chosen = logits.topk(count)
    rows = x[:, None] * scores.sigmoid()[..., None]
    # The experts take each row as a batch of its own, with its own matrices.
    chosen = chosen.flatten()
    weights = {name: w[chosen] for name, w in layer.experts.named_parameters()}
    y = functional_call(layer.experts, weights, (rows.flatten(0, 1),))
    return layer.shared_expert(x) + y.view(rows.shape).sum(1), logits


def _routing(layer: Any) -> contextlib.AbstractContextManager[object]:
    forward = functools.partial(_routed_forward, layer)
    return mock.patch.object(layer, "forward", forward)


def _is_equivalent(layer: Any) -> bool:
    width = layer.router.in_features
    weights = stand_ins(layer, width)
    x = torch.randn(1, 2, width, generator=torch.Generator().manual_seed(0))
    with contextlib.suppress(Exception), torch.no_grad():
        expected = functional_call(layer, weights, (x,))
        with _routing(layer):
            found = functional_call(layer, weights, (x,))
        torch.testing.assert_close(found, expected, rtol=1e-3, atol=1e-5)
        return True
    return False


def _dense_layers(module: torch.nn.Module) -> dict[str, Any]:
    layers = dict(_candidates(module))
    examples = {type(layer): layer for layer in layers.values()}
    kinds = {kind for kind, layer in examples.items() if _is_equivalent(layer)}
    return {name: each for name, each in layers.items() if type(each) in kinds}


@contextlib.contextmanager
def routed_experts(module: torch.nn.Module) -> Iterator[None]:
    """Has each token gather its matrices, as `static_experts` does."""
    with contextlib.ExitStack() as undo:
        for layer in _dense_layers(module).values():
            undo.enter_context(_routing(layer))
        yield


def unmarked_stacks(module: torch.nn.Module) -> list[str]:
    """The stacks of [in, out] matrices whose layers do not tell PEFT so."""
    return [
        key
        for name, layer in _dense_layers(module).items()
        if next(layer.experts.parameters()).shape[1] == layer.router.in_features
        for key, _ in layer.experts.named_parameters(f"{name}.experts")
    ]
