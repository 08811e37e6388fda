# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Builds models of images, text, speech and volumes, each with one batch."""

import functools
import math
import random
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

import timm
import torch
import transformers
from torch import nn

from .rows import DECODERS

# These are a module, its inputs by name, and the labels.
Model = tuple[Any, dict[str, Any], Any]


class Size(NamedTuple):
    width: int
    depth: int
    words: int
    tokens: int
    sound_seconds: float
    # A volume has a batch of its own, so that ranks share a large sample.
    volumes: tuple[int, int]
    # Models of timm have their published size, and are drawn by it.
    weights: tuple[float, float]


BATCH = 4
SIZES = {
    "tiny": Size(64, 1, 128, 64, 0.2, (2, 16), (0, 0)),
    "small": Size(256, 2, 2048, 64, 1, (2, 32), (0, 6e6)),
    "large": Size(512, 4, 8192, 256, 3, (1, 64), (10e6, 36e6)),
}
MOST_PIXELS = 256
FAMILIES = {
    "text": [*DECODERS, "bert", "distilbert", "lstm"],
    "speech": [
        "wav2vec2",
        "hubert",
        "wavlm",
        "unispeech-sat",
        "whisper",
        "audio-spectrogram-transformer",
    ],
    "volumes": ["unet", "segresnet", "plain_unet"],
}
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


class WordLstm(nn.Module):  # type: ignore[misc]
    def __init__(self, size: Size) -> None:
        super().__init__()
        self.tokens = nn.Embedding(size.words, size.width)
        self.lstm = nn.LSTM(size.width, size.width, 2, batch_first=True)
        self.head = nn.Linear(size.width, size.words)

    def forward(self, x: Any) -> Any:
        return self.head(self.lstm(self.tokens(x))[0])


def from_timm(name: str, _size: Size) -> Model:
    model: Any = timm.create_model(name)
    images = torch.randn(BATCH, *model.default_cfg["input_size"])
    return model, {"x": images}, torch.randint(10, (BATCH,))


def from_diffusion(name: str, _size: Size) -> Model:
    import diffusers

    kind, settings = DIFFUSION[name]
    model = getattr(diffusers, kind)(**settings)
    side = model.config.sample_size
    noisy, noise = torch.randn(2, BATCH, model.config.in_channels, side, side)
    inputs = {"x": noisy, "time": torch.randint(1000, (BATCH,))}
    if model.config.get("num_embeds_ada_norm"):
        inputs["kind"] = torch.randint(1000, (BATCH,))
    return Called(model), inputs, noise


