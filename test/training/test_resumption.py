# ===- test_resumption - a resumed run and its checkpoint ------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""A resume continues the same run, unless it is told to continue another."""

import json
import re
import shutil
from pathlib import Path

import numpy as np
import torch
import xxhash
from resumable import expect_same_state, mpirun, newest, remove
from safetensors.torch import load_file, save_file
from torch import nn
from train_harness import (
    expect_text,
    export,
    forms,
    metric,
    run,
    write_data,
)


def write_model(seed=0, activation=nn.Tanh):
    torch.manual_seed(seed)
    model = nn.Sequential(nn.Linear(5, 16), activation(), nn.Linear(16, 3))
    export(model, {"x": torch.zeros(8, 5)}, 8)
    return model


def write_samples():
    x, labels = torch.randn(16, 5), torch.arange(16) % 3
    write_data(x=x, labels=labels)
    return x, labels


def build(h, flags=""):
    """Unlike the harness, this gives the compiler no rate of its own."""
    remove("train.src")
    output = ["--emit=source", "-o", "train.src"]
    run("partita", "compile", "model.onnx", *flags.split(), *output)
    h.toolchain.build("train.src", "train")


def remarks(text):
    """The notes and warnings, except that on the length of the run."""
    return re.findall(r"^(?:note|warning): (?!--steps ).*", text, re.MULTILINE)


@forms("cpu")
def test_rate(h):
    write_model()
    write_samples()
    build(h, "--lr 2e-5")
    h.start("--steps 1 --checkpoint run")
    shutil.copytree("run", "first")
    build(h, "--ranks 2")
    for steps in 2, 3:
        said = h.start(f"--steps {steps} --checkpoint run --resume auto")
        assert metric("lr")[-1] == 2e-5 and "--lr was" not in said, said
        assert "the run keeps --lr=2e-05" in said, said
    said = h.start("--steps 4 --checkpoint run --resume run --lr 0.5")
    expect_text(said, "--lr was 2e-05 in the checkpoint and is 0.5 now")
    # A rate that is named counts, even if it is the default.
    build(h, "--lr 0.01")
    said = h.start("--steps 2 --resume first")
    expect_text(said, "--lr was 2e-05 in the checkpoint and is 0.01 now")
    assert metric("lr")[-1] == 0.01
    said = h.start("--steps 5 --resume run")
    expect_text(said, "compiled with --lr 0.01, but the run keeps the --lr 0.5")


@forms("cpu")
def test_settings(h):
    write_model()
    write_samples()
    build(h, "--optimizer adamw --weight-decay 0.1 --clip-norm 1")
    h.start("--steps 1 --checkpoint run")
    # Neither the plan nor a default that is spelled out changes the run.
    build(
        h,
        "--optimizer adamw --weight-decay 0.1 --clip-norm 1 --beta1 0.9 "
        "--ranks 2 --zero 3 --micro-batch 2",
    )
    assert not remarks(h.start("--steps 2 --resume run"))
    write_model(activation=nn.ReLU)
    build(
        h,
        "--optimizer adamw --beta2 0.95 --label-smoothing 0.1 --precision bf16 "
        "--group 2:lr_scale=3 --ranks 2 --comm-precision bf16 --dropout 2=0.5",
    )
    said = h.start("--steps 2 --resume run")
    for flag, was, now in [
        ("--weight-decay", "0.1", "not given"),
        ("--clip-norm", "1", "not given"),
        ("--beta2", "not given", "0.95"),
        ("--label-smoothing", "not given", "0.1"),
        ("--precision", "not given", "bf16"),
        ("--comm-precision", "not given", "bf16"),
        ("--group", "not given", "2:lr_scale=3"),
        ("--dropout RATE", "not given", "2=0.5"),
    ]:
        expect_text(
            said, f"{flag} was {was} in the checkpoint and is {now} now"
        )
    expect_text(said, "the operators or constants of the model differ")
    assert len(remarks(said)) == 9, said


