# ===- test_layouts - --layout, and ZeRO groups under any split ------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Products of data, context, tensor and pipeline parallelism, against PyTorch."""

import copy
import json
import re
import shutil
from pathlib import Path

import torch
import transformers
from safetensors.numpy import load_file
from torch.nn import functional
from train_harness import RATE, expect_close, export, forms, metric, run, write_data

# No degree divides the rows, their positions, the heads or the vocabulary.
BATCH, LENGTH, WORDS = 5, 13, 47


class Llama(torch.nn.Module):
    def __init__(self):
        super().__init__()
        config = transformers.LlamaConfig(
            vocab_size=WORDS,
            hidden_size=24,
            intermediate_size=37,
            num_hidden_layers=2,
            num_attention_heads=6,
            num_key_value_heads=3,
            initializer_range=0.2,
            use_cache=False,
        )
        self.lm = transformers.LlamaForCausalLM(config)

    def forward(self, input_ids):
        return self.lm(input_ids).logits


class LlamaWithLoss(Llama):
    def forward(self, input_ids, labels):
        return self.lm(input_ids, labels=labels).loss


def expect_resumed_training(h, plans):
    """Takes one step under each plan, which must have the grid beside it."""
    model = Llama()
    tokens, labels = torch.randint(WORDS, (2, len(plans) * BATCH, LENGTH))
    export(model, {"input_ids": tokens}, BATCH, dynamo=True)
    write_data(input_ids=tokens, labels=labels)
    trained = copy.deepcopy(model)
    optimizer = torch.optim.SGD(trained.parameters(), RATE, momentum=0.5)
    for step, (plan, grid) in enumerate(plans.items()):
        h.compile(f"--batch {BATCH} --class-axis -1 --momentum 0.5 --bucket-size 1024 {plan}")
        written = json.loads(Path("train.src/plan.json").read_text())
        assert list(written["grid"].items()) == list(grid.items())
        shutil.rmtree("saved", ignore_errors=True)
        h.start(
            f"--steps {step + 1} --checkpoint run --resume auto --save saved "
            "--check-replicas"
        )
        rows = slice(step * BATCH, (step + 1) * BATCH)
        optimizer.zero_grad()
        logits = trained(tokens[rows]).transpose(1, 2)
        loss = functional.cross_entropy(logits, labels[rows])
        loss.backward()
        optimizer.step()
        expect_close(metric("loss")[step:], [loss.item()], f"loss by {plan}")
        saved = load_file("saved/parameters.safetensors")
        for name, after in trained.named_parameters():
            before = model.get_parameter(name).detach().numpy()
            update = after.detach().numpy() - before
            expect_close(saved[name] - before, update, f"{name} by {plan}")


@forms("cpu", full="cuda")
def test_products(h):
    expect_resumed_training(
        h,
        {
            "--layout fsdp=2,cp=2,tp=2": dict(fsdp=2, cp=2, tp=2),
            "--layout pp=2,tp=2 --micro-batch 2": dict(tp=2),
        },
    )


@forms(full="cpu cuda")
def test_more_products(h, monkeypatch):
    monkeypatch.setenv("PARTITA_EMULATION_DEVICES", "12")
    expect_resumed_training(
        h,
        {
            "--layout dp=2,fsdp=2,tp=2 --micro-batch 1": dict(dp=2, fsdp=2, tp=2),
            "--layout fsdp=2,cp=2 --ranks 8 --zero 1": dict(dp=2, fsdp=2, cp=2),
            "--layout pp=2,cp=2,tp=2 --micro-batch 2 --recompute layers": dict(cp=2, tp=2),
            "--layout pp=2,fsdp=2,cp=3 --pipeline-placement v --micro-batch 1"
            " --pipeline-schedule zero-bubble": dict(fsdp=2, cp=3),
            "--grid 2x3:batch+model": dict(pr=2, pc=3),
            "--grid 2x2:domain+model --zero 2": dict(pr=2, pc=2),
        },
    )


@forms(full="cpu cuda")
def test_groups_divide_any_axis(h):
    expect_resumed_training(
        h,
        {
            "--grid 4:domain --zero 3 --zero-group 2": dict(node=2, domain=2),
            "--grid 4:model --zero 3 --zero-group 2": dict(node=2, model=2),
            "--grid 4x2:batch+model --zero 2 --zero-group 4": dict(node=2, pr=2, pc=2),
            "--layout dp=2,tp=2 --zero 3 --zero-group 2": dict(dp=2, tp=2),
            "--grid d=4 --split *=batch:d=2/1/0/2 --zero 1 --zero-group 2": dict(node=2, d=2),
            "--layout pp=2,cp=4 --zero 3 --zero-group 2 --micro-batch 3": dict(node=2, cp=2),
        },
    )


@forms("cpu", full="cpu-plans cuda")
def test_own_loss_stays_sharded(h):
    """transformers merges the positions with the batch for its cross entropy."""
    model = LlamaWithLoss()
    tokens, labels = torch.randint(WORDS, (2, 2 * BATCH, LENGTH))
    labels[:, :3] = labels[1] = -100
    export(model, {"input_ids": tokens, "labels": labels}, BATCH, dynamo=True)
    write_data(input_ids=tokens, labels=labels)
    for plan in h.plans(
        "--layout dp=2,cp=2,tp=2",
        "--layout tp=3",
        "--layout fsdp=2,cp=3 --micro-batch 2",
        "--layout pp=2,cp=2,tp=2 --micro-batch 2",
    ):
        flags = f"--batch {BATCH} --loss output:y {plan}"
        text = run("partita", "compile", "model.onnx", *flags.split(), "--emit=plan")
        loss = re.search(rf"nn.(cross_entropy|exp) .*x{WORDS}xf32.*", text)[0]
        for axis in re.findall("[ct]p", plan):
            assert re.search(rf"split<[^>]*\b{axis}\b", loss), loss
        h.compile(flags)
        h.expect_training(model, lambda m, rows: m(tokens[rows], labels[rows]), BATCH, 2)
