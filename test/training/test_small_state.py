# ===- test_small_state - bf16 state and 8-bit moments ---------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""--state-type bf16 and --optimizer adamw_8bit beside PyTorch and bitsandbytes."""

import copy
import json
from itertools import pairwise, product
from pathlib import Path
from typing import Any
from unittest import mock

import torch
import torch.nn.functional as F
from bitsandbytes.backends.cpu import ops as cpu_backend
from bitsandbytes.functional import create_dynamic_map
from bitsandbytes.optim import AdamW8bit
from resumable import remove
from safetensors import safe_open
from safetensors.torch import load_file
from torch import nn
from train_harness import (
    Model,
    expect_text,
    export,
    forms,
    metric,
    run,
    write_data,
)

BATCH, CLASSES, WIDTH, HIDDEN, BLOCK = 12, 83, 60, 75, 256
# A large eps keeps rounding from deciding the sign of an update.
SETTINGS = {"lr": 0.01, "eps": 1e-3, "weight_decay": 0.1}
ADAPTIVE = "--lr 0.01 --eps 1e-3 --weight-decay 0.1"
FP32, EIGHT = (
    f"--optimizer adamw {ADAPTIVE}",
    f"--optimizer adamw_8bit {ADAPTIVE}",
)
BF16, BOTH = f"{FP32} --state-type bf16", f"{EIGHT} --state-type bf16"
UNEVEN = "--ranks 3 --state-shares 3,1,2"
Tensors = dict[str, Any]


class Task:
    """A model with tied weights, none of which ends with a whole block."""

    def __init__(self) -> None:
        self.model = Model(
            lambda m, x: F.linear(
                m.down(m.up(m.table(x)).tanh()), m.table.weight
            ),
            table=nn.Embedding(CLASSES, WIDTH),
            up=nn.Linear(WIDTH, HIDDEN),
            down=nn.Linear(HIDDEN, WIDTH),
        )
        nn.init.normal_(self.model.table.weight, 0, 0.1)
        self.x = torch.randint(CLASSES, (20 * BATCH,))
        self.labels = (3 * self.x + 1) % CLASSES
        export(self.model, {"x": self.x}, BATCH)
        write_data(x=self.x, labels=self.labels)

    def train(self, kind: Any, steps: int, clip: float = torch.inf) -> Tensors:
        """Returns the parameters and the state of an optimizer of PyTorch."""
        model = copy.deepcopy(self.model)
        optimizer = kind(model.parameters(), **SETTINGS)
        for rows in torch.arange(steps * BATCH).split(BATCH):
            optimizer.zero_grad()
            F.cross_entropy(model(self.x[rows]), self.labels[rows]).backward()
            nn.utils.clip_grad_norm_(model.parameters(), clip)
            optimizer.step()
        return dict(model.state_dict()) | {
            f"{name}.{key}": value
            for name, parameter in model.named_parameters()
            for key, value in optimizer.state[parameter].items()
        }

    def distance(self, found: Tensors, expected: Tensors) -> float:
        """The largest error of a parameter, relative to how far it moved."""
        return max(
            error(found[name] - start, expected[name] - start)
            for name, start in self.model.state_dict().items()
        )


def error(found: Any, expected: Any) -> float:
    return float((found.float() - expected).norm() / expected.norm())


def newest(folder: str) -> Path:
    return max(Path(folder).glob("step-*"), key=lambda path: int(path.name[5:]))


def state_in(folder: str) -> Tensors:
    return {
        name: tensor
        for path in newest(folder).glob("*.safetensors")
        for name, tensor in load_file(path).items()
    }


def train(
    h: Any, steps: int, folder: str = "state", flags: str = ""
) -> Tensors:
    remove(folder)
    h.start(f"--steps {steps} --checkpoint {folder} --check-replicas {flags}")
    return state_in(folder)


