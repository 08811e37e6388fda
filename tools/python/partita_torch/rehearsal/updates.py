# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Rehearses the optimizers and their schedules on a small stand-in for each group.

Its gradients are data, so that the rounding of a model's own cannot excuse an error.
"""

import dataclasses
from pathlib import Path
from typing import Any

import onnx
import onnx_ir as ir
import safetensors.torch
import torch

from ..errors import RehearsalError
from ..training.optimization import STATE, TABLE, Optimization
from ..training.optimizers import Group, known_class_of
from .outcome import SkippedError, Tensors, norm
from .program import NotFiniteError, Program

_MOST_STEPS = 100
# PyTorch's Muon computes in bf16.
_TOLERANCE, _OF_MUON = 1e-3, 0.05


def _corner(tensor: torch.Tensor) -> torch.Tensor:
    box = tuple(slice(9 if i == 0 else 3) for i in range(tensor.dim()))
    return torch.atleast_1d(tensor.detach()[box].real).float().cpu().clone()


def _stand_in(group: Group) -> Group:
    """Has a corner of one parameter and of its state, under a new optimizer."""
    real = max(group.parameters.values(), key=torch.Tensor.numel)
    small = _corner(real).nan_to_num(0, 0, 0).contiguous()
    optimizer = known_class_of(group.optimizer)([small])
    for key, value in group.optimizer.state.get(real, {}).items():
        if key == "step":
            optimizer.state[small][key] = torch.tensor(float(value))
        elif torch.is_tensor(value):
            optimizer.state[small][key] = _corner(value)
    return dataclasses.replace(
        group, optimizer=optimizer, parameters={f"w{group.number}": small}
    )


def _model(weights: Tensors) -> ir.Model:
    """The gradient of each weight is the input `of_NAME`."""
    make, real = onnx.helper, onnx.TensorProto.FLOAT
    nodes, inputs = [], []
    for name, each in weights.items():
        inputs.append(
            make.make_tensor_value_info(f"of_{name}", real, [1, *each.shape])
        )
        nodes += [
            make.make_node("Mul", [f"of_{name}", name], [f"terms_{name}"]),
            make.make_node(
                "ReduceSum", [f"terms_{name}"], [f"sum_{name}"], keepdims=0
            ),
        ]
    nodes.append(make.make_node("Sum", [f"sum_{x}" for x in weights], ["loss"]))
    stored = [
        onnx.numpy_helper.from_array(x.numpy(), n) for n, x in weights.items()
    ]
    loss = make.make_tensor_value_info("loss", real, [])
    graph = make.make_graph(nodes, "updates", inputs, [loss], stored)
    return ir.serde.deserialize_model(
        make.make_model(
            graph, opset_imports=[make.make_opsetid("", 18)], ir_version=10
        )
    )


def _step_eagerly(
    optimization: Optimization, groups: list[Group], batches: list[Tensors]
) -> None:
    plain: dict[str, Any] = {
        "foreach": False,
        "fused": False,
        "capturable": False,
    }
    pending = list(enumerate(batches))

    def step_until(done: int) -> None:
        while pending and pending[0][0] < done:
            _, batch = pending.pop(0)
            for group in groups:
                for name, each in group.parameters.items():
                    each.grad = batch[f"of_{name}"][0].clone()
                group.optimizer.step()

    with optimization.running_ahead() as changes:
        for done in changes:
            step_until(done)
            if not pending:
                return
            for group in groups:
                own = group.optimizer.param_groups[0]
                own |= group.settings | plain | {"params": own["params"]}
                own["lr"] = float(own["lr"])
    step_until(len(batches))


def compare_updates(optimization: Optimization, last: int, folder: Path) -> str:
    """The run ends after step `last`. Its table lies beside the empty `folder`."""
    groups = list(map(_stand_in, optimization.groups))
    start = {
        n: x.clone() for each in groups for n, x in each.parameters.items()
    }
    draws = torch.Generator().manual_seed(0)
    batches = [
        {
            f"of_{n}": torch.randn(1, *x.shape, generator=draws) / 64
            for n, x in start.items()
        }
        for _ in range(max(1, min(last, _MOST_STEPS)))
    ]
    flags = ["--loss=output:loss", "--find-weights=by-storage"]
    columns = optimization.table.columns()
    flags += [f"--group={x.rule(f'w{x.number}', columns)}" for x in groups]
    inputs = [f"--schedule-table=../{TABLE}"]
    if state := {k: x for each in groups for k, x in each.state().items()}:
        safetensors.torch.save_file(state, folder / STATE)
        inputs.append(f"--optimizer-state={STATE}")
    try:
        found = Program(_model(start), flags, folder).train(batches, inputs)
    except NotFiniteError as failure:
        raise SkippedError(str(failure)) from None
    _step_eagerly(optimization, groups, batches)

    for group, real in zip(groups, optimization.groups, strict=True):
        ((name, right),) = group.parameters.items()
        error, moved = norm(found[name] - right), norm(right - start[name])
        share = _OF_MUON if group.flags["optimizer"] == "muon" else _TOLERANCE
        if not error <= share * moved + 2e-7 * len(batches) * norm(right):
            raise RehearsalError(
                f"in the rehearsal, {len(batches)} compiled steps of "
                f"{type(real.optimizer).__name__} differ from PyTorch's in the group "
                f"of '{next(iter(real.parameters))}': by {error:.3g}, where it moves by "
                f"{moved:.3g}. A scheduler must give the same values each time that a "
                "copy of it runs. Nothing has been changed. Pass rehearse=False to "
                "train all the same."
            )
    return f"{len(batches)} updates of {len(groups)} group(s): they agree with PyTorch"
