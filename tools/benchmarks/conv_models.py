# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Convolutional networks of real size, for the GPU's benchmarks."""

from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import partita_torch
import torch
import torch.nn.functional as F
import torchvision  # type: ignore[import-untyped]
from partita_torch.timed_step import UNet
from torch import nn


class FourierOperator(nn.Module):  # type: ignore[misc]
    """Each of its two layers mixes the channels of the lowest modes."""

    def __init__(self, width: int = 64, modes: int = 16) -> None:
        super().__init__()
        self.modes = modes
        self.lift, self.head = nn.Conv2d(3, width, 1), nn.Conv2d(width, 1, 1)
        self.skips = nn.ModuleList(nn.Conv2d(width, width, 1) for _ in range(2))
        self.mixes = nn.ParameterList(
            torch.randn(width, width, modes, modes, 2, 2) / width
            for _ in self.skips
        )

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        x, modes = self.lift(x), self.modes
        for mix, skip in zip(self.mixes, self.skips, strict=True):
            spectrum = torch.view_as_real(torch.fft.rfft2(x))
            rows, bins = spectrum.shape[2:4]
            low = spectrum[:, :, :modes, :modes]
            low = torch.einsum("bixyp,ioxypq->boxyq", low, mix)
            spectrum = F.pad(low, (0, 0, 0, bins - modes, 0, rows - modes))
            waves = torch.view_as_complex(spectrum.contiguous())
            x = F.gelu(torch.fft.irfft2(waves) + skip(x))
        x = self.head(x)
        return x


class Layers(nn.Module):  # type: ignore[misc]
    """This has the kernels that move data and that the others lack."""

    def __init__(self, width: int = 64, features: int = 4096) -> None:
        super().__init__()
        self.convs = nn.ModuleList(nn.Conv2d(width, width, 1) for _ in range(8))
        self.projections = nn.ModuleList(
            nn.Linear(features, features) for _ in range(2)
        )
        self.taps = nn.Parameter(torch.randn(features, 1, 4))
        self.narrow, self.wide = nn.LayerNorm(width), nn.LayerNorm(features)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        steps: list[Callable[[torch.Tensor], torch.Tensor]] = [
            lambda x: F.avg_pool2d(x, 2),
            lambda x: F.avg_pool2d(x, 3, 1, 1),
            lambda x: F.max_pool2d(x, 3, 1, 1),
            lambda x: F.interpolate(x, scale_factor=2, mode="bilinear"),
            lambda x: F.pad(x, (1, 1, 1, 1), "reflect"),
            lambda x: F.pad(x[:, :, 3:-3, 2:-1], (1, 0, 2, 2), value=1),
            lambda x: self.narrow(x.movedim(1, -1)).movedim(-1, 1),
            lambda x: x[:, :, ::2, ::2],
        ]
        for conv, step in zip(self.convs, steps, strict=True):
            x = step(conv(x))
        x = self.projections[0](x.reshape(len(x), -1, len(self.taps)))
        x = torch.onnx.ops.symbolic(
            "partita::CausalConv",
            (x, self.taps),
            dtype=x.dtype,
            shape=x.shape,
            version=1,
        )
        x = self.projections[1](self.wide(x))
        return x


class Model(NamedTuple):
    make: Callable[[], nn.Module]
    shape: tuple[int, ...]
    loss: str = "cross_entropy"

    def export(self, path: Path) -> list[str]:
        """Returns the arguments with which `partita` trains the file."""
        if not path.exists():
            batch = torch.zeros(()).expand(self.shape)
            partita_torch.export(
                self.make(), (batch,), str(path), dynamic_batch=False
            )
        flags = f"--batch {self.shape[0]} --loss {self.loss} --optimizer adamw"
        return [str(path), *flags.split()]


MODELS = {
    "resnet50": Model(torchvision.models.resnet50, (128, 3, 224, 224)),
    "unet3d": Model(UNet, (2, 1, 128, 128, 128)),
    "fourier": Model(FourierOperator, (16, 3, 256, 256), "mse"),
    "layers": Model(Layers, (8, 64, 256, 256), "mse"),
}
