# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Training scripts in the usual style, each up to its loop.

A function returns the arguments of `partita_torch.train`, and `loop` is what that
call replaces. Steps draw nothing themselves, so that both get the same draws.
"""

import pydoc_data.topics
import runpy
from collections.abc import Callable
from pathlib import Path
from typing import Any

import numpy as np
import torch
import torch.nn.functional as F
from torch import optim
from torch.nn.utils.rnn import pad_sequence
from torch.utils.data import DataLoader, TensorDataset, default_collate

Script = dict[str, Any]
# These are two epochs.
STEPS = 20


def pictures(count: int, size: int) -> TensorDataset:
    """Each of ten classes is a smooth pattern under noise."""
    patterns = F.interpolate(torch.randn(10, 3, 4, 4), size, mode="bilinear")
    labels = torch.randint(10, (count,))
    return TensorDataset(
        patterns[labels] + torch.randn(count, 3, size, size), labels
    )


def grouped(lengths: list[int], size: int) -> list[list[int]]:
    """Returns batches of similar lengths in a random order. One is short."""
    order = np.argsort(lengths, kind="stable")[::-1].tolist()
    batches = [order[i : i + size] for i in range(0, len(order), size)]
    return [batches[i] for i in torch.randperm(len(batches) - 1)] + batches[-1:]


def resnet() -> Script:
    """This is timm's ResNet-18 with mixup, rates by layer and timm's scheduler."""
    import timm.data
    import timm.loss
    import timm.optim
    import timm.scheduler

    model = timm.create_model("resnet18", num_classes=10)
    mixup = timm.data.Mixup(0.8, cutmix_alpha=1.0, num_classes=10)
    loader = DataLoader(
        pictures(16 * STEPS, 96),
        32,
        shuffle=True,
        drop_last=True,
        collate_fn=lambda samples: mixup(*default_collate(samples)),
    )
    optimizer = timm.optim.create_optimizer_v2(
        model, "sgd", 0.05, weight_decay=1e-4, layer_decay=0.8
    )
    scheduler = timm.scheduler.CosineLRScheduler(
        optimizer, STEPS, warmup_t=3, warmup_lr_init=1e-3, t_in_epochs=False
    )
    criterion = timm.loss.SoftTargetCrossEntropy()
    return dict(
        module=model,
        dataset=loader,
        step=lambda model, batch: criterion(model(batch[0]), batch[1]),
        optimizer=[optimizer],
        scheduler=[scheduler],
    )


def distilbert() -> Script:
    """DistilBERT learns which sentences of Python's manual are about classes."""
    import transformers

    name = "distilbert/distilbert-base-uncased"
    tokenizer = transformers.AutoTokenizer.from_pretrained(name)
    model = transformers.AutoModelForSequenceClassification.from_pretrained(
        name, dropout=0.0, attention_dropout=0.0, seq_classif_dropout=0.0
    )
    text = " ".join(" ".join(pydoc_data.topics.topics.values()).split())
    samples: list[dict[str, Any]] = [
        dict(
            tokenizer(each, truncation=True, max_length=256),
            label=int("class" in each or "object" in each),
        )
        for each in text.split(". ")[: 8 * STEPS + 45]
    ]
    collator = transformers.DataCollatorWithPadding(tokenizer)
    groups = [
        {"params": [x for x in model.parameters() if x.dim() > 1]},
        {
            "params": [x for x in model.parameters() if x.dim() < 2],
            "weight_decay": 0,
        },
    ]
    optimizer = optim.AdamW(groups, 5e-5, fused=True)

    def compute_metrics(evaluated: Any) -> dict[str, float]:
        logits, labels = evaluated
        predicted = logits.argmax(-1)
        return {
            "f1": 2 * np.sum(predicted * labels) / np.sum(predicted + labels)
        }

    return dict(
        module=model,
        dataset=DataLoader(
            samples[50:],
            batch_sampler=grouped(
                [len(x["input_ids"]) for x in samples[50:]], 16
            ),
            collate_fn=collator,
        ),
        eval_data=DataLoader(samples[:50], 32, collate_fn=collator),
        step=lambda model, batch: model(**batch.to(model.device)),
        optimizer=[optimizer],
        scheduler=[
            transformers.get_linear_schedule_with_warmup(optimizer, 2, STEPS)
        ],
        clip_norm=1.0,
        compute_metrics=compute_metrics,
    )


