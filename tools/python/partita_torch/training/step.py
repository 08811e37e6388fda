# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Joins a function of the batch and all modules that it uses into one module."""

import contextlib
import re
from collections.abc import Callable, Iterator, Mapping
from typing import Any

import torch
from torch import nn

from ..devices.choice import Habits
from ..errors import InputError
from ..exporting.snapshot import Snapshot
from ..exporting.tracing.autocast import outside_of_autocast
from ..rehearsal.own_batches import map_tensors
from ..workers import fields
from .batches import FieldPath, children_of, fields_in, rebuild, spell
from .binding import Binding, Loss, Parameters, bind
from .progress import COUNTS, Progress
from .unreadable import Unreadable, UnreadableText


def _part_of(value: Any, path: FieldPath) -> Any:
    for key in path:
        value = (children_of(value, ()) or {})[key]
    return value


class Step(nn.Module):  # type: ignore[misc]
    """Takes the fields of a batch, and returns the loss or what --loss needs.

    The tensors of the user's module keep their names. Those of other modules have
    the variable that the step knows them by as a prefix.
    """

    def __init__(self, recipe: "Recipe") -> None:
        super().__init__()
        own = vars(recipe.module)
        shared = "_parameters", "_buffers", "_non_persistent_buffers_set"
        self.__dict__.update({name: own[name] for name in shared})
        self._modules.update(own["_modules"])
        # A snapshot finds the user's objects here, and they are no children.
        self.__dict__["_recipe"] = recipe
        self.__dict__["self"] = recipe.module
        self.__dict__["step function"] = recipe.function or recipe.loss

    def _get_name(self) -> str:
        return type(self._recipe.module).__name__

    def modules(self, *args: Any, **kwargs: Any) -> Iterator[nn.Module]:
        yield from super().modules(*args, **kwargs)
        yield self._recipe.module

    def train(self, mode: bool = True) -> "Step":
        for each in (*self._recipe.others.values(), self._recipe.wrapped):
            each.train(mode)
        self.training = mode
        return self

    def forward(self, *values: torch.Tensor) -> Any:
        return self._recipe.compute(values)


