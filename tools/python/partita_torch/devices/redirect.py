# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Makes PyTorch read the device `cuda` as `cpu`.

The workers get this file by value, so it may refer only to PyTorch's objects.
"""

import contextlib
import os
import sys
from collections.abc import Callable, Iterator
from typing import Any
from unittest import mock

import torch
from torch.overrides import TorchFunctionMode

from ..exporting.torch_internals import DeviceContext


def is_gpu(device: object) -> bool:
    if isinstance(device, torch.device):
        return bool(device.type == "cuda")
    if isinstance(device, str):
        return device.partition(":")[0] == "cuda"
    # PyTorch takes a bare number for the index of a GPU.
    return type(device) is int


def generator_on_host(generator: torch.Generator) -> torch.Generator:
    """Returns a CPU generator whose seed stands for the state of a GPU's."""
    golden_ratio = 0x9E3779B97F4A7C15
    seed = generator.initial_seed() + generator.get_offset() * golden_ratio
    return torch.Generator("cpu").manual_seed(seed % 2**64)


class CudaAsCpu(TorchFunctionMode):  # type: ignore[misc]
    def __torch_function__(
        self,
        func: Callable[..., Any],
        types: Any,
        args: tuple[Any, ...] = (),
        kwargs: dict[str, Any] | None = None,
    ) -> Any:
        kwargs = dict(kwargs or {})
        name = getattr(func, "__name__", "")
        if name == "cuda" and func is torch.Tensor.cuda:
            kept = {x: kwargs[x] for x in kwargs.keys() & {"memory_format"}}
            return _upload(args[0], "cpu", **kept)
        if name == "to" and func is torch.Tensor.to:
            if args[1:] and is_gpu(args[1]):
                return _upload(args[0], "cpu", *args[2:], **kwargs)
            if is_gpu(kwargs.get("device")):
                return _upload(*args, **kwargs | {"device": "cpu"})
        elif name == "type" and func is torch.Tensor.type:
            args = args[0], *map(_legacy_type_on_host, args[1:])
        elif name == "pin_memory" and func is torch.Tensor.pin_memory:
            return args[0]
        if is_gpu(kwargs.get("device")):
            kwargs["device"] = torch.device("cpu")
        if kwargs.get("pin_memory"):
            kwargs["pin_memory"] = False
        generator = kwargs.get("generator")
        if generator is not None and is_gpu(generator.device):
            kwargs["generator"] = generator_on_host(generator)
            # CUDA's offsets are multiples of 4.
            generator.set_offset(generator.get_offset() + 4)
        return func(*args, **kwargs)


def _upload(tensor: torch.Tensor, *args: Any, **kwargs: Any) -> torch.Tensor:
    """An upload is a copy, which a script may write without harm to its data."""
    result = tensor.to(*args, **kwargs)
    is_data = type(tensor) is torch.Tensor and not tensor.requires_grad
    is_traced = torch.compiler.is_exporting()
    if result is tensor and is_data and not is_traced:
        return result.clone()
    return result


def _legacy_type_on_host(kind: Any) -> Any:
    """Turns torch.cuda.FloatTensor, or its name, into the CPU's."""
    if isinstance(kind, type) and kind.__module__ == "torch.cuda":
        return getattr(torch, kind.__name__)
    return kind.replace(".cuda.", ".") if isinstance(kind, str) else kind


@contextlib.contextmanager
def cuda_as_cpu() -> Iterator[None]:
    """Also covers the default device, whose mode sees each call last."""
    create = DeviceContext.__init__

    def create_on_host(context: Any, device: Any) -> None:
        create(context, "cpu" if is_gpu(device) else device)

    has_default = is_gpu(torch.get_default_device())
    with (
        torch.device("cpu") if has_default else contextlib.nullcontext(),
        mock.patch.object(DeviceContext, "__init__", create_on_host),
        CudaAsCpu(),
    ):
        yield


def keep_worker_on_host() -> None:
    """CUDA does not survive a fork, and would take memory from the ranks."""
    # The script's own process may load a pickle too, and keeps its GPU.
    is_script = "partita_torch.devices.pickling" in sys.modules
    if is_script or hasattr(torch, "_partita_redirect"):
        return
    os.environ["CUDA_VISIBLE_DEVICES"] = ""
    # Without this reference, collecting the context would end it.
    vars(torch)["_partita_redirect"] = context = cuda_as_cpu()
    context.__enter__()
    real = torch.Generator

    class Kind(type):
        def __call__(cls, device: Any = "cpu") -> Any:
            return real("cpu" if is_gpu(device) else device)

        def __instancecheck__(cls, instance: object) -> bool:
            return isinstance(instance, real)

    vars(torch)["Generator"] = Kind("Generator", (), {})
    vars(torch.cuda).update(
        current_device=lambda: 0, synchronize=lambda device=None: None
    )
    # This serves torch.load, and comes before the entry for CUDA.
    torch.serialization.register_package(
        19, lambda _: None, lambda x, place: x if is_gpu(place) else None
    )
