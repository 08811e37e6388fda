# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Pretrained weights are read where they lie, and go back as they came."""

import json
import shutil
import subprocess
from pathlib import Path

import numpy as np
import onnx
import onnxruntime
import peft
import pytest
import torch
import transformers
from partita_torch.cli import main
from safetensors.torch import load_file, save_file

IDS = torch.randint(3, 40, (4, 8), generator=torch.Generator().manual_seed(0))


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    torch.manual_seed(0)


def run(*command, status=0):
    result = subprocess.run(
        list(map(str, command)),
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    assert result.returncode == status, result.stdout
    return result.stdout


def save_pretrained(kind, task="CausalLM", **settings):
    """Saves a small model in bf16 and in several files."""
    config = transformers.AutoConfig.for_model(
        kind,
        vocab_size=40,
        num_hidden_layers=1,
        num_attention_heads=2,
        intermediate_size=32,
        initializer_range=0.3,
        pad_token_id=0,
        bos_token_id=1,
        eos_token_id=2,
        **{"hidden_size": 16} | settings,
    )
    model = getattr(transformers, "AutoModelFor" + task).from_config(config)
    model.bfloat16().save_pretrained("hub", max_shard_size=2000)
    Path("hub/chat_template.jinja").write_text("{{ messages }}")
    Path("hub/notes.txt").write_text("not a part of the model")


def export(*flags, labels=None):
    command = ["export", "hub", "--sequence-length", "8", "--no-dropout"]
    assert main([*command, "-o", "model.onnx", *flags]) == 0
    Path("data").mkdir(exist_ok=True)
    np.save("data/input_ids.npy", IDS)
    np.save("data/attention_mask.npy", torch.ones_like(IDS))
    if labels is not None:
        np.save("data/labels.npy", labels)


def train(*flags):
    """Returns the logits of the trained program."""
    run(
        *("partita", "train", "model.onnx", "--data", "data", "--batch", 4),
        *("--steps", 3, "--lr", 0.3, "--no-shuffle", "--threads", 1),
        *("--cache-dir", "cache", "--predict", "logits.npy", *flags),
    )
    return torch.from_numpy(np.load("logits.npy"))


def export_as(form, output, *flags, status=0):
    return run(
        *("partita", "export", "model.onnx", "--weights", "model.run/weights"),
        *("--format", form, "-o", output, *flags),
        status=status,
    )


def load(folder, task="CausalLM", **settings):
    kind = getattr(transformers, "AutoModelFor" + task)
    return kind.from_pretrained(folder, dtype="float32", **settings)


def expect_logits(model, logits, tolerance=1e-4):
    with torch.no_grad():
        found = model.eval()(input_ids=IDS).logits
    assert (found - logits).norm() < tolerance * logits.norm()


def test_lora_from_the_hub_and_back():
    save_pretrained("llama", tie_word_embeddings=True)
    export()
    onnx.checker.check_model("model.onnx")
    stored = {each.name for each in onnx.load("model.onnx").graph.initializer}
    assert not stored & set(load("hub").state_dict())

    logits = train("--lora", "q_proj=2", "--lora", "down_proj=4")
    rows = Path("model.run/metrics.jsonl").read_text().splitlines()
    loss = load("hub")(IDS, labels=IDS).loss.item()
    assert json.loads(rows[0])["loss"] == pytest.approx(loss, rel=1e-5)
    for file in (
        "program/train.src/weights.safetensors",
        "weights/parameters.safetensors",
        "checkpoints/step-000000003/parameters.safetensors",
    ):
        assert not any(
            "proj.weight" == k[-11:] for k in load_file(f"model.run/{file}")
        )

    adapted = peft.PeftModel.from_pretrained(load("hub"), "model.run/adapter")
    expect_logits(adapted, logits)
    assert (load("hub")(IDS).logits - logits).norm() > 0.05 * logits.norm()
    feeds = {"input_ids": IDS.numpy(), "attention_mask": np.ones((4, 8), int)}
    session = onnxruntime.InferenceSession("model.run/trained.onnx")
    np.testing.assert_allclose(session.run(None, feeds)[0], logits, atol=1e-4)

    export_as("hf", "tuned")
    export_as("hf", "tuned", "--shard-size", "2K")
    assert not Path("tuned/model.safetensors").exists()
    assert Path("tuned/chat_template.jinja").read_text() == "{{ messages }}"
    assert not Path("tuned/notes.txt").exists()
    tuned = transformers.AutoModelForCausalLM.from_pretrained("tuned")
    assert tuned.config.use_cache
    assert tuned.lm_head.weight is tuned.model.embed_tokens.weight
    merged = adapted.merge_and_unload().bfloat16().state_dict()
    for name, value in tuned.state_dict().items():
        torch.testing.assert_close(value, merged[name], atol=0, rtol=2**-7)
    assert "must not replace" in export_as("hf", "hub", status=1)

    # A program takes the same folder for --weights.
    program = ["model.run/program/train", "--data", "data"]
    run(*program, "--weights", "tuned", "--predict", "again.npy")
    expect_logits(tuned.float(), torch.from_numpy(np.load("again.npy")), 1e-2)

    export_as("torch", "exact.safetensors")
    flags = ["--weights", "exact.safetensors", "--steps", 1]
    assert "are rounded to the model's bf16" in run(*program, *flags)

    shutil.move("hub", "elsewhere")
    assert "--copy-weights" in run("partita", "lint", "model.onnx", status=1)
    assert "are missing" in run(*program, status=1)


def test_other_kinds_full_training():
    save_pretrained("llama")
    export()
    logits = train("--ranks", 2, "--zero", 3)
    expect_logits(load("model.run/model"), logits, 2e-2)
    assert "without --lora" in export_as("peft", "adapter", status=1)


@pytest.mark.parametrize("copies", ["--copy-weights", "--no-copy-weights"])
def test_other_kinds_new_head(copies):
    save_pretrained("bert", "MaskedLM")
    export("--num-labels", "3", copies, labels=torch.arange(4) % 3)
    logits = train("--lora", "query=2", "--unfreeze", "classifier")
    base = load("hub", "SequenceClassification", num_labels=3)
    adapted = peft.PeftModel.from_pretrained(base, "model.run/adapter")
    expect_logits(adapted, logits)
    export_as("hf", "tuned")
    expect_logits(load("tuned", "SequenceClassification"), logits, 3e-2)


@pytest.mark.parametrize(
    ("kind", "rules"),
    [
        ("gpt2", ["all-linear=2"]),
        ("llama", ["lm_head=2"]),
        ("llama", ["lm_head=2", "embed_tokens=3"]),
    ],
)
def test_other_kinds_of_adapters(kind, rules):
    save_pretrained(kind, tie_word_embeddings=True)
    export()
    logits = train(*(f"--lora={rule}" for rule in rules), "--lora-alpha", 5)
    adapted = peft.PeftModel.from_pretrained(load("hub"), "model.run/adapter")
    expect_logits(adapted, logits)
    export_as("hf", "tuned")
    expect_logits(load("tuned"), logits, 2e-2)


def test_other_kinds_beyond_peft():
    """Training writes the whole model if an adapter cannot hold the result."""
    save_pretrained("gpt2")
    export()
    logits = train("--lora", "c_attn=2", "--unfreeze", "*.bias")
    assert not Path("model.run/adapter").exists()
    expect_logits(load("model.run/model"), logits, 2e-2)
    assert "use --format hf" in export_as("peft", "adapter", status=1)


EXPERTS = {
    "mixtral": {"num_local_experts": 3, "num_key_value_heads": 2},
    "gpt_oss": {
        "num_local_experts": 3,
        "num_experts_per_tok": 2,
        "num_key_value_heads": 2,
        "head_dim": 8,
    },
}


def experts_and_back(kind, *flags):
    save_pretrained(kind, **EXPERTS[kind])
    export()
    rules = "--lora", "all-linear=2", "--lora", "down_proj=3"
    logits = train(*rules, "--lr", 0.1, *flags)
    rows = Path("model.run/metrics.jsonl").read_text().splitlines()
    loss = load("hub")(IDS, labels=IDS).loss.item()
    assert json.loads(rows[0])["loss"] == pytest.approx(loss, rel=1e-5)
    factors = load_file("model.run/adapter/adapter_model.safetensors")
    moved = [name for name, value in factors.items() if value.any()]
    assert sum("experts" in name for name in moved) == 4
    adapted = peft.PeftModel.from_pretrained(load("hub"), "model.run/adapter")
    expect_logits(adapted, logits)
    export_as("hf", "tuned")
    merged = adapted.merge_and_unload().bfloat16().state_dict()
    for name, value in load("tuned").bfloat16().state_dict().items():
        torch.testing.assert_close(value, merged[name], atol=0, rtol=2**-7)


def test_experts_from_the_hub_and_back():
    """The checkpoint has a tensor for each expert, which the export stacks."""
    experts_and_back("mixtral")
    assert len(list(Path("model.onnx.experts").iterdir())) == 2
    shutil.rmtree("model.onnx.experts")
    assert "export again" in run("partita", "lint", "model.onnx", status=1)


def test_other_kinds_of_experts():
    split = "--split", "*.experts.*=expert:data"
    experts_and_back("gpt_oss", "--ranks", 2, *split)


def test_other_kinds_of_storage():
    """GPT-OSS is published with its experts in MXFP4."""
    save_pretrained("gpt_oss", **EXPERTS["gpt_oss"], hidden_size=32)
    tensors = load("hub").bfloat16().state_dict()
    for name in [name for name in tensors if name.endswith("_proj")]:
        experts, inputs, outputs = tensors.pop(name).shape
        blocks = experts, outputs, inputs // 32
        tensors[f"{name}_blocks"] = torch.randint(256, (*blocks, 16)).byte()
        tensors[f"{name}_scales"] = torch.full(blocks, 123).byte()
    for file in Path("hub").glob("model*"):
        file.unlink()
    save_file(tensors, "hub/model.safetensors")
    config = json.loads(Path("hub/config.json").read_text())
    config["quantization_config"] = {"quant_method": "mxfp4"}
    Path("hub/config.json").write_text(json.dumps(config))
    export()
    logits = train("--lora", "all-linear=2", "--lr", 0.1)
    adapted = peft.PeftModel.from_pretrained(
        load("hub").float(), "model.run/adapter"
    )
    expect_logits(adapted, logits)
    export_as("hf", "tuned")
    assert "quantization_config" not in Path("tuned/config.json").read_text()
    expect_logits(load("tuned"), logits, 5e-2)
