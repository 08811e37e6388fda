# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""The examples of the guide for PyTorch's users run as they are printed."""

import copy
import re
from pathlib import Path
from unittest import mock

import partita_torch
import peft
import pytest
import torch
import transformers
from harness import save_tokenizer, tiny_config
from steps import expect_state
from torch import nn
from torch.utils.data import DataLoader, TensorDataset

pytestmark = pytest.mark.full
GUIDE = Path(__file__).parents[2] / "docs/guide/from-pytorch.md"


def follow(section, **names):
    block = f"# {section}\n.*?```python\n(.*?)```"
    names = dict(partita_torch=partita_torch, torch=torch, DataLoader=DataLoader) | names
    exec(re.search(block, GUIDE.read_text(), re.S)[1], names)
    return names


def test_a_compiled_module():
    model, data = nn.Linear(3, 3), TensorDataset(torch.randn(8, 3), torch.arange(8) % 3)
    models, eager = [model, copy.deepcopy(model)], mock.Mock(compile=lambda x: x)
    for each, package in zip(models, (partita_torch, eager), strict=True):
        optimizer = torch.optim.SGD(each.parameters(), 0.5)
        names = dict(model=each, optimizer=optimizer, loader=DataLoader(data, 4), F=nn.functional)
        names["scheduler"] = torch.optim.lr_scheduler.StepLR(optimizer, 4)
        follow("From PyTorch to Partita", **names, partita_torch=package)
    expect_state(*models)


def test_validation():
    def step(model, batch):
        error = model(batch[0]) - batch[1]
        return {"loss": error.square().mean(), "error": error.abs().mean()}

    model, data = nn.Linear(3, 3), torch.randn(2, 8, 3)
    loader = DataLoader(TensorDataset(*data), 4)
    names = dict(model=model, loader=loader, val_loader=loader, step=step)
    result = follow("Validation", **names)["result"]
    assert sum("eval_loss" in row for row in result["history"]) == 3
    for name, value in step(model, data).items():
        assert result[f"eval_{name}"] == pytest.approx(value.item(), rel=1e-5)


def test_adapters_of_peft_and_a_padding_collator():
    tokenizer = save_tokenizer()
    base = transformers.AutoModelForSequenceClassification.from_config(tiny_config())
    settings = peft.LoraConfig(task_type="SEQ_CLS", init_lora_weights=False)
    model = peft.get_peft_model(base, settings)
    expected = copy.deepcopy(model)
    names = follow(
        "In place of Trainer",
        model=model,
        tokenizer=tokenizer,
        # All samples make one batch, so that their order does not matter.
        tokenized=[{**tokenizer("ab" * i), "label": i % 2} for i in range(1, 17)],
        DataCollatorWithPadding=transformers.DataCollatorWithPadding,
    )
    optimizer = torch.optim.AdamW(expected.parameters(), lr=2e-5)
    for batch in [*names["loader"]] * 3:
        optimizer.zero_grad()
        expected(**batch).loss.backward()
        nn.utils.clip_grad_norm_(expected.parameters(), 1.0)
        optimizer.step()
    # Three steps move a weight by 6e-5.
    expect_state(model, expected, tolerance=2e-6)
