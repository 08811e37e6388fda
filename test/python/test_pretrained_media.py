# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Pretrained models of pictures, speech and boxes follow PyTorch for ten steps."""

import copy
import json
import random
import runpy
from pathlib import Path

import partita_torch
import peft
import pytest
import torch
import transformers
from harness import metrics, run, tune
from scipy.io import wavfile
from scipy.signal import resample_poly
from steps import loop, losses_of, train
from test_image_chats import loss_of
from test_stand_ins import detection_step

pytestmark = pytest.mark.full
EXAMPLES = Path(__file__).resolve().parents[2] / "examples"
STEPS, BATCH = 10, 2


def expect_losses(found, expected):
    worst = max(abs(a / b - 1) for a, b in zip(found, expected, strict=True))
    print(f"losses {found[0]:.4f} to {found[-1]:.4f}, within {worst:.1e}")
    assert len(found) == STEPS and worst < 1e-3, (found, expected)


def expect_loop(model, data, step, rate):
    expected = loop(copy.deepcopy(model).train(), data, step, BATCH, rate)
    result = train(
        model, data, step=step, batch=BATCH, lr=rate, ranks=2, rehearse=False
    )
    expect_losses(losses_of(result), expected)


def test_the_example_with_pictures():
    runpy.run_path(EXAMPLES / "pictures.py")
    name = "HuggingFaceTB/SmolVLM-256M-Instruct"
    base = partita_torch.load_pretrained(name)
    layers = r"model\.(text_model.*_proj|connector.*\.proj)"
    model = peft.get_peft_model(
        base, peft.LoraConfig(r=8, target_modules=layers)
    )
    model.save_pretrained("start")
    flags = (
        "--ranks 2 --no-shuffle --no-rehearse --weights start --weight-decay 0"
    )
    tune(
        name,
        "pictures.jsonl",
        "--config",
        EXAMPLES / "pictures.yaml",
        *flags.split(),
    )

    processor = transformers.AutoProcessor.from_pretrained(name)
    chats = list(
        map(json.loads, Path("pictures.jsonl").read_text().splitlines())
    )
    optimizer, expected = torch.optim.Adam(model.parameters(), 1e-3), []
    for at in range(0, len(chats), BATCH):
        optimizer.zero_grad()
        loss = loss_of(model, processor, chats[at : at + BATCH])
        loss.backward()
        torch.nn.utils.clip_grad_norm_(model.parameters(), 1)
        optimizer.step()
        expected.append(loss.item())
    expect_losses(metrics("loss"), expected)
    right = loss_of(model, processor, chats[:1]).item()
    result = peft.PeftModel.from_pretrained(model.unload(), "model.run/adapter")
    assert loss_of(result, processor, chats[:1]).item() == pytest.approx(
        right, rel=1e-2
    )


def test_speech():
    name = "facebook/wav2vec2-base-960h"
    config = transformers.AutoConfig.from_pretrained(
        name, apply_spec_augment=False
    )
    config.update({key: 0.0 for key in config.to_dict() if "drop" in key})
    model = transformers.AutoModelForCTC.from_pretrained(name, config=config)
    # The checkpoint lacks this vector, which only SpecAugment reads.
    torch.nn.init.zeros_(model.wav2vec2.masked_spec_embed)
    # The usual recipe does this. Without it, a change of the weights in their last
    # bit moves PyTorch's own eighth loss by 0.4 %.
    model.freeze_feature_encoder()
    processor = transformers.AutoProcessor.from_pretrained(name)
    words, data = "SHARD HALO TENSOR KERNEL GOSSIP BATCH RANK".split(), []
    for i in range(STEPS * BATCH):
        text = " ".join(random.Random(i).sample(words, 1 + i % 3))
        run("espeak-ng -w speech.wav", text.lower())
        rate, wave = wavfile.read("speech.wav")
        sound = processor.feature_extractor(
            resample_poly(wave / 2**15, 16000, rate),
            sampling_rate=16000,
            padding="max_length",
            max_length=32000,
            truncation=True,
            return_attention_mask=True,
        )
        labels = torch.tensor(
            (processor.tokenizer(text).input_ids + [-100] * 24)[:24]
        )
        data.append(
            {key: x[0] for key, x in sound.items()} | dict(labels=labels)
        )
    expect_loop(model, data, lambda m, batch: m(**batch).loss, 1e-6)


def test_boxes():
    model = transformers.AutoModelForObjectDetection.from_pretrained(
        "facebook/detr-resnet-50", dropout=0.0
    )
    side, data = 192, []
    for i in range(STEPS * BATCH):
        image, classes = torch.zeros(3, side, side), torch.randint(1, 4, (4,))
        boxes = torch.cat(
            [0.25 + 0.5 * torch.rand(4, 2), 0.15 + 0.3 * torch.rand(4, 2)], 1
        )
        classes[i % 5 :] = -1
        for kind, (x, y, w, h) in zip(
            classes[: i % 5], (side * boxes).long(), strict=False
        ):
            image[
                kind - 1, y - h // 2 : y + h // 2, x - w // 2 : x + w // 2
            ] = 2
        data.append((image, classes, boxes))
    expect_loop(model, data, detection_step, 1e-6)
