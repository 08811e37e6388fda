# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Current families train on packed rows as transformers does on the samples."""

import argparse
import contextlib
import functools
import shutil
from pathlib import Path

import peft
import pytest
import torch
import transformers
from families import TEXT, WITH_VISION, save_family
from harness import (
    array,
    expect_first_loss,
    export,
    export_result,
    load_tokenizer,
    metrics,
    run,
    start_from,
    tokenize,
    train,
    write_tokens,
)
from partita_torch.rehearsal.pretrained import rehearse_pretrained
from quick_build import toolchain_for

# Samples end inside and beyond the first 64 tokens, a chunk of a recurrence.
LENGTH = 80
SIZES = 70, 1, 37, 2, 21, 12, 5
TEXTS = [("barley, rye and oats " * 8)[size:][:size] for size in SIZES]
RATE = 0.5
PLANS = {
    "one_rank": "",
    "heads": "--ranks 2 --grid 2:model",
    "stages": "--ranks 2 --pipeline 2",
    "emulated": "--target cuda",
}


def loss_of_samples(model):
    tokenizer = load_tokenizer()
    samples = [torch.tensor(tokenizer.encode(f"{text}</s>")) for text in TEXTS]
    logits = [model(ids[None], use_cache=False).logits for ids in samples]
    return torch.nn.functional.cross_entropy(
        torch.cat([each[0, :-1] for each in logits]),
        torch.cat([ids[1:] for ids in samples]),
    )


@pytest.fixture(scope="module")
def prepare(tmp_path_factory):
    """Copies a family's checkpoint, export and data, which are made once."""

    @functools.cache
    def make(kind):
        folder = tmp_path_factory.mktemp(kind)
        with contextlib.chdir(folder):
            model = save_family(kind)
            export("--pack-samples", "--no-copy-weights", length=LENGTH)
            rows = [{"text": text} for text in TEXTS]
            tokenize(rows, "--pack-samples", length=LENGTH)
            assert len(array("input_ids")) == 2
        return folder, type(model)

    def copy(kind):
        folder, model_class = make(kind)
        shutil.copytree(folder, ".", dirs_exist_ok=True)
        return model_class.from_pretrained("hub")

    return copy


def load_like(model, folder):
    loaded, report = type(model).from_pretrained(
        folder, output_loading_info=True
    )
    assert not any(report.values())
    assert loaded.config.architectures == model.config.architectures
    assert loaded.config.get_text_config().use_cache
    return loaded


def compile_program(plan):
    command = f"partita compile model.onnx --batch 2 --lr {RATE} {PLANS[plan]}"
    if plan != "emulated":
        run(command, "-o", "train")
        return
    run(command, "--emit=source", "-o", "train.src")
    tools = toolchain_for("cuda")
    tools.build("train.src", "train")


def case(kind, plan):
    is_default = (kind, plan) == ("qwen3_5", "heads")
    return pytest.param(
        kind, plan, marks=[] if is_default else pytest.mark.full
    )


@pytest.mark.parametrize(
    ("kind", "plan"),
    [case(kind, plan) for kind in TEXT for plan in PLANS]
    + [case(kind, "heads") for kind in WITH_VISION],
)
def test_packed_step(prepare, kind, plan):
    model = prepare(kind)
    compile_program(plan)
    run("./train --data data --threads 1 --steps 1 --metrics log --save saved")
    export_result("hf", "tuned", weights="saved")
    tuned = load_like(model, "tuned").state_dict()

    loss = loss_of_samples(model)
    assert metrics("loss", "log") == pytest.approx([loss.item()], rel=1e-5)
    loss.backward()
    for name, weight in model.named_parameters():
        if weight.grad is None:
            assert torch.equal(tuned[name], weight), name
            continue
        update = -RATE * weight.grad
        error = (tuned[name] - (weight + update)).norm()
        rounding = torch.finfo().eps * weight.norm()
        assert error <= 2e-4 * update.norm() + rounding, name


@pytest.mark.full
@pytest.mark.parametrize("kind", WITH_VISION)
def test_adapter_fits_the_original_class(prepare, kind):
    model = prepare(kind)
    train("--lora", "all-linear=2", "--eval", steps=2, rate=0.05)
    before, after = metrics("loss")[0], metrics("eval_loss")[-1]
    assert loss_of_samples(model).item() == pytest.approx(before, rel=1e-5)
    assert after < before - 1e-3
    export_result("hf", "merged")
    merged = load_like(model, "merged")
    adapted = peft.PeftModel.from_pretrained(model, "model.run/adapter")
    for each in merged, adapted:
        assert loss_of_samples(each).item() == pytest.approx(after, rel=1e-5)
    start_from("model.run/adapter", "--metrics", "again")
    assert metrics("loss", "again") == pytest.approx([after], rel=1e-5)


@pytest.mark.full
@pytest.mark.parametrize("kind", ["qwen3_5", "gemma3", "granitemoehybrid"])
def test_unpacked_rows(kind):
    model = save_family(kind)
    export()
    write_tokens()
    train()
    expect_first_loss(model)
    load_like(model, "model.run/model")


@pytest.mark.full
def test_named_task_takes_the_text_model_alone():
    save_family("qwen3_5")
    model = transformers.AutoModelForCausalLM.from_pretrained("hub")
    export("--task", "causal-lm", "--no-copy-weights")
    write_tokens()
    train("--freeze", "model.layers.0")
    expect_first_loss(model)
    model.config.architectures = ["Qwen3_5ForCausalLM"]
    load_like(model, "model.run/model")


@pytest.mark.full
@pytest.mark.parametrize("kind", [*TEXT, *WITH_VISION])
def test_rehearsal(prepare, kind):
    prepare(kind)
    unset = dict.fromkeys(["task", "num_labels", "vocab_size"])
    flags = argparse.Namespace(model="hub", seed=0, pack_samples=True, **unset)
    files = Path("model.onnx"), Path("data")
    said = rehearse_pretrained(flags, *files, "causal_lm", 2, "cache")
    assert said.startswith("rehearsed 2 steps and an evaluation"), said
