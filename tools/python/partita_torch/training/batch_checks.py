# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Shows that the batches of a run give the losses of the DataLoader's own."""

import contextlib
import functools
import math
from collections.abc import Callable, Sequence
from typing import Any

import numpy as np
import onnx_ir as ir
import torch

from ..errors import RehearsalError, summary
from ..exporting.onnx.stored_state import writes_of
from ..exporting.onnx.unused_norms import count_used_norms
from ..exporting.tracing.writes import named_state
from ..lines import Routine
from ..rehearsal.budget import free_memory
from ..rehearsal.editing import Editor
from ..rehearsal.fixed_draws import fixed_draws
from ..rehearsal.losses import choose_loss
from ..rehearsal.outcome import SkippedError, Tensors
from ..rehearsal.own_batches import fixed_batches
from ..text.labels import IGNORE_INDEX
from ..workers.loader_rows import padded
from ..workers.seeding import keeping_globals
from .batches import fields_in, spell
from .data_loaders import DataLoaders
from .datasets import Example, Paths
from .export import Export
from .pooling import nonlinear_part
from .rehearsals import OVERRIDE, own_batch, own_loop, traced_step

_TOLERANCE, _IN_16_BITS = 2e-5, 1e-2
# The order of a sum in fp32 explains no greater difference than this.
_ROUNDING = 5e-7
# A step takes so few rows unless it needs all, which keeps any model affordable.
_ROWS = 2
# A weight with no greater element is taken to start at zero.
_NEARLY_ZERO = 1e-3
_REDUCTIONS = (
    "ReduceMean",
    "ReduceSum",
    "SoftmaxCrossEntropyLoss",
    "NegativeLogLikelihoodLoss",
)


class PaddingError(RehearsalError):
    """Padding would change what is trained, for this `reason`."""

    reason = ""


class _Losses:
    """Computes losses eagerly, by the script's step and by the exported module."""

    def __init__(self, export: Export) -> None:
        self._export, root = export, export.recipe.root
        model = ir.load(export.file, "protobuf")
        sample = export.data.reader(export.recipe.paths)(range(1))
        self._loss = choose_loss(
            export.recipe.loss_flag, model, Editor(model.graph), sample
        )
        self._shared: set[torch.Tensor] = set()
        self.tolerance = _TOLERANCE
        self._zeros = [
            each
            for each in root.parameters()
            if each.requires_grad
            and each.numel()
            and torch.linalg.vector_norm(each.detach(), math.inf) < _NEARLY_ZERO
        ]
        # A copy in fp32 and the activations for its gradients might not fit.
        if 16 * sum(x.numel() for x in root.parameters()) > free_memory():
            state = named_state(root)
            written = {state.get(name) for name in writes_of(model).values()}
            self._shared = set(root.parameters()) - written
            if any(each.element_size() == 2 for each in self._shared):
                self.tolerance = _IN_16_BITS

    def _with_labels(self, fields: Tensors) -> Tensors:
        ignored = self._export.script.options.ignore_index
        if ignored is not None:
            labels = fields.get("labels", next(iter(fields.values())))
            labels = labels.where(labels != ignored, IGNORE_INDEX)
            fields = fields | {"labels": labels}
        return fields | self._loss.labels(fields)

    def _leave_zero(self) -> None:
        """A head or gate that starts at zero hides all that lies before it."""
        generator = torch.Generator().manual_seed(0)
        for each in self._zeros:
            noise = torch.rand(each.shape, generator=generator)
            if each.ndim > 1:
                noise = (noise - 0.5) / math.sqrt(each[0].numel())
            each.data = (noise / 2).to(each)

    def _compute(self, step: Any, batch: Any, is_training: bool) -> float:
        with step.on_copies(self._shared), torch.enable_grad():
            self._leave_zero()
            if not is_training:
                step.root.eval()
            with fixed_draws(are_constant=True):
                return float(step.loss_of(self._loss, batch).detach())

    def own(self, example: Example, is_training: bool = True) -> float:
        example = example._replace(fields=self._with_labels(example.fields))
        batch = own_batch(self._export, example, 0)
        return self._compute(own_loop(self._export), batch, is_training)

    def fed(self, fields: Tensors, is_training: bool = True) -> float:
        step = traced_step(self._export)
        return self._compute(step, self._with_labels(fields), is_training)

    def pools_samples(self, fields: Tensors) -> bool:
        """True if the loss is seen not to be linear in its sums over samples."""
        step, once = traced_step(self._export), self._with_labels(fields)
        twice = self._with_labels({k: torch.cat([x, x]) for k, x in fields.items()})
        sizes = []

        def loss_of(batch: Tensors) -> torch.Tensor:
            with fixed_draws(are_constant=True):
                loss = step.loss_of(self._loss, batch)
            sizes.append(abs(float(loss.detach())))
            return loss

        with step.on_copies(self._shared), torch.enable_grad():
            self._leave_zero()
            part = nonlinear_part(lambda: loss_of(once), lambda: loss_of(twice))
        return part > self.tolerance * max(sizes)

    def differ(self, a: float, b: float) -> bool:
        return not math.isclose(a, b, rel_tol=self.tolerance, abs_tol=1e-7)