def moment_in(folder: str, name: str) -> Any:
    """Decodes a moment as the reference says, by bitsandbytes' tables."""
    with safe_open(newest(folder) / "optimizer.safetensors", "pt") as file:
        stored = file.get_tensor(name)
        if stored.is_floating_point():
            return stored.float()
        note = json.loads(file.metadata()[f"quantized:{name}"])
        scales = file.get_tensor(note["scales"])
    values = create_dynamic_map(note["signed"])[stored.long()]
    whole = values.view([bounds[-1] for bounds in note["tiles"]])
    for ranges in product(*map(pairwise, note["tiles"])):
        tile = whole[tuple(slice(*each) for each in ranges)]
        tile *= scales[torch.arange(tile.numel()) // BLOCK].view_as(tile)
        scales = scales[-(-tile.numel() // BLOCK) :]
    assert len(scales) == 0
    return values


def expect_same(found: Tensors, expected: Tensors) -> None:
    assert found.keys() == expected.keys()
    for name, tensor in found.items():
        assert torch.equal(tensor, expected[name]), f"{name} differs"


def expect_adamw(task: Task, folder: str, expected: Tensors) -> None:
    assert (off := task.distance(state_in(folder), expected)) < 0.1, off
    for name in expected:
        if "exp_avg" in name:
            off = error(moment_in(folder, name), expected[name])
            assert off < 0.08, (name, off)


@forms("cpu", full="cpu-plans cuda")
def test_rounding(h: Any) -> None:
    """Terms and updates count that rounding to nearest would lose."""
    samples, outputs = 1024, 64
    model = nn.Linear(100, outputs, bias=False)
    nn.init.constant_(model.weight, 1.5)
    x = torch.ones(samples, 100)
    export(model, {"x": x}, samples)
    write_data(x=x, labels=torch.zeros(samples, outputs))
    # Every gradient is 1 / 64, and so an update is a quarter of a unit.
    flags, unit = "--loss l1 --lr 0.125 --state-type bf16", 2**-7

    h.compile(f"{flags} --micro-batch 1")
    gradient = h.gradients()["weight"] * outputs
    assert abs(gradient.mean() - 1) < 0.005, gradient.mean()
    assert gradient.std() < samples**0.5 / 500, gradient.std()
    first = train(h, 1)["weight"]
    assert first.dtype == torch.bfloat16
    units = (1.5 - first.float()) / unit
    assert units.unique().tolist() == [0, 1]
    assert abs(units.mean() - 0.25) < 0.02, units.mean()
    assert not torch.equal(first, train(h, 1, flags="--seed 1")["weight"])
    # Steps draw independently, so the units are binomial.
    units = (1.5 - train(h, 4)["weight"].float()) / unit
    assert abs(units.var() - 0.75) < 0.06, units.var()
    if not h.full:
        return

    # These sums are exact, so equal random numbers give equal weights.
    h.compile(flags)
    expected = train(h, 4)
    for plan in (
        "--ranks 2 --zero 3 --state-shares 2,1",
        "--grid a=2,b=3 --split *MatMul*=n:a,k:b",
    ):
        h.compile(f"{flags} {plan}")
        expect_same(train(h, 4), expected)


@forms("cpu", full="cpu-plans cuda")
def test_bitsandbytes(h: Any) -> None:
    task = Task()
    on_cpu = task.train(AdamW8bit, 20)
    # On CPUs, bitsandbytes finds the nearest level only for doubles.
    quantize = cpu_backend._quant_blockwise_fp32_direct
    with mock.patch.object(
        cpu_backend, quantize.__name__, lambda x, *r: quantize(x.double(), *r)
    ):
        first, last = task.train(AdamW8bit, 1), task.train(AdamW8bit, 20)
    unquantized = task.distance(task.train(torch.optim.AdamW, 20), last)
    for plan in h.plans(f"{UNEVEN} --zero 2 --micro-batch 2", ""):
        h.compile(f"{EIGHT} {plan}")
        found = train(h, 1)
        assert found["up.bias.exp_avg"].dtype == torch.float32
        for layer, (number, moment) in product(
            ["table", "up", "down"], enumerate(["exp_avg", "exp_avg_sq"], 1)
        ):
            name = f"{layer}.weight"
            scales = first[f"{name}.absmax{number}"]
            assert error(found[f"{name}.{moment}.absmax"], scales) < 1e-5
            codes = first[f"{name}.state{number}"]
            same = (found[f"{name}.{moment}"] == codes).float().mean()
            assert same > 0.999, (name, moment, same)
        off = task.distance(train(h, 20), last)
        print(f"   off by {off:.2g}; fp32 moments by {unquantized:.2g}")
        assert off < unquantized / 10
        assert task.distance(state_in("state"), on_cpu) < unquantized / 2


@forms("cpu cuda", full="cpu-plans")
def test_resumes(h: Any) -> None:
    """Plans follow AdamW, their replicas agree, and a pause changes no bit."""
    task = Task()
    expected = task.train(torch.optim.AdamW, 6, clip=0.5)
    stages = "--ranks 3 --pipeline 2 --pipeline-widths 2,1 --micro-batch 2"
    for flags in h.plans(
        f"{BOTH} {stages} --zero 1 --precision bf16 --comm-precision bf16",
        f"{BF16} {UNEVEN} --zero 3 --micro-batch 2 --recompute *",
        f"{BF16} --grid 2x2 --micro-batch 4 --precision bf16",
        f"{EIGHT} --grid 2x2 --zero 1 --precision bf16",
        f"{BOTH} --ranks 4 --zero 2 --zero-group 2 --bucket-size 128",
    ):
        h.compile(f"{flags} --clip-norm 0.5")
        unbroken = train(h, 6)
        expect_adamw(task, "state", expected)
        train(h, 3, "pause")
        expect_same(train(h, 6, flags="--resume pause"), unbroken)

    run(
        "partita",
        "export",
        "model.onnx",
        "--weights",
        newest("state"),
        "--format=torch",
        "-o",
        "trained.safetensors",
    )
    task.model.load_state_dict(load_file("trained.safetensors"))
    for name, tensor in task.model.state_dict().items():
        assert torch.equal(tensor, unbroken[name].float()), name


@forms(full="cpu-plans")
def test_conversions(h: Any) -> None:
    """One run changes its format or its blocks with every step."""
    task = Task()
    h.compile(FP32)
    train(h, 3)
    changes = [
        (f"{EIGHT} --grid 2x2 --zero 1", "moments from f32 to 8 bits"),
        (f"{BOTH} {UNEVEN} --zero 3", "to the 8-bit blocks of this plan"),
        (f"{BF16} --grid 2:model", "moments from 8 bits to bf16"),
        (FP32, "weights from bf16 to f32"),
    ]
    for step, (flags, note) in enumerate(changes, 4):
        h.compile(flags)
        sent = train(h, step, "sent", "--resume state --shared-files off")
        said = h.start(f"--steps {step} --checkpoint state --resume state")
        expect_text(said, note)
        expect_same(state_in("state"), sent)
        expect_adamw(task, "state", task.train(torch.optim.AdamW, step))


@forms(full="cpu-plans cuda")
def test_offloading(h: Any) -> None:
    Task()
    for flags in h.plans(
        f"{BOTH} --micro-batch 4 --precision bf16 --clip-norm 0.5",
        f"{EIGHT} {UNEVEN} --zero 2 --micro-batch 2 --precision bf16",
        f"{BF16} --pipeline 2 --micro-batch 4",
    ):
        h.compile(flags)
        expected = train(h, 4)
        h.compile(f"{flags} --offload optimizer,master,gradients,weights")
        train(h, 2, "pause")
        expect_same(train(h, 4, flags="--resume pause"), expected)


@forms(full="cpu-plans cuda")
def test_bad_gradient(h: Any) -> None:
    """An infinite input saturates its layer, whose gradient is then NaN."""
    model = Model(
        lambda m, x: m.good(x) + m.bad(x.exp()).tanh(),
        good=nn.Linear(WIDTH, HIDDEN),
        bad=nn.Linear(WIDTH, HIDDEN, bias=False),
    )
    x = torch.randn(3 * BATCH, WIDTH)
    x[2 * BATCH, 0] = 100
    export(model, {"x": x}, BATCH)
    write_data(x=x, labels=torch.randint(HIDDEN, (len(x),)))
    h.compile(f"{BOTH} --ranks 2 --zero 3 --micro-batch 3")
    expect_text(h.start("--steps 3 --checkpoint ended", 1), "bad.weight")
    expect_same(state_in("ended"), train(h, 2))


@forms(full="cuda")
def test_skipped_steps(h: Any) -> None:
    """An overflow under loss scaling leaves codes and scales alone."""
    Task()
    h.compile(BOTH)
    before = train(h, 2, "pause")
    h.compile(f"{BOTH} --precision fp16 --loss-scale 1e20")
    after = train(h, 4, flags="--resume pause")
    assert metric("loss_scale")[-1] < 0.6e20
    expect_same({name: after[name] for name in before}, before)


@forms("cpu")
def test_seeded_faults(h: Any) -> None:
    Task()

    def refuse(certificate: Any, message: str) -> None:
        Path("faulty.json").write_text(json.dumps(certificate))
        expect_text(run("partita", "check", "faulty.json", status=1), message)

    def read() -> tuple[Any, list[Any]]:
        whole = json.loads(Path("train.src/certificate.json").read_text())
        assert whole["semantics"] == "exact up to rounding of the state"
        uses = whole["classes"][0]["parameters"]
        uses = [use for use in uses if "scales" in use]
        return whole, sorted(uses, key=lambda use: use["value"][1])

    for plan in "", "--ranks 2 --zero 1":
        h.lower(f"{BOTH} {plan}")
        for key in "scales", "states":
            certificate, (a, b, _) = read()
            a[key], b[key] = b[key], a[key]
            refuse(certificate, "does not work on its parameter's state")
            a[key][0][1] -= 4
            refuse(certificate, "have different sizes")
    certificate, _ = read()
    shard = next(s for s in certificate["classes"][0]["shards"] if "block" in s)
    ((half, _),) = shard["parts"]
    shard["parts"] = [[half - 16, 1], [half + 16, 1]]
    refuse(certificate, "a block with one scale has several owners")
