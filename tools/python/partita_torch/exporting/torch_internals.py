# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Reaches the private names of PyTorch, which any release may change.

A name that is gone is an empty class here, so that the package can still be
imported and `require_internals` can say what is wrong. The names that only save
time are in pipeline/overheads.py.
"""

import pkgutil
import sys
from collections.abc import Iterator
from typing import Any

import torch

from ..errors import InputError

_missing: list[str] = []


def _find(path: str) -> Any:
    try:
        return pkgutil.resolve_name(path)
    except (ImportError, AttributeError):
        _missing.append(path)
        return type("Missing", (), {})


DisableTorchFunction = _find("torch._C.DisableTorchFunction")
is_fwd_grad_enabled = _find("torch._C._is_fwd_grad_enabled")
set_grad_enabled = _find("torch._C._set_grad_enabled")
keeps_graph = _find("torch._C._autograd._get_current_graph_task_keep_graph")
current_graph_task = _find("torch._C._current_graph_task_id")
will_execute_node = _find("torch._C._will_engine_execute_node")
dispatch_modes = _find("torch._C._len_torch_dispatch_stack")
has_function_transforms = _find("torch._C._are_functorch_transforms_active")
foreach_add_ = _find("torch._foreach_add_")
check = _find("torch._check")
decomposition_table = _find("torch._decomp.decomposition_table")
native_batch_norm_backward = _find(
    "torch._decomp.decompositions.native_batch_norm_backward"
)
detect_fake_mode = _find("torch._guards.detect_fake_mode")
is_all_true = _find("torch._is_all_true")
HigherOrderOperator = _find("torch._ops.HigherOrderOperator")
OpOverload = _find("torch._ops.OpOverload")
reference_exponential = _find("torch._refs.exponential")
reference_squeeze = _find("torch._refs.squeeze")
FakeTensor = _find("torch._subclasses.FakeTensor")
fake_tolist = _find("torch._subclasses.FakeTensor.tolist")
FakeTensorMode = _find("torch._subclasses.FakeTensorMode")
get_attr = _find("torch.fx.graph_module._get_attr")
wrapped_call_impl = _find("torch.nn.Module._wrapped_call_impl")
legacy_reduction = _find("torch.nn._reduction.legacy_get_string")
BatchNorm = _find("torch.nn.modules.batchnorm._BatchNorm")
buffer_hooks = _find(
    "torch.nn.modules.module._global_buffer_registration_hooks"
)
tensor_is_all_true = _find("torch.Tensor._is_all_true")
DeviceContext = _find("torch.utils._device.DeviceContext")
TorchDispatchMode = _find("torch.utils._python_dispatch.TorchDispatchMode")
disable_current_modes = _find(
    "torch.utils._python_dispatch._disable_current_modes"
)
tree_leaves = _find("torch.utils._pytree.tree_leaves")
tree_map = _find("torch.utils._pytree.tree_map")
tree_map_only = _find("torch.utils._pytree.tree_map_only")
function_modes = _find("torch.overrides._get_current_function_mode_stack")
kernels_from_python = _find("torch.library._impls")

# These parts of PyTorch decompose a traced program and translate it to ONNX.
TRANSLATING_PACKAGES = [
    f"torch.{each}"
    for each in """_decomp _export _functorch _higher_order_ops
    _meta_registrations _prims _prims_common _refs _subclasses export fx
    onnx""".split()
]
TRANSLATING_SETTINGS = (
    "torch._dynamo.config",
    "torch._export.config",
    "torch._functorch.config",
    "torch.fx.experimental._config",
)


def registered_translations() -> Iterator[Any]:
    """Imports nothing, since a table that is not loaded has no entries."""
    name = "torch.onnx._internal.exporter._torchlib._torchlib_registry"
    if module := sys.modules.get(name):
        yield from (each.onnx_function for each in module._registry)
    name = "onnxscript.function_libs.torch_lib.registration"
    if module := sys.modules.get(name):
        for each in module.default_registry.values():
            yield from (*each.overloads, *each.complex)


def _missing_members() -> list[str]:
    """Looks for the private attributes that the exporter uses on objects."""
    examples = {
        "torch.Tensor": (
            torch.Tensor,
            "_backward_hooks _base _post_accumulate_grad_hooks _version",
        ),
        "torch.nn.Module": (
            torch.nn.Module(),
            "_apply _backward_hooks _backward_pre_hooks _buffers _call_impl "
            "_compiled_call_impl _get_name _modules _parameters",
        ),
        "torch.nn.modules.module": (
            torch.nn.modules.module,
            "_global_backward_hooks _global_backward_pre_hooks",
        ),
        "OpOverload": (
            torch.ops.aten.add.Tensor,
            "_can_decompose _opname _overloadname _schema",
        ),
        "torch.ops.aten": (
            torch.ops.aten,
            "_assert_async _assert_scalar _assert_tensor_metadata",
        ),
    }
    return [
        f"{owner}.{name}"
        for owner, (example, names) in examples.items()
        for name in names.split()
        if not hasattr(example, name)
    ]


def require_internals() -> None:
    """Refuses to export without any of them: a trace could differ unnoticed."""
    if lacking := _missing + _missing_members():
        raise InputError(
            f"PyTorch {torch.__version__} lacks {', '.join(lacking)}, which "
            "the export needs; install another version or a newer Partita"
        )