def _on_few_rows(measure: Callable[[int], Sequence[float]], most: int) -> Any:
    """All labels of a few rows may be ignored, or the step may need all rows."""
    for rows in min(_ROWS, most), most:
        try:
            if math.isfinite((losses := measure(rows))[0]):
                return losses
            failure = f"the loss is {losses[0]}"
        except Exception as error:
            failure = summary(error)
    raise SkippedError(failure)


def _change_by_padding(
    losses: _Losses, data: DataLoaders, key: str, paths: Paths
) -> Sequence[float]:
    """Returns a loss without and with padding, if these differ in any example."""
    trains = key == "data"

    def measure(make: Callable[[int], Example], rows: int) -> Sequence[float]:
        example = make(rows)
        return losses.own(example, trains), losses.fed(example.padded, trains)

    for make in data.padded_examples(key, paths):
        both: Sequence[float] = _on_few_rows(
            functools.partial(measure, make), data.batch
        )
        if losses.differ(*both):
            return both
    return ()


def check_padding(export: Export) -> str:
    """Returns a line for the user, or "" if nothing is padded."""
    data, paths = export.data, export.recipe.paths
    keys = data.padded_keys() if isinstance(data, DataLoaders) else []
    losses = _Losses(export) if keys else None
    for key in keys:
        assert losses and isinstance(data, DataLoaders)

        name = "the DataLoader" if key == "data" else key
        try:
            if not (change := _change_by_padding(losses, data, key, paths)):
                continue
            before, after = change
            fault = (
                f"padding a batch changes its loss from {before:.6g} to "
                f"{after:.6g} in {name}"
            )
        except SkippedError as error:
            fault = f"the padding of {name} cannot be tested ({error})"
        reason = fault
        fault += (
            ". Let the model and the loss ignore padding, give its values as "
            "pad_values=, or let the collate function pad to one length."
        )
        if export.script.is_strict:
            refusal = PaddingError(
                f"{fault} Nothing has been changed. Pass strict=False to train "
                "all the same."
            )
            refusal.reason = reason
            raise refusal
        return f"note: {fault}"
    return Routine("padding   leaves the loss as it is") if keys else ""


def check_joining(export: Export) -> bool:
    """Returns True if the loss has to be divided by the number of joined batches.

    DDP and Accelerate average the losses of several batches, and a step gets
    these batches as one. Where that changes the loss, a batch that is joined with
    itself tells why. A mean stays as it is, and then gives all its terms equal
    weight. A sum doubles. Any other loss, such as a contrastive one, is refused.
    So is a function of sums, such as Dice, although it stays as it is too.
    """
    data, paths, script = export.data, export.recipe.paths, export.script
    if not data.batch or script.replicas * script.accumulated == 1:
        return False
    losses = _Losses(export)
    measured: list[Example] = []

    def joined(*batches: Example) -> float:
        names = batches[0].padded
        return losses.fed({x: torch.cat([y.padded[x] for y in batches]) for x in names})

    def measure(rows: int) -> Sequence[float]:
        a, b = data.examples(paths, 2, rows)
        once = losses.own(a)
        measured[:] = a, b
        return (once + losses.own(b)) / 2, joined(a, b), once, joined(a, a)

    try:
        apart, together, once, twice = _on_few_rows(measure, data.batch)
    except SkippedError:
        return False
    # Similar batches give nearly one loss, however their samples meet in it.
    is_pooled = False
    if not math.isclose(apart, together, rel_tol=_ROUNDING):
        # An operator may lack a second derivative, which is no evidence.
        with contextlib.suppress(RuntimeError):
            is_pooled = any(losses.pools_samples(x.padded) for x in measured)
    if not (is_pooled or losses.differ(apart, together)):
        return False
    # Batch norm would blur a comparison of the two different batches.
    is_own = export.recipe.loss_flag.startswith("output:")
    is_sum = is_own and not losses.differ(2 * once, twice)
    if is_pooled or (losses.differ(once, twice) and not is_sum):
        script.refuse(
            "the loop averages the losses of several batches, but a step takes "
            f"them together, which gives {together:.7g} for {apart:.7g}. The loss "
            "is neither a mean nor a sum over samples; make it one, as by a Dice "
            "for each sample, or give the whole Dataset and batch= if all its "
            "samples should meet in the loss"
        )
    is_settled = script.options.batch_norm or script.options.micro_batch
    has_norms = count_used_norms(export.model.graph)
    if script.accumulated > 1 and has_norms and not is_settled:
        script.refuse(
            f"batch norm would see the {script.extent.batch} samples of a step, "
            f"and in the loop it sees the {data.batch} of a batch. Pass "
            f"micro_batch={data.batch} for those, or batch={script.extent.batch} "
            "for the whole step"
        )
    return is_sum and losses.differ(once, twice)


