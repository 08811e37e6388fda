# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""usage: projects.py CASE...

Whole projects, with validation and second tries, on the classifier of runs.py.
"""

import contextlib
import json
import os
import random
import shutil
import signal
import subprocess
import sys
from itertools import product
from pathlib import Path

import numpy as np
import onnx
import runs
from runs import DATA, FOREVER, Job, checkpoint, metric, train
from safetensors import safe_open
from safetensors.numpy import load_file


def partita(*words, code=0):
    done = subprocess.run(
        ["partita", *map(str, words)],
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout + done.stderr


def refuse(*flags, run, saying, code=1):
    with Job(*flags, run=run) as job:
        job.ends(code, saying)


def step_of(file):
    if str(file).endswith(".onnx"):
        notes = {
            each.key: each.value for each in onnx.load(file).metadata_props
        }
        return int(notes["partita.step"])
    return int(safe_open(file, "np").metadata()["step"])


def contents(folder):
    return {
        str(path): path.read_bytes()
        for path in Path(folder).rglob("*")
        # What a killed process has left is removed by whoever comes next.
        if path.is_file()
        and not {"lock", ".incomplete", "before"} & {*path.parts}
    }


def write_data(folder, x, labels):
    os.makedirs(folder, exist_ok=True)
    np.save(f"{folder}/x.npy", x)
    np.save(f"{folder}/labels.npy", labels)
    return folder


def validation():
    x, labels = (
        np.load(f"{DATA}/{name}.npy")[:103] for name in ("x", "labels")
    )
    flags = (
        "--data",
        write_data("few", x, labels),
        "--epochs",
        3,
        "--no-shuffle",
    )
    flags += "--eval-every", "epoch", "--warmup", "10%", "--lr", 0.3
    train(
        *flags, "--validation-split", 0.2, "--predict", "held.npy", run="split"
    )
    assert metric("eval_samples", "split") == [21] * 3
    assert metric("eval_after_step", "split") == [9, 18, 27]
    np.testing.assert_allclose(
        metric("lr", "split")[:5], [0, 0.1, 0.2, 0.3, 0.3]
    )

    # The predictions tell which samples were held out, and the rest train alike.
    weights = runs.weights("split")
    outputs = np.tanh(x @ weights["w1"]) @ weights["w2"]
    held = [
        np.abs(outputs - row).sum(1).argmin() for row in np.load("held.npy")
    ]
    assert all(
        b * 103 // 21 <= i < (b + 1) * 103 // 21 for b, i in enumerate(held)
    )
    write_data("parts/train", np.delete(x, held, 0), np.delete(labels, held))
    write_data("parts/val", x[held], labels[held])
    train(*flags, "--data", "parts", "--keep-best", "by-val", run="parts.run")
    for key in "loss", "eval_loss":
        assert metric(key, "parts.run") == metric(key, "split")

    for wrong, message in (
        (
            ("--validation-split", 0.1, "--eval-data", "few"),
            "exclude each other",
        ),
        (("--warmup", 1.5), "share below 1"),
        (("--eval-every", "hour"), "or epoch"),
        (("--best-metric", "dice"), "expected one of 'loss', 'accuracy'"),
        (("--max_grad_norm", 1), "--clip-norm"),
    ):
        refuse(*wrong, run="wrong", saying=message, code=2)
    refuse(
        *flags, "--validation-split", 0.999, run="wrong", saying="leaves none"
    )


def best_and_early_stopping():
    # Labels that are noise from sample 300 on make the run forget.
    x, labels = (np.load(f"{DATA}/{name}.npy") for name in ("x", "labels"))
    noisy = np.where(np.arange(5000) < 300, labels, 3 - labels)
    flags = "--data", write_data("noisy", x, noisy), "--no-shuffle", "--lr", 0.1
    flags += (
        "--eval-data",
        DATA,
        "--eval-every",
        10,
        "--best-metric",
        "accuracy",
    )
    said = train(*flags, "--early-stopping", 3, run="whole")
    scores = metric("eval_accuracy", "whole")
    best = 10 * (1 + int(np.argmax(scores)))
    assert checkpoint("whole") == best + 30 < 500 and "stopped early" in said
    assert step_of("whole/trained.onnx") == best
    assert step_of("whole/weights/parameters.safetensors") == best + 30
    weights = runs.weights("whole")
    hits = (np.tanh(x @ weights["w1"]) @ weights["w2"]).argmax(1) == labels
    assert abs(hits.mean() - max(scores)) < 1e-6

    # The count goes on, and an evaluation at the end of an instalment adds nothing.
    for length in ("--steps", best + 15), ("--epochs", 1), ("--epochs", 1):
        said = train(*flags, "--early-stopping", 3, *length, run="parted")
        assert "is worse than" not in said, said
    assert checkpoint("parted") == best + 30
    runs.expect_same_training("parted", "whole")
    refuse(
        *flags,
        "--early-stopping",
        3,
        "--lr",
        0.2,
        run="parted",
        saying="--restart",
    )
    train(*flags, "--early-stopping", 4, run="parted")
    assert checkpoint("parted") == best + 40

    shared = *flags, "--keep-best", "best", "--steps"
    train(*shared, 30, run="first")
    kept = Path("best/parameters.safetensors").read_bytes()
    assert "another run" in train(*shared, 10, run="second")
    assert Path("best/earlier-1/parameters.safetensors").read_bytes() == kept
    assert "another run" not in train(*shared, 20, run="second")


def results():
    train("--steps", 5, run="run")
    with Job(*FOREVER, "--checkpoint-every", 50, run="run") as job:
        job.until(lambda: checkpoint("run") >= 50)
        job.process.send_signal(signal.SIGINT)
        said = job.ends(130, "partita export run")
    assert (
        "old       run/trained.onnx" in said
        and step_of("run/trained.onnx") == 5
    )
    partita("export", "run")
    last = checkpoint("run")
    assert step_of("run/trained.onnx") == last
    for weights in "run", "run/checkpoints":
        partita("export", "net.onnx", "--weights", weights, "-o", "out.onnx")
        assert step_of("out.onnx") == last

    # A new run may start from the one that it replaces.
    saved = load_file("run/weights/parameters.safetensors")
    train("--restart", "--weights", "run", "--steps", 1, "--lr", 0, run="run")
    assert checkpoint("run") == 1 and checkpoint("run/earlier/1") == last
    assert all((runs.weights("run")[k] == v).all() for k, v in saved.items())
    assert "warning" not in partita(
        "train", "--config", "run/config.yaml", "--steps", 2
    )
    assert os.listdir("run/earlier") == ["1"]
    shutil.rmtree("run/checkpoints")
    assert "run/earlier/2" in train("--steps", 1, run="run")
    assert step_of("run/earlier/2/trained.onnx") == 2


def other_runs():
    first = "--checkpoint", "store", "--lr", 0.1
    train(*first, "--steps", 2, run="owner")
    before = contents("store")
    other = *first, "--lr", 0.5, "--steps", 9
    refuse(*other, run="sweep", saying="on purpose with --resume store")
    assert contents("store") == before
    train(*first, "--steps", 3, run="pod", saying="resumed")
    train(*other, "--resume", "store", run="pod", saying="--lr was 0.1")
    # The config does not accept the next change too.
    again = "train", "--config", "pod/config.yaml", "--steps", 10
    assert "--lr was 0.5" in partita(*again, "--lr", 0.2, code=1)
    partita(*again)


def configs():
    os.mkdir("project")
    for name in "net.onnx", "net.data":
        shutil.copy(name, "project")
    shutil.copytree(DATA, "project/data")
    train("--steps", 2, run="start")
    keys = {
        "model": "net.onnx",
        "data": "data",
        "run-dir": "run",
        "momentum": 0.5,
    }
    keys |= {
        "cache-dir": os.path.abspath("cache"),
        "weights": os.path.abspath("start/weights"),
    }
    schedule = {"lr-schedule": "linear", "schedule-steps": 3}
    job = Path("project/job.yaml")
    job.write_text(json.dumps(keys | schedule | {"steps": 3}))
    partita("train", "--config", job)
    partita("export", "--config", job, "-o", "out.onnx")
    assert step_of("out.onnx") == 3

    job.write_text(json.dumps(keys | {"steps": 4}))
    said = partita("train", "--config", job, "--epochs", 1)
    assert "keeps --lr-schedule=linear --schedule-steps=3" in said
    assert "reached the rate 0" in said and checkpoint("project/run") == 500
    os.rename("project", "moved")
    partita("train", "--config", "moved/run/config.yaml", "--steps", 501)
    assert checkpoint("moved/run") == 501


def random_sequences():
    """The model of a run is its last step and its rate, and the runs before it."""
    x, labels = (np.load(f"{DATA}/{name}.npy") for name in ("x", "labels"))
    write_data("bad", x, labels + 4)
    actions = (
        "longer repeat change refuse restart failed_restart stop kill".split()
    )
    for seed in range(3):
        draws, run = random.Random(seed), Path(f"sequence{seed}")
        step, rate, earlier = 3, 0.01, []
        train("--steps", step, "--lr", rate, run=run)
        for action in draws.sample(2 * actions, 12):
            print(seed, action, flush=True)
            before, same = contents(run), ("--steps", step, "--lr", rate)
            if action == "longer":
                step, rate = (
                    step + draws.randint(1, 9),
                    draws.choice([0.01, 0.02]),
                )
                own = "--resume", run / "checkpoints"
                train("--steps", step, "--lr", rate, *own, run=run)
            elif action == "repeat":
                train(*same, run=run)
            elif action == "restart":
                earlier.append(step)
                step = draws.randint(1, 9)
                train("--restart", "--steps", step, "--lr", rate, run=run)
            elif action in ("stop", "kill"):
                with Job(
                    *FOREVER, "--lr", rate, "--checkpoint-every", 20, run=run
                ) as job:
                    job.until(lambda: checkpoint(run) > step)  # noqa: B023
                    # All stop first, so that none outlives another.
                    victims = (
                        [job.process.pid, *runs.ranks()]
                        if action == "kill"
                        else []
                    )
                    for number, victim in product(
                        (signal.SIGSTOP, signal.SIGKILL), victims
                    ):
                        with contextlib.suppress(ProcessLookupError):
                            os.kill(victim, number)
                    job.process.terminate()
                    job.process.wait()
                while runs.ranks():
                    pass
                step = checkpoint(run)
                partita("export", run)
            else:
                wrong = {
                    "change": draws.choice(
                        [("--lr", 0.5), ("--seed", 7), ("--no-shuffle",)]
                    ),
                    "refuse": draws.choice(
                        [
                            ("--lora", "w1=2", "--steps", step + 5),
                            ("--data", "bad", "--steps", step + 5),
                        ]
                    ),
                    "failed_restart": ("--restart", "--data", "bad"),
                }[action]
                refuse(*same, *wrong, run=run, saying="error")
                after = contents(run)
                # The lease of a killed job may go, but no new one may stay.
                for path in before.keys() - after.keys():
                    if Path(path).name.startswith(".lease-"):
                        del before[path]
                changed = dict(after.items() ^ before.items())
                assert not changed, list(changed)
            assert checkpoint(run) == step == step_of(run / "trained.onnx")
            assert metric("step", run)[:step] == list(range(1, step + 1))
            assert earlier == [
                checkpoint(run / f"earlier/{i + 1}")
                for i in range(len(earlier))
            ]
        partita("train", "--config", run / "config.yaml", "--steps", step + 1)
        assert checkpoint(run) == step + 1


if __name__ == "__main__":
    runs.main(globals(), sys.argv[1:])