def config_of(family: str, size: Size) -> Any:
    """Scales a family of transformers, by those settings that it has."""
    width, heads = size.width, max(size.width // 64, 2)
    has_experts = family in ("qwen3_moe", "gpt_oss")
    frames = int(100 * size.sound_seconds)
    values = {
        "hidden_size": width,
        "num_hidden_layers": size.depth,
        "num_attention_heads linear_num_key_heads linear_num_value_heads": heads,
        "num_key_value_heads": heads // 2,
        "head_dim linear_key_head_dim linear_value_head_dim": width // heads,
        "intermediate_size": width // 2 if has_experts else 4 * width,
        "hidden_dim encoder_ffn_dim": 4 * width,
        "moe_intermediate_size": width // 2,
        "num_experts num_local_experts": 16,
        "num_experts_per_tok": 4,
        "vocab_size": size.words,
        "pad_token_id bos_token_id eos_token_id": 0,
        "conv_dim": [width // 2] * 7,
        "max_source_positions": frames // 2,
        "use_cache apply_spec_augment": False,
    }
    usual = transformers.AutoConfig.for_model(family)
    settings = {
        key: value
        for keys, value in values.items()
        for key in keys.split()
        if hasattr(usual, key)
    }
    if family == "audio-spectrogram-transformer":
        settings["max_length"] = frames
    if family == "qwen3_5_text":
        # The model needs one layer of attention after its gated delta nets.
        kinds = ["linear_attention"] * (size.depth - 1) + ["full_attention"]
        settings["layer_types"] = kinds
    return transformers.AutoConfig.for_model(family, **settings)


def from_text(name: str, size: Size) -> Model:
    if name == "gpt":
        import character_gpt
        from real_data import VOCABULARY

        shape = 2, 4 * BATCH, character_gpt.CONTEXT
        tokens, labels = torch.randint(VOCABULARY, shape)
        gpt = character_gpt.Transformer(size.width, 2 * size.depth)
        return gpt, {"x": tokens}, labels
    tokens, labels = torch.randint(1, size.words, (2, BATCH, size.tokens))
    if name == "lstm":
        return WordLstm(size), {"x": tokens}, labels
    kind: Any = transformers.AutoModelForCausalLM
    if name not in DECODERS:
        kind = transformers.AutoModelForSequenceClassification
        labels = torch.arange(BATCH) % 2
    model = kind.from_config(config_of(name, size))
    return Called(model), {"x": tokens}, labels


def from_speech(name: str, size: Size) -> Model:
    """The samples are sound, or the spectrogram that the model needs."""
    config, frames = config_of(name, size), int(100 * size.sound_seconds)
    if name == "whisper":
        sound = torch.randn(BATCH, config.num_mel_bins, frames)
    elif hasattr(config, "num_mel_bins"):
        sound = torch.randn(BATCH, frames, config.num_mel_bins)
    else:
        sound = torch.randn(BATCH, 160 * frames)
    model = transformers.AutoModelForAudioClassification.from_config(config)
    return Called(model), {"x": sound}, torch.arange(BATCH) % 2


def monai_nets() -> Any:
    # MONAI 1.6 imports what PyTorch 2.16 has removed.
    vars(torch.jit).setdefault("interface", lambda kind: kind)
    from monai.networks import nets

    return nets


def from_volumes(name: str, size: Size) -> Model:
    from partita_torch.timed_step import UNet

    builders: dict[str, Callable[[], Any]] = {
        "unet": lambda: monai_nets().UNet(
            3, 1, 4, (32, 64, 128, 256), [2] * 3, num_res_units=2
        ),
        "segresnet": lambda: monai_nets().SegResNet(3, 8, 1, 4),
        "plain_unet": lambda: UNet(8, 3),
    }
    batch, side = size.volumes
    volumes, labels = (torch.randn(batch, n, side, side, side) for n in (1, 4))
    return builders[name](), {"x": volumes}, labels


BUILDERS: dict[str, Callable[[str, Size], Model]] = {
    "timm": from_timm,
    "diffusion": from_diffusion,
    "text": from_text,
    "preferences": from_text,
    "speech": from_speech,
    "volumes": from_volumes,
}


def stop_dropout(module: Any) -> None:
    for each in module.modules():
        for holder in each, getattr(each, "config", each):
            for key, value in vars(holder).items():
                if isinstance(value, float) and (key == "p" or "drop" in key):
                    vars(holder)[key] = 0.0


def create(name: str, size: str) -> Model:
    """Returns a model without dropout, so that all sides get the same loss."""
    source, _, own = name.partition(".")
    module, inputs, labels = BUILDERS[source](own, SIZES[size])
    stop_dropout(module)
    return module, inputs, labels


@functools.cache
def weights_of(name: str) -> float:
    try:
        with torch.device("meta"):
            module = create(name, "small")[0]
        return sum(int(each.numel()) for each in module.parameters())
    # A few constructors read values, which the meta device lacks.
    except RuntimeError:
        return math.inf


def images_of(size: str, chance: random.Random) -> Iterator[str]:
    """Takes one model of each family, so that large families weigh no more."""
    families = [
        [
            f"timm.{name}"
            for name in timm.list_models(module=each, exclude_filters="test_*")
            if (config := timm.get_pretrained_cfg(name))
            and config.input_size[-1] <= MOST_PIXELS
        ]
        for each in timm.list_modules()
    ] + [[f"diffusion.{name}"] for name in DIFFUSION]
    chance.shuffle(families)
    least, most = SIZES[size].weights
    for family in filter(None, families):
        if least <= weights_of(name := chance.choice(family)) <= most:
            yield name


def candidates(kind: str, size: str, seed: int) -> Iterator[str]:
    chance = random.Random(f"{kind} {size} {seed}")
    if kind != "images":
        names = chance.sample(FAMILIES[kind], len(FAMILIES[kind]))
        yield from (f"{kind}.{name}" for name in names)
    elif size == "tiny":
        yield "timm.test_resnet"
    else:
        yield from images_of(size, chance)
