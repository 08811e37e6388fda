# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Checkpoints are read as the Hub has them, or refused."""

import shutil
from pathlib import Path

import numpy as np
import onnxruntime
import partita_torch
import peft
import pytest
import torch
import transformers
from harness import (
    VOCABULARY_SIZE,
    array,
    edit_json,
    expect_first_loss,
    expect_first_loss_from,
    expect_logits,
    export,
    export_result,
    load_model,
    run,
    save_adapter,
    save_model,
    save_tokenizer,
    start_from,
    tiny_config,
    train,
    write_arrays,
    write_tokens,
)
from safetensors.torch import load_file, save_file

WIDE = dict(hidden_size=64, intermediate_size=64, initializer_range=0.1)


def rewrite_checkpoint(change, folder="hub"):
    """Saves in one file what `change` makes of the checkpoint's tensors."""
    tensors = {}
    for file in Path(folder).glob("model*"):
        if file.suffix == ".safetensors":
            tensors |= {k: v.clone() for k, v in load_file(file).items()}
        file.unlink()
    save_file(change(tensors), f"{folder}/model.safetensors")


def save_quantized(folder="hub", kind="llama", shard_size=10**6, **settings):
    """Saves a model in 4 bits, and returns it as bitsandbytes runs it."""
    save_model(kind, folder="plain", **WIDE)
    config = transformers.BitsAndBytesConfig(
        load_in_4bit=True, **{f"bnb_4bit_{k}": v for k, v in settings.items()}
    )
    model = load_model("plain", quantization_config=config, device_map="cpu")
    model.save_pretrained(folder, max_shard_size=shard_size)
    # In eval mode, bitsandbytes repacks the weights for a kernel in bf16.
    for layer in model.modules():
        layer.training = hasattr(layer, "quant_state")
    return model


@pytest.mark.full
@pytest.mark.parametrize("shard_size", [10**6, 2500])
def test_nf4_with_double_quantisation_is_read_in_place(shard_size):
    nested = dict(
        quant_type="nf4", use_double_quant=True, shard_size=shard_size
    )
    model = save_quantized(**nested)
    export()
    write_tokens()
    assert Path("model.onnx.data").stat().st_size < 2000
    assert Path("model.onnx.4bit").exists() == (shard_size == 2500)
    assert "in nf4" in run("partita lint model.onnx --batch 4 --lora q_proj=2")
    train("--lora", "q_proj=2", "--predict", "logits.npy", steps=2)
    expect_first_loss(model)
    own = Path("model.run/program/train.src/weights.safetensors")
    assert own.stat().st_size < 10_000

    base = partita_torch.load_pretrained("hub")
    expect_logits(peft.PeftModel.from_pretrained(base, "model.run/adapter"))
    export_result("hf", "tuned")
    assert "quantization_config" not in Path("tuned/config.json").read_text()
    expect_logits(load_model("tuned"))
    export_result("torch", "tuned.safetensors")
    state = load_model("tuned").state_dict()
    torch.testing.assert_close(load_file("tuned.safetensors"), state)
    feeds = {name: array(name) for name in ("input_ids", "attention_mask")}
    (logits,) = onnxruntime.InferenceSession("model.run/trained.onnx").run(
        None, feeds
    )
    np.testing.assert_allclose(logits, np.load("logits.npy"), atol=1e-4)

    expect_first_loss_from("other", save_quantized("other", **nested))
    rewrite_checkpoint(
        lambda tensors: {
            k: v for k, v in tensors.items() if "nested_absmax" not in k
        },
        "other",
    )
    assert "nested_absmax" in start_from("other", status=1)
    assert "are damaged" in export(model="other", status=1)


@pytest.mark.full
@pytest.mark.parametrize(
    ("kind", "settings", "flags"),
    [
        ("llama", dict(quant_type="fp4", quant_storage="bfloat16"), []),
        ("llama", dict(quant_type="nf4"), ["--copy-weights"]),
        ("gpt2", dict(quant_type="nf4"), []),
    ],
)
def test_other_four_bit_forms_train_in_full(kind, settings, flags):
    model = save_quantized(kind=kind, **settings)
    export(*flags)
    write_tokens()
    train()
    expect_first_loss(model)


@pytest.mark.parametrize(
    ("settings", "named"),
    [
        (dict(quant_method="gptq", bits=4), "quantised with gptq"),
        (dict(quant_method="bitsandbytes", load_in_8bit=True), "in 8 bits"),
    ],
)
def test_other_quantisation_is_refused(settings, named):
    save_model()
    edit_json("hub/config.json", quantization_config=settings)
    assert named in export(status=1)


