# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Models that PyTorch's default export damages train as PyTorch trains them."""

import copy
import json
import subprocess
import warnings
from pathlib import Path

import numpy as np
import onnxruntime
import pytest
import safetensors.torch
import timm
import torch
import transformers
from modules import Dropouts, PartlyTrained
from partita_torch import export, load_pretrained
from torch import nn

pytestmark = pytest.mark.full

BATCH, STEPS, RATE = 5, 3, 0.05


def resnet():
    block = timm.models.resnet.BasicBlock
    return timm.models.ResNet(
        block, (1, 1, 1, 1), num_classes=7, channels=(8, 8, 12, 16)
    )


def efficientnet():
    return timm.create_model("test_efficientnet", num_classes=7)


def vit():
    return timm.models.VisionTransformer(
        64, 16, num_classes=7, embed_dim=16, depth=2, num_heads=2
    )


def perturbed(module):
    """Constructors leave many tensors equal; training would not."""
    for value in module.state_dict().values():
        if value.is_floating_point():
            value += 0.05 * torch.randn_like(value)
    return module


CASES = {
    "resnet-eval": (lambda: perturbed(resnet()).eval(), {"keep_modes": True}),
    "resnet-train": (lambda: perturbed(resnet()), {}),
    "resnet-fresh": (resnet, {}),
    "efficientnet-eval": (
        lambda: perturbed(efficientnet()).eval(),
        {"keep_modes": True},
    ),
    "efficientnet-train": (lambda: perturbed(efficientnet()), {}),
    "vit-fresh": (vit, {}),
    "vit-static": (lambda: perturbed(vit()), {"dynamic_batch": False}),
    "partly-trained": (PartlyTrained, {}),
}


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    torch.manual_seed(0)


def run(command):
    subprocess.run(command.split(), check=True)


def train(module, x, y, flags="", **options):
    """Partita's losses and state dict."""
    inputs = x if isinstance(x, dict) else {"x": x}
    export(module, x, "m.onnx", input_names=list(inputs), **options)
    for name, value in inputs.items():
        np.save(f"{name}.npy", value)
    np.save("labels.npy", y)
    run(
        f"partita compile m.onnx --strict --batch {BATCH} --ranks 2 "
        f"--optimizer sgd --lr {RATE} -o train {flags}"
    )
    run(
        f"./train --data . --epochs {STEPS} --no-shuffle --metrics log --save w"
    )
    run("partita export m.onnx --weights w --format torch -o w.safetensors")
    lines = map(json.loads, Path("log").read_text().splitlines())
    losses = [line["loss"] for line in lines if "loss" in line]
    return losses, safetensors.torch.load_file("w.safetensors")


@pytest.mark.parametrize("name", CASES)
def test_updates(name):
    make, options = CASES[name]
    module = make()
    x, y = torch.randn(BATCH, 3, 64, 64), torch.randint(7, (BATCH,))
    if make is PartlyTrained:
        x = torch.arange(BATCH * 5).reshape(BATCH, 5) % 7
    losses, found = train(module, x, y, **options)

    initial = copy.deepcopy(module.double().state_dict())
    x = x.double() if x.is_floating_point() else x
    optimizer = torch.optim.SGD(module.parameters(), lr=RATE)
    assert len(losses) == STEPS
    for ours in losses:
        optimizer.zero_grad()
        loss = nn.functional.cross_entropy(module(x), y)
        loss.backward()
        optimizer.step()
        assert ours == pytest.approx(loss.item(), rel=1e-4)
    for key, expected in module.state_dict().items():
        if expected.is_floating_point():
            update = (expected - initial[key]).norm()
            rounding = 2e-7 * (expected.norm() + 1)
            assert (found[key] - expected).norm() < 1e-3 * update + rounding, (
                key
            )
    module.load_state_dict(found)


def test_dropout_acts_in_training_only():
    class Classifier(nn.Module):
        def __init__(self):
            super().__init__()
            self.first, self.drop = nn.Linear(3, 3), Dropouts()

        def forward(self, x):
            return sum(self.drop(self.first(x)).values()).mean((1, 2))

    module = Classifier().eval()
    x, y = torch.randn(BATCH, 2, 4, 3), torch.randint(3, (BATCH,))
    losses, found = train(module, x, y)
    assert abs(losses[0] - nn.functional.cross_entropy(module(x), y)) > 1e-3
    run("./train --data . --weights w/parameters.safetensors --predict p.npy")
    module.load_state_dict(found)
    np.testing.assert_allclose(np.load("p.npy"), module(x).detach(), atol=1e-5)


