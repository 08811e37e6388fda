# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""What train() has learnt reaches the module and the run's files."""

import copy
import os

import onnx
import partita_torch
import pytest
import torch
from onnx import numpy_helper
from partita_torch import InputError
from steps import Layers, pairs, train
from torch import nn
from torch.utils.data import DataLoader, TensorDataset


@pytest.mark.full
def test_a_16_bit_module_leaves_exact_files():
    model = nn.Sequential(
        nn.Embedding(7, 4), nn.Linear(4, 7, bias=False)
    ).bfloat16()
    exact = copy.deepcopy(model).float()
    nn.functional.cross_entropy(
        exact(torch.arange(4)), torch.arange(1, 5)
    ).backward()
    torch.optim.SGD(exact.parameters(), lr=1e-3).step()
    data = TensorDataset(torch.arange(4), torch.arange(1, 5))
    loss = nn.functional.cross_entropy
    options = dict(loss=loss, batch=4, run_dir="run", lr=1e-3)
    partita_torch.train(model, data, strict=False, **options)
    found = {
        each.name: torch.tensor(numpy_helper.to_array(each))
        for each in onnx.load("run/trained.onnx").graph.initializer
    }
    for name, value in exact.state_dict().items():
        torch.testing.assert_close(found[name], value, atol=1e-6, rtol=0)
        assert model.state_dict()[name].equal(found[name].bfloat16())


def language_model():
    return nn.Sequential(nn.Embedding(7, 4), nn.Linear(4, 7, bias=False))


TOKENS = [(i, i + 1) for i in range(4)]


def test_what_is_learnt_is_not_rounded_into_the_module():
    for dtype in torch.bfloat16, torch.float16:
        with pytest.raises(
            InputError, match=r"'0.weight'.*float\(\).*state_type"
        ):
            train(language_model().to(dtype), TOKENS)
    frozen = language_model().bfloat16().requires_grad_(False)
    with pytest.raises(InputError, match=r"'1.weight' is in bfloat16"):
        train(frozen, TOKENS, lora="1=2")
    assert not set(os.listdir()) - {"cache"}


@pytest.mark.full
@pytest.mark.parametrize("options", [{"state_type": "bf16"}, {"freeze": "a"}])
def test_16_bit_tensors_that_lose_nothing_are_accepted(options):
    module = Layers(
        lambda m, x: m.b(m.a(x).to(m.b.weight.dtype)).float(),
        a=nn.Embedding(7, 4).bfloat16(),
        b=nn.Linear(4, 7, bias=False),
    )
    if "state_type" in options:
        module.bfloat16()
    result = train(module, TOKENS, eval_data=TOKENS, rehearse=False, **options)
    x, labels = torch.tensor(TOKENS).T
    loss = nn.functional.cross_entropy(module.float()(x), labels)
    assert result["eval_loss"] == pytest.approx(loss.item(), rel=1e-5)
    assert result["eval_loss"] < result["loss"]


def test_a_tied_head_takes_no_adapter_of_its_own():
    module = language_model()
    module[1].weight = module[0].weight
    with pytest.raises(InputError, match=r"'1.weight' apart from '0.weight'"):
        train(module, TOKENS, lora="1=2")
    assert not set(os.listdir()) - {"cache"}


@pytest.mark.full
@pytest.mark.parametrize("is_loader", [False, True])
def test_corrected_labels_are_not_taken_for_the_finished_run(is_loader):
    module, data = Layers(), pairs(40)
    options = dict(loss="mse", run_dir="run", rehearse=False)
    if is_loader:
        options |= dict(
            batch=None, no_shuffle=None, on_epoch_end=lambda *_: None
        )
    given = DataLoader(data, 4) if is_loader else data
    first = train(module, given, **options)
    assert train(module, given, **options)["history"] == first["history"]
    data[29][1][2] += 1
    with pytest.raises(
        RuntimeError, match=r"differs from the checkpoint's in 'labels';"
    ):
        train(module, given, **options)
