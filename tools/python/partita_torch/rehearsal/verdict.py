# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Puts the differences that a rehearsal has found into words."""

from collections.abc import Callable

import onnx_ir as ir

from .outcome import STEPS, Key, Outcome, Tensors, sizes_of


def describe_differences(
    errors: dict[Key, float],
    found: Outcome,
    right: Outcome,
    start: Tensors,
    model: ir.Model,
    locate: Callable[[int], str],
) -> list[str]:
    """Names the earliest differences, since the others follow from them.

    `locate` names the first layer that differs for a loss, by the loss's index.
    """
    sizes = sizes_of(right, start)
    read = (x.name for node in model.graph for x in node.inputs if x)
    order = {name: i for i, name in enumerate(read)}
    # The backward pass reaches the last layer first.
    keys = sorted(errors, key=lambda key: order.get(key.name, -1), reverse=True)
    losses = sorted(int(key.name) for key in keys if key.kind == "loss")
    gradients = [key for key in keys if key.kind == "gradient"]
    changes = [key for key in keys if key.kind == "change"]
    moments = [key for key in keys if key.kind.startswith("optimizer")]
    written = [key for key in changes[::-1] if key.name not in right.gradients]

    def of_loss(i: int) -> list[str]:
        name = f"of step {i + 1}" if i < STEPS else "in eval mode"
        return [
            f"- the loss {name} is {found.losses[i]:.6g}, and in PyTorch "
            f"{right.losses[i]:.6g}",
            locate(i),
        ]

    def of_tensor(key: Key, verb: str) -> list[str]:
        layer = key.name.rpartition(".")[0] or key.name
        return [
            f"- the {key.kind} of '{key.name}' is off by {errors[key]:.3g}, and "
            f"in PyTorch has the norm {sizes.get(key, 0):.3g}",
            f"The first layer {verb} is '{layer}'.",
        ]

    if 0 in losses:
        return of_loss(0)
    if gradients:
        return of_tensor(gradients[0], "that differs in the backward pass")
    others = [*written, *moments, *changes]
    lines = of_tensor(others[0], "that differs") if others else []
    # The first update precedes the second loss, and is its likelier cause.
    if right.moments and changes and not written:
        return lines
    if losses and (losses[0] < STEPS or not others):
        return lines[: bool(written)] + of_loss(losses[0])
    return lines