@forms("cpu")
def test_start_and_data(h):
    model = write_model()
    x, labels = write_samples()
    build(h, "--ranks 2")
    for name in "start", "other":
        state = {k: torch.randn_like(v) for k, v in model.state_dict().items()}
        save_file(state, f"{name}.safetensors")
    h.start("--steps 1 --checkpoint run --weights start.safetensors")
    for flags in "", "--weights start.safetensors":
        assert not remarks(h.start(f"--steps 2 --resume run {flags}"))
    h.launcher = mpirun(2).split()
    expect_text(
        h.start("--resume run --weights other.safetensors --quiet", status=1),
        "the weights of 'other.safetensors' are not those",
        "leave out --weights",
    )
    h.launcher = []
    labels[11] += 1 - 2 * (labels[11] == 2).long()
    write_data(x=x.double(), labels=labels)
    expect_text(
        h.start("--steps 2 --resume run"),
        "the training data differs from the checkpoint's in 'labels';",
    )
    write_model(seed=1)
    build(h)
    expect_text(
        h.start("--steps 2 --resume run"),
        "note: the model's initial weights are not those",
    )


OWN = "--checkpoint run --resume auto"


def expect_refusal(h, flags, difference):
    """The run is refused, finished or not, and keeps its files."""
    files = [Path("metrics.jsonl"), *Path("run").glob("step-*/*")]
    before = [each.read_bytes() for each in files]
    for steps in 2, 9:
        said = h.start(f"{OWN} --steps {steps} {flags}", status=1)
        expect_text(said, difference, "--restart", "--resume run")
    assert [each.read_bytes() for each in files] == before


@forms("cpu")
def test_a_run_continues_only_itself(h):
    write_model()
    x, labels = write_samples()
    build(h)
    h.start(f"{OWN} --steps 1 --lr 0.125")
    # Neither a spelling nor a default that is spelled out makes another run.
    h.start(f"{OWN} --steps 2 --lr 1.25e-1 --seed 0 --lr-schedule constant")
    expect_refusal(h, "--lr 0.5", "--lr was 0.125")
    expect_refusal(h, "--seed 1", "--seed was")
    write_data(x=x + 1, labels=labels)
    expect_refusal(h, "", "the training data differs")
    expect_text(h.start(f"{OWN} --epochs 0 --eval"), "evaluation")
    write_data(x=x, labels=labels)
    write_model(seed=1)
    build(h, "--ranks 2 --weight-decay 0.1")
    expect_refusal(h, "", "initial weights are not those")
    expect_refusal(h, "", "--weight-decay was")
    # What has been accepted once is the run's own.
    h.start("--checkpoint run --resume run --steps 3")
    h.start(f"{OWN} --steps 4")
    assert metric("step") == [1, 2, 3, 4]


@forms("cpu")
def test_a_longer_table_is_the_same_run(h):
    write_model()
    write_samples()
    build(h)
    table, flag = Path("rates.csv"), "--schedule-table rates.csv"
    table.write_text("step,lr\n1,0.5\n")
    h.start(f"{OWN} --steps 2 {flag}")
    for rows in "1,0.25", "1,0.5\n2,0.25":
        table.write_text(f"step,lr\n{rows}\n")
        expect_refusal(h, flag, "--schedule-table was")
    table.write_text("step,lr\n1,0.5\n3,0.25\n")
    h.start(f"{OWN} --steps 3 {flag}")
    assert metric("lr") == [0.5, 0.5, 0.25]


@forms("cpu")
def test_a_release_may_read_an_input_differently(h):
    write_model()
    x, labels = write_samples()
    build(h)
    h.start(f"{OWN} --steps 2")
    file = newest("run") / "index.json"
    index = json.loads(file.read_text())
    del index["checksum"], index["identity"]["revision"]
    index["identity"]["data"]["x"] = index["identity"]["settings"]["graph"] = (
        "0"
    )
    text = json.dumps(index, separators=(",", ":"))
    index["checksum"] = xxhash.xxh3_64_hexdigest(text.encode())
    file.write_text(json.dumps(index))
    write_data(x=x[:8], labels=labels[:8])
    expect_refusal(h, "", "the training data differs")
    write_data(x=x, labels=labels)
    expect_refusal(h, "--lr 0.5", "--lr was")
    h.start(f"{OWN} --steps 3")
    assert metric("step") == [1, 2, 3]


