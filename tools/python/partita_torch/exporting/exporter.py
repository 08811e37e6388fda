# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Exports a torch.nn.Module to ONNX with nothing lost for training."""

import contextlib
import dataclasses
import functools
import inspect
import json
import os
import warnings
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import onnx
import onnx_ir as ir
import torch

from ..errors import InputError, summary
from ..staging import staged
from .autocast import mark_autocast
from .channels_last import keep_channels_last
from .dense_experts import routed_experts
from .dropout import bernoulli_as_dropout, draw_other_masks, set_dropout
from .evaluation import drawing_modules, draws_in_training_only, is_draw
from .experts import static_experts
from .failures import explaining_trace, explaining_translation
from .gradients import custom_backwards
from .names import name_interface
from .nodes import STACK_TRACE
from .operators import add_functions
from .recurrences import fused_recurrences
from .rope_scaling import rope_scaled_by_sample
from .tracing import trace

# Fixed, so that attention is translated the way set_dropout expects.
_OPSET = 20


def export(
    module: torch.nn.Module,
    inputs: torch.Tensor | Sequence[torch.Tensor] | Mapping[str, torch.Tensor],
    path: str | os.PathLike[str],
    *,
    input_names: Sequence[str] | None = None,
    output_names: Sequence[str] | None = None,
    dropout: bool = True,
    dynamic_batch: bool = True,
    keep_modes: bool = False,
    metadata: Mapping[str, str] | None = None,
    stored: Mapping[str, tuple[str, ...]] | None = None,
) -> None:
    """Writes `module` to `path`, and its weights to `path` + ".data".

    Args:
        module: Left unchanged. Parameters keep their state_dict names.
        inputs: An example batch, as positional or keyword arguments of
            `forward`. The first dimension of each tensor is the batch.
        path: The ONNX file.
        input_names: Default: the names of `forward`'s arguments.
        output_names: Names for the tensors that `forward` returns or, if it
            returns a mapping, the keys to export. Default: "logits" for one
            tensor or a mapping with that key, otherwise every tensor.
            An output that is called like an input gets the suffix "_output".
        dropout: False switches off dropout, stochastic depth and all other
            random draws that the module makes only in training.
        dynamic_batch: False fixes the batch size at the example's.
        keep_modes: True skips `module.train()`, so that submodules in eval
            mode, such as a frozen batch norm, stay so.
        metadata: Further entries of the ONNX model's metadata.
        stored: For parameters that stay in the safetensors files of the folder
            that `metadata` names, the file and the key. They become inputs. A
            third entry names a folder beside `path` that has the file instead.

    Raises:
        InputError: The module cannot be exported with these inputs.
    """
    path = Path(path)
    if path.is_dir():
        raise InputError(f"{path} is a folder; try {path / 'model.onnx'}")
    with (
        torch.inference_mode(False),
        _training(module, keep_modes),
        static_experts(module),
        routed_experts(module),
        rope_scaled_by_sample(module),
        fused_recurrences(module),
    ):
        args, kwargs = _examples(module, inputs, dynamic_batch)
        translate = functools.partial(
            _translate, module, args, kwargs, output_names, dynamic_batch
        )
        result = translate()
        if any(map(is_draw, result.model.graph)):
            _add_evaluation(result, module, translate)
    model = result.model
    set_dropout(model.graph, enabled=dropout)
    keep_channels_last(model.graph)
    add_functions(model)
    state = module.state_dict(keep_vars=True)
    name_interface(model.graph, input_names or [], result.outputs, state)
    _add_unused(model.graph, module)
    _write_metadata(model, module)
    model.metadata_props.update(metadata or {})
    if stored:
        _leave_in_files(model, stored)
    _save(model, path)
    for name in sorted(result.custom_backwards):
        warnings.warn(
            f"ONNX cannot hold the custom {name}; Partita differentiates its "
            "forward instead. If the two differ, write the function with "
            "detach()",
            stacklevel=2,
        )


@dataclasses.dataclass
class _Translation:
    model: ir.Model
    outputs: list[str]
    custom_backwards: set[str]
    drawing_modules: set[str]


def _translate(
    module: torch.nn.Module,
    args: tuple[torch.Tensor, ...],
    kwargs: dict[str, torch.Tensor],
    output_names: Sequence[str] | None,
    dynamic_batch: bool,
) -> _Translation:
    """Translates `module` in the modes that it is in."""
    names: list[str] = []
    custom: set[str] = set()

    def select(_module: object, _args: object, result: object) -> object:
        outputs = _outputs(result, output_names)
        names[:] = outputs
        custom.update(custom_backwards(outputs.values()))
        return tuple(outputs.values())

    # A hook, since a wrapper module would prefix every parameter's name.
    with (
        explaining_trace(module, args, kwargs),
        module.register_forward_hook(select),
    ):
        traced = trace(module, args, kwargs, dynamic_batch=dynamic_batch)
    with explaining_translation(module, traced):
        program = torch.onnx.export(
            traced,
            opset_version=_OPSET,
            optimize=False,
            verbose=False,
            custom_translation_table={
                torch.ops.aten.bernoulli.p: bernoulli_as_dropout
            },
        )
    assert program is not None and program.exported_program is not None
    graph = program.model.graph
    draw_other_masks(graph, program.exported_program.graph)
    mark_autocast(graph, program.exported_program.graph)
    _name_batch(graph)
    return _Translation(program.model, names, custom, drawing_modules(traced))


