# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""What train() has learnt reaches the module and the run's files."""

import copy

import onnx
import partita_torch
import pytest
import torch
from onnx import numpy_helper
from torch import nn
from torch.utils.data import TensorDataset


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
    partita_torch.train(model, data, loss=loss, batch=4, run_dir="run", lr=1e-3)
    found = {
        each.name: torch.tensor(numpy_helper.to_array(each))
        for each in onnx.load("run/trained.onnx").graph.initializer
    }
    for name, value in exact.state_dict().items():
        torch.testing.assert_close(found[name], value, atol=1e-6, rtol=0)
        assert model.state_dict()[name].equal(found[name].bfloat16())