@forms("cpu")
def test_a_repeated_run_logs_nothing_twice(h):
    write_model()
    x, labels = write_samples()
    build(h)
    flags = f"{OWN} --steps 4 --eval-every 2"
    h.start(flags)
    logged = Path("metrics.jsonl").read_text()
    h.start(flags)
    assert Path("metrics.jsonl").read_text() == logged
    np.savez("other.npz", x=x, labels=(labels + 1) % 3)
    h.start(f"{flags} --eval-data other.npz")
    assert metric("eval_after_step") == [2, 4, 4]


@forms("cpu")
def test_early_stopping_needs_held_out_data(h):
    write_model()
    x, labels = write_samples()
    build(h)
    flags = "--steps 2 --eval-every 1 --early-stopping 1"
    expect_text(h.start(flags, status=1), "--eval-data", "--validation-split")
    h.start(f"{flags} --eval-data data")
    # A subset of the same size and with the same labels is held out.
    remove("data")
    for subset, values in ("train", x), ("val", -x):
        Path("data", subset).mkdir(parents=True)
        np.save(f"data/{subset}/x.npy", values)
        np.save(f"data/{subset}/labels.npy", labels)
    h.start(flags)
    assert metric("eval_after_step") == [1, 2]


@forms("cpu")
def test_best(h):
    write_model()
    x, labels = write_samples()
    Path("other").mkdir()
    np.save("other/x.npy", x)
    np.save("other/labels.npy", (labels + 1) % 3)
    build(h, "--lr 0.5 --ranks 2")
    h.start("--steps 20 --checkpoint run --eval --keep-best best")
    kept = Path("best/parameters.safetensors").read_bytes()
    worse = "--steps 21 --resume run --lr 100 --eval"
    assert "afresh" not in h.start(f"{worse} --keep-best best")
    assert Path("best/parameters.safetensors").read_bytes() == kept
    expect_text(h.start(f"{worse} --keep-best new"), "'new' does not have")
    assert Path("new/parameters.safetensors").exists()
    said = h.start(f"{worse} --keep-best best --eval-data other")
    expect_text(said, "afresh, because the evaluation data or the loss")
    assert Path("best/parameters.safetensors").read_bytes() != kept


@forms("cpu")
def test_only_changes(h):
    """With --save-frozen off, files identify the frozen weights."""
    write_model()
    write_samples()
    build(h, "--lora 0=2 --optimizer adam --ranks 2 --zero 3")
    h.start("--steps 3 --checkpoint whole --save all")
    h.start("--steps 1 --checkpoint run --save-frozen auto")
    h.start("--steps 3 --checkpoint run --resume auto --save-frozen off")
    shutil.copytree(newest("run"), "changes")
    names = set(load_file("changes/parameters.safetensors"))
    assert names == {f"0.weight.lora_{end}" for end in ("A", "B", "scale")}
    h.start("--steps 3 --checkpoint again --resume run")
    expect_same_state(newest("again"), newest("whole"))
    results = []
    for weights in "all", "changes":
        h.start(f"--weights {weights} --eval")
        run("partita", "export", "model.onnx", "--weights", weights, "-o", "t")
        results.append((metric("eval_loss"), Path("t").read_bytes()))
    assert results[0] == results[1]

    write_model(seed=1)
    build(h, "--lora 0=2 --optimizer adam")
    command = ["export", "model.onnx", "--weights", "changes", "-o", "t"]
    for said in (
        h.start("--resume run", status=1),
        h.start("--weights changes", status=1),
        run("partita", *command, status=1),
    ):
        expect_text(said, "to a model with other values for '")
