# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Lets LongRoPE choose its factors by the length of each sample.

transformers takes the long factors once any position of the batch lies beyond
the original context. Rows have a fixed length here, so padding would decide.
"""

import contextlib
import copy
from collections.abc import Iterator
from typing import Any

import torch


@contextlib.contextmanager
def longrope_by_sample(module: torch.nn.Module) -> Iterator[None]:
    """Gives each sample the rotary embedding that it would get alone."""
    with contextlib.ExitStack() as undo:
        for owner in list(module.modules()):
            for rotary in owner.children():
                if "longrope" in _rope_types(rotary).values():
                    _replace_forward(rotary, [module, owner], undo)
        yield


def _rope_types(rotary: Any) -> dict[str | None, str]:
    """The kind of rotary embedding for each type of layer, or for None."""
    kinds = getattr(rotary, "rope_type", {})
    return kinds if isinstance(kinds, dict) else {None: kinds}


def _original_length(rotary: Any, layer_type: str | None) -> int:
    settings = rotary.config.rope_parameters
    settings = settings[layer_type] if layer_type else settings
    return int(settings["original_max_position_embeddings"])


def _with_fixed_factors(rotary: Any, is_long: bool) -> Any:
    """Returns a copy that keeps either the short or the long factors."""
    fixed = copy.deepcopy(rotary)
    kinds = dict(_rope_types(fixed))
    for layer_type, kind in kinds.items():
        if kind == "longrope":
            last = _original_length(fixed, layer_type) if is_long else 0
            named = [layer_type] if layer_type else []
            fixed.forward(torch.zeros(1), torch.tensor([[last]]), *named)
            kinds[layer_type] = "default"
    fixed.rope_type = kinds.get(None, kinds)
    return fixed


def _replace_forward(
    rotary: Any, callers: list[torch.nn.Module], undo: contextlib.ExitStack
) -> None:
    short, long = (_with_fixed_factors(rotary, each) for each in (False, True))
    # Each caller that is running adds the lengths that its arguments tell.
    told: list[torch.Tensor | None] = []

    def enter(_caller: object, _args: object, kwargs: dict[str, Any]) -> None:
        lengths, mask = map(kwargs.get, ("sample_lengths", "attention_mask"))
        if (
            lengths is None
            and isinstance(mask, torch.Tensor)
            and mask.dim() == 2
        ):
            lengths = mask.sum(1, keepdim=True)
        told.append(lengths)

    def leave(*_: object) -> None:
        told.pop()

    def forward(
        x: torch.Tensor,
        position_ids: torch.Tensor,
        layer_type: str | None = None,
    ) -> Any:
        named = [layer_type] if layer_type else []
        arguments = x, position_ids, *named
        if _rope_types(rotary)[layer_type] != "longrope":
            return short.forward(*arguments)
        limit = _original_length(rotary, layer_type)
        lengths = next((each for each in told if each is not None), None)
        if lengths is None:
            lengths = position_ids.amax(1, keepdim=True) + 1
        elif position_ids.shape[1] <= limit:
            return short.forward(*arguments)
        is_long = (lengths > limit)[..., None]
        pairs = zip(
            long.forward(*arguments), short.forward(*arguments), strict=True
        )
        return tuple(torch.where(is_long, *pair) for pair in pairs)

    for caller in callers:
        undo.enter_context(
            caller.register_forward_pre_hook(enter, with_kwargs=True)
        )
        undo.enter_context(
            caller.register_forward_hook(leave, always_call=True)
        )
    rotary.forward = forward
    undo.callback(delattr, rotary, "forward")
