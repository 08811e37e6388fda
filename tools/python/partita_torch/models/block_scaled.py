# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Reads MXFP4 and FP8 weights, which have a scale for each block of elements."""

from __future__ import annotations

import dataclasses
import math
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import torch

    from .hub import StoredTensor

METHODS = ("mxfp4", "fp8")


@dataclasses.dataclass(frozen=True)
class Scaled:
    """The stored form of a matrix, or of a stack of matrices."""

    codes: StoredTensor
    scales: StoredTensor
    # These are the rows and columns of an FP8 block; MXFP4 has its own.
    block: tuple[int, ...] = ()

    def matrices(self) -> Iterator[torch.Tensor]:
        """Decodes one matrix at a time."""
        if len(self.codes.shape) == 2:
            yield self._decode(self.codes.read(), self.scales.read())
            return
        for index in range(self.codes.shape[0]):
            one = slice(index, index + 1)
            yield self._decode(self.codes.read(one), self.scales.read(one))

    def _decode(
        self, codes: torch.Tensor, scales: torch.Tensor
    ) -> torch.Tensor:
        import torch
        from transformers.integrations.mxfp4 import convert_moe_packed_tensors

        if not self.block:
            return convert_moe_packed_tensors(
                codes, scales, dtype=torch.bfloat16
            )
        if scales.dtype == torch.uint8:
            scales = scales.view(torch.float8_e8m0fnu)
        scales = torch.atleast_2d(scales.float())
        for axis, size in zip((-2, -1), self.block, strict=True):
            blocks = torch.arange(codes.shape[axis]) // size
            scales = scales.index_select(axis, blocks)
        return codes.float().mul_(scales)


def as_decoded(
    tensors: dict[str, StoredTensor], block: Sequence[int] | None
) -> dict[str, StoredTensor]:
    """Describes each quantised weight as the tensor that it stands for.

    `block` is the configuration's size of FP8 blocks. Returns no tensors if a
    weight has another layout, which transformers may know.
    """
    files = {t.file for t in tensors.values() if t.dtype.startswith("F8")}
    result = {
        key: dataclasses.replace(tensor, is_in_fp8_file=tensor.file in files)
        for key, tensor in tensors.items()
    }
    for key, codes in tensors.items():
        if codes.dtype == "U8" and key.endswith("_blocks"):
            name = key.removesuffix("_blocks")
            decoded = _mxfp4(name, codes, result.pop(f"{name}_scales", None))
        elif codes.dtype in ("F8_E4M3", "F8_E5M2"):
            decoded = _fp8(codes, result.pop(f"{key}_scale_inv", None), block)
        elif key.endswith("activation_scale"):
            del result[key]
            continue
        else:
            continue
        if decoded is None:
            return {}
        del result[key]
        result[decoded.key] = decoded
    has_other_codes = any(
        tensor.dtype in ("U8", "I8", "F4") or key.endswith("_scale_inv")
        for key, tensor in result.items()
    )
    return {} if has_other_codes else result


def _mxfp4(
    name: str, codes: StoredTensor, scales: StoredTensor | None
) -> StoredTensor | None:
    if not scales or len(codes.shape) != 4 or scales.shape != codes.shape[:3]:
        return None
    experts, outputs, blocks, size = codes.shape
    # The scales are powers of two, so bf16 holds the values exactly.
    return dataclasses.replace(
        codes,
        key=name,
        dtype="BF16",
        shape=(experts, 2 * blocks * size, outputs),
        scaled=Scaled(codes, scales),
    )


def _fp8(
    codes: StoredTensor,
    scales: StoredTensor | None,
    block: Sequence[int] | None,
) -> StoredTensor | None:
    if not scales or len(codes.shape) not in (2, 3) or 0 in scales.shape:
        return None
    grid = (1, 1) if math.prod(scales.shape) == 1 else scales.shape
    if len(grid) != len(codes.shape) or grid[:-2] != codes.shape[:-2]:
        return None
    axes = list(zip(codes.shape[-2:], grid[-2:], strict=True))
    # The last blocks may be partial, so the shapes alone do not tell the size.
    if not block or any(
        math.ceil(size / side) != count
        for (size, count), side in zip(axes, block, strict=True)
    ):
        if any(size % count for size, count in axes):
            return None
        block = [size // count for size, count in axes]
    scaled = Scaled(codes, scales, tuple(block))
    return dataclasses.replace(codes, dtype="F32", scaled=scaled)
