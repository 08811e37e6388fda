# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Runs each CUDA operator of PyTorch by the CPU's kernel, on the same memory."""

import contextlib
import functools
import warnings

import torch
from torch._decomp import decomposition_table
from torch.utils._pytree import tree_map

# These launch no kernel, and so remain PyTorch's own.
NATIVE = """
    _efficientzerotensor _fused_sdp_choice _local_scalar_dense _pin_memory
    _reshape_alias as_strided empty empty_strided is_pinned is_set_to
    record_stream resize_ set_ unfold view view_as_complex view_as_real
""".split()
# These have no CUDA kernel of their own, but choose one by the device.
CHOOSERS = ["copy_", "convolution", "convolution_backward"]
# These take tensors of both devices.
MIXED = """
    _ctc_loss _ctc_loss_backward _foreach_copy_ _index_put_impl_ copy_ index
""".split()
MATMULS = ["addmm", "baddbmm", "bmm", "mm"]
# These keep an operator from coming back here, or from being seen twice.
GUARDS = [
    torch._C.DisableTorchFunction,
    torch._C._DisableTorchDispatch,
    torch._C._AutoDispatchBelowADInplaceOrView,
    torch._C._DisableAutocast,
]


def host_view(tensor):
    storage = tensor.untyped_storage()
    if not storage.size():
        return torch.empty(tensor.shape, dtype=tensor.dtype, device="cpu")
    memory = torch._C._construct_storage_from_data_pointer(
        storage.data_ptr(), torch.device("cpu"), storage.size()
    )
    view = torch.empty(0, dtype=tensor.dtype, device="cpu")
    return view.set_(
        memory, tensor.storage_offset(), tensor.shape, tensor.stride()
    )


def round_to_tf32(tensor):
    """Keeps 10 of the 23 bits of the mantissa."""
    bits = tensor.contiguous().view(torch.int32)
    return ((bits + (1 << 12)) & -(1 << 13)).view(torch.float32)


def compute(operator, name, args, kwargs):
    """Covers what only the GPU's kernels do."""
    is_tf32 = torch.backends.cuda.matmul.fp32_precision == "tf32"
    if name in MATMULS and is_tf32 and args[-1].dtype == torch.float32:
        args = *args[:-2], *map(round_to_tf32, args[-2:])
    elif name in ("_softmax", "_log_softmax") and args[2]:
        args = args[0].float(), args[1], False
    elif name.endswith("softmax_backward_data"):
        return operator(*args[:3], args[0].dtype).to(args[3])
    elif name == "_fused_rms_norm_backward":
        return decomposition_table[operator](*args)
    return operator(*args, **kwargs)


def launch(operator, name, *args, **kwargs):
    # This maps the id of each operand on the host to both of its forms.
    operands = {}

    def lower(value):
        if isinstance(value, torch.device):
            return torch.device("cpu")
        if isinstance(value, torch.Generator):
            return None
        if not isinstance(value, torch.Tensor):
            return value
        if not value.is_cuda and value.dim() and name not in MIXED:
            raise RuntimeError(
                "Expected all tensors to be on the same device, but found "
                f"cuda:0 and cpu in {name}"
            )
        view = host_view(value) if value.is_cuda else value
        operands[id(view)] = value, view
        return view

    def lift(value):
        if not isinstance(value, torch.Tensor):
            return value
        if id(value) in operands:
            result = operands[id(value)][0]
            # The kernel may have resized its output.
            if result.data_ptr() != value.data_ptr():
                host_view(result.resize_(value.shape)).copy_(value)
            return result
        dense = value.clone()
        result = torch.empty_strided(
            dense.shape, dense.stride(), dtype=dense.dtype, device="cuda"
        )
        host_view(result).copy_(dense)
        return result

    try:
        with contextlib.ExitStack() as guards:
            for guard in GUARDS:
                guards.enter_context(guard())
            args, kwargs = tree_map(lower, (args, kwargs))
            return tree_map(lift, compute(operator, name, args, kwargs))
    finally:
        # A cycle through the closures would keep device memory allocated.
        operands.clear()


@functools.cache
def register():
    """The kernels last as long as the library, which the cache keeps."""
    library = torch.library.Library("aten", "IMPL")
    has_kernel = torch._C._dispatch_has_kernel_for_dispatch_key
    for full in torch._C._dispatch_get_all_op_names():
        space, _, overloaded = full.partition("::")
        name, _, overload = overloaded.partition(".")
        if space != "aten" or name in NATIVE:
            continue
        if name in CHOOSERS or has_kernel(full, "CUDA"):
            packet = getattr(torch.ops.aten, name)
            operator = getattr(packet, overload or "default")
            kernel = functools.partial(launch, operator, name)
            with warnings.catch_warnings(action="ignore"):
                library.impl(overloaded, kernel, "CUDA", allow_override=True)
    return library
