# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""What PyTorch's exporters change is undone, or else warned of."""

import copy
from pathlib import Path

import numpy as np
import onnx
import onnxruntime
import torch
import torch.nn.functional as F
from safetensors.numpy import save_file as save_arrays
from safetensors.torch import load_file, save_file
from torch import nn
from train_harness import (
    RATE,
    Model,
    expect_close,
    expect_text,
    forms,
    metric,
    run,
    write_data,
)


def export(model, x, **options):
    torch.onnx.export(copy.deepcopy(model), (x,), "model.onnx", verbose=False,
                      input_names=["x"], output_names=["y"], **options)


def onnxruntime_logits(path, x):
    return onnxruntime.InferenceSession(path).run(None, {"x": x.numpy()})[0]


def round_trip(h, model, x, flags="", base=False, **options):
    """Two steps, then both formats of export, against PyTorch in float32."""
    export(model, x, **options)
    labels = torch.arange(len(x)) % 3
    write_data(x=x.float() if x.dtype == torch.bfloat16 else x, labels=labels)
    h.compile("--strict " + flags)
    h.start("--epochs 2 --save saved --check-replicas")
    model = copy.deepcopy(model).float()
    inputs = x.float() if x.is_floating_point() else x
    before = {k: v.clone() for k, v in model.state_dict().items()}
    save_file(before, "base.safetensors")
    optimizer = torch.optim.SGD(model.parameters(), lr=RATE)
    losses = []
    for _ in range(2):
        optimizer.zero_grad()
        loss = F.cross_entropy(model(inputs), labels)
        loss.backward()
        optimizer.step()
        losses.append(loss.item())
    expect_close(metric("loss"), losses, "losses")
    command = ["partita", "export", "model.onnx", "--weights", "saved"]
    run(*command, "--format", "torch", "-o", "state.safetensors",
        *(["--base", "base.safetensors"] if base else []))
    found = load_file("state.safetensors")
    copy.deepcopy(model).load_state_dict(found)
    for name, after in model.state_dict().items():
        if after.is_floating_point():
            expect_close(found[name] - before[name], after - before[name], name)
    run(*command, "-o", "trained.onnx")
    onnx.checker.check_model("trained.onnx", full_check=True)
    if x.dtype not in (torch.bfloat16, torch.float64):
        np.testing.assert_allclose(
            onnxruntime_logits("trained.onnx", x), model.eval()(inputs).detach(),
            atol=1e-2 if x.dtype == torch.half else 1e-4)


class Scale(nn.Module):
    def __init__(self):
        super().__init__()
        self.gamma = nn.Parameter(torch.full((6,), 0.5))

    def forward(self, x):
        return x * self.gamma.view(1, 1, -1)


def tied_model(*more, **embedding):
    """Tied, reused and equal parameters, with square matrices."""
    reused = nn.Linear(6, 6, bias=False)
    twin = nn.Linear(6, 6)
    model = Model(
        lambda m, x: m.head(m.body(m.table(x))).mean(1),
        table=nn.Embedding(9, 6, **embedding), head=nn.Linear(6, 9, bias=False),
        body=nn.Sequential(
            nn.LayerNorm(6), twin, nn.Tanh(), copy.deepcopy(twin),
            nn.LayerNorm(6), nn.GroupNorm(2, 4), nn.PReLU(4), nn.GroupNorm(2, 4),
            Model(lambda m, x: m.fc(m.fc(x).tanh()), fc=reused), *more))
    model.head.weight = model.table.weight
    return model, torch.randint(9, (5, 4))


@forms("cpu", full="cpu-plans")
def test_merged_and_tied(h):
    shifted = Model(lambda m, x: (x + m.shift) * m.gain + 2 * x.tanh().detach(),
                    gain=nn.Parameter(torch.tensor(2.0)))
    shifted.register_buffer("shift", torch.ones(6))
    conv = nn.Conv1d(4, 4, 1)
    nn.init.zeros_(conv.bias)
    model, x = tied_model(Scale(), nn.Tanh(), Scale(), shifted, conv,
                          nn.RMSNorm(6, 1e-5), padding_idx=2)
    for options in h.plans({}, {"optimize": False}, {"opset_version": 23}):
        round_trip(h, model, x, "--ranks 2", **options)