class Recipe:
    """Says how the loss follows from a sample: by `function`, or else by `loss`."""

    def __init__(
        self,
        module: nn.Module,
        sample: Any,
        loss: Loss,
        function: Callable[..., Any] | None,
        progress: Progress,
        wrapped: nn.Module,
    ) -> None:
        """`wrapped` is the module as the script has given it."""
        self.module, self.sample = module, sample
        self.loss, self.function = loss, function
        self.progress, self.wrapped = progress, wrapped
        takes = Parameters(function).required if function else []
        self._counts = {x: COUNTS[x] for x in takes[1:] if x in COUNTS}
        self._takes_module = len(takes) - len(self._counts) > 1
        self.binding = (
            Binding({"": ()}, {}, [])
            if function
            else bind(module, sample, loss)
        )
        # These are the further modules of the step, by their prefixes.
        self.others: dict[str, nn.Module] = {}
        # These fields are one number for the whole batch, which each row repeats.
        self.shared: set[FieldPath] = set()
        # All batches seem to have these texts, and the step uses those in `words`.
        self.constant_words: Mapping[FieldPath, str] = {}
        self.words: dict[FieldPath, str] = {}
        self._missed_words: set[FieldPath] = set()
        # These are the ids of the optimizers' parameters, if the call has any.
        self.optimized: set[int] | None = None
        # In training mode, the step gets copies of these rows in place of the
        # inputs of these names. See `Export.trace_shape`.
        self.stand_ins: Mapping[str, torch.Tensor] = {}
        # The loss is the mean of so many sums in training, and in evaluation.
        self.parts = self.eval_parts = 1
        # If set, what lies outside the step's autocast regions stays in fp32.
        self.follows_regions = False
        self._is_float64 = Habits.of(module).weights == torch.float64
        self.root = Step(self)
        self.paths = self._name_fields()
        for kind in self._counts.values():
            progress.want(kind)
        self.learn()

    @property
    def loss_flag(self) -> str:
        is_named = isinstance(self.loss, str) and not self.function
        return str(self.loss) if is_named else "output:loss"

    @property
    def inputs(self) -> dict[str, FieldPath]:
        """A built-in loss reads its labels outside of the graph."""
        is_outside = self.binding.targets and isinstance(self.loss, str)
        return {
            name: path
            for name, path in self.paths.items()
            if name != "labels" or not is_outside
        }

    def field(self, name: str) -> Any:
        return fields.as_array(_part_of(self.sample, self.paths[name]))

    def _name_fields(self) -> dict[str, FieldPath]:
        paths: dict[str, FieldPath] = {}
        taken = self.module.state_dict().keys()
        for stem, part in self.binding.parts().items():
            found = [x for x, _ in fields_in(_part_of(self.sample, part), part)]
            if stem == "labels" and isinstance(self.loss, str) and found[1:]:
                found = [part]
            for path in found:
                keys = path[len(part) :] if found[1:] or not stem else ()
                name = "_".join(map(str, (stem, *keys) if stem else keys))
                name = re.sub(r"^(?=\d|$)", "input_", re.sub(r"\W", "_", name))
                while name in paths or name in taken or name == "loss":
                    name += "_input"
                paths[name] = path
        return paths

    def find_unowned(self) -> dict[int, tuple[str, Any]]:
        """Returns by its id each tensor that the loss or the step may bring in,
        with the name and the module or parameter to adopt for it."""
        reached = Snapshot({"loss": self.function or self.loss})
        # What the module hides from its own parameters() stays a constant.
        own = {
            *Snapshot({"": self.module}).tensors().values(),
            *self.root.parameters(),
            *self.root.buffers(),
        }
        found = {
            each: (name, each)
            for name, each in reached.tensors().items()
            if each.is_leaf and each.requires_grad
        }
        for name, module in reversed(reached.modules.items()):
            for each in (*module.parameters(), *module.buffers()):
                found[each] = name, module
        return {id(x): owner for x, owner in found.items() if x not in own}

    def adopt(self, name: str, owner: Any) -> None:
        if torch.is_tensor(owner):
            tensor, owner = owner, nn.Module()
            owner._parameters["value"] = tensor
        name = re.sub(r"\W+", "_", name).strip("_")
        while hasattr(self.root, name):
            name += "_"
        self.others[name] = self.root._modules[name] = owner

    def follow_layers(self) -> None:
        """Takes over the layers that have been assigned to the module since."""
        self.root._modules.clear()
        self.root._modules.update(self.module._modules | self.others)

    def learn(self) -> bool:
        """Provides what a trace has missed. False if there was nothing."""
        has_learnt = self.progress.learn() or bool(self._missed_words)
        counter = self.progress.counter
        if counter and counter not in self.others.values():
            self.adopt("progress", counter)
        while self._missed_words:
            path = self._missed_words.pop()
            self.words[path] = self.constant_words[path]
        return has_learnt

    def counter_names(self) -> set[str]:
        """Returns the tensors of the step that are not the script's."""
        counter = self.progress.counter
        return {f"{n}.steps" for n, x in self.others.items() if x is counter}

    def batch_of(self, inputs: Mapping[str, torch.Tensor]) -> Any:
        """Gives the inputs of the graph the structure of a sample."""
        tensors = {path: inputs[name] for name, path in self.inputs.items()}
        tensors |= {x: tensors[x][0] for x in tensors if x in self.shared}
        return rebuild(self.sample, tensors | self.words, self._unreadable)

    def _unreadable(self, path: FieldPath) -> Unreadable:
        is_word = path in self.constant_words

        def explain() -> str:
            self._missed_words |= {path} if is_word else set()
            return (
                f"the step uses {spell(path)}, which holds no numbers; turn it "
                "into a tensor in the data set"
            )

        return (UnreadableText if is_word else Unreadable)(explain)

    def compute(self, values: tuple[torch.Tensor, ...]) -> Any:
        inputs = dict(zip(self.inputs, values, strict=True))
        for name, row in self.stand_ins.items() if self.module.training else ():
            inputs[name] = _for_each_sample(row, inputs[name])
        batch = self.batch_of(inputs)
        counter = self.progress.counter
        marks = self.follows_regions and torch.compiler.is_exporting()
        with outside_of_autocast() if marks else contextlib.nullcontext():
            return self.call(batch, counter() if counter else None)

    def call(self, batch: Any, done: torch.Tensor | None) -> Any:
        """Calls the script's code for a batch, after so many steps."""
        # Data arrives in float32, which such a module's layers would refuse.
        if self._is_float64:
            batch = map_tensors(
                batch, lambda x: x.double() if x.is_floating_point() else x
            )
        results = self._call_script(batch, done)
        if (self.parts, self.eval_parts) != (1, 1):
            name = self.loss_flag.removeprefix("output:")
            parts = self.parts if self.root.training else self.eval_parts
            results[name] = results[name] * (1 / parts)
        return results

    def _call_script(self, batch: Any, done: torch.Tensor | None) -> Any:
        with self.progress.after(done):
            if not self.function:
                return self._call_loss(batch)
            counts = {
                name: self.progress.count(kind)
                for name, kind in self._counts.items()
            }
            module = [self.wrapped] * self._takes_module
            return _named(self.function(*module, batch, **counts), "loss")

    def _call_loss(self, batch: Any) -> Any:
        binding = self.binding
        output = self.module(
            *(_part_of(batch, x) for x in binding.positional.values()),
            **{key: _part_of(batch, x) for key, x in binding.keywords.items()},
        )
        if callable(self.loss):
            targets = (_part_of(batch, x) for x in binding.targets)
            results = _named(self.loss(output, *targets), "loss")
            # Evaluation finds a segmentation's Dice from this.
            if torch.is_tensor(output):
                results.setdefault("prediction", output)
            return results
        if self.loss.startswith("output:"):
            return _named(output, self.loss.removeprefix("output:"))
        return output


def _for_each_sample(row: torch.Tensor, batch: torch.Tensor) -> torch.Tensor:
    """The result depends on `batch`, so that a plan splits the two alike."""
    first = batch[(slice(None), *[0] * (batch.ndim - 1))]
    return torch.where((first == 0).reshape(-1, *[1] * row.ndim), row, row)


def _named(result: Any, name: str) -> dict[str, Any]:
    results = dict(result) if isinstance(result, Mapping) else {name: result}
    if not torch.is_tensor(results.get(name)):
        raise InputError(
            f"the loss is {type(result).__name__}, expected a tensor, or a "
            f"dict with '{name}' and further scalars as metrics"
        )
    # An output that is called "logits" would be the only one to be exported.
    if "logits" in results:
        results["prediction"] = results.pop("logits")
    return results
