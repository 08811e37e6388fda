# ===- attention_models.py - models with biases, windows and caps ----------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Tiny models of transformers, timm and torchvision, for test_fused_layers.py.

`ATTENTION` lists what the fused operations of a model must have between them.
"""

from collections.abc import Callable
from typing import Any

import torch
from torch import nn
from torch.nn.attention import SDPBackend, sdpa_kernel

BATCH, LENGTH, WORDS, WINDOW = 6, 70, 24, 9


class Text(nn.Module):
    """A language model that takes the token 0 for padding."""

    def __init__(
        self,
        kind: str,
        implementation: str,
        attention: tuple[str, ...],
        **settings: Any,
    ) -> None:
        import transformers

        super().__init__()
        config = transformers.AutoConfig.for_model(
            kind,
            vocab_size=WORDS,
            hidden_size=16,
            num_attention_heads=4,
            use_cache=False,
            pad_token_id=None,
            **settings,
        )
        self.has_encoder = config.is_encoder_decoder
        self.body = transformers.AutoModel.from_config(
            config, attn_implementation=implementation
        )
        self.embed, self.head = nn.Embedding(WORDS, 16), nn.Linear(16, WORDS)
        self.ATTENTION = attention
        layers = config.num_hidden_layers * (3 if self.has_encoder else 1)
        self.FUSED = (f"{layers} x attention",)
        # The model's own table is not used.
        self.body.get_input_embeddings().requires_grad_(False)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        inputs = {
            "inputs_embeds": self.embed(x),
            "attention_mask": (x > 0).long(),
        }
        if self.has_encoder:
            inputs["decoder_inputs_embeds"] = self.embed(x.flip(1))
        # The gradient of PyTorch's fused kernel is wrong for a row of padding:
        # its one statistic loses the logarithm of the sum beside the fill.
        with sdpa_kernel(SDPBackend.MATH):
            return self.head(self.body(**inputs).last_hidden_state)

    @staticmethod
    def batch() -> tuple[torch.Tensor, torch.Tensor]:
        """Some queries have only padding in their window, or in their row."""
        x = torch.randint(1, WORDS, (BATCH, LENGTH))
        x[0, :5] = x[1, -2 * WINDOW :] = x[2] = 0
        return x, torch.randint(WORDS, (BATCH, LENGTH))


class Swin(nn.Module):
    """Two blocks of four windows; the second block shifts them."""

    FUSED = ("2 x attention",)

    def __init__(self, body: nn.Module, *attention: str) -> None:
        super().__init__()
        self.body, self.ATTENTION = body, ("trains_bias", *attention)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        y = self.body(x)
        return getattr(y, "logits", y)

    @staticmethod
    def batch() -> tuple[torch.Tensor, torch.Tensor]:
        return torch.randn(BATCH, 3, 16, 16), torch.randint(3, (BATCH,))


def decoder(
    kind: str, implementation: str, *attention: str, **more: Any
) -> Text:
    return Text(
        kind,
        implementation,
        (f"window_start = {1 - WINDOW} ", "causal = 0 ", *attention),
        num_hidden_layers=1,
        num_key_value_heads=2,
        head_dim=4,
        intermediate_size=12,
        initializer_range=0.3,
        sliding_window=WINDOW,
        **more,
    )


def t5(implementation: str, *attention: str) -> Text:
    return Text(
        "t5",
        implementation,
        ("trains_bias", "causal = 0 ", *attention),
        num_layers=2,
        num_decoder_layers=2,
        d_kv=4,
        d_ff=8,
        dropout_rate=0.0,
    )


def timm_swin() -> Swin:
    import timm

    body = timm.models.SwinTransformer(
        16,
        2,
        num_classes=3,
        embed_dim=8,
        depths=(2,),
        num_heads=(2,),
        window_size=4,
        drop_path_rate=0.0,
    )
    return Swin(body, "mask_repeats")


def torchvision_swin(version: str) -> Swin:
    from torchvision.models import swin_transformer

    body = swin_transformer.SwinTransformer(
        [2, 2],
        8,
        [2],
        [2],
        [4, 4],
        num_classes=3,
        stochastic_depth_prob=0.0,
        block=getattr(swin_transformer, f"SwinTransformerBlock{version}"),
    )
    return Swin(body, "mask_repeats")


def transformers_swin() -> Swin:
    import transformers

    config = transformers.SwinConfig(
        image_size=16,
        patch_size=2,
        embed_dim=8,
        depths=[2],
        num_heads=[2],
        window_size=4,
        drop_path_rate=0.0,
        num_labels=3,
    )
    return Swin(transformers.SwinForImageClassification(config))


MODELS: dict[str, Callable[[], nn.Module]] = {
    "mistral": lambda: decoder("mistral", "sdpa"),
    "gemma2": lambda: decoder(
        "gemma2",
        "eager",
        "softcap = 2.0",
        "outside = ",
        attn_logit_softcapping=2.0,
        query_pre_attn_scalar=4,
    ),
    "gpt-oss": lambda: decoder(
        "gpt_oss",
        "eager",
        "has_sinks",
        num_local_experts=2,
        num_experts_per_tok=2,
    ),
    "t5": lambda: t5("sdpa", "mask_replaces_bias"),
    "t5-eager": lambda: t5("eager"),
    "timm-swin": timm_swin,
    "torchvision-swin": lambda: torchvision_swin(""),
    "torchvision-swin2": lambda: torchvision_swin("V2"),
    "transformers-swin": transformers_swin,
}


def export(model: nn.Module, x: torch.Tensor) -> None:
    import partita_torch

    partita_torch.export(model, x, "model.onnx")


def check_fused(model: Any, ir: str) -> None:
    """Checks the attributes of attention, and that no mask is a matrix."""
    fused = "".join(line for line in ir.splitlines() if "nn.attention" in line)
    for attribute in model.ATTENTION:
        assert attribute in fused, (attribute, fused)
    for shape in (f"{BATCH}x1", f"{BATCH}x4", "1x1"):
        assert f"<{shape}x{LENGTH}x{LENGTH}x" not in ir, shape
