# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""The architectures of transformers, timm and diffusers, made small by general rules."""

import dataclasses
import functools
import inspect
import re
from collections.abc import Callable
from typing import Any

import diffusers
import timm
import torch
import transformers
from speed.models import weights_of
from torch import Tensor, nn
from torch.nn import functional as F
from transformers.models.auto import modeling_auto

BATCH, CLASSES, SIDE, LENGTH, WORDS = 4, 7, 64, 20, 200
Batch = dict[str, Tensor]

# A setting whose name matches is at most so large. The first match counts.
LIMITS = {
    r"vocab_size": WORDS,
    r"image_token_i": WORDS - 1,
    r"_token_i": WORDS - 2,
    r"first_k_dense|dense_layers|shared_experts|^n_group|topk_group|layers_per_block": 1,
    r"(^n|num|hidden|coder|single)_layers?$|^depths?$|experts_per_tok|top_?k$": 2,
    r"heads?$|experts$": 4,
    r"rotary_dim|num_queries|norm_num_groups": 8,
    r"head_dim$|^d_kv$|^sliding_window$|^sample_size$": 16,
    r"conv_dim|block_out_channels|lora_rank|max_source_positions": 32,
    r"(hidden|embedding|intermediate|image)_size$|^d_(model|ff)$|^n_embd$|ffn_dim$": 64,
    r"(cross|joint)_attention_dim$|caption_channels|text_(embed_)?dim$": 64,
}


def limited(name: str, value: Any) -> Any:
    if isinstance(value, transformers.PreTrainedConfig):
        return small_config(value)
    if isinstance(value, list | tuple):
        if name.endswith("layer_types"):
            return [value[0], value[-1]]
        return type(value)(limited(name, each) for each in value)
    if name in ("use_cache", "apply_spec_augment"):
        return False
    if type(value) is not int:
        return value
    fitting = (most for key, most in LIMITS.items() if re.search(key, name))
    return min(value, next(fitting, value))


def small_config(config: Any) -> Any:
    names = {each.name for each in dataclasses.fields(config)}
    own = {
        key: limited(key, x)
        for key, x in vars(config).items()
        if key in names and key[0] != "_"
    }
    if "depths" in own and hasattr(config, "out_indices"):
        own["out_indices"] = config.out_indices
    return type(config)(**own)


def built(make: Callable[[], Any]) -> Any:
    """Builds a model, unless a setting that no rule knows keeps it large."""
    with torch.device("meta"):
        count = sum(each.numel() for each in make().parameters())
    if count > 50e6:
        raise ValueError(f"it keeps {count} weights")
    return make()


class Step(nn.Module):  # type: ignore[misc]
    """Gives a model's loss on the tensors of a batch."""

    def __init__(
        self, model: Any, draw: Callable[[], Batch], loss: Callable[..., Tensor]
    ) -> None:
        super().__init__()
        self.model, self.draw, self.loss = model, draw, loss
        self.names = list(draw())

    def forward(self, *tensors: Tensor) -> Tensor:
        return self.loss(
            self.model, **dict(zip(self.names, tensors, strict=True))
        )


