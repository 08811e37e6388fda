#===- against_pytorch - gradients of operators ---------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#
"""Operators as PyTorch exports them: losses, gradients and communication."""

import re

import numpy as np
import torch
import torch.nn.functional as F
from torch import einsum, nn
from train_harness import (
    Model,
    expect_close,
    export,
    forms,
    metric,
    run,
    write_data,
)

BATCH = 5
PLANS = ["--ranks 3", "--ranks 1", "--ranks 4 --grid 2x2",
         "--ranks 3 --grid 3:domain"]


def samples(x):
    return torch.arange(x.shape[0])[:, None]


def assigned(x, index, value):
    x = x.clone()
    x[index] = value
    return x


def heads(x):
    return x.view(-1, 2, 3, 4)


def rotated(x, angles):
    """The operator has no gradient in PyTorch; complex numbers have."""
    if torch.compiler.is_exporting():
        return torch.onnx.ops.rotary_embedding(x, angles.cos(), angles.sin())
    y = torch.complex(*x.chunk(2, -1)) * (1j * angles[:, None]).exp()
    return torch.cat([y.real, y.imag], -1)


def sampled(mode, padding, corners):
    return lambda x, i: F.grid_sample(
        heads(x), x.view(-1, 4, 3, 2).flip(1) * 0.8, mode, padding, corners)


# Functions of numbers x [batch, 4, 6] and indices i in [0, 4) of that shape.
INDEXING = {
    "gather_last": lambda x, i: x.gather(2, i[:, :3]),
    "gather_middle": lambda x, i: x.gather(1, i),
    "gather_rows": lambda x, i: x.gather(1, i[:, :, :1].expand(-1, -1, 6)),
    "index_per_sample": lambda x, i: x[samples(x), i[:, 0]],
    "index_pairs": lambda x, i: x[samples(x), i[:, 0] - 2, i[:, 1] - 1],
    "index_fixed": lambda x, i: x[:, [1, 3, 3], [0, 2, 5]],
    "scatter": lambda x, i: x.scatter(2, x.topk(3)[1], x[..., :3].sin()),
    "scatter_repeated": lambda x, i: x.scatter(2, i, 2.0),
    "scatter_add": lambda x, i: x.scatter_add(1, i, x.sin()),
    "scatter_max": lambda x, i: x.scatter_reduce(2, i, x.cos(), "amax"),
    "scatter_min": lambda x, i: x.scatter_reduce(1, i, x.cos(), "amin"),
    "scatter_prod": lambda x, i: x.scatter_reduce(
        2, i, x * (x > -0.5), "prod"),
    "assign_slice": lambda x, i: assigned(x, np.s_[:, 1:3], x[:, :2].exp()),
    "assign_per_sample": lambda x, i: assigned(
        x, (samples(x), i[:, 0, :1]), x[:, :1].exp()),
    "cumsum": lambda x, i: x.cumsum(1) * i.cumsum(2) / 9,
    "topk": lambda x, i: x.topk(2, 1, largest=False)[0],
    "sort": lambda x, i: x.sort(2, descending=True)[0],
    "argmax": lambda x, i: x[..., 0] * (x.argmax(2) - i.argmin(2)),
    "one_hot": lambda x, i: x * F.one_hot(i[..., 0], 6),
    "integers": lambda x, i: x[:, 0] * (
        i.sum(1) % -3 + i.amax(1) + (i > 2).any(1) + (i[:, 1] & 2)),
    "booleans": lambda x, i: x.mT * torch.cat(
        [(i > 1).mT[:, 1:], (i < 2).mT[:, :1]], 1),
    "reflect": lambda x, i: F.pad(x, (2, 3, 1, 0), "reflect"),
    "replicate": lambda x, i: F.pad(x, (2, -1, 0, 2), "replicate"),
    "circular": lambda x, i: F.pad(x, (2, 3), "circular"),
}
ACROSS_SAMPLES = {
    "gather": lambda x, i: x.gather(0, i),
    "index": lambda x, i: x[i[:, 0], i[:, 1]],
    "scatter_add": lambda x, i: x.scatter_add(0, i, x.sin()),
    "scatter_max": lambda x, i: x.scatter_reduce(0, i, x.cos(), "amax"),
    "scatter_prod": lambda x, i: x.scatter_reduce(0, i, x.cos(), "prod"),
    "scatter": lambda x, i: x.scatter(0, x.argsort(0), x.sin()),
    "cumsum": lambda x, i: x.cumsum(0) / i.sum(),
    "einsum": lambda x, i: einsum("aij,bij->ab", x, x.cos()),
}
FORMULAS = {
    "inverse": lambda x, i: (x / 9).asin() * (x / 9).acos() + x.atan(),
    "hyperbolic": lambda x, i: (x / 2).sinh() * (x / 3).cosh() + x.asinh()
    + (x * x + 2).acosh() + (x / 9).atanh(),
    "fmod": lambda x, i: torch.fmod(3 * x, x.flip(2).abs() + 0.5),
    "einsum": lambda x, i: einsum("bij,bkj->bki", x, x.sin()),
    "einsum_three": lambda x, i: einsum("bij,bkl,bkj->bl", x, x.cos(), x / 9),
    "einsum_diagonal": lambda x, i: einsum("...ii,...ij->...j", x[..., :4], x),
    "bilinear": sampled("bilinear", "zeros", False),
    "bilinear_border": sampled("bilinear", "border", True),
    "bilinear_reflection": sampled("bilinear", "reflection", False),
    "nearest": sampled("nearest", "reflection", True),
    "bicubic": sampled("bicubic", "border", False),
    "affine_grid": lambda x, i: F.affine_grid(
        x[:, :2, :3], (BATCH, 1, 3, 4), False),
    "masked_rows": lambda x, i: F.scaled_dot_product_attention(
        heads(x), heads(x.sin()), heads(x.cos()), i[:, None, :3, :3] > 2),
    "trained_bias": lambda x, i: F.scaled_dot_product_attention(
        heads(x), heads(x.sin()), heads(x.cos()), x[:, None, :3, :3]),
    "grouped_causal": lambda x, i: F.scaled_dot_product_attention(
        x.view(-1, 4, 3, 2), heads(x)[..., :2], heads(x)[..., 2:],
        is_causal=True, enable_gqa=True),
    "rotary": lambda x, i: rotated(heads(x), x[:, :3, :2]),
}