def filling_changes_loss(export: Export, rows: int) -> bool:
    """True unless a short step may be filled up with copies of its rows.

    That needs as many copies of each row, and a loss such as a mean.
    """
    if export.script.extent.batch % rows:
        return True
    try:
        losses = _Losses(export)
        once = export.data.reader(export.recipe.paths)(range(min(rows, _ROWS)))
        twice = {name: torch.cat([x, x]) for name, x in once.items()}
        return losses.differ(losses.fed(once), losses.fed(twice))
    except Exception:
        # A step that fails on so few samples depends on their number.
        return True


def evaluates_across_samples(export: Export) -> bool:
    """True if the loss of a data set depends on how it is cut into batches.

    One sum or mean of terms that each sample has for itself does not.
    """
    data, recipe = export.data, export.recipe
    outputs = {f"output:{x.name}": x for x in export.model.graph.outputs}
    if recipe.loss_flag not in outputs:
        return False
    if export.eval_fault or not _is_one_reduction(outputs[recipe.loss_flag]):
        return True
    try:
        losses = _Losses(export)
        fields = data.reader(recipe.paths)(range(2))

        def loss_of(*rows: int) -> float:
            chosen = {name: x[list(rows)] for name, x in fields.items()}
            return losses.fed(chosen, is_training=False)

        a, b, both = loss_of(0), loss_of(1), loss_of(0, 1)
        if not all(losses.differ(both, x) for x in (a + b, (a + b) / 2)):
            return False
        if not min(a, b) < both < max(a, b):
            return True
        # In a mean over tokens, a sample that comes twice weighs twice as much.
        weight = 2 * (both - b) / (a - both)
        return losses.differ(loss_of(0, 0, 1), (weight * a + b) / (weight + 1))
    except Exception:
        # A step that fails on a single sample needs the others.
        return True


def _is_one_reduction(value: ir.Value | None) -> bool:
    """Only then can a program leave the filling of a batch out of its loss."""
    source = _source(value)
    node = source.producer() if source else None
    if node is None:
        return False
    if node.op_type in ("Squeeze", "Reshape"):
        return _is_one_reduction(node.inputs[0])
    if node.op_type == "Div":
        return all(map(_is_one_reduction, node.inputs))
    return node.op_type in _REDUCTIONS


def check_division(export: Export) -> None:
    """Refuses the `loss / accumulation_steps` of a loop inside the step."""
    data, graph = export.data, export.model.graph
    joined = export.script.extent.batch // data.batch if data.batch else 1
    loss = _source(next((x for x in graph.outputs if x.name == "loss"), None))
    node = loss.producer() if loss else None
    if joined == 1 or node is None or node.op_type != "Div":
        return
    source = _source(node.inputs[1])
    divisor = ir.convenience.get_const_tensor(source) if source else None
    if divisor is not None and np.array_equal(divisor.numpy(), joined):
        export.script.refuse(
            f"the step divides its loss by {joined}, as a loop does that "
            f"accumulates {joined} batches. Here it gets them together, so that "
            "its gradients would be too small; return the loss undivided"
        )


def _source(value: ir.Value | None) -> ir.Value | None:
    """Looks through the nodes that keep a number as it is."""
    node = value.producer() if value else None
    if node is None or node.op_type not in ("Identity", "Cast", "CastLike"):
        return value
    return _source(node.inputs[0])


def check_order(export: Export) -> None:
    """A DataLoader that draws nothing must give the workers' first batches."""
    data = export.data
    if not isinstance(data, DataLoaders) or data.is_irregular:
        return
    if data.has_generators():
        return
    try:
        with keeping_globals():
            own = fixed_batches(
                data.datasets["data"], min(3, data.known_steps())
            )
        paths = export.recipe.paths
        read = data.reader(paths)
        fed = [
            read(range(i * data.batch, (i + 1) * data.batch))
            for i in range(len(own))
        ]
    except Exception:
        # The run reports a bad sample better, with its index.
        return
    for step, (batch, rows) in enumerate(zip(own, fed, strict=True)):
        arrays = padded(dict(fields_in(batch)), data.padding)
        for name, path in paths.items():
            expected, found = arrays[path], rows[name].numpy()
            found = found[: len(expected)] if expected.ndim else found[0]
            if not np.allclose(found, expected, equal_nan=True):
                raise RehearsalError(
                    f"in the rehearsal, batch {step} of the run differs from the "
                    f"DataLoader's own in {spell(path)}. Let the data draw with "
                    "the generators of torch, NumPy or random, and keep no count. "
                    f"Nothing has been changed. {OVERRIDE}"
                )
