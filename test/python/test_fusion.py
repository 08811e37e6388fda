# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Loss heads, adapters and heads are fused, and keep the gradients of PyTorch."""

import re
from pathlib import Path
from typing import Any

import peft
import pytest
import torch
import transformers
from harness import export, metrics, run, tiny_config, train, write_arrays

pytestmark = pytest.mark.full

LENGTH = 20
RATE = 0.2


def prepare(kind: str, **settings: Any) -> tuple[Any, torch.Tensor]:
    config = tiny_config(kind, **settings)
    model = transformers.AutoModelForCausalLM.from_config(config).eval()
    model.save_pretrained("hub")
    export(length=LENGTH)
    ids = torch.randint(8, config.vocab_size, (4, LENGTH))
    write_arrays(input_ids=ids, attention_mask=torch.ones_like(ids))
    return model, ids


def launches(flags: str) -> str:
    """Returns the launches of the training step, one on each line."""
    run(f"partita compile model.onnx --batch 4 {flags} --emit schedule -o ir")
    functions = Path("ir").read_text().split("func.func")
    step = next(each for each in functions if "phase<step>" in each)
    return "\n".join(re.findall("spmd.launch .*", step))


def expect_update(before: Any, after: Any, tolerance: float) -> None:
    for name, weight in before.named_parameters():
        if weight.requires_grad:
            update = -RATE * weight.grad
            error = (after.get_parameter(name) - weight - update).norm()
            assert error <= tolerance * update.norm(), name


@pytest.mark.parametrize(
    ("kind", "settings"),
    [
        ("granite", dict(logits_scaling=3.0)),
        ("cohere", dict(logit_scale=0.3)),
        ("gemma2", dict(final_logit_softcapping=1.5, head_dim=8)),
    ],
)
def test_loss_head(kind: str, settings: dict[str, Any]) -> None:
    model, ids = prepare(kind, vocab_size=60001, **settings)
    for flags in "fp32", "bf16 --recompute *", "fp16 --target cuda":
        assert "nn.linear_cross_entropy" in launches(f"--precision {flags}")
    train(rate=RATE)
    loss = model(ids, labels=ids).loss
    assert metrics("loss") == pytest.approx([loss.item()], rel=1e-5)
    loss.backward()
    expect_update(model, type(model).from_pretrained("model.run/model"), 1e-3)


# These have biases, norms behind the heads' transpose, and partial rotation.
@pytest.mark.parametrize("kind", ["qwen2", "gemma3_text", "phi"])
@pytest.mark.parametrize("plan", ["", "--ranks 2 --grid 2:model"])
def test_adapters_in_16_bits(kind: str, plan: str) -> None:
    model, ids = prepare(
        kind,
        head_dim=12,
        num_attention_heads=4,
        num_hidden_layers=2,
        initializer_range=0.1,
    )
    flags = "--lora all-linear=2 --precision bf16"
    step = launches(flags)
    heads = rf"memref<4x(?:{LENGTH}x(?:48|4x12)|4x{LENGTH}x12)x(\w+)>"
    assert set(re.findall(heads, step)) == {"bf16"}
    assert not re.search(f'"nn.(fused|transpose|slice|concat)".*{heads}', step)

    # The first step only makes the up-projections differ from zero.
    adapted = []
    for steps in 1, 2:
        train(*f"{flags} {plan}".split(), steps=steps, rate=RATE)
        base = type(model).from_pretrained("hub")
        adapted.append(
            peft.PeftModel.from_pretrained(
                base, "model.run/adapter", is_trainable=True
            )
        )
    adapted[0](ids, labels=ids).loss.backward()
    expect_update(adapted[0], adapted[1], 6e-2)
