# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Handles a PEFT adapter that lies in a pretrained model's folder."""

import json
from pathlib import Path

from ..errors import InputError
from .hub import Pretrained, find_file, stored_tensors

_CONFIG = "adapter_config.json"


def has_adapter(name: str) -> bool:
    return find_file(name, _CONFIG) is not None


def has_adapter_on_hub(name: str) -> bool:
    return not Path(name).is_dir() and has_adapter(name)


def base_of(name: str) -> str:
    """Names the weights that `from_pretrained` loads for `name`.

    In a folder these are the ones beside an adapter. On the Hub they are those
    of the adapter's base, since the repository's own may have it merged already.
    """
    if not has_adapter_on_hub(name) or not stored_tensors(name):
        return name
    base = _recorded_base(name)
    if not base or not find_file(base, "config.json"):
        raise InputError(
            f"'{name}' has a PEFT adapter, whose base model '{base}' is not "
            "found; download the repository and give its folder, without "
            f"{_CONFIG} if its weights have the adapter already"
        )
    return base


def _recorded_base(name: str) -> str | None:
    file = find_file(name, _CONFIG)
    settings = json.loads(file.read_bytes()) if file else {}
    return settings.get("base_model_name_or_path")


def refuse_bare_adapter(name: str) -> None:
    """Raises InputError if `name` is an adapter, for want of a whole model."""
    if file := find_file(name, _CONFIG):
        base = _recorded_base(name)
        raise InputError(
            f"'{name}' is a PEFT adapter without a whole model in safetensors; "
            f"export its base model '{base}', and continue the adapter with "
            f"partita train --lora ... --weights {file.parent}"
        )


def apply_adapter(name: str, loaded: Pretrained) -> None:
    """Gives the module, whose weights are in memory, the adapter's update."""
    import peft

    module = loaded.module
    table, head = module.get_input_embeddings(), module.get_output_embeddings()
    was_tied = head is not None and head.weight is table.weight
    if was_tied:
        # An adapter of one of the two must not change the other.
        head.weight = type(head.weight)(head.weight.detach().clone())
    module = peft.PeftModel.from_pretrained(module, name).merge_and_unload()
    if was_tied:
        table = module.get_input_embeddings()
        head = module.get_output_embeddings()
        module.config.tie_word_embeddings = head.weight.equal(table.weight)
        if module.config.tie_word_embeddings:
            head.weight = table.weight
    loaded.module = module.requires_grad_()
    loaded.base_change = "the export has merged the adapter that lay beside it"
    loaded.notes.append(
        f"the adapter in '{name}' is merged into the weights, since "
        "from_pretrained applies it too; to train that adapter further, move "
        "it to a folder of its own and give that to partita train --weights"
    )
