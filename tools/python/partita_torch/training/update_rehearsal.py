# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Rehearses the optimizers and their schedules, for a model of any size.

Some of the script's own parameters shrink to a corner of themselves, and get
random gradients. Its own optimizers then step them for longer than a model could,
and no rounding of a model can excuse an error.
"""

import collections
import contextlib
import json
from collections.abc import Iterator
from pathlib import Path

import onnx
import onnx_ir as ir
import torch

from ..digests import digest_of
from ..errors import RehearsalError
from ..rehearsal.loop import Updates
from ..rehearsal.outcome import SkippedError, Tensors, norm
from ..rehearsal.passes import Pass
from ..rehearsal.procedure import rehearse
from ..rehearsal.program import NotFiniteError, Program
from .export import Export
from .optimization import TABLE, Optimization
from .rehearsals import OVERRIDE, updates_of

_MOST_STEPS = 100
_TOLERANCE = 1e-3


def _corner(tensor: torch.Tensor) -> torch.Tensor:
    box = tuple(slice(9 if i == 0 else 3) for i in range(tensor.dim()))
    small = tensor.detach()[box].real.float().nan_to_num(0, 0, 0)
    return small.clone(memory_format=torch.contiguous_format)


def _names_of_trained(export: Export) -> dict[torch.Tensor, list[str]]:
    """Returns all names of each parameter that a program of the graph trains.

    This is looked up anew, so that it has what the translation may have missed.
    """
    root, initializers = export.recipe.root, export.model.graph.initializers
    frozen = set(json.loads(export.model.metadata_props["partita.frozen"]))
    names: dict[torch.Tensor, list[str]] = {}
    for name, each in root.named_parameters(remove_duplicate=False):
        names.setdefault(each, []).append(name)
    return {
        each: own
        for each, own in names.items()
        if frozen.isdisjoint(own)
        and any(x in initializers and initializers[x].uses() for x in own)
    }


def check_groups(export: Export, objects: Optimization) -> None:
    """A tensor in no group would get the defaults of the first optimizer."""
    counts = collections.Counter(
        n for x in objects.groups for n in x.parameters
    )
    for names in _names_of_trained(export).values():
        if (count := sum(counts[name] for name in names)) != 1:
            raise RuntimeError(
                f"'{names[0]}' is in {count} groups of the optimizer, expected "
                "one; this is a fault of Partita, please report it"
            )


def _choose(export: Export, updates: Updates) -> Tensors:
    """Returns the first parameter of each group, and one of each kind in it."""
    names = _names_of_trained(export)
    chosen = []
    for optimizer in updates.optimizers:
        for group in optimizer.param_groups:
            members = [each for each in group["params"] if each in names]
            kinds = {
                (
                    len(names[each]) > 1,
                    min(each.dim(), 2),
                    float(optimizer.state.get(each, {}).get("step", 0)),
                ): each
                for each in members
            }
            chosen += [*members[:1], *kinds.values()]
    return {names[each][0]: each for each in chosen}


@contextlib.contextmanager
def _shrunk(weights: Tensors, updates: Updates) -> Iterator[None]:
    """Meanwhile no other parameter has a gradient, so that none is stepped."""
    before = [(x, x.data, x.grad) for x in updates.parameters()]
    small = set(weights.values())
    try:
        for each, data, _ in before:
            each.grad = None
            each.data = _corner(data) if each in small else data
        with updates.on_copies(lambda x, y: _corner(y) if x in small else y):
            yield
    finally:
        for each, data, gradient in before:
            each.grad = None
            each.data, each.grad = data, gradient


def _model(weights: Tensors) -> ir.Model:
    """The gradient of the weight at place N is the input `of_N`."""
    make, real = onnx.helper, onnx.TensorProto.FLOAT
    nodes, inputs, sums = [], [], []
    for i, (name, each) in enumerate(weights.items()):
        shape = [1, *each.shape]
        inputs.append(make.make_tensor_value_info(f"of_{i}", real, shape))
        sums.append(f"sum {i}")
        nodes += [
            make.make_node("Mul", [f"of_{i}", name], [f"terms {i}"]),
            make.make_node("ReduceSum", [f"terms {i}"], sums[-1:], keepdims=0),
        ]
    nodes.append(make.make_node("Sum", sums, ["total"]))
    stored = [
        onnx.numpy_helper.from_array(each.detach().numpy(), name)
        for name, each in weights.items()
    ]
    loss = make.make_tensor_value_info("total", real, [])
    graph = make.make_graph(nodes, "updates", inputs, [loss], stored)
    return ir.serde.deserialize_model(
        make.make_model(
            graph, opset_imports=[make.make_opsetid("", 18)], ir_version=10
        )
    )


def _compare(export: Export, objects: Optimization, folder: Path) -> str:
    updates = updates_of(export.script)
    weights = _choose(export, updates)
    start = {name: _corner(each) for name, each in weights.items()}
    draws = torch.Generator().manual_seed(0)
    batches = [
        {
            f"of_{i}": torch.randn(1, *each.shape, generator=draws) / 64
            for i, each in enumerate(start.values())
        }
        for _ in range(
            max(1, min(export.script.extent.last_step(), _MOST_STEPS))
        )
    ]

    with _shrunk(weights, updates):
        some = objects.only_of(weights)
        some.write(folder, is_new=True)
        flags = ["--loss=output:total", "--find-weights=by-storage"]
        program = Program(_model(start), flags, folder)
        try:
            trained = program.train(batches, [], some.flags(folder))
        except NotFiniteError as failure:
            raise SkippedError(str(failure)) from None
        some.take_state(program.checkpoint(), len(batches))
        found = updates.moments(weights)
        found |= {(name, "weights"): trained[name] for name in weights}

    with _shrunk(weights, updates):
        for done, batch in enumerate(batches):
            if done:
                updates.step_schedulers(done)
            for each, rows in zip(
                weights.values(), batch.values(), strict=True
            ):
                each.grad = rows[0].clone()
            updates.step(done)
        right = updates.moments(weights)
        right |= {
            (n, "weights"): x.detach().clone() for n, x in weights.items()
        }

    for name, kind in sorted(right.keys() | found.keys(), reverse=True):
        ours, theirs = (
            x.get((name, kind), torch.zeros(())) for x in (found, right)
        )
        moved = norm(theirs - start[name] if kind == "weights" else theirs)
        error, rounding = (
            norm(ours - theirs),
            2e-7 * len(batches) * norm(theirs),
        )
        if not error <= _TOLERANCE * moved + rounding:
            owner = next(
                each
                for each in updates.optimizers
                if any(
                    weights[name] is x
                    for y in each.param_groups
                    for x in y["params"]
                )
            )
            raise RehearsalError(
                f"in the rehearsal, {len(batches)} compiled steps of "
                f"{type(owner).__name__} differ from PyTorch's in the {kind} of "
                f"'{name}': by {error:.3g}, where they move it by {moved:.3g}. A "
                "scheduler must give the same values each time that a copy of it "
                f"runs. Nothing has been changed. {OVERRIDE}"
            )
    return (
        f"{len(batches)} updates of {len(objects.groups)} group(s): weights and "
        "state agree with the script's optimizer"
    )


def rehearse_updates(export: Export, objects: Optimization) -> str:
    """Returns a line for the user. `objects` have written their files."""
    rules = objects.flags(export.scratch)["group"]
    table = digest_of([(export.scratch / TABLE).read_bytes()])
    earlier = Pass(export.script.options.cache_dir, table, *rules)
    return rehearse(
        lambda folder: _compare(export, objects, folder),
        export.scratch,
        earlier,
    )
