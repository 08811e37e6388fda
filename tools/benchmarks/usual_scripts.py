# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Training scripts in the usual style, each up to its loop.

A function returns the arguments of `partita_torch.train`, and `loop` is what that
call replaces. Steps draw nothing themselves, so that both get the same draws.
"""

import pydoc_data.topics
import runpy
import time
from pathlib import Path
from typing import Any

import numpy as np
import torch
import torch.nn.functional as F
from torch import optim
from torch.utils.data import DataLoader, TensorDataset, default_collate

Script = dict[str, Any]
STEPS = 20


def pictures(count: int, size: int) -> TensorDataset:
    """Each of ten classes is a smooth pattern under noise."""
    patterns = F.interpolate(torch.randn(10, 3, 4, 4), size, mode="bilinear")
    labels = torch.randint(10, (count,))
    return TensorDataset(
        patterns[labels] + torch.randn(count, 3, size, size), labels
    )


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
    samples = [
        dict(
            tokenizer(each, truncation=True, max_length=64),
            label=int("class" in each or "object" in each),
        )
        for each in text.split(". ")[: 16 * STEPS + 50]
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
        dataset=DataLoader(samples[50:], 16, shuffle=True, collate_fn=collator),
        eval_data=DataLoader(samples[:50], 32, collate_fn=collator),
        step=lambda model, batch: model(**batch.to(model.device)),
        optimizer=[optimizer],
        scheduler=[
            transformers.get_linear_schedule_with_warmup(optimizer, 2, STEPS)
        ],
        clip_norm=1.0,
        compute_metrics=compute_metrics,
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


SCRIPTS = {each.__name__: each for each in (resnet, distilbert, gpt, diffusion)}


def loop(
    script: Script, loader: Any, steps: int = STEPS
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
        for each in script["optimizer"] + script["scheduler"]:
            if hasattr(each, "step_update"):
                each.step_update(done)
            else:
                each.step()
        lines.append({"loss": loss.item(), "seconds": time.perf_counter()})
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
