# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""--lora trains what PEFT trains, and goes on from PEFT's adapters."""

import re
import shutil
from pathlib import Path

import partita_torch
import peft
import pytest
import timm
import torch
from harness import (
    edit_json,
    expect_first_loss,
    expect_first_loss_from,
    expect_logits,
    export,
    export_result,
    load_adapted,
    load_model,
    run,
    save_adapter,
    save_model,
    start_from,
    train,
    write_tokens,
)
from safetensors.torch import load_file, save_file

SPARSE = dict(
    num_hidden_layers=2,
    mlp_only_layers=[0],
    num_experts=4,
    num_experts_per_tok=2,
    moe_intermediate_size=8,
)
MLP = ["gate_proj", "up_proj", "down_proj"]
FACTORS = "model.run/adapter/adapter_model.safetensors"


def lora_flags(layers, rank=2):
    return [f"--lora={layer}={rank}" for layer in layers]


def lint(*flags, status=0):
    return run("partita lint model.onnx --batch 4", *flags, status=status)


def advised_flags(refusal):
    return re.search(r"compile with (--lora .*)", refusal)[1].split()


def test_training_goes_on_from_an_adapter():
    save_model(num_hidden_layers=2)
    export()
    write_tokens()
    layers = ["q_proj", "v_proj"]
    train(*lora_flags(layers), "--unfreeze", "lm_head", steps=2)
    said = expect_first_loss_from("model.run/adapter", load_adapted())
    assert "adapter" not in said
    expect_first_loss_from(FACTORS, load_adapted())

    for settings in (
        dict(target_modules=["v_proj"], layers_to_transform=[1]),
        dict(use_rslora=True, lora_alpha=3),
        dict(alpha_pattern={r"layers\.1\..*v_proj": 5}),
    ):
        model = save_adapter(
            "earlier", **dict(target_modules=layers) | settings
        )
        said = expect_first_loss_from("earlier", model)
    assert "keeps its own alpha, such as 5" in said

    # The result has the scales of the adapter, and not those of the program.
    start_from("earlier", "--lr", 0, "--save", "saved")
    export_result("peft", "later", weights="saved")
    expect_first_loss_from("earlier", load_adapted("later"))

    model = save_adapter(
        "earlier",
        target_modules=layers,
        modules_to_save=["norm"],
        lora_dropout=0.1,
    )
    said = expect_first_loss_from("earlier", model)
    assert "compile with --unfreeze" in said
    assert "compile with --lora-dropout 0.1" in said

    for settings, reason in (
        (dict(r=3), "--lora q_proj=3 --lora v_proj=3"),
        (dict(target_modules=["k_proj"]), "compile with --lora k_proj=2"),
        (dict(use_dora=True), "sets use_dora, which is not plain LoRA"),
        (dict(init_lora_weights="olora"), "init_lora_weights to olora"),
    ):
        save_adapter("misfit", **dict(target_modules=layers) | settings)
        assert reason in start_from("misfit", status=1)
    file = "earlier/adapter_model.safetensors"
    factors = load_file(file)
    save_file({k.replace(".1.", ".7."): v for k, v in factors.items()}, file)
    assert "which the model lacks" in start_from("earlier", status=1)
    edit_json("earlier/adapter_config.json", peft_type="IA3")
    assert 'the peft_type "IA3"' in start_from("earlier", status=1)

    # An adapter beside a whole model applies to that one.
    save_model(folder="other", num_hidden_layers=2)
    save_adapter("other", target_modules=layers)
    expect_first_loss_from("other", load_model("other"))


@pytest.mark.full
def test_scales_stay_folded_for_a_run():
    def reads_scales():
        schedule = Path("model.run/program/train.src/schedule.mlir").read_text()
        return bool(re.search(r"spmd.launch.*lora_scale", schedule))

    save_model()
    export()
    write_tokens()
    flags = *lora_flags(["q_proj", "down_proj"]), "--lora-alpha", 3
    train(*flags, "--fold-lora-scale", "on")
    assert not reads_scales()
    # The resumed run keeps that choice without the flag.
    train(*flags, steps=2)
    assert not reads_scales()
    expect_first_loss_from("model.run/adapter", load_adapted())

    model = save_adapter("earlier", target_modules=["q_proj"], lora_alpha=5)
    assert "--fold-lora-scale off" in start_from("earlier", status=1)
    train(*flags, "--restart", "--weights", "earlier")
    expect_first_loss(model)
    assert "cached" in train(*flags, steps=2)
    assert reads_scales()


