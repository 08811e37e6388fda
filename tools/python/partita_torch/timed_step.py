# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Times the decoder or the U-Net of `partita doctor --full` in PyTorch.

Its arguments are the device, the precision, the model's sizes and the steps.
Among the sizes, `unet` chooses that model, and `compile` asks for torch.compile.
"""

import itertools
import json
import statistics
import sys
import time
from collections.abc import Callable
from typing import NamedTuple

import torch
from torch import Tensor, nn
from torch.nn import functional

from .halves import HALF_TYPES


class _Sizes(NamedTuple):
    batch: int
    tokens: int
    words: int
    blocks: int
    width: int
    heads: int
    head_size: int


class _Block(nn.Module):  # type: ignore[misc]
    cos: Tensor
    sin: Tensor

    def __init__(self, sizes: _Sizes) -> None:
        super().__init__()
        width, inner = sizes.width, sizes.heads * sizes.head_size
        self.head_size = sizes.head_size
        self.first_norm = nn.LayerNorm(width, bias=False)
        self.second_norm = nn.LayerNorm(width, bias=False)
        self.q = nn.Linear(width, inner, bias=False)
        self.k = nn.Linear(width, inner // 2, bias=False)
        self.v = nn.Linear(width, inner // 2, bias=False)
        self.o = nn.Linear(inner, width, bias=False)
        self.up = nn.Linear(width, 4 * width, bias=False)
        self.down = nn.Linear(4 * width, width, bias=False)
        rates = 1e4 ** -(torch.arange(0, self.head_size, 2) / self.head_size)
        angles = torch.arange(sizes.tokens)[:, None] * rates.repeat(2)
        self.register_buffer("cos", angles.cos())
        self.register_buffer("sin", angles.sin())

    def rotate(self, x: Tensor) -> Tensor:
        first, second = x.chunk(2, -1)
        return x * self.cos + torch.cat([-second, first], -1) * self.sin

    def forward(self, x: Tensor) -> Tensor:
        y = self.first_norm(x)
        q, k, v = (
            layer(y).unflatten(-1, (-1, self.head_size)).transpose(1, 2)
            for layer in (self.q, self.k, self.v)
        )
        y = functional.scaled_dot_product_attention(
            self.rotate(q), self.rotate(k), v, is_causal=True, enable_gqa=True
        )
        x = x + self.o(y.transpose(1, 2).flatten(2))
        y = self.down(functional.gelu(self.up(self.second_norm(x))))
        return x + y


def _two_convolutions(inputs: int, outputs: int) -> nn.Module:
    layers: list[nn.Module] = []
    for channels in inputs, outputs:
        layers.append(nn.Conv3d(channels, outputs, 3, padding=1))
        layers += nn.InstanceNorm3d(outputs, affine=True), nn.ReLU()
    return nn.Sequential(*layers)


class UNet(nn.Module):  # type: ignore[misc]
    """This 3D U-Net has instance norms and max pooling."""

    def __init__(self, channels: int = 32, levels: int = 4) -> None:
        super().__init__()
        widths = [channels << level for level in range(levels)]
        rising = list(itertools.pairwise(widths))
        self.first = _two_convolutions(1, widths[0])
        self.down = nn.ModuleList(_two_convolutions(a, b) for a, b in rising)
        self.up = nn.ModuleList(
            nn.ConvTranspose3d(b, a, 2, 2) for a, b in reversed(rising)
        )
        self.merge = nn.ModuleList(
            _two_convolutions(2 * a, a) for a, _ in reversed(rising)
        )
        self.head = nn.Conv3d(widths[0], 4, 1)

    def forward(self, x: Tensor) -> Tensor:
        levels = [self.first(x)]
        for block in self.down:
            levels.append(block(functional.max_pool3d(levels[-1], 2)))
        x = levels.pop()
        for up, merge in zip(self.up, self.merge, strict=True):
            x = merge(torch.cat([levels.pop(), up(x)], 1))
        x = self.head(x)
        return x


# A model comes with the function that computes its loss.
_Training = tuple[nn.Module, Callable[[], Tensor]]


def _unet(device: str, precision: str, *sizes: int) -> _Training:
    batch, side, channels, levels = sizes
    model = UNet(channels, levels).to(device)
    if precision != "fp32":
        model = model.to(memory_format=torch.channels_last_3d)
    volumes = torch.randn(batch, 1, side, side, side, device=device)
    labels = torch.randint(4, (batch, side, side, side), device=device)
    return model, lambda: functional.cross_entropy(model(volumes), labels)


def _decoder(device: str, sizes: _Sizes) -> _Training:
    model = nn.Sequential(
        nn.Embedding(sizes.words, sizes.width),
        *(_Block(sizes) for _ in range(sizes.blocks)),
        nn.LayerNorm(sizes.width, bias=False),
        nn.Linear(sizes.width, sizes.words, bias=False),
    ).to(device)
    ids = torch.randint(sizes.words, (sizes.batch, sizes.tokens), device=device)
    labels = functional.pad(ids[:, 1:], (0, 1), value=-100).flatten()
    return model, lambda: functional.cross_entropy(
        model(ids).flatten(0, 1), labels
    )


def _median_step(device: str, precision: str, *words: str) -> float:
    *sizes, steps = (int(word) for word in words if word.isdigit())
    model, compute_loss = (
        _unet(device, precision, *sizes)
        if "unet" in words
        else _decoder(device, _Sizes(*sizes))
    )
    if "compile" in words:
        compute_loss = torch.compile(compute_loss)
    torch.backends.cudnn.benchmark = True
    # PyTorch would round the factors of convolutions, which fp32 does not.
    torch.backends.cudnn.allow_tf32 = False
    optimizer = torch.optim.AdamW(model.parameters(), lr=1e-4, fused=True)
    scaler = torch.GradScaler(device, enabled=precision == "fp16")
    seconds = []
    for _ in range(steps):
        begin = time.perf_counter()
        optimizer.zero_grad()
        half = HALF_TYPES.get(precision)
        with torch.autocast(device, half, enabled=half is not None):
            loss = compute_loss()
        torch.autograd.backward(scaler.scale(loss))
        scaler.step(optimizer)
        scaler.update()
        # Reading the loss waits for the device.
        loss.item()
        seconds.append(time.perf_counter() - begin)
    return statistics.median(seconds[len(seconds) // 2 :])


if __name__ == "__main__":
    _step = _median_step(*sys.argv[1:])
    print(
        "result:", json.dumps({"seconds": _step, "version": torch.__version__})
    )
