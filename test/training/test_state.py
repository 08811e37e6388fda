# ===- test_state - the state dict through a run ---------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""What a run loads or changes is what it saves and exports."""

import copy

import onnxruntime
import partita_torch
import torch
from resumable import newest, remove
from safetensors.torch import load_file, save_file
from torch import nn
from torch.nn import functional as F
from train_harness import (
    RATE,
    Model,
    expect_close,
    expect_text,
    export,
    forms,
    metric,
    run,
    write_data,
)

onnxruntime.set_default_logger_severity(3)
LABELS = torch.arange(8) % 3


def export_module(model, **inputs):
    partita_torch.export(
        model, tuple(inputs.values()), "model.onnx", input_names=list(inputs)
    )
    write_data(**inputs, labels=LABELS)


def descend(model, steps, *inputs):
    trained = [each for each in model.parameters() if each.requires_grad]
    optimizer = torch.optim.SGD(trained, RATE)
    for _ in range(steps):
        optimizer.zero_grad()
        F.cross_entropy(model(*inputs), LABELS).backward()
        optimizer.step()


def expect_exports(weights, model, **inputs):
    """Both formats hold the whole state of `model`."""
    export_flags = ["export", "model.onnx", "--weights", weights]
    run("partita", *export_flags, "--format=torch", "-o", "state.safetensors")
    found, expected = load_file("state.safetensors"), model.state_dict()
    assert set(found) == set(expected), set(found) ^ set(expected)
    for name, value in expected.items():
        assert found[name].dtype == value.dtype, name
        expect_close(found[name].double(), value.double(), name, 1e-3)
    run("partita", *export_flags, "-o", "trained.onnx")
    feeds = {name: value.numpy() for name, value in inputs.items()}
    outputs = onnxruntime.InferenceSession("trained.onnx").run(None, feeds)
    with torch.no_grad():
        expected = copy.deepcopy(model).eval()(*inputs.values())
    expect_close(outputs[0], expected, "outputs of the trained model", 1e-3)


class Stateful(nn.Module):
    """Has each kind of tensor that is part of a state dict but not trained."""

    def __init__(self):
        super().__init__()
        self.fixed = nn.Linear(5, 6).requires_grad_(False)
        self.teacher = nn.Linear(5, 6)
        self.norm = nn.BatchNorm1d(6).eval()
        self.head = nn.Linear(6, 3)
        self.unused = nn.Linear(2, 2)
        self.register_buffer("shift", torch.randn(6))
        self.register_buffer("temperature", 1 + torch.rand(()))
        self.register_buffer("order", torch.randperm(6))
        self.register_buffer("keep", torch.randperm(5) > 0)
        self.register_buffer("step", torch.randint(1000, ()))
        self.norm.running_mean.normal_()
        self.norm.running_var.uniform_(1, 2)

    def train(self, mode=True):
        return self

    def forward(self, x):
        with torch.no_grad():
            hint = self.teacher(x)
        hidden = self.norm(self.fixed(x * self.keep) + hint + self.shift)
        return self.head(hidden[:, self.order].tanh()) / self.temperature


@forms("cpu", full="cpu-plans cuda")
def test_buffers(h):
    x = torch.randn(8, 5)
    export_module(Stateful(), x=x)
    start = Stateful()
    save_file(start.state_dict(), "start.safetensors")
    trained = copy.deepcopy(start)
    descend(trained, 3, x)
    for flags in h.plans(
        "--ranks 2 --zero 3",
        "--ranks 1 --micro-batch 3",
        "--grid 2x2",
        "--ranks 2 --servers 1 --sync *=parameter_server",
    ):
        h.compile(f"--batch 8 {flags}")
        for frozen in "on", "off":
            remove("run", "saved", "best")
            files = f"--checkpoint run --save-frozen {frozen}"
            h.start(f"--steps 2 --weights start.safetensors {files}")
            # The checkpoint alone has to know what --weights gave.
            h.start(
                f"--steps 3 --resume auto {files} --save saved --eval "
                "--keep-best best"
            )
            for weights in "saved", "best", newest("run"):
                expect_exports(weights, trained, x=x)
    loss = metric("eval_loss")[-1]
    h.start("--weights saved --eval")
    assert metric("eval_loss") == [loss]


