# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Records under which keys checkpoints hold the parameters of a module.

With this, a program takes another checkpoint of the same architecture for
--weights, and --lora knows the projections of stacked experts by their names.
"""

import json
from typing import Any

import torch
from transformers.core_model_loading import revert_weight_conversion

from ..exporting.libraries.dense_experts import unmarked_stacks
from .expert_keys import keys_of_experts
from .pretrained import without_weights


def describe_keys(module: Any) -> str:
    """Returns the JSON that runtime/io/CheckpointKeys.h reads."""
    empty = without_weights(type(module), module.config)
    renamed: dict[str, list[str]] = {}
    # A loaded module is saved as its own checkpoint was, and a new one as is
    # usual today.
    for each in empty, module:
        for name, key in _renamed_keys(each).items():
            if key not in renamed.setdefault(name, []):
                renamed[name].append(key)
    has_head = module.base_model is not module
    return json.dumps(
        {
            "backbone_prefix": f"{module.base_model_prefix}." * has_head,
            "renamed": renamed,
            "stacked": keys_of_experts(empty),
            "transposed_for_peft": unmarked_stacks(module),
        }
    )


def _renamed_keys(module: Any) -> dict[str, str]:
    """Finds the tensors that saving passes on unchanged under another key."""
    state = {
        name: torch.empty_like(value, device="meta")
        for name, value in module.state_dict().items()
    }
    names = {value: name for name, value in state.items()}
    try:
        saved = revert_weight_conversion(module, state)
    except NotImplementedError:
        # The conversions of some quantised formats cannot be reversed.
        return {}
    return {
        names[value]: key
        for key, value in saved.items()
        if names.get(value, key) != key
    }
