# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Checks the example inputs of a module, and names what it returns."""

import inspect
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import torch

from ..errors import InputError


def example_arguments(
    module: torch.nn.Module, inputs: Any, dynamic_batch: bool
) -> tuple[tuple[torch.Tensor, ...], dict[str, torch.Tensor]]:
    """Checks `inputs` and makes like ones the arguments of `forward`."""
    sizes = set()

    def copy(name: object, value: object) -> torch.Tensor:
        if not isinstance(value, torch.Tensor) or not any(value.shape[:1]):
            raise InputError(
                f"input {name!r} is not a tensor with a batch dimension; give "
                "other arguments a default value in forward()"
            )
        sizes.add(len(value))
        # torch.export takes a dimension of size 1 for a constant.
        repeats = 2 if dynamic_batch and len(value) == 1 else 1
        # The tracer reads no values, so a large sample takes no memory.
        shape = repeats * len(value), *value.shape[1:]
        return value.new_empty(shape, device="cpu" if value.is_meta else None)

    args: tuple[torch.Tensor, ...] = ()
    kwargs = {}
    if isinstance(inputs, Mapping):
        kwargs = {name: copy(name, value) for name, value in inputs.items()}
    else:
        args = tuple(copy(*each) for each in enumerate(example_tensors(inputs)))
    if len(sizes) != 1:
        raise InputError(
            f"the inputs have the batch sizes {sorted(sizes)}, expected one; "
            "register a tensor that all samples share as a buffer"
        )
    try:
        inspect.signature(module.forward).bind(*args, **kwargs)
    except TypeError as error:
        raise InputError(f"the inputs do not fit forward(): {error}") from None
    return args, kwargs


def example_tensors(inputs: Any) -> list[torch.Tensor]:
    if isinstance(inputs, Mapping):
        return list(inputs.values())
    return list(inputs) if isinstance(inputs, Sequence) else [inputs]


def named_outputs(
    result: object, names: Sequence[str] | None
) -> dict[str, torch.Tensor]:
    """Names the tensors to export among what `forward` returned."""
    if isinstance(result, Mapping):
        found = {k: v for k, v in result.items() if torch.is_tensor(v)}
        names = names or (["logits"] if "logits" in found else list(found))
        if not names or not set(names) <= set(found):
            raise InputError(
                f"output_names is {names}, but forward() returns {list(found)}"
            )
        return {name: found[name] for name in names}
    tensors = list(_tensors(result))
    numbered = [f"output_{i}" for i in range(len(tensors))]
    names = names or (numbered if len(tensors) > 1 else ["logits"])
    if len(names) != len(tensors) or len(set(names)) != len(names):
        raise InputError(
            f"output_names is {names}, but forward() returns {len(tensors)} "
            "tensors; return a tensor, or a tuple or dict of tensors, and "
            "give each a name of its own"
        )
    return dict(zip(names, tensors, strict=True))


def _tensors(result: object) -> Iterator[torch.Tensor]:
    if isinstance(result, torch.Tensor):
        yield result
    elif isinstance(result, tuple | list):
        for each in result:
            yield from _tensors(each)