def twin_towers():
    tower = nn.Sequential(nn.Linear(5, 6), nn.BatchNorm1d(6), nn.Tanh())
    return Model(
        lambda m, a, b: m.head(torch.cat([m.tower(a), m.tower(b)], 1)),
        tower=tower,
        head=nn.Linear(12, 3),
    )


@forms("cpu", full="cpu-plans cuda")
def test_shared_norm(h):
    """A module that is called twice has one state, updated in order."""
    model, a, b = twin_towers(), torch.randn(8, 5), 2 * torch.randn(8, 5) + 3
    export_module(model, a=a, b=b)
    start = copy.deepcopy(model)
    descend(model, 3, a, b)
    assert model.tower[1].num_batches_tracked == 6
    for flags in h.plans("--ranks 3", "--ranks 1", "--ranks 2 --recompute *"):
        h.compile(f"--batch 8 {flags}")
        remove("run")
        h.start("--steps 2 --checkpoint run")
        h.start("--steps 3 --resume run --save saved")
        expect_exports("saved", model, a=a, b=b)

    # Released programs saved such statistics once for each call.
    state = load_file("saved/parameters.safetensors")
    for kind in "mean", "var":
        value = state.pop(f"tower.1.running_{kind}")
        state[f"tower.1.running_{kind}@first"] = 0.5 * value
        state[f"tower.1.running_{kind}@second"] = 1.5 * value
    save_file(state, "released.safetensors")
    h.start("--weights released.safetensors --eval")
    loss = F.cross_entropy(model.eval()(a, b), LABELS)
    expect_close(metric("eval_loss"), [loss.item()], "evaluation")

    # The older exporter leaves no metadata, and its trace moves the statistics.
    mode = torch.onnx.TrainingMode.TRAINING
    export(copy.deepcopy(start), {"a": a, "b": b}, 8, training=mode)
    h.compile()
    save_file(start.state_dict(), "start.safetensors")
    h.start("--steps 3 --eval --weights start.safetensors")
    expect_close(metric("eval_loss"), [loss.item()], "evaluation")


def attend(m, x):
    scores = m.query(x) @ m.key(x).transpose(-1, -2)
    weights = scores.masked_fill(m.mask == 0, -torch.inf).softmax(-1)
    return m.head((weights @ x).mean((1, 2)))


@forms("cpu", full="cuda")
def test_folded(h):
    """A mask that became a flag of fused attention cannot be replaced."""
    layers = {name: nn.Linear(4, 4) for name in ("query", "key")}
    model = Model(attend, **layers, head=nn.Linear(4, 3))
    model.register_buffer("mask", torch.ones(6, 6).tril())
    export_module(model, x=torch.randn(8, 2, 6, 4))
    h.compile("--batch 8")
    save_file(model.state_dict(), "start.safetensors")
    h.start("--steps 1 --weights start.safetensors --save saved")
    saved = load_file("saved/parameters.safetensors")
    assert torch.equal(saved["mask"], model.mask)
    model.mask.fill_(1)
    save_file(model.state_dict(), "start.safetensors")
    expect_text(
        h.start("--steps 1 --weights start.safetensors", status=1),
        "other values for the buffer 'mask'",
    )


@forms("cpu", full="cuda")
def test_tied(h):
    model = Model(
        lambda m, ids: m.head(m.table(ids)),
        table=nn.Embedding(3, 4),
        head=nn.Linear(4, 3, bias=False),
    )
    model.head.weight = model.table.weight
    export_module(model, ids=LABELS.flip(0))
    h.compile("--batch 8")
    weight = torch.randn(3, 4)
    loss = F.cross_entropy(weight[LABELS.flip(0)] @ weight.T, LABELS)
    for names in ["table"], ["head"], ["table", "head"]:
        state = {f"{name}.weight": weight.clone() for name in names}
        save_file(state, "start.safetensors")
        h.start("--steps 1 --weights start.safetensors")
        expect_close(metric("loss"), [loss.item()], "loss")
    state["head.weight"][2, 3] += 1
    save_file(state, "start.safetensors")
    expect_text(
        h.start("--steps 1 --weights start.safetensors", status=1),
        "different values for 'table.weight' and 'head.weight'",
    )
