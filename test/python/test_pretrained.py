# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""partita-torch export on folders of tiny models, against onnxruntime."""

import numpy as np
import pytest
import timm
import torch
import transformers as hf
from partita_torch import load_pretrained
from partita_torch.cli import main
from test_export import evaluate

SMALL = dict(hidden_size=8, num_hidden_layers=1, num_attention_heads=2)
TEXT = dict(SMALL, vocab_size=20, pad_token_id=0)
MODELS = {
    "bert": (hf.BertForMaskedLM, TEXT, None),
    "gpt2-classifier": (hf.GPT2LMHeadModel, TEXT, 3),
    "opt-layerdrop": (hf.OPTForCausalLM, TEXT, None),
    "vit": (hf.ViTModel, dict(SMALL, image_size=32), 3),
    "timm": (None, None, 3),
}


@pytest.mark.parametrize("name", MODELS)
def test_folder(name, tmp_path):
    torch.manual_seed(0)
    kind, config, classes = MODELS[name]
    if kind:
        kind(kind.config_class(**config)).bfloat16().save_pretrained(tmp_path)
    else:
        timm.models.save_for_hf(timm.create_model("test_convnext"), tmp_path)
    path = tmp_path / "model.onnx"
    flags = "--no-dropout --sequence-length 6 --image-size 32".split()
    flags += ["--num-labels", str(classes)] if classes else []
    assert main(["export", str(tmp_path), "-o", str(path), *flags]) == 0

    module = load_pretrained(str(tmp_path), num_labels=classes).eval()
    inputs = {"pixel_values": torch.randn(3, 3, 32, 32)}
    if config is TEXT:
        mask = torch.ones(3, 6, dtype=torch.int64).tril(2)
        tokens = torch.randint(1, 20, (3, 6)) * mask
        inputs = {"input_ids": tokens, "attention_mask": mask}
    expected = module(**inputs).logits if kind else module(*inputs.values())
    (found,) = evaluate(path, **inputs)
    assert found.shape[-1] == (classes or 20)
    np.testing.assert_allclose(found, expected.detach(), atol=1e-5)


def test_folder_without_a_model(tmp_path, capsys):
    assert main(["export", str(tmp_path), "-o", str(tmp_path / "m.onnx")]) == 1
    assert "a folder with config.json" in capsys.readouterr().err