@pytest.mark.parametrize("copies", ["--copy-weights", "--no-copy-weights"])
@pytest.mark.parametrize(
    ("change", "flags", "named"),
    [
        (lambda key: f"module.{key}", [], "embed_tokens.weight"),
        (
            lambda key: key.replace("up_proj", "w3"),
            ["--num-labels", 3],
            "up_proj",
        ),
        (lambda key: key.replace("lm_head", "output"), [], "lm_head.weight"),
    ],
)
def test_missing_weights_are_an_error(change, flags, named, copies):
    save_model()
    rewrite_checkpoint(
        lambda tensors: {change(k): v for k, v in tensors.items()}
    )
    said = export(copies, *flags, status=1)
    assert "would be random" in said and named in said.partition("error:")[2]
    assert not Path("model.onnx").exists()


def test_new_classifier_needs_no_named_backbone():
    sizes = dict(hidden_size=16, num_hidden_layers=1, num_attention_heads=2)
    config = transformers.CLIPConfig(text_config=sizes, vision_config=sizes)
    transformers.CLIPModel(config).save_pretrained("hub")
    task = "image-classification"
    model = partita_torch.load_pretrained("hub", task=task, num_labels=3)
    assert model.classifier.out_features == 3


@pytest.mark.full
def test_weights_may_have_the_keys_that_transformers_renames():
    save_model("gpt_neox")
    export()
    write_tokens()
    train()
    save_model("gpt_neox", folder="other")
    expect_first_loss_from("other", load_model("other"))


@pytest.mark.full
def test_weights_may_be_those_of_a_backbone():
    save_model("gpt2")
    export()
    write_tokens()
    train()
    backbone = transformers.AutoModel.from_config(tiny_config("gpt2"))
    backbone.save_pretrained("other")
    expect_first_loss_from("other", load_model("other"))


@pytest.mark.parametrize("layer", ["q_proj", "embed_tokens", "lm_head"])
def test_adapter_beside_the_weights_is_applied(layer):
    save_model(tie_word_embeddings=True)
    expected = save_adapter("hub", target_modules=[layer])
    found, ids = partita_torch.load_pretrained("hub"), write_tokens()
    torch.testing.assert_close(
        found(ids).logits, expected(ids).logits, atol=1e-4, rtol=1e-4
    )
    assert found.config.tie_word_embeddings == (layer == "q_proj")


@pytest.mark.full
def test_lora_on_a_merged_adapter_gives_a_whole_model():
    save_model()
    model = save_adapter("hub", target_modules=["q_proj", "v_proj"])
    assert "is merged into the weights" in export()
    write_tokens()
    said = train("--lora", "k_proj=2", "--predict", "logits.npy")
    expect_first_loss(model)
    assert "would not fit the base model" in said
    expect_logits(load_model("model.run/model"), 3e-2)


def test_an_adapter_on_the_hub_is_applied_once(monkeypatch):
    """The repository has merged weights too, which from_pretrained ignores."""
    save_model()
    cache = Path("cache").resolve()
    repository = cache / "models--some--tuned"
    snapshot = repository / "snapshots" / ("0" * 40)
    model = save_adapter(snapshot, target_modules=["q_proj", "v_proj"])
    model.merge_and_unload().save_pretrained(snapshot)
    (repository / "refs").mkdir()
    (repository / "refs/main").write_text(snapshot.name)
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_CACHE", str(cache))
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_OFFLINE", True)
    ids = write_tokens()
    torch.testing.assert_close(
        partita_torch.load_pretrained("some/tuned")(ids).logits,
        load_model("some/tuned")(ids).logits,
        atol=1e-4,
        rtol=1e-4,
    )
    assert "is merged into the weights" in export(model="some/tuned")
    shutil.rmtree("hub")
    assert "base model 'hub' is not found" in export(
        model="some/tuned", status=1
    )


def test_adapter_alone_names_its_base():
    save_model()
    save_adapter("earlier", target_modules=["q_proj"])
    assert "export its base model 'hub'" in export(model="earlier", status=1)


@pytest.mark.full
@pytest.mark.parametrize("is_tied", [False, True])
def test_grown_table_is_trained_under_lora(is_tied):
    save_model(tie_word_embeddings=is_tied)
    size = len(save_tokenizer(special_tokens=["<think>", "</think>"]))
    assert "can only grow" in export("--vocab-size", 100, status=1)
    export("--vocab-size", size)
    ids = write_tokens()
    ids[:, 3], ids[:, 7] = size - 2, size - 1
    write_arrays(input_ids=ids)
    train("--lora", "q_proj=2", "--predict", "logits.npy", steps=2)

    start = partita_torch.load_pretrained("hub", vocab_size=size)
    expect_first_loss(start)
    old = start.lm_head.weight[:VOCABULARY_SIZE]
    assert old.equal(load_model().lm_head.weight)
    adapted = peft.AutoPeftModelForCausalLM.from_pretrained(
        "model.run/adapter", dtype="float32"
    )
    expect_logits(adapted)
    expect_first_loss_from("model.run/adapter", adapted)
    export_result("hf", "tuned")
    tuned = load_model("tuned")
    expect_logits(tuned, 3e-2)
    assert (tuned.lm_head.weight[-1] - start.lm_head.weight[-1]).norm() > 0.05
