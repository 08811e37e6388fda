# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Traces a module so that the trace means what autograd makes of it."""

import contextlib
import io
import sys
import warnings
from collections.abc import Callable, Iterator
from typing import Any

import torch

from .autocast import annotating_autocast
from .complex_parts import ComplexParts
from .draws import respelled
from .gradients import GradientStops, plain_checkpoints
from .module_state import keeping_attributes
from .selections import assume_equal_selections, mask_selections
from .spatial import SPATIAL_SPELLINGS
from .spectra import SPECTRAL_SPELLINGS

_SPELLINGS = SPATIAL_SPELLINGS | SPECTRAL_SPELLINGS


class _Spellings(torch.overrides.TorchFunctionMode):  # type: ignore[misc]
    """Replaces the calls that the ONNX exporter would stumble over."""

    def __torch_function__(
        self,
        function: Callable[..., Any],
        types: object,
        args: tuple[Any, ...] = (),
        kwargs: dict[str, Any] | None = None,
    ) -> Any:
        kwargs = kwargs or {}
        if torch.compiler.is_dynamo_compiling():
            return function(*args, **kwargs)
        # torch.distributions checks its arguments with this.
        if function in (torch._is_all_true, torch.Tensor._is_all_true):
            return args[0].all()
        if function in _SPELLINGS:
            return _SPELLINGS[function](function, *args, **kwargs)
        assume_equal_selections(function, args)
        result = respelled(function, args, kwargs)
        if function is torch.arange and not kwargs:
            _keep_numbers(result, args)
        if function is torch.nn.functional.scaled_dot_product_attention:
            mask = args[3] if len(args) > 3 else kwargs.get("attn_mask")
            # The result's strides depend on whether the mask needs a gradient,
            # as a position bias does. The exporter's passes disagree on that,
            # and a later view would fail.
            if mask is not None and mask.requires_grad:
                return result.clone(memory_format=torch.contiguous_format)
        return result


def _keep_numbers(tensor: Any, bounds: tuple[Any, ...]) -> None:
    """Lets `torch.arange(...).tolist()` give numbers, as MONAI's losses need."""
    if tensor.is_inference() or any(type(each) is not int for each in bounds):
        return
    version, traced = tensor._version, tensor.tolist
    tensor.tolist = lambda: (
        list(range(*bounds)) if tensor._version == version else traced()
    )


def trace(
    module: torch.nn.Module,
    args: tuple[torch.Tensor, ...],
    kwargs: dict[str, torch.Tensor],
    *,
    dynamic_batch: bool,
) -> torch.export.ExportedProgram:
    """Runs torch.export on `module` in the modes that it is in."""
    shapes = torch.export.ShapesCollection()
    for tensor in (*args, *kwargs.values()):
        shapes[tensor] = {0: torch.export.Dim.DYNAMIC} if dynamic_batch else {}
    # A failed trace prints its graph, which would bury the error.
    with (
        keeping_attributes(module),
        _intercepting(module),
        contextlib.redirect_stderr(io.StringIO()) as said,
        warnings.catch_warnings(),
    ):
        # Recurrent layers only refresh their list of parameters.
        warnings.filterwarnings(
            "ignore", r"The tensor attributes (\S+_flat_weights\S+ )+were"
        )
        program = torch.export.export(
            module, args, kwargs, dynamic_shapes=shapes, strict=False
        )
    sys.stderr.write(said.getvalue())
    _drop_assertions(program.graph_module)
    if mask_selections(program.graph):
        _drop_assertions(program.graph_module, of_sizes=True)
    return program


@contextlib.contextmanager
def _intercepting(module: torch.nn.Module) -> Iterator[None]:
    """Intercepts the calls of `forward`, but not those of the tracer."""
    calls: list[contextlib.ExitStack] = []

    def begin(*_: object) -> None:
        calls.append(contextlib.ExitStack())
        if len(calls) == 1:
            calls[0].enter_context(_forgetting_caches(module))
            calls[0].enter_context(plain_checkpoints())
            calls[0].enter_context(annotating_autocast(module))
            calls[0].enter_context(GradientStops())
            calls[0].enter_context(_Spellings())
            calls[0].enter_context(ComplexParts())

    def end(*_: object) -> None:
        if calls:
            calls.pop().close()

    with (
        module.register_forward_pre_hook(begin, prepend=True),
        module.register_forward_hook(end, always_call=True),
    ):
        yield


@contextlib.contextmanager
def _forgetting_caches(module: torch.nn.Module) -> Iterator[None]:
    """Deletes the attributes that the block adds, which hold fake tensors."""
    known = {each: set(vars(each)) for each in module.modules()}
    try:
        yield
    finally:
        for each, names in known.items():
            for name in vars(each).keys() - names:
                del vars(each)[name]


def _drop_assertions(root: torch.fx.GraphModule, *, of_sizes: bool = False) -> None:
    """Removes checks of values, which ONNX lacks, and what only they need."""
    aten = torch.ops.aten
    checks = [aten._assert_async.default, aten._assert_async.msg]
    if of_sizes:
        checks += [
            aten._assert_scalar.default,
            aten._assert_tensor_metadata.default,
            aten.sym_constrain_range_for_size.default,
        ]
    for module in root.modules():
        for node in list(module.graph.nodes):
            if node.target in checks or (
                node.target is aten._assert_tensor_metadata.default
                and node.args[0].meta["val"].is_complex()
            ):
                module.graph.erase_node(node)
        module.graph.eliminate_dead_code()
        module.recompile()