@forms("cpu", full="cpu-plans")
def test_older_exporter(h):
    round_trip(h, *tied_model(), dynamo=False)


@forms(full="cpu-plans")
def test_recurrent(h):
    model = Model(lambda m, x: m.gru(m.lstm(x)[0])[0][:, -1],
                  lstm=nn.LSTM(3, 4, 2, batch_first=True, bidirectional=True),
                  gru=nn.GRU(8, 3, batch_first=True))
    for dynamo in (True, False):
        round_trip(h, model, torch.randn(4, 2, 3), dynamo=dynamo)


@forms(full="cpu-plans")
def test_folded_rows(h):
    """Tables that the export holds in part are merged into --base."""
    def forward(m, x):
        at = torch.arange(3)
        x = x + m.position(at) + m.offset[:, :3]
        bias = m.relative((at[:, None] - at).abs()).permute(2, 0, 1)
        x = (bias[None] @ x[:, None]).sum(1)
        return (m.query.expand(len(x), -1, -1) @ x.mT @ x / 20).mean(1)
    model = Model(forward, position=nn.Embedding(7, 4), relative=nn.Embedding(5, 2),
                  offset=nn.Parameter(torch.randn(1, 6, 4)),
                  query=nn.Parameter(torch.randn(1, 2, 4)))
    round_trip(h, model, torch.randn(5, 3, 4), base=True)


class OffsetNorm(nn.Module):
    def __init__(self):
        super().__init__()
        self.weight = nn.Parameter(torch.zeros(4))

    def forward(self, x):
        return F.normalize(x, dim=-1) * (1 + self.weight)


@forms(full="cpu-plans")
def test_fresh_modules(h):
    """Equal parameters that the exporter folds or splits before it merges."""
    def response():
        return Model(lambda m, x: x + torch.addcmul(
            m.bias.view(1, 1, -1), m.weight.view(1, 1, -1), x.tanh()),
            weight=nn.Parameter(torch.zeros(4)), bias=nn.Parameter(torch.zeros(4)))
    model = Model(lambda m, x: m.seq2seq(m.body(x), x[:, :2]).mean(1),
                  body=nn.Sequential(OffsetNorm(), response(), OffsetNorm(), response()),
                  seq2seq=nn.Transformer(4, 2, 1, 2, 8, 0.0, batch_first=True))
    round_trip(h, model, torch.randn(5, 3, 4))


@forms(full="cpu-plans")
def test_batch_norm(h):
    model = nn.Sequential(
        nn.Linear(5, 4), nn.Tanh(), nn.BatchNorm1d(4, momentum=0.3), nn.Tanh(),
        nn.BatchNorm1d(4), nn.Tanh(), nn.BatchNorm1d(4, track_running_stats=False))
    round_trip(h, model, torch.randn(7, 5), "--ranks 2")


@forms(full="cpu-plans")
def test_merged_heads(h):
    """nn.MultiheadAttention is sequence-first and merges batch and heads."""
    model = Model(lambda m, x: m.norm(x + m.attention(x, x, x)[0]).mean(1),
                  attention=nn.MultiheadAttention(12, 3, batch_first=True),
                  norm=nn.LayerNorm(12))
    for dynamo in (True, False):
        round_trip(h, model, torch.randn(5, 4, 12), "--grid 2x2",
                   dynamo=dynamo)


@forms("cpu", full="cpu-plans")
def test_element_types(h):
    for dtype in h.plans(torch.half, torch.bfloat16, torch.float64):
        model = nn.Sequential(nn.Linear(5, 8), nn.LayerNorm(8), nn.Tanh(),
                              nn.Flatten(), nn.Linear(16, 3)).to(dtype)
        flags = "--precision fp32" if dtype == torch.float64 else ""
        round_trip(h, model, torch.randn(4, 2, 5).to(dtype), flags)