def tiny(kind, task, **settings):
    sizes = {
        "vocab_size": 24,
        "hidden_size": 16,
        "num_hidden_layers": 1,
        "num_attention_heads": 2,
        "num_key_value_heads": 2,
        "intermediate_size": 12,
        "initializer_range": 0.3,
        "use_cache": False,
        "pad_token_id": 0,
        "bos_token_id": 1,
        "eos_token_id": 2,
    }
    config = transformers.AutoConfig.for_model(kind, **sizes | settings)
    return getattr(transformers, f"AutoModelFor{task}").from_config(config)


def tokens(length=6):
    ids = torch.randint(3, 24, (BATCH, length))
    mask = torch.arange(length) < length - torch.arange(BATCH)[:, None]
    return {"input_ids": ids, "attention_mask": mask.long()}


def t5():
    module = tiny("t5", "Seq2SeqLM", d_kv=4, d_ff=8, num_decoder_layers=1)
    # The encoder's buckets are too many to fold, unlike the decoder's.
    return module, tokens(140) | {"decoder_input_ids": tokens(20)["input_ids"]}


def swin():
    config = transformers.SwinConfig(
        image_size=16,
        patch_size=2,
        embed_dim=8,
        depths=[2],
        num_heads=[2],
        window_size=4,
        drop_path_rate=0.5,
    )
    module = perturbed(transformers.SwinForImageClassification(config))
    return module, {"pixel_values": torch.randn(BATCH, 3, 16, 16)}


def checkpointed_llama():
    module = tiny("llama", "CausalLM")
    module.gradient_checkpointing_enable({"use_reentrant": True})
    return module, tokens()


def longrope():
    rope = {
        "rope_type": "longrope",
        "rope_theta": 1e4,
        "short_factor": [1.0] * 4,
        "long_factor": [2.0] * 4,
    }
    module = tiny(
        "phi3",
        "CausalLM",
        max_position_embeddings=64,
        original_max_position_embeddings=4,
        rope_parameters=rope,
    )
    # All samples are long, since transformers takes one choice for the batch.
    return module, tokens(4 + BATCH)


def mpnet():
    return tiny("mpnet", "SequenceClassification"), tokens()


@pytest.mark.parametrize(
    "make", [t5, mpnet, swin, checkpointed_llama, longrope]
)
def test_transformers(make):
    module, inputs = make()
    # PyTorch's run comes after the export, which must leave no fake tensor.
    shape = copy.deepcopy(module)(**inputs).logits.shape
    y = torch.randint(shape[-1], shape[:-1])
    with warnings.catch_warnings(action="error", category=UserWarning):
        losses, _ = train(module, inputs, y, "--class-axis -1", dropout=False)
    optimizer = torch.optim.SGD(module.eval().parameters(), lr=RATE)
    assert len(losses) == STEPS
    for ours in losses:
        optimizer.zero_grad()
        logits = module(**inputs).logits.flatten(0, -2)
        loss = nn.functional.cross_entropy(logits, y.flatten())
        loss.backward()
        optimizer.step()
        assert ours == pytest.approx(loss.item(), rel=1e-5)


def test_stochastic_depth_acts_in_training_only():
    module, inputs = swin()
    y = torch.randint(2, (BATCH,))
    losses, found = train(module, inputs, y)
    plain = nn.functional.cross_entropy(module.eval()(**inputs).logits, y)
    assert abs(losses[0] - plain) > 1e-4
    module.load_state_dict(found)
    expected = module(**inputs).logits.detach()
    run("./train --data . --weights w --predict p.npy")
    np.testing.assert_allclose(np.load("p.npy"), expected, atol=1e-5)
    run("partita export m.onnx --weights w -o trained.onnx")
    session = onnxruntime.InferenceSession("trained.onnx")
    found = session.run(None, {"pixel_values": np.load("pixel_values.npy")})
    np.testing.assert_allclose(found[0], expected, atol=1e-5)


def test_experts_export_with_their_defaults():
    model = tiny("mixtral", "CausalLM")
    before = model.config._experts_implementation
    export(model, tokens(), "m.onnx")
    assert model.config._experts_implementation == before
    model.save_pretrained("hub")
    export(load_pretrained("hub"), tokens(), "m.onnx")