def mask(length: int) -> Tensor:
    """Each sample has another length."""
    lengths = length - torch.randperm(BATCH) * (1 + length // 16)
    return (torch.arange(length) < lengths[:, None]).long()


def words(_model: Any, length: int = LENGTH) -> Batch:
    tokens, real = torch.randint(10, 30, (BATCH, length)), mask(length)
    return {
        "input_ids": tokens,
        "attention_mask": real,
        "labels": tokens.where(real > 0, -100),
    }


def pictures(model: Any) -> Batch:
    side = getattr(model.config, "image_size", None)
    side = side if isinstance(side, int) else SIDE
    return {
        "pixel_values": torch.randn(BATCH, 3, side, side),
        "labels": torch.randint(CLASSES, (BATCH,)),
    }


def regions(model: Any) -> Batch:
    return pictures(model) | {
        "labels": torch.randint(CLASSES, (BATCH, SIDE, SIDE))
    }


def boxes(model: Any) -> Batch:
    return pictures(model) | {
        "labels": torch.randint(CLASSES, (BATCH, 3)),
        "boxes": torch.empty(BATCH, 3, 4).uniform_(0.25, 0.5),
    }


def pictures_in_text(model: Any) -> Batch:
    images = {"pixel_values": torch.randn(BATCH, 3, SIDE, SIDE)}
    takes = inspect.signature(model.forward).parameters
    if "pixel_attention_mask" in takes:
        images["pixel_values"].unsqueeze_(1)
    if "image_sizes" in takes:
        images["image_sizes"] = torch.full((BATCH, 2), SIDE)
    count = len(model.get_image_features(**images).pooler_output[0])
    batch = words(model, LENGTH + 2 * count)
    places = torch.randperm(BATCH)[:, None] + torch.arange(count)
    batch["input_ids"].scatter_(1, places, model.config.image_token_id)
    batch["labels"].scatter_(1, places, -100)
    return batch | images


def speech(model: Any) -> Batch:
    labels = {"labels": words(model, 7)["labels"]}
    if bins := getattr(model.config, "num_mel_bins", 0):
        return {"input_features": torch.randn(BATCH, bins, 64)} | labels
    return {
        "input_values": torch.randn(BATCH, 6400),
        "attention_mask": mask(6400),
    } | labels


def own_loss(model: Any, **batch: Any) -> Tensor:
    if "boxes" in batch:
        pairs = zip(batch["labels"], batch.pop("boxes"), strict=True)
        batch["labels"] = [{"class_labels": c, "boxes": b} for c, b in pairs]
    return model(**batch).loss


def of_transformers(name: str, kind: Any, draw: Callable[[Any], Batch]) -> Step:
    head = getattr(transformers, kind if isinstance(kind, str) else kind[0])
    config = small_config(transformers.AutoConfig.for_model(name))
    config.num_labels = CLASSES
    for token in "pad_token_id", "decoder_start_token_id":
        setattr(config, token, getattr(config, token, None) or 0)
    model = built(lambda: head(config))
    return Step(model, lambda: draw(model), own_loss)


def of_timm(family: str) -> Step:
    """Takes a small model of the family, with two blocks of each run of equal ones."""
    name = min(
        timm.list_models(module=family)[:8],
        key=lambda x: weights_of(f"timm.{x}"),
    )
    model = built(lambda: timm.create_model(name, num_classes=CLASSES))
    size = model.default_cfg
    for blocks in list(model.modules()):
        if isinstance(blocks, nn.Sequential | nn.ModuleList):
            shapes = [[x.shape for x in each.parameters()] for each in blocks]
            if (
                len(shapes) > 2
                and shapes[1]
                and all(x == shapes[1] for x in shapes[2:])
            ):
                del blocks[2:]
    shape = (
        size["input_size"]
        if size.get("fixed_input_size")
        else (3, 2 * SIDE, 2 * SIDE)
    )
    return Step(
        model,
        lambda: {
            "x": torch.randn(BATCH, *shape),
            "labels": torch.randint(CLASSES, (BATCH,)),
        },
        lambda model, x, labels: F.cross_entropy(model(x), labels),
    )


def of_diffusers(name: str) -> Step:
    kind = getattr(diffusers, name)
    defaults = inspect.signature(kind.__init__).parameters.values()
    settings = {
        x.name: limited(x.name, x.default)
        for x in defaults
        if x.default is not x.empty
    }
    model = built(lambda: kind(**settings))
    first, *others = inspect.signature(model.forward).parameters
    axes = (16, 16) if "3D" not in name else (2, 16, 16)

    def draw() -> Batch:
        conditions = {
            "timestep": torch.randint(1000, (BATCH,)),
            "encoder_hidden_states": torch.randn(BATCH, 5, 64),
        }
        noisy = torch.randn(BATCH, model.config.in_channels, *axes)
        return {first: noisy} | {
            key: x for key, x in conditions.items() if key in others
        }

    return Step(
        model,
        draw,
        lambda model, **batch: (model(**batch)[0] - 1).square().mean(),
    )


# Each field has its heads in transformers, and a function that draws a batch.
HEADS: dict[str, tuple[list[str], Callable[[Any], Batch]]] = {
    "causal text": (["CAUSAL_LM"], words),
    "other text": (["MASKED_LM", "SEQ_TO_SEQ_CAUSAL_LM"], words),
    "images": (["IMAGE_CLASSIFICATION"], pictures),
    "segmentation": (["SEMANTIC_SEGMENTATION"], regions),
    "detection": (["OBJECT_DETECTION"], boxes),
    "images with text": (["IMAGE_TEXT_TO_TEXT"], pictures_in_text),
    "speech": (["CTC", "SPEECH_SEQ_2_SEQ"], speech),
}


def catalogue() -> dict[str, dict[str, Callable[[], Step]]]:
    """Lists the models of each field."""
    fields: dict[str, dict[str, Callable[[], Step]]] = {}
    for field, (heads, draw) in HEADS.items():
        fields[field] = {
            name: functools.partial(of_transformers, name, kind, draw)
            for head in heads
            for name, kind in getattr(
                modeling_auto, f"MODEL_FOR_{head}_MAPPING_NAMES"
            ).items()
        }
    fields["timm"] = {
        x: functools.partial(of_timm, x) for x in timm.list_modules()
    }
    denoisers = filter(
        re.compile(r"(UNet|Transformer).*Model$|^Autoencoder").search,
        dir(diffusers),
    )
    fields["diffusers"] = {
        x: functools.partial(of_diffusers, x) for x in denoisers
    }
    return fields