def expect_data_parallel(flags):
    """Predictions need no communication when the batch is sharded."""
    text = run("partita", "compile", "model.onnx", *flags.split(),
               "--search", "off", "--emit=spmd")
    bodies = re.findall(r"func @predict.*?return", text, re.DOTALL)
    assert bodies
    for body in bodies:
        assert not re.findall(r".*spmd\.(?:all_|reduce_|\w*exchange).*", body)


def compare(h, formulas, is_local=True, **layers):
    """Each formula has a parameter of its own, which tells who is wrong."""
    def forward(model, x, i):
        return torch.cat([f(x * model.scales[name + "_"], i).flatten(1)
                          for name, f in formulas.items()], 1)

    model = Model(forward, **layers, scales=nn.ParameterDict(
        {name + "_": torch.rand(4, 6) + 0.5 for name in formulas}))
    inputs = {"x": torch.randn(BATCH, 4, 6),
              "i": torch.randint(4, (BATCH, 4, 6))}
    export(model, inputs, BATCH, dynamo=True, opset_version=23, optimize=False)
    y = model(*inputs.values())
    labels = torch.randn_like(y)
    loss = F.mse_loss(y, labels)
    loss.backward()
    write_data(**inputs, labels=labels)
    for plan in h.plans(*PLANS):
        h.compile(f"--loss mse {plan}")
        found = h.gradients()
        for name, parameter in model.named_parameters():
            scale = parameter.grad.abs().max().item()
            np.testing.assert_allclose(found[name], parameter.grad, rtol=0,
                                       atol=2e-5 * scale, err_msg=name)
        expect_close(metric("loss"), [loss.item()], "loss")
    if is_local:
        expect_data_parallel("--loss mse --ranks 3")


@forms("cpu", full="cpu-plans cuda")
def test_indexing(h):
    compare(h, INDEXING)


@forms(full="cpu-plans cuda")
def test_across_samples(h):
    compare(h, ACROSS_SAMPLES, is_local=False)


@forms(full="cpu-plans cuda")
def test_formulas(h):
    compare(h, FORMULAS)


@forms(full="cpu-plans cuda")
def test_layers(h):
    lstm = nn.LSTM(6, 3, batch_first=True, bidirectional=True)
    gru = nn.GRU(2, 3, batch_first=True)
    bags = nn.ModuleList(nn.EmbeddingBag(4, 6, mode=mode)
                         for mode in ("sum", "mean", "max"))
    compare(h, {
        "lstm": lambda x, i: lstm(x)[0],
        "gru": lambda x, i: gru(x.view(-1, 12, 2))[1][0],
        "bags": lambda x, i: x[:, 0] * sum(bag(i[:, 0]) for bag in bags),
    }, lstm=lstm, gru=gru, bags=bags)