@pytest.mark.full
def test_adapter_of_a_tied_table_leaves_the_head_alone():
    save_model(tie_word_embeddings=True)
    model = save_adapter("earlier", target_modules=["embed_tokens"])
    export()
    write_tokens()
    said = train("--lora", "embed_tokens=2", "--weights", "earlier", status=1)
    train(*advised_flags(said))
    expect_first_loss_from("earlier", model)
    save_adapter(
        "head", target_modules=["embed_tokens"], modules_to_save=["lm_head"]
    )
    file = "head/adapter_model.safetensors"
    tensors = {key: value.clone() for key, value in load_file(file).items()}
    tensors["base_model.model.lm_head.weight"] += 1
    save_file(tensors, file)
    assert "which the model ties" in start_from("head", status=1)
    save_file({k: v for k, v in tensors.items() if "base_layer" not in k}, file)
    assert "that the model ties it to" in start_from("head", status=1)


@pytest.mark.full
def test_patterns_reach_experts_as_in_peft():
    save_model("qwen3_moe", **SPARSE)
    export()
    write_tokens()
    train(*lora_flags(MLP))
    model = save_adapter("earlier", target_modules=MLP)
    theirs = load_file("earlier/adapter_model.safetensors")
    shapes = {key: value.shape for key, value in load_file(FACTORS).items()}
    assert shapes == {key: value.shape for key, value in theirs.items()}
    assert "its own alpha" not in expect_first_loss_from("earlier", model)

    said = lint("--lora", "gate_proj=2")
    assert "does not reach the experts" in said
    assert "add --lora up_proj=RANK" in said
    assert "up_proj" in lint("--lora", "experts.gate_proj=2", status=1)
    adapters = lint("--lora", "*down_proj=2").partition("\nadapters")[2]
    assert "mlp.down_proj" in adapters and "experts.down_proj" in adapters
    assert re.findall(r"of rank (\d+)", adapters) == ["2"]

    # PEFT's all-linear also adapts the routers.
    model = save_adapter("all", target_modules="all-linear")
    flags = advised_flags(start_from("all", status=1))
    shutil.rmtree("model.run")
    said = train(*flags, "--lora-dropout", 0.1)
    assert "lora_dropout is 0" in said
    load_adapted()
    shutil.rmtree("model.run")
    train(*flags)
    expect_first_loss_from("all", model)


@pytest.mark.full
def test_adapters_of_single_experts_are_stacked():
    """transformers 4 had a module for each projection of each expert."""
    save_model("mixtral", num_local_experts=3)
    export()
    write_tokens()
    train(*lora_flags(["w1", "w2", "w3"]))
    weights = {}
    for file in Path("hub").glob("*.safetensors"):
        weights |= load_file(file)
    factors = {}
    for key in [key for key in weights if ".experts." in key]:
        outputs, inputs = weights[key].shape
        a, b = torch.randn(2, inputs) / 4, torch.randn(outputs, 2) / 4
        module = f"base_model.model.{key.removesuffix('.weight')}"
        factors |= {f"{module}.lora_A.weight": a, f"{module}.lora_B.weight": b}
        weights[key] = weights[key] + 3 * b @ a
    peft.LoraConfig(r=2, lora_alpha=6).save_pretrained("earlier")
    save_file(factors, "earlier/adapter_model.safetensors")
    Path("merged").mkdir()
    shutil.copy("hub/config.json", "merged")
    save_file(weights, "merged/model.safetensors")
    expect_first_loss_from("earlier", load_model("merged"))


@pytest.mark.full
@pytest.mark.parametrize(
    ("kind", "task", "flags", "head"),
    [
        ("llama", "CausalLM", [], ["score"]),
        ("bert", "MaskedLM", [], ["bert.pooler.dense", "classifier"]),
        (
            "bert",
            "MaskedLM",
            ["--copy-weights"],
            ["bert.pooler.dense", "classifier"],
        ),
        ("bert", "SequenceClassification", [], ["classifier"]),
    ],
)
def test_head_is_trained_in_full(kind, task, flags, head):
    save_model(kind, task, num_labels=3)
    export("--num-labels", 3, *flags)
    write_tokens(labels=torch.arange(4) % 3)
    train("--lora", "all-linear=2", "--predict", "logits.npy", steps=3)
    start = partita_torch.load_pretrained("hub", num_labels=3).state_dict()
    end = load_file(FACTORS)
    for name in (f"{layer}.weight" for layer in head):
        assert not end[f"base_model.model.{name}"].equal(start[name])
    expect_logits(load_adapted(task="SequenceClassification", num_labels=3))
    export_result("hf", "tuned")
    expect_logits(load_model("tuned", "SequenceClassification"), 3e-2)

    assert "matches only the head" in lint("--lora", f"{head[-1]}=2")
    frozen = lint(
        "--lora", "all-linear=2", *(f"--freeze={each}" for each in head)
    )
    assert ", in full" not in frozen


@pytest.mark.full
def test_new_head_of_a_timm_model_is_trained_in_full():
    timm.models.save_for_hf(timm.create_model("test_vit"), "hub")
    export("--num-labels", 3)
    trained = lint("--lora", "qkv=2").partition(", in full")[2]
    assert trained.split()[:2] == ["head.weight", "head.bias"]
