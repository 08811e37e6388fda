# ===- test_fused_layers - fused layers train as PyTorch does --------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Trains models that spell each fused layer in several ways.

They are exported here by current PyTorch, whose steps are the reference.
"""

import json
import math
import os
from pathlib import Path

import attention_models
import layer_models
import numpy as np
import pytest
import torch
from quick_build import run, toolchain_for
from test_exported_families import state_dict
from torch import nn
from torch.nn import functional

BATCH, LENGTH, WIDTH, HEADS = 6, 70, 32, 4
# So many that the logits of one rank are computed in chunks.
CLASSES = 30011
RATE, STEPS = 0.05, 2


def rms_norm(x, weight):
    return weight * (x * torch.rsqrt(x.pow(2).mean(-1, keepdim=True) + 1e-6))


def heads_of(x, heads):
    return x.unflatten(2, (heads, -1)).transpose(1, 2)


class Sublayer(nn.Module):
    """Attention of one spelling, with a norm and a residual connection."""

    def __init__(self, spelling, dropout):
        super().__init__()
        self.spelling, self.dropout = spelling, nn.Dropout(dropout)
        self.norm = nn.LayerNorm(WIDTH)
        self.weight = nn.Parameter(torch.rand(WIDTH) + 0.5)
        self.qkv = nn.Linear(WIDTH, 3 * WIDTH)
        self.out = nn.Linear(WIDTH, WIDTH)

    def forward(self, x, keep):
        y = getattr(self, self.spelling)(self.qkv(self.norm(x)), keep)
        if y.dim() == 4:
            y = y.transpose(1, 2).flatten(2)
        return x + self.out(rms_norm(y, self.weight))

    def causal(self, qkv, _):
        q, k, v = (heads_of(z, HEADS) for z in qkv.split(WIDTH, 2))
        return functional.scaled_dot_product_attention(q, k, v, is_causal=True)

    def grouped_rotary_padded(self, qkv, keep):
        q, k, v = qkv.split(WIDTH, 2)
        q = heads_of(q, HEADS)
        k, v = (heads_of(z[..., : WIDTH // 2], HEADS // 2) for z in (k, v))
        angles = torch.arange(LENGTH)[:, None] * 0.1 * torch.arange(8)

        def rotate(z):
            turned = torch.cat([-z[..., 4:], z[..., :4]], -1)
            return z * angles.cos() + turned * angles.sin()

        def repeat(z):
            return z[:, :, None].expand(-1, -1, 2, -1, -1).flatten(1, 2)

        mask = torch.ones(LENGTH, LENGTH).tril().bool() & keep[:, None, None]
        return functional.scaled_dot_product_attention(
            rotate(q), repeat(rotate(k)), repeat(v), mask
        )

    def unbound_rotary(self, qkv, _):
        """The queries are turned as in FLUX, and the keys as in Llama's own code."""
        q, k, v = (z.unflatten(2, (HEADS, -1)) for z in qkv.split(WIDTH, 2))
        angles = torch.arange(LENGTH)[:, None, None] * 0.1 * torch.arange(4)
        cos, sin = angles.cos(), angles.sin()
        a, b = q.reshape(*q.shape[:-1], -1, 2).unbind(-1)
        turned = torch.stack([-b, a], -1).flatten(3)
        q = q * cos.repeat_interleave(2, -1) + turned * sin.repeat_interleave(2, -1)
        a, b = k.unflatten(-1, (-1, 2)).unbind(-1)
        k = torch.stack([a * cos - b * sin, a * sin + b * cos], -1).flatten(3)
        return functional.scaled_dot_product_attention(
            *(z.transpose(1, 2) for z in (q, k, v))
        )

    def filled(self, qkv, keep):
        """A padded query has no key, and attends to all."""
        q, k, v = qkv.unflatten(2, (3, HEADS, -1)).permute(2, 0, 3, 1, 4)
        scores = q @ k.transpose(-2, -1) / math.sqrt(8)
        mask = keep[:, None, :, None] & keep[:, None, None, :]
        return self.dropout(scores.masked_fill(~mask, -1e9).softmax(-1)) @ v

    def one_head(self, qkv, keep):
        q, k, v = qkv.chunk(3, 2)
        bias = (1 - keep[:, None].float()) * torch.finfo(torch.float32).min
        return (torch.bmm(q * 0.2, k.transpose(1, 2)) + bias).softmax(2) @ v


class Transformer(nn.Module):
    FUSED = ("5 x attention", "11 x layer norm", "4 x rotary embedding")

    def __init__(self, dropout=0.0):
        super().__init__()
        self.embed = nn.Embedding(50, WIDTH)
        spellings = "causal grouped_rotary_padded unbound_rotary filled one_head".split()
        self.layers = nn.ModuleList(Sublayer(s, dropout) for s in spellings)
        self.up, self.norm = nn.Linear(WIDTH, 2 * WIDTH), nn.LayerNorm(WIDTH)
        self.head = nn.Linear(WIDTH, CLASSES)

    def forward(self, x):
        keep, x = x > 0, self.embed(x)
        for layer in self.layers:
            x = layer(x, keep)
        gate, up = self.up(x).chunk(2, 2)
        x = functional.gelu(x) + functional.silu(gate) * up
        return self.head(self.norm(x))

    @staticmethod
    def batch():
        x = torch.randint(1, 50, (BATCH, LENGTH))
        x[0, :9] = x[1, -20:] = 0
        return x, torch.randint(0, CLASSES, (BATCH, LENGTH))