@forms("cpu", full="cpu-plans")
def test_initializer_names(h):
    """Weights, plans and patterns may use the names of the ONNX file."""
    model = nn.Sequential(nn.Linear(4, 4), nn.LayerNorm(4), nn.Tanh(),
                          nn.LayerNorm(4), nn.Flatten())
    x = torch.randn(4, 2, 4)
    export(model, x, dynamo=False)
    write_data(x=x)
    weights = {each.name: torch.randn(*each.dims).numpy()
               for each in onnx.load("model.onnx").graph.initializer}
    (folded,) = (name for name in weights if name.startswith("onnx::"))
    save_arrays(weights, "old.safetensors")
    Path("plan.json").write_text(
        '{"version": 1, "parameters": {"%s": {"sync": "parameter_server"}}}' % folded)
    for flags in ("--plan plan.json", f"--sync {folded}=parameter_server"):
        h.lower("--ranks 2 " + flags)
        expect_text("".join(Path("train.src/plan.json").read_text().split()),
                    '"0.weight":{"sync":"parameter_server"')
    h.compile("--ranks 2 --split 0.weight=model:data")
    expect_text(Path("train.src/plan.json").read_text(), '"n:data"')
    h.start("--weights old.safetensors --predict y.npy")
    command = ["partita", "export", "model.onnx", "--weights", "old.safetensors"]
    run(*command, "-o", "old.onnx")
    expect_close(np.load("y.npy"), onnxruntime_logits("old.onnx", x), "ONNX")
    run(*command, "--format", "torch", "-o", "state.safetensors")
    model.load_state_dict(load_file("state.safetensors"))
    expect_close(np.load("y.npy"), model(x).detach(), "state dict")


@forms(full="cpu-plans")
def test_attention_dropout(h):
    model = Model(lambda m, x: F.scaled_dot_product_attention(
        m.fc(x), x, x, dropout_p=0.25).flatten(1), fc=nn.Linear(4, 4))
    for optimize in (True, False):
        export(model, torch.randn(2, 2, 3, 4), optimize=optimize)
        text = run("partita", "compile", "model.onnx", "--strict", "--emit=import")
        (line,) = (line for line in text.splitlines() if "nn.dropout" in line)
        expect_text(line, "ratio = 2.5", "2x2x3x3")


@forms(full="cpu-plans")
def test_losses_are_reported(h):
    def with_parameter(formula, value):
        return Model(formula, fc=nn.Linear(3, 3), p=nn.Parameter(value))
    norm = nn.Sequential(nn.Conv1d(2, 2, 1), nn.BatchNorm1d(2))
    twins = Model(lambda m, x: m.a(x) * m.b(x), a=nn.LayerNorm(3), b=nn.LayerNorm(3))
    for model, dynamo, what in [
        (norm, True, "folded batch norm"), (norm, False, "folded batch norm"),
        (with_parameter(lambda m, x: m.fc(x) * m.p.exp(), torch.randn(3)), True,
         "folded arithmetic into parameters ('p')"),
        (with_parameter(lambda m, x: (m.fc(x) * m.p).tanh(), torch.tensor(1.0)),
         True, "removed parameters ('p')"),
        (with_parameter(lambda m, x: m.fc(x + m.p[0]) + m.p[1], torch.ones(2, 3)),
         True, "merged equal slices of parameters ('p')"),
        (twins, True, "removed parameters ('b.bias', 'b.weight')"),
    ]:
        export(model, torch.randn(4, 2, 3), dynamo=dynamo)
        status = int(what.startswith("removed"))
        for said in (run("partita", "lint", "model.onnx", status=status),
                     h.lower(status=status), h.lower("--no-strict")):
            assert said.count(what) == 1 and "warning" not in said, said
            expect_text(said, "optimize=False")
        expect_text(h.lower("--strict", status=1), "error:", what)