def _add_evaluation(
    training: _Translation,
    module: torch.nn.Module,
    translate: Callable[[], _Translation],
) -> None:
    """Lets evaluation draw only what the module draws in eval mode."""
    for name, each in module.named_modules(remove_duplicate=False):
        if name in training.drawing_modules:
            each.training = False
    try:
        evaluation = translate()
        if evaluation.outputs != training.outputs:
            raise ValueError(f"it returns {evaluation.outputs} there")
        draws_in_training_only(training.model.graph, evaluation.model.graph)
    except ValueError as error:
        warnings.warn(
            "--eval and --predict may draw random numbers as training does, "
            f"because the module's eval mode cannot be exported: {error}",
            stacklevel=3,
        )


def _leave_in_files(
    model: ir.Model, stored: Mapping[str, tuple[str, ...]]
) -> None:
    """Turns initializers into inputs, as ONNX has no data outside its folder."""
    places = {}
    for name, value in list(model.graph.initializers.items()):
        if name in stored and value.const_value is not None:
            value.shape = ir.Shape(value.const_value.shape.numpy())
            value.dtype = value.const_value.dtype
            del model.graph.initializers[name]
            value.const_value = None
            model.graph.inputs.append(value)
            places[name] = stored[name]
    model.metadata_props["partita.weights"] = json.dumps(places)


def _save(model: ir.Model, path: Path) -> None:
    with staged(path.parent) as scratch:
        file = scratch / path.name
        # The suffix of the file would otherwise choose a text format.
        ir.save(model, file, "protobuf", external_data=f"{path.name}.data")
        try:
            onnx.checker.check_model(file)
        except onnx.checker.ValidationError as error:
            raise InputError(
                f"PyTorch's translation is not valid ONNX: {summary(error)}; "
                "spell that operation in another way"
            ) from error


def _examples(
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
        # Nothing reads the values, so a large sample takes no memory.
        return value.new_empty((repeats * len(value), *value.shape[1:]))

    args: tuple[torch.Tensor, ...] = ()
    kwargs = {}
    if isinstance(inputs, Mapping):
        kwargs = {name: copy(name, value) for name, value in inputs.items()}
    else:
        values = inputs if isinstance(inputs, Sequence) else [inputs]
        args = tuple(copy(*each) for each in enumerate(values))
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


def _outputs(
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


class _ZeroLayerDrop:
    """A rate of 0 that answers `torch.rand([]) < rate` while being traced."""

    def __gt__(self, draw: object) -> bool:
        return False


@contextlib.contextmanager
def _training(module: torch.nn.Module, keep_modes: bool) -> Iterator[None]:
    """Puts `module` into training mode for the length of the block."""
    with contextlib.ExitStack() as undo, torch.enable_grad():
        for each in module.modules():
            undo.callback(setattr, each, "training", each.training)
            # transformers branches on a random number even at a rate of 0.
            if vars(each).get("layerdrop") == 0:
                undo.callback(setattr, each, "layerdrop", each.layerdrop)
                vars(each)["layerdrop"] = _ZeroLayerDrop()
        if not keep_modes:
            idle = [
                name for name, m in module.named_modules() if not m.training
            ]
            if module.training and idle:
                warnings.warn(
                    f"'{idle[0]}' is in eval mode and is exported as train() "
                    "leaves it; pass keep_modes=True to keep it in eval mode",
                    stacklevel=4,
                )
            module.train()
        yield


def _name_batch(graph: ir.Graph) -> None:
    """Gives the inputs' first dimensions one name; tracing gives each its own."""
    symbols = {value.shape[0] for value in graph.inputs if value.shape}
    results = (value for node in graph.all_nodes() for value in node.outputs)
    for value in (*graph.inputs, *results):
        if value.shape is not None:
            value.shape = ir.Shape(
                "batch" if d in symbols and not isinstance(d, int) else d
                for d in value.shape
            )


def _state(module: torch.nn.Module) -> dict[torch.Tensor, list[str]]:
    """Each tensor of the state dict, with all its names."""
    names: dict[torch.Tensor, list[str]] = {}
    for name, value in module.state_dict(keep_vars=True).items():
        if torch.is_tensor(value):
            names.setdefault(value, []).append(name)
    return names


def _add_unused(graph: ir.Graph, module: torch.nn.Module) -> None:
    """Adds what no output needs, so that a whole state dict can come back."""
    taken = set(ir.convenience.create_value_mapping(graph))
    for tensor, names in _state(module).items():
        if taken.isdisjoint(names):
            real = torch.view_as_real(tensor) if tensor.is_complex() else tensor
            value = ir.tensor(real.detach(), name=names[0])
            graph.register_initializer(ir.val(names[0], const_value=value))


def _write_metadata(model: ir.Model, module: torch.nn.Module) -> None:
    # Stack traces hold paths of this machine.
    for graph in (model.graph, *(f.graph for f in model.functions.values())):
        for node in graph.all_nodes():
            node.metadata_props.pop(STACK_TRACE, None)
    parameters = module.named_parameters(remove_duplicate=False)
    frozen = [name for name, value in parameters if not value.requires_grad]
    tied = [names for names in _state(module).values() if len(names) > 1]
    model.metadata_props["partita.frozen"] = json.dumps(frozen)
    model.metadata_props["partita.tied"] = json.dumps(tied)
    if pairs := [
        name
        for tensor, names in _state(module).items()
        for name in names
        if tensor.is_complex()
    ]:
        model.metadata_props["partita.complex"] = json.dumps(pairs)