class Convolutional(nn.Module):
    """Everything that channels last passes through."""

    FUSED = ("1 x layer norm",)

    def __init__(self):
        super().__init__()
        self.stem = nn.Conv2d(3, 32, 3, padding=1, bias=False)
        self.statistics = nn.BatchNorm2d(32)
        self.depthwise = nn.Conv2d(32, 32, 5, padding=2, groups=32)
        self.weight = nn.Parameter(torch.rand(32, 1, 1) + 0.5)
        self.squeeze = nn.Conv2d(64, 64, 1)
        self.up = nn.ConvTranspose2d(24, 17, 2, stride=2)
        self.head = nn.Linear(17, 5)

    def forward(self, x):
        x = functional.relu6(self.statistics(self.stem(x)))
        x = functional.max_pool2d(x, 3, 2, 1)
        y = self.depthwise(x)
        y = y - y.mean(1, keepdim=True)
        y = y / torch.sqrt(y.pow(2).mean(1, keepdim=True) + 1e-6)
        x = torch.cat([x, x + functional.gelu(self.weight * y)], 1)
        x = x * self.squeeze(x.mean((2, 3), keepdim=True)).sigmoid()
        x = self.up(functional.pad(x[:, 20:44], (1, 0, 0, 2)))
        x = functional.avg_pool2d(x, 2)
        return self.head(x.flatten(2).transpose(1, 2)).mean(1)

    @staticmethod
    def batch():
        return torch.randn(BATCH, 3, 14, 10), torch.randint(0, 5, (BATCH,))


def export(name):
    """Writes model and data; returns the model and its batch."""
    torch.manual_seed(0)
    model = {
        "transformer": Transformer,
        "dropout": lambda: Transformer(0.3),
        "convolutional": Convolutional,
        **attention_models.MODELS,
        **layer_models.MODELS,
    }[name]()
    with torch.no_grad():
        for tensor in model.parameters():
            tensor += 0.05 * torch.rand_like(tensor)
    x, labels = model.batch()
    os.makedirs("data", exist_ok=True)
    np.save("data/x.npy", x.numpy())
    np.save("data/labels.npy", labels.numpy())
    if name in attention_models.MODELS:
        attention_models.export(model, x)
        return model.train(), x, labels
    if name in layer_models.MODELS:
        layer_models.export(model, x)
        return model.train(), x, labels
    torch.onnx.export(
        model.train(name == "dropout"),
        (x,),
        "model.onnx",
        input_names=["x"],
        dynamic_shapes=({0: "batch"},),
        optimize=name == "transformer",
        verbose=False,
    )
    return model.train(), x, labels


def train_in_pytorch(model, x, labels, autocast=False):
    start = {key: value.clone() for key, value in model.state_dict().items()}
    optimizer, losses = torch.optim.SGD(model.parameters(), RATE), []
    for _ in range(STEPS):
        optimizer.zero_grad()
        with torch.autocast("cpu", torch.bfloat16, autocast):
            logits = model(x).flatten(0, -2)
        loss = functional.cross_entropy(logits.float(), labels.flatten())
        loss.backward()
        optimizer.step()
        losses.append(loss.item())
    updates = {
        key: (value.detach() - start[key]).numpy()
        for key, value in model.named_parameters()
        if value.requires_grad
    }
    model.load_state_dict(start)
    return losses, updates


def train(model, flags, toolchain):
    run(["partita", "compile", *flags, "--emit=source", "-o", "train.src"])
    toolchain.build("train.src", "train")
    data = ["--data", "data", "--no-shuffle", "--epochs", str(STEPS)]
    run(["./train", *data, "--metrics", "metrics", "--save", "after"])
    rows = map(json.loads, Path("metrics").read_text().splitlines())
    after = state_dict("model.onnx", "after")
    updates = {
        key: after[key] - value.detach().numpy()
        for key, value in model.named_parameters()
        if value.requires_grad
    }
    return [row["loss"] for row in rows if "step" in row], updates


def distance(updates, expected):
    far = sum(np.sum((updates[key] - expected[key]) ** 2) for key in expected)
    return math.sqrt(far / sum(np.sum(each**2) for each in expected.values()))


def case(name, targets, *plans, is_short=False):
    marks = [] if is_short else pytest.mark.full
    targets = targets.split()
    label = "-".join([name, *targets])
    return pytest.param(name, targets, plans, marks=marks, id=label)


