# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Scales LongRoPE and dynamic RoPE by the length of each sample.

transformers changes their frequencies once any position of the batch lies
beyond the original context. Rows have a fixed length here, so padding would
decide.
"""

import contextlib
import copy
from collections.abc import Iterator
from typing import Any

import torch

from ..torch_internals import tree_map

_BY_LENGTH = {"longrope", "dynamic"}


@contextlib.contextmanager
def rope_scaled_by_sample(module: torch.nn.Module) -> Iterator[None]:
    """Gives each sample the rotary embedding that it would get alone."""
    with contextlib.ExitStack() as undo:
        for owner in list(module.modules()):
            for rotary in owner.children():
                if _BY_LENGTH.intersection(_rope_types(rotary).values()):
                    _replace_forward(rotary, [module, owner], undo)
        yield


def has_dynamic_rope(module: torch.nn.Module) -> bool:
    """True if the module stretches its positions to rows of any length."""
    return any("dynamic" in _rope_types(m).values() for m in module.modules())


def _rope_types(rotary: Any) -> dict[str | None, str]:
    """The kind of rotary embedding for each type of layer, or for None."""
    kinds = getattr(rotary, "rope_type", {})
    return kinds if isinstance(kinds, dict) else {None: kinds}


def _original_length(rotary: Any, layer_type: str | None) -> int:
    if _rope_types(rotary)[layer_type] == "dynamic":
        return int(rotary.original_max_seq_len)
    settings = rotary.config.rope_parameters
    settings = settings[layer_type] if layer_type else settings
    return int(settings["original_max_position_embeddings"])


def _with_fixed_factors(rotary: Any, is_long: bool) -> Any:
    """Returns a copy that keeps either the short or the long factors."""
    fixed = copy.deepcopy(rotary)
    kinds = dict(_rope_types(fixed))
    for layer_type, kind in kinds.items():
        if kind in _BY_LENGTH:
            last = _original_length(fixed, layer_type) if is_long else 0
            named = [layer_type] if layer_type else []
            fixed.forward(torch.zeros(1), torch.tensor([[last]]), *named)
            kinds[layer_type] = "default"
    fixed.rope_type = kinds.get(None, kinds)
    return fixed


def _stretched(
    fixed: Any, layer_type: str | None, lengths: torch.Tensor
) -> Any:
    """Returns a copy with dynamic RoPE's frequencies for each of `lengths`."""
    from transformers.modeling_rope_utils import ROPE_INIT_FUNCTIONS

    frequencies, _ = ROPE_INIT_FUNCTIONS["dynamic"](
        fixed.config, seq_len=lengths[..., None], layer_type=layer_type
    )
    stretched = copy.copy(fixed)
    name = f"{layer_type}_inv_freq" if layer_type else "inv_freq"
    vars(stretched)[name] = frequencies
    return stretched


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
        kind = _rope_types(rotary)[layer_type]
        if kind not in _BY_LENGTH:
            return short.forward(*arguments)
        limit = _original_length(rotary, layer_type)
        lengths = next((each for each in told if each is not None), None)
        if lengths is None:
            lengths = position_ids.amax(-1, keepdim=True) + 1
        elif position_ids.shape[-1] <= limit:
            return short.forward(*arguments)
        is_long = (lengths > limit)[..., None]
        scaled = long
        if kind == "dynamic":
            scaled = _stretched(short, layer_type, lengths)
        return tree_map(
            lambda *pair: torch.where(is_long, *pair),
            scaled.forward(*arguments),
            short.forward(*arguments),
        )

    for caller in callers:
        undo.enter_context(
            caller.register_forward_pre_hook(enter, with_kwargs=True)
        )
        undo.enter_context(
            caller.register_forward_hook(leave, always_call=True)
        )
    rotary.forward = forward
    undo.callback(delattr, rotary, "forward")
