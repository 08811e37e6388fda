# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Models of timm, of audio and of diffusion that a seed picks, at their real size."""

import functools
import itertools
import math
import random
from collections.abc import Callable
from typing import Any

import torch
from torch import nn

MOST_WEIGHTS = {"timm": 15e6, "audio": 100e6, "diffusion": 100e6}
# A draw takes the kinds in these turns.
TURNS = "timm", "timm", "audio", "timm", "timm", "diffusion"
# The defaults of diffusers are no published models, so these are their smallest.
DIFFUSION: dict[str, tuple[str, dict[str, Any]]] = {
    "ddpm_cifar10": (
        "UNet2DModel",
        {
            "sample_size": 32,
            "block_out_channels": (128, 256, 256, 256),
            "down_block_types": (
                "DownBlock2D",
                "AttnDownBlock2D",
                "DownBlock2D",
                "DownBlock2D",
            ),
            "up_block_types": (
                "UpBlock2D",
                "UpBlock2D",
                "AttnUpBlock2D",
                "UpBlock2D",
            ),
            "attention_head_dim": None,
        },
    ),
    "dit_s_2": (
        "DiTTransformer2DModel",
        {"num_attention_heads": 6, "attention_head_dim": 64, "num_layers": 12},
    ),
}


class Called(nn.Module):  # type: ignore[misc]
    """Takes tensors by their position, and returns the first output."""

    def __init__(self, model: Any) -> None:
        super().__init__()
        self.model = model

    def forward(self, *inputs: Any) -> Any:
        return self.model(*inputs)[0]


def from_timm(name: str) -> tuple[Any, dict[str, Any], Any]:
    import timm

    model: Any = timm.create_model(name)
    images = torch.randn(4, *model.default_cfg["input_size"])
    return model, {"x": images}, torch.randint(10, (4,))


def from_audio(name: str) -> tuple[Any, dict[str, Any], Any]:
    """The samples are two seconds of sound, or the spectrogram that the model needs."""
    import transformers

    config = transformers.AutoConfig.for_model(
        name, layerdrop=0.0, apply_spec_augment=False
    )
    if hasattr(config, "max_source_positions") and hasattr(
        config, "num_mel_bins"
    ):
        sound = torch.randn(
            2, config.num_mel_bins, 2 * config.max_source_positions
        )
    elif hasattr(config, "num_mel_bins"):
        sound = torch.randn(2, config.max_length, config.num_mel_bins)
    else:
        sound = torch.randn(2, 32000)
    model = transformers.AutoModelForAudioClassification.from_config(config)
    return Called(model), {"x": sound}, torch.arange(2)


def from_diffusion(name: str) -> tuple[Any, dict[str, Any], Any]:
    import diffusers

    kind, settings = DIFFUSION[name]
    model = getattr(diffusers, kind)(**settings)
    side = model.config.sample_size
    noisy, noise = torch.randn(2, 4, model.config.in_channels, side, side)
    inputs = {"x": noisy, "time": torch.randint(1000, (4,))}
    if model.config.get("num_embeds_ada_norm"):
        inputs["kind"] = torch.randint(1000, (4,))
    return Called(model), inputs, noise


KINDS: dict[str, Callable[[str], tuple[Any, dict[str, Any], Any]]] = {
    "timm": from_timm,
    "audio": from_audio,
    "diffusion": from_diffusion,
}


def stop_dropout(module: Any) -> None:
    for each in module.modules():
        for holder in each, getattr(each, "config", each):
            for key, value in vars(holder).items():
                if isinstance(value, float) and (key == "p" or "drop" in key):
                    vars(holder)[key] = 0.0


def create(name: str) -> tuple[Any, dict[str, Any], Any]:
    """Returns the module, inputs and labels of KIND.MODEL, without dropout."""
    kind, _, own = name.partition(".")
    module, inputs, labels = KINDS[kind](own)
    stop_dropout(module)
    return module, inputs, labels


@functools.cache
def weights_of(name: str) -> float:
    try:
        with torch.device("meta"):
            return sum(
                int(each.numel()) for each in create(name)[0].parameters()
            )
    # A few constructors read values, which the meta device lacks.
    except RuntimeError:
        return math.inf


def families_of(kind: str) -> list[list[str]]:
    import timm
    from transformers.models.auto import modeling_auto

    if kind == "timm":
        return [
            timm.list_models(module=each, exclude_filters="test_*")[:8]
            for each in timm.list_modules()
        ]
    audio = modeling_auto.MODEL_FOR_AUDIO_CLASSIFICATION_MAPPING_NAMES
    return [[name] for name in (audio if kind == "audio" else DIFFUSION)]


def draw(count: int, seed: int) -> list[str]:
    """Each drawn family gives its smallest model, unless that is too large."""
    waiting = {kind: families_of(kind) for kind in KINDS}
    for families in waiting.values():
        random.Random(seed).shuffle(families)
    drawn: list[str] = []
    turns = itertools.cycle(TURNS)
    while len(drawn) < count and any(waiting.values()):
        kind = next(turns)
        while waiting[kind]:
            names = [f"{kind}.{name}" for name in waiting[kind].pop()]
            smallest = min(names, key=weights_of, default=None)
            if smallest and weights_of(smallest) <= MOST_WEIGHTS[kind]:
                drawn.append(smallest)
                break
    return drawn