CASES = [
    case(
        "transformer",
        "cpu",
        "--ranks 1",
        "--grid 3:domain",
        "--ranks 1 --precision bf16",
        is_short=True,
    ),
    case(
        "convolutional",
        "cpu",
        "--grid 2x2:domain",
        "--ranks 1 --precision bf16",
        is_short=True,
    ),
    case(
        "transformer",
        "cpu",
        "--grid 2x2",
        "--ranks 2 --zero 3",
        "--ranks 4 --search off",
        "--ranks 1 --micro-batch 4 --recompute *",
    ),
    case(
        "transformer",
        "cuda",
        "--ranks 2 --search off",
        "--ranks 1 --precision bf16",
        "--ranks 1 --precision fp16 --loss-scale 1024",
    ),
    case("dropout", "cpu", "--grid 2x2", "--grid 2x2:domain --micro-batch 2"),
    case(
        "convolutional",
        "cpu cuda",
        "--ranks 1",
        "--grid 2x2",
        "--ranks 2 --search off --precision bf16",
    ),
    case("gemma2", "cpu cuda", "--grid 3:domain", "--ranks 1 --precision bf16"),
    case(
        "gpt-oss",
        "cpu cuda",
        "--grid 2x2 --micro-batch 1",
        "--grid 3:domain --recompute *",
        "--ranks 1 --precision bf16",
    ),
    case("mistral", "cpu", "--grid 2x2"),
    case(
        "t5",
        "cpu",
        "--grid 2x2",
        "--grid 2x2:domain --micro-batch 2 --recompute *",
        "--ranks 2 --zero 3 --precision bf16",
    ),
    case("t5-eager", "cuda", "--ranks 2 --search off"),
    case(
        "timm-swin",
        "cpu cuda",
        "--ranks 4 --search off --micro-batch 1",
        "--grid 2x2",
    ),
    case("torchvision-swin", "cpu", "--ranks 3"),
    case("torchvision-swin2", "cpu", "--ranks 1"),
    case("transformers-swin", "cpu", "--ranks 2 --search off"),
    case(
        "group-norms",
        "cpu",
        "--grid 2x2",
        "--ranks 4 --search off --micro-batch 1 --recompute * --zero 3",
        "--ranks 3",
        "--ranks 1 --precision bf16",
    ),
    case(
        "group-norms",
        "cuda",
        "--grid 2:domain",
        "--ranks 1 --precision fp16 --loss-scale 1024",
    ),
    case("group-norms-torchscript", "cpu", "--grid 2x2:domain"),
    case(
        "recurrent-torchscript", "cpu", "--ranks 2 --search off --micro-batch 2"
    ),
    case(
        "recurrent",
        "cpu",
        "--grid 2x2",
        "--grid 2:domain",
        "--ranks 4 --search off --micro-batch 1 --recompute * --zero 3",
        "--ranks 3",
        "--ranks 1 --precision bf16",
        "--ranks 1 --fuse-layers off",
    ),
    case(
        "recurrent-torchscript",
        "cuda",
        "--ranks 2 --search off",
        "--ranks 1 --precision bf16",
    ),
]


@pytest.mark.parametrize(("name", "targets", "plans"), CASES)
def test_fused_layers(name, targets, plans, many_gpus):
    # PyTorch gives an LSTM under autocast to oneDNN even where that has no bf16.
    torch.backends.mkldnn.enabled = torch.ops.mkldnn._is_mkldnn_bf16_supported()
    model, x, labels = export(name)
    flags = ["model.onnx", f"--batch={BATCH}", "--class-axis=-1"]
    flags += [f"--lr={RATE}", "--batch-norm=global"]
    said = run(["partita", "lint", *flags]).stdout
    assert "not fused" not in said, said
    assert all(f"fused       {each}" in said for each in model.FUSED), said
    if name in attention_models.MODELS:
        ir = run(["partita", "compile", *flags, "--emit=train"]).stdout
        attention_models.check_fused(model, ir)
    if name in layer_models.MODELS:
        train_ir, schedule = (
            run(["partita", "compile", *flags, f"--emit={phase}"]).stdout
            for phase in ("train", "schedule")
        )
        layer_models.check_step(model, train_ir, schedule)
    for device in targets:
        toolchain = toolchain_for(device)
        target = [*flags, f"--target={device}"]
        # PyTorch draws other masks.
        if name == "dropout":
            expected = train(model, [*target, "--fuse-layers=off"], toolchain)
        else:
            expected = train_in_pytorch(model, x, labels)
        for plan in plans:
            losses, updates = train(model, target + plan.split(), toolchain)
            far = distance(updates, expected[1])
            print(device, plan, f"updates are off by {far:.1e}", flush=True)
            if "16" in plan:
                mixed = train_in_pytorch(model, x, labels, autocast=True)[1]
                print(f"autocast's by {distance(mixed, expected[1]):.1e}")
                assert 1e-4 < far < 1.5 * distance(mixed, expected[1])
                continue
            np.testing.assert_allclose(losses, expected[0], rtol=1e-5)
            for key, update in expected[1].items():
                error = np.linalg.norm(updates[key] - update)
                rounding = 2e-7 * math.sqrt(update.size)
                assert error <= 1e-3 * np.linalg.norm(update) + rounding, key