def wav2vec2() -> Script:
    """A wav2vec 2.0 of a third of the base size learns CTC on clips of 1 to 8 s."""
    import transformers

    dropouts = "hidden activation attention feat_proj final".split()
    model = transformers.Wav2Vec2ForCTC(
        transformers.Wav2Vec2Config(
            hidden_size=512,
            intermediate_size=2048,
            num_hidden_layers=6,
            num_attention_heads=8,
            conv_dim=[256] * 7,
            feat_extract_norm="layer",
            do_stable_layer_norm=True,
            ctc_loss_reduction="mean",
            apply_spec_augment=False,
            layerdrop=0.0,
            **{f"{each}_dropout": 0.0 for each in dropouts},
        )
    )
    model.freeze_feature_encoder()
    lengths = torch.randint(16_000, 128_000, (2 * STEPS - 1,)).tolist()
    clips = [
        (torch.randn(n), torch.randint(1, 32, (n // 1600,))) for n in lengths
    ]

    def collate(samples: list[Any]) -> dict[str, torch.Tensor]:
        waves, letters = zip(*samples, strict=True)
        ones = [torch.ones(len(each), dtype=torch.long) for each in waves]
        return {
            "input_values": pad_sequence(list(waves), True),
            "attention_mask": pad_sequence(ones, True),
            "labels": pad_sequence(list(letters), True, -100),
        }

    return dict(
        module=model,
        dataset=DataLoader(
            clips, batch_sampler=grouped(lengths, 4), collate_fn=collate
        ),
        step=lambda model, batch: model(**batch).loss,
        optimizer=[
            optim.AdamW(
                [x for x in model.parameters() if x.requires_grad],
                1e-4,
                fused=True,
            )
        ],
        scheduler=[],
        clip_norm=1.0,
    )


def aspects() -> Script:
    """A small U-Net denoises pictures of five aspect ratios."""
    import diffusers

    unet = diffusers.UNet2DModel(
        block_out_channels=(32, 64),
        layers_per_block=1,
        down_block_types=["DownBlock2D", "AttnDownBlock2D"],
        up_block_types=["AttnUpBlock2D", "UpBlock2D"],
        attention_head_dim=32,
    )
    noising = diffusers.DDPMScheduler()
    sizes = [(32, 32), (24, 40), (40, 24), (20, 48), (48, 20)]
    smooth = torch.randn(STEPS // 2, 8, 3, 4, 4)
    batches = [
        F.interpolate(each, sizes[i % len(sizes)], mode="bilinear")
        for i, each in enumerate(smooth)
    ]

    def add_noise(pixels: torch.Tensor) -> tuple[torch.Tensor, ...]:
        return (
            pixels,
            torch.randn_like(pixels),
            torch.randint(1000, [len(pixels)]),
        )

    def step(unet: Any, batch: list[torch.Tensor]) -> torch.Tensor:
        pixels, noise, times = batch
        noisy = noising.add_noise(pixels, noise, times)
        return F.mse_loss(unet(noisy, times).sample, noise)

    return dict(
        module=unet,
        dataset=DataLoader(batches, None, shuffle=True, collate_fn=add_noise),
        step=step,
        optimizer=[optim.AdamW(unet.parameters(), 3e-4, fused=True)],
        scheduler=[],
    )


def gpt(width: int = 256, depth: int = 4) -> Script:
    """This is the example, with Muon on a stream."""
    example = runpy.run_path(
        str(Path(__file__).resolve().parents[2] / "examples/gpt.py")
    )
    model = example["Gpt"](width, depth)
    optimizers, schedulers = example["optimizers_for"](model, STEPS)
    return dict(
        module=model,
        dataset=DataLoader(example["Windows"](), 16),
        step=example["step"],
        optimizer=optimizers,
        scheduler=schedulers,
        clip_norm=1.0,
    )


def diffusion() -> Script:
    """LoRA adapts a U-Net that denoises the latents of a frozen encoder."""
    import diffusers
    import peft

    vae = (
        diffusers.AutoencoderKL(
            block_out_channels=(32, 64, 64),
            down_block_types=["DownEncoderBlock2D"] * 3,
            up_block_types=["UpDecoderBlock2D"] * 3,
        )
        .requires_grad_(False)
        .eval()
    )
    unet = diffusers.UNet2DConditionModel(
        block_out_channels=(64, 128),
        layers_per_block=1,
        cross_attention_dim=64,
        attention_head_dim=2,
        down_block_types=["CrossAttnDownBlock2D", "DownBlock2D"],
        up_block_types=["UpBlock2D", "CrossAttnUpBlock2D"],
    ).requires_grad_(False)
    unet.add_adapter(
        peft.LoraConfig(
            r=4, target_modules=["to_q", "to_k", "to_v", "to_out.0"]
        )
    )
    noising, prompts = diffusers.DDPMScheduler(), torch.randn(10, 8, 64)

    def collate(samples: list[Any]) -> dict[str, torch.Tensor]:
        pixels, labels = default_collate(samples)
        return {
            "pixels": pixels,
            "prompts": prompts[labels],
            "noise": torch.randn(len(pixels), 4, 16, 16),
            "times": torch.randint(1000, labels.shape),
        }

    def step(unet: Any, batch: dict[str, torch.Tensor]) -> torch.Tensor:
        with torch.no_grad():
            latents = (
                vae.encode(batch["pixels"]).latent_dist.mode()
                * vae.config.scaling_factor
            )
        noisy = noising.add_noise(latents, batch["noise"], batch["times"])
        return F.mse_loss(
            unet(noisy, batch["times"], batch["prompts"]).sample, batch["noise"]
        )

    optimizer = optim.AdamW([x for x in unet.parameters() if x.requires_grad])
    return dict(
        module=unet,
        dataset=DataLoader(
            pictures(4 * STEPS, 64), 8, shuffle=True, collate_fn=collate
        ),
        step=step,
        optimizer=[optimizer],
        scheduler=[optim.lr_scheduler.OneCycleLR(optimizer, 3e-3, STEPS)],
        clip_norm=1.0,
    )


def tiny() -> Script:
    """A step of this takes no time, and so shows what surrounds it."""
    model = torch.nn.Linear(8, 8)
    batches = [list(torch.randn(2, 8, 8)) for _ in range(STEPS // 2)]
    return dict(
        module=model,
        dataset=DataLoader(batches, None),
        step=lambda model, batch: F.mse_loss(model(batch[0]), batch[1]),
        optimizer=[optim.AdamW(model.parameters())],
        scheduler=[],
    )


SCRIPTS = {
    each.__name__: each
    for each in (resnet, distilbert, wav2vec2, aspects, gpt, diffusion, tiny)
}


def new_script(name: str) -> Script:
    torch.manual_seed(0)
    return SCRIPTS[name]()


def loop(
    script: Script,
    loader: Any,
    steps: int = STEPS,
    report: Callable[[float], None] = lambda _: None,
) -> list[dict[str, float]]:
    """Returns lines like those of a run's metrics."""
    model, lines = script["module"].train(), list[dict[str, float]]()
    batches = (batch for _ in range(steps) for batch in loader)
    for done, batch in zip(range(1, steps + 1), batches, strict=False):
        model.zero_grad()
        result = script["step"](model, batch)
        loss = getattr(result, "loss", result)
        loss.backward()
        if "clip_norm" in script:
            torch.nn.utils.clip_grad_norm_(
                model.parameters(), script["clip_norm"]
            )
        for each in script["optimizer"]:
            each.step()
        for each in script["scheduler"]:
            if hasattr(each, "step_update"):
                each.step_update(done)
            else:
                each.step()
        lines.append({"loss": loss.item()})
        report(lines[-1]["loss"])
    if "compute_metrics" in script:
        with torch.no_grad():
            pairs = [
                (script["step"](model.eval(), x).logits, x["labels"])
                for x in script["eval_data"]
            ]
        evaluated = [
            torch.cat(each).numpy() for each in zip(*pairs, strict=True)
        ]
        lines.append(
            {
                f"eval_{k}": x
                for k, x in script["compute_metrics"](evaluated).items()
            }
        )
    return lines
