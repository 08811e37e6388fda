# ===- compatibility - files of a release still work ----------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Uses the flags and files of a released commit with today's build.

usage: compatibility.py RELEASE MODEL BUILD WORKDIR CHECK...

RELEASE is a directory that the released commit wrote for MODEL. Its files are
never regenerated: a failure here is a fault of the product.
"""

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import numpy as np

OPTIMIZER = ["--optimizer", "adam", "--lr", "0.003"]
# CHANGELOG.md has the upgrade step for each of these flags.
REMOVED = {"--commands"}
RELEASE, MODEL, BUILD, WORKDIR = map(Path, sys.argv[1:5])


def run(*command):
    return subprocess.run(
        command, stdout=subprocess.PIPE, text=True, check=True
    ).stdout


def read_metrics(path):
    rows = [json.loads(line) for line in Path(path).read_text().splitlines()]
    return (
        {key for row in rows for key in row},
        [row["loss"] for row in rows if "loss" in row],
    )


def expect_released_metrics(program):
    run(
        program,
        "--data",
        "data",
        "--epochs",
        "3",
        "--no-shuffle",
        "--metrics",
        "today.jsonl",
    )
    keys, losses = read_metrics("today.jsonl")
    released_keys, released_losses = read_metrics("metrics.jsonl")
    assert not released_keys - keys, released_keys - keys
    np.testing.assert_allclose(losses, released_losses, rtol=1e-4)


def planned_program():
    if not Path("planned").exists():
        run(
            "partita",
            "compile",
            MODEL.name,
            "--batch",
            "8",
            *OPTIMIZER,
            "--plan",
            "plan.json",
            "--machine",
            "machine.yaml",
            "-o",
            "planned",
        )
    return "./planned"


def any_program():
    return planned_program() if Path("plan.json").exists() else compiled()


def check_plan():
    expect_released_metrics(planned_program())


def check_flags():
    for line in Path("flags.txt").read_text().splitlines():
        name, *flags = line.split()
        tool = [any_program()] if name == "PROGRAM" else ["partita", name]
        words = set(re.findall(r"[\w-]+", run(*tool, "--help")))
        assert set(flags) - words <= REMOVED, (name, set(flags) - words)


def check_weights():
    run(
        planned_program(),
        "--data",
        "data",
        "--predict",
        "today.npy",
        "--weights",
        "saved/parameters.safetensors",
    )
    np.testing.assert_allclose(
        np.load("today.npy"), np.load("predictions.npy"), atol=1e-5
    )
    run("partita", "export", MODEL.name, "--weights", "saved", "-o", "new.onnx")
    last_weights = Path("saved/parameters.safetensors").read_bytes()[-24:]
    assert last_weights in Path("new.onnx").read_bytes()


def check_calibration():
    Path("measured.yaml").write_text(
        Path("machine.yaml").read_text() + "calibration: calibration.json\n"
    )
    run(
        "partita",
        "plan",
        MODEL.name,
        "--batch",
        "8",
        "--machine",
        "measured.yaml",
    )


def check_certificate():
    assert "proved" in run("partita", "check", "train.src/certificate.json")


def check_source():
    run("cmake", "-S", "train.src", "-B", "built", f"-DPARTITA_RUNTIME={BUILD}")
    run("cmake", "--build", "built")
    shutil.copy("built/train", "train")
    expect_released_metrics("./train")


def expect_resumption(
    program, checkpoint, metrics, done=1, tolerance=1e-4, options=""
):
    """The released run wrote its checkpoint after `done` of its steps."""
    steps = str(len(read_metrics(metrics)[1]))
    Path("rest").unlink(missing_ok=True)
    flags = ["--data", "data", "--epochs", steps, "--steps", steps]
    flags += options.split()
    said = run(program, *flags, "--resume", checkpoint, "--metrics", "rest")
    assert "the plan has changed" not in said, said
    np.testing.assert_allclose(
        read_metrics("rest")[1], read_metrics(metrics)[1][done:], rtol=tolerance
    )


def compiled(*flags):
    model = [MODEL.name, "--batch", "8", *OPTIMIZER]
    run("partita", "compile", *model, *flags, "-o", "other")
    return "./other"


def check_checkpoint():
    expect_resumption(planned_program(), "checkpoint", "metrics.jsonl")


def check_gossip_checkpoint():
    program = compiled("--ranks", "2", "--sync", "gossip")
    expect_resumption(program, "gossip-checkpoint", "gossip.jsonl")


def check_adapters():
    flags = ["--data", "data", "--weights", "lora", "--predict", "today.npy"]
    run(compiled("--lora", "fc1=2"), *flags)
    np.testing.assert_allclose(
        np.load("today.npy"), np.load("lora.npy"), atol=1e-5
    )
    run("partita", "export", MODEL.name, "--weights", "lora", "-o", "new.onnx")


def expect_same_losses(found, released):
    np.testing.assert_allclose(
        read_metrics(found)[1], read_metrics(released)[1], rtol=1e-4
    )


def check_pipeline():
    flags = "--lora fc1=2 --unfreeze conv* --frozen-type nf4".split()
    program = compiled("--plan", "staged-plan.json", *flags)
    expect_resumption(program, "staged-checkpoint", "staged.jsonl")


def check_packed_chats():
    flags = "--batch 2 --lora all-linear=2 --lr 0.1".split()
    run("partita", "compile", "chat/model.onnx", *flags, "-o", "tuned")
    run("./tuned", "--data", "chat/data", "--steps", "3", "--metrics", "chats")
    expect_same_losses("chats", "chat/metrics.jsonl")


def check_small_state():
    flags = "--optimizer adamw_8bit --precision bf16 --state-type bf16".split()
    program = compiled("--plan", "small-plan.json", *flags)
    # Processors differ in how they round products of bf16.
    expect_resumption(program, "small-checkpoint", "small.jsonl", 2, 5e-3)


def check_run_directory():
    flags = "--config lenet5.run/config.yaml --steps 3 --cache-dir cache"
    said = subprocess.check_output(
        ["partita", "train", *flags.split()],
        stderr=subprocess.STDOUT,
        text=True,
    )
    assert "resumed" in said, said
    expect_same_losses("lenet5.run/metrics.jsonl", "metrics.jsonl")


def check_diloco():
    program = compiled("--plan", "diloco-plan.json")
    expect_resumption(program, "diloco-checkpoint", "diloco.jsonl", 2, 1e-3)


def check_average():
    program = [compiled("--ema", "0.5"), "--data", "data"]
    flags = "--epochs 3 --steps 3 --resume ema-checkpoint --save averaged"
    run(*program, *flags.split())
    run(*program, "--weights", "averaged", "--predict", "today.npy")
    np.testing.assert_allclose(
        np.load("today.npy"), np.load("ema.npy"), atol=1e-4
    )


def check_muon():
    flags = "--optimizer muon --group 4.*:optimizer=adafactor".split()
    program = compiled("--plan", "muon-plan.json", *flags)
    options = "--no-shuffle --schedule-table rates.csv"
    expect_resumption(
        program, "muon-checkpoint", "muon.jsonl", 2, 1e-4, options
    )


def check_own_data():
    """The checkpoint also has the state of a schedule that follows evaluations."""
    program = compiled("--plan", "sites-plan.json")
    options = (
        "--own-data --eval-every 1 --lr-schedule plateau "
        "--plateau-patience 0 --plateau-threshold 0.5"
    )
    expect_resumption(
        program, "sites-checkpoint", "sites.jsonl", 3, 1e-4, options
    )


def check_exported_step():
    flags = "--batch 4 --loss mse --lr 0.1".split()
    run("partita", "compile", "step/model.onnx", *flags, "-o", "stepper")
    run(
        "./stepper",
        *"--data step/data.npz --no-shuffle --metrics steps".split(),
    )
    expect_same_losses("steps", "step/metrics.jsonl")


def check_several_shapes():
    flags = "--batch 3 --entry batch=2 --plan shapes-plan.json".split()
    expect_resumption(compiled(*flags), "shapes-checkpoint", "shapes.jsonl", 2)


def check_job_record():
    """The released launcher was killed before it had fetched steps 3 and 4."""
    for path in map(Path, ["net.run/config.yaml", "net.run/.partita/job.json"]):
        path.write_text(path.read_text().replace("/project", os.getcwd()))
    Path("login").write_text('#!/bin/sh\nshift\nexec sh -c "$*"\n')
    os.chmod("login", 0o755)
    [folder] = Path("host").iterdir()
    # The released script of this name had the paths of its machine.
    (folder / "run").write_text('exec "$@"\n')
    released = shutil.copy(folder / "outputs/metrics/metrics.jsonl", "released")
    assert "after step 4" in run("partita", "stop", "net.run")
    assert Path("net.run/checkpoints/step-000000004/index.json").exists()
    run(*"partita train --config net.run/config.yaml --steps 5".split())
    losses = read_metrics("net.run/metrics.jsonl")[1]
    assert losses[:-1] == read_metrics(released)[1]
    assert not folder.exists()


def check_run_identity():
    """This is a copy of a run that stopped in its first epoch, after one step.

    Its checkpoints lie outside of it, and each of its epochs leaves samples out.
    """
    identity = Path("net.run/.partita/identity.json")
    original = json.loads(identity.read_text())["id"]
    config = Path("net.run/config.yaml")
    config.write_text(config.read_text().replace("/mnt", os.getcwd()))
    run("partita", "train", "--config", config, "--steps", "6")
    expect_same_losses("net.run/metrics.jsonl", "metrics.jsonl")
    today = json.loads(identity.read_text())
    assert today["id"] != today["original"]["id"] == original, today
    assert Path("store/step-000000006").exists()


if __name__ == "__main__":
    shutil.rmtree(WORKDIR, ignore_errors=True)
    os.chdir(shutil.copytree(RELEASE, WORKDIR))
    shutil.copy(MODEL, ".")
    for check in sys.argv[5:]:
        print(check, flush=True)
        globals()["check_" + check]()
