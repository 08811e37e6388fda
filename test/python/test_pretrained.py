# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""partita-torch export on folders of tiny models, against onnxruntime."""

import numpy as np
import onnx
import pytest
import timm
import torch
import transformers as hf
from partita_torch import load_pretrained
from partita_torch.cli import main
from partita_torch.models.preprocessing import image_options
from test_export import evaluate

pytestmark = pytest.mark.full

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
    # onnxruntime cannot read weights that stay in the model's folder.
    flags += ["--copy-weights"]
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
    keys = [entry.key for entry in onnx.load(path).metadata_props]
    assert ("partita.image_options" in keys) == (name == "timm")


def test_encoder_decoder(tmp_path):
    torch.manual_seed(0)
    sizes = dict(d_model=8, d_kv=4, d_ff=8, num_layers=1, num_heads=2)
    module = hf.T5ForConditionalGeneration(hf.T5Config(vocab_size=20, **sizes))
    module.eval().save_pretrained(tmp_path)
    path = tmp_path / "model.onnx"
    flags = "--no-dropout --sequence-length 6 --target-length 4".split()
    assert main(["export", str(tmp_path), "-o", str(path), *flags]) == 0
    inputs = {
        "input_ids": torch.randint(20, (3, 6)),
        "attention_mask": torch.ones(3, 6, dtype=torch.int64).tril(2),
        "decoder_input_ids": torch.randint(20, (3, 4)),
    }
    (found,) = evaluate(path, **inputs)
    expected = module(**inputs).logits.detach()
    np.testing.assert_allclose(found, expected, atol=1e-5)
    metadata = {m.key: m.value for m in onnx.load(path).metadata_props}
    assert metadata["partita.task"] == "seq2seq-lm"


HALVES = "--normalize 0.5,0.5,0.5/0.5,0.5,0.5"


@pytest.mark.parametrize(
    "processor, settings, expected",
    [
        ("ViT", {}, f"--resize 112x112 --interpolation bilinear {HALVES}"),
        ("ConvNext", dict(size={"shortest_edge": 224}), "--resize 128 "),
        ("ConvNext", dict(size={"shortest_edge": 384}), "--resize 112x112 "),
        ("Bit", dict(size={"shortest_edge": 256}), "--resize 128 "),
        ("DeiT", {}, f"--resize 128x128 --interpolation bicubic {HALVES}"),
        ("ViT", dict(do_rescale=False, do_normalize=False), "0/0.0039215686"),
        ("MobileViT", {}, "--normalize 0/1 --bgr"),
        ("MobileViT", dict(do_normalize=True), "--normalize 0/1 --bgr"),
        ("PPLCNet", {}, "--resize 128 "),
        ("PPLCNet", {}, "0.406,0.456,0.485/0.225,0.224,0.229 --bgr"),
        ("Levit", {}, "--resize 128 "),
        ("Perceiver", {}, "--resize 128 "),
        ("EfficientNet", {}, "--normalize 0.5/0.25"),
        ("ViT", dict(image_mean=[0.5], image_std=[0.25]), "0.5/0.25"),
    ],
)
def test_image_processors(processor, settings, expected, tmp_path):
    kind = getattr(hf, f"{processor}ImageProcessor")
    kind(**settings).save_pretrained(tmp_path)
    assert expected in image_options(str(tmp_path), None, (112, 112))


def test_a_processor_may_keep_the_order_of_colours(tmp_path):
    processor = hf.MobileViTImageProcessor(do_flip_channel_order=False)
    processor.save_pretrained(tmp_path)
    assert image_options(str(tmp_path), None, (112, 112)).endswith(" 0/1")


def test_timm_preprocessing():
    module = timm.create_model("test_convnext")
    expected = f"--resize 168 --interpolation bicubic {HALVES}"
    assert image_options("", module, (160, 160)) == expected


def test_folder_without_a_model(tmp_path, capsys):
    assert main(["export", str(tmp_path), "-o", str(tmp_path / "m.onnx")]) == 1
    assert "a folder with config.json" in capsys.readouterr().err
