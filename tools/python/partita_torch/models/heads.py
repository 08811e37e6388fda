# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Tells a model's head, which may be new, from its pretrained backbone."""

from typing import Any

from ..errors import InputError
from .hub import Pretrained

# PEFT trains the modules with these endings in full for a text classifier.
_CLASSIFIERS = ("classifier", "score")


def require_backbone(name: str, loaded: Pretrained, keeps_head: bool) -> None:
    """Refuses a checkpoint for which transformers has made up weights.

    `keeps_head` says that the checkpoint must have the head as well.
    """
    module = loaded.module
    pretrained = module if keeps_head else module.base_model
    # Only some heads use the backbone's pooler, so the others save none. A
    # model that names no backbone is all backbone but for its head.
    optional = ("pooler",) if keeps_head else ("pooler", "head", *_CLASSIFIERS)
    required = {
        weight
        for key, weight in pretrained.named_parameters()
        if not any(part.endswith(optional) for part in key.split("."))
    }
    missing = [
        key
        for key, weight in module.named_parameters()
        if key in loaded.fresh and weight in required
    ]
    if missing:
        raise InputError(
            f"'{name}' lacks {len(missing)} weight(s) of "
            f"{type(module).__name__}, such as '{missing[0]}', or has them in "
            "another shape, so they would be random; check that its keys and "
            "its config.json belong to this architecture, or pass another "
            "--task"
        )


def head_parameters(loaded: Pretrained, task: str | None) -> list[str]:
    """The parameters that LoRA trains in full, under all their names."""
    module: Any = loaded.module
    parameters = dict(module.named_parameters(remove_duplicate=False))
    head = {parameters[name] for name in loaded.fresh if name in parameters}
    if task in ("text-classification", "token-classification"):
        for name, layer in module.named_modules():
            if name.endswith(_CLASSIFIERS):
                head.update(layer.parameters())
    return [name for name, weight in parameters.items() if weight in head]
