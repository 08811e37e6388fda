# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Stops a call whose module could not hold what the run will learn."""

import fnmatch
import json

import torch
from torch import nn

from ..errors import InputError
from .export import Export


def _matches(pattern: str, name: str) -> bool:
    """A pattern stands for a parameter or a module, as in `partita train`."""
    parts = pattern.strip("/").replace("/", ".").replace("[", "[[]")
    return fnmatch.fnmatchcase(f".{name}.", f"*.{parts}.*")


def _adapted(export: Export) -> list[str]:
    return [rule.partition("=")[0] for rule in export.options.lora or ()]


def _changed_parameters(export: Export) -> dict[str, torch.Tensor]:
    adapted = _adapted(export)
    frozen = ["*"] if adapted else export.options.freeze or ()
    added = [*adapted, *(export.options.unfreeze or ())]
    every = export.recipe.root.named_parameters(remove_duplicate=False)
    return {
        name: each
        for name, each in every
        if any(_matches(x, name) for x in added)
        or ("all-linear" in adapted and each.ndim > 1)
        or (
            name in export.trained
            and not any(_matches(x, name) for x in frozen)
        )
    }


def check_types(export: Export) -> None:
    """Rounding to 16 bits can undo most of a run, whose steps are smaller."""
    options = export.options
    if options.state_type == "bf16" or 0 in (options.epochs, options.steps):
        return
    for name, each in _changed_parameters(export).items():
        if each.dtype in (torch.float16, torch.bfloat16):
            export.script.refuse(
                f"'{name}' is in {str(each.dtype).removeprefix('torch.')}, which "
                "would round away part of what the run learns in float32. Call "
                'module.float() before train(), with precision="bf16" to compute '
                'in 16 bits, or pass state_type="bf16" to train 16-bit weights'
            )
            return


def check_tied_heads(export: Export) -> None:
    """An adapter on a head alone gives it other values than its table."""
    root = export.recipe.root
    patterns = _adapted(export)

    def is_table(name: str) -> bool:
        return isinstance(
            root.get_submodule(name.rpartition(".")[0]), nn.Embedding
        )

    for names in json.loads(export.model.metadata_props["partita.tied"]):
        table, head = names[0], names[-1]
        is_adapted = any(
            _matches(x, head) and not _matches(x, table) for x in patterns
        )
        # The compiler gives both one adapter if the names show the head first.
        is_shared = "emb" in head and "emb" not in table
        if is_adapted and is_table(table) != is_table(head) and not is_shared:
            raise InputError(
                f"lora= adapts '{head}' apart from '{table}', but the module ties "
                "the two, so it could not hold the result. Adapt both through "
                f"'{table}', or untie them first: "
                f"module.{head} = nn.Parameter(module.{head}.clone())"
            )
