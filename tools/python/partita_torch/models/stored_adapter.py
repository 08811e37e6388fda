# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Handles a PEFT adapter that lies in a pretrained model's folder."""

import json
from pathlib import Path

from ..errors import InputError
from .hub import Pretrained, find_file

_CONFIG = "adapter_config.json"


def has_adapter(name: str) -> bool:
    return find_file(name, _CONFIG) is not None


def refuse_bare_adapter(name: str) -> None:
    """Raises InputError if `name` is an adapter, for want of a whole model."""
    if file := find_file(name, _CONFIG):
        base = json.loads(file.read_bytes()).get("base_model_name_or_path")
        raise InputError(
            f"'{name}' is a PEFT adapter without a whole model in safetensors; "
            f"export its base model '{base}', and continue the adapter with "
            f"partita train --lora ... --weights {file.parent}"
        )


def apply_adapter(name: str, loaded: Pretrained) -> None:
    """Gives the module, whose weights are in memory, the adapter's update."""
    # For a name on the Hub, transformers reads only the adapter and its base.
    # The repository's own weights are then usually the merged ones.
    if not Path(name).is_dir():
        loaded.notes.append(
            f"the adapter of '{name}' is not applied to the weights beside it; "
            "if they lack it, download the folder and export that"
        )
        return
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
