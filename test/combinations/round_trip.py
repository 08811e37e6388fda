# ===- round_trip - train, checkpoint, resume, export and reload -----------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Takes the program of one row through a whole job, beside PyTorch."""

import copy
import json
import re
import threading
from pathlib import Path

import numpy as np
import onnxruntime
import torch
import torch.nn.functional as F
from placement import Placement
from reference import Reference, parse
from resumable import remove
from safetensors.torch import load_file
from train_harness import metric, run, write_data

STEPS, PAUSE = 6, 2
# Relative errors in fp32, and where some numbers have 8 to 11 bits.
EXACT, ROUNDED = 1e-3, 6e-2


def draw_labels(options, inputs, logits):
    """The labels of the loss; the program makes those of causal_lm itself."""
    if options.loss == "causal_lm":
        tokens = inputs["input_ids"]
        return F.pad(tokens[:, 1:], (0, 1), value=options.ignore_index)
    if options.loss == "cross_entropy":
        labels = torch.randint(logits.shape[-1], logits.shape[:-1])
        labels[1::5] = options.ignore_index
        return labels
    if options.loss == "bce":
        return torch.rand(logits.shape)
    # Far from the outputs, so that rounding turns the sign of no error.
    signs = 2 * (torch.rand(logits.shape) < 0.7) - 1
    return signs * (2.5 + torch.rand(logits.shape))


def expect_near(found, expected, tolerance, what, least=0):
    found, expected = np.asarray(found), np.asarray(expected)
    error = np.linalg.norm(found - expected)
    norm = max(np.linalg.norm(expected), least)
    assert error <= tolerance * norm, (
        f"{what}: off by {error:.2g} of {norm:.2g}"
    )


def train(flags):
    common = "--data data --no-shuffle --threads 1 --metrics metrics.jsonl"
    run("./train", *common.split(), *flags.split())
    return metric("loss")


def pause_by_callback(flags):
    """Looks at each step, and pauses the run at the last one."""
    folder, ended, requests = Path("caller").absolute(), threading.Event(), {}

    def answer():
        while not ended.wait(0.005):
            for file in folder.glob("request-*"):
                if file.name[8:].isdecimal() and file not in requests:
                    requests[file] = json.loads(file.read_text())
                    reply = {"pause": requests[file]["step"] == PAUSE}
                    (folder / "new").write_text(json.dumps(reply))
                    (folder / "new").replace(folder / f"reply-{file.name[8:]}")

    caller = threading.Thread(target=answer)
    caller.start()
    try:
        callback = "--callback optimizer --callback-every 1 --callback-dir caller"
        train(f"--steps {PAUSE} --checkpoint state {callback} {flags}")
    finally:
        ended.set()
        caller.join()
    assert [each["step"] for each in requests.values()] == [1, PAUSE]
    # Replicas have moments of their own.
    if not any(each["averaged"] for each in requests.values()):
        (saved,) = Path("state").glob("step-*/optimizer.safetensors")
        for name, shown in load_file(folder / saved.name).items():
            assert torch.equal(shown, load_file(saved)[name]), f"shows {name}"


def train_and_resume(target, run_flags):
    """Returns the losses. No pause, check or CUDA graph may change a bit."""
    on, off = ("--graphs on", "--graphs off") if target == "cuda" else ("", "")
    remove("unbroken", "resumed", "state", "caller")
    losses = train(
        f"--steps {STEPS} --save unbroken --check-replicas {on} {run_flags}"
    )
    pause_by_callback(f"{off} {run_flags}")
    again = train(
        f"--steps {STEPS} --checkpoint state --resume state --save resumed "
        f"--eval --predict predicted --eval-data first {off} {run_flags} "
        "--check-kernels"
    )
    assert again == losses, f"losses {again} after a resume, else {losses}"
    unbroken = load_file("unbroken/parameters.safetensors")
    for name, tensor in load_file("resumed/parameters.safetensors").items():
        assert torch.equal(tensor, unbroken[name]), f"a resume changes {name}"
    return losses


def expect_state(reloaded, reference, tolerance, noise):
    """Compares how far each tensor has moved.

    `noise` is the relative error with which matrices are stored.
    """
    start, found = reference.first_state, reloaded.state_dict()
    moves = {
        name: tensor - start[name]
        for name, tensor in reference.state().items()
        if reloaded.state_dict()[name].is_floating_point()
    }
    largest = max(move.norm().item() for move in moves.values())
    for name, move in moves.items():
        # A tensor that moves by rounding alone is measured by the others.
        least = largest / 10 + 1e-6 * start[name].norm().item() / tolerance
        if noise and move.dim() > 1:
            least = max(least, move.norm().item())
            least += noise * start[name].norm().item() / tolerance
        expect_near(found[name] - start[name], move, tolerance, name, least)


def reload(model, inputs):
    """Returns the exported model in PyTorch, and its outputs."""
    export = "partita", "export", "model.onnx", "--weights", "resumed"
    run(*export, "--format", "torch", "-o", "trained.safetensors")
    run(*export, "-o", "trained.onnx")
    reloaded = copy.deepcopy(model).eval()
    reloaded.load_state_dict(load_file("trained.safetensors"))
    with torch.no_grad():
        outputs = reloaded(**inputs)
    settings = onnxruntime.SessionOptions()
    settings.intra_op_num_threads, settings.log_severity_level = 1, 3
    session = onnxruntime.InferenceSession("trained.onnx", settings)
    arrays = {name: x.numpy() for name, x in inputs.items()}
    logits = session.run(["logits"], arrays)[0]
    expect_near(logits, outputs["logits"], 1e-4, "logits of trained.onnx")
    return reloaded, outputs


def expect_trial(options, loss, tolerance):
    """The trained model is tried on the samples on which it has `loss`."""
    train("--data first --weights resumed --steps 0 --try-first all --status tried")
    tried = json.loads(Path("tried").read_text()).get("tried", "")
    figures = re.findall(r" is (\S+), against", tried)
    # A frozen head is still untrained, and is not tried.
    if figures and not ("=" in options.loss or options.label_smoothing or options.class_weights or options.balancing_loss):
        expect_near(float(figures[0]), loss, max(tolerance, 1e-2), "--try-first")


def write_other_forms(arrays, batch):
    """Writes the samples again, as a Dataset, a DataLoader and a file for each."""
    Path("own.py").write_text(
        "import numpy\n"
        f"arrays = {{x: numpy.load(f'data/{{x}}.npy') for x in {list(arrays)}}}\n"
        "rows = zip(*arrays.values())\n"
        "samples = [dict(zip(arrays, row)) for row in rows]\n"
        "def loader():\n"
        "    from torch.utils.data import DataLoader, default_collate\n"
        f"    return DataLoader(samples, {batch}, collate_fn=lambda x: default_collate(x))\n"
    )
    for name, array in arrays.items():
        Path("files", name).mkdir(parents=True)
        for i, sample in enumerate(array):
            np.save(f"files/{name}/case {i}.npy", sample)


def round_trip(model, flags, run_flags, toolchains):
    """The current folder has model.onnx, train.src and the IR in temps.

    `run_flags` are the options of the program itself.
    """
    options = parse(flags)
    batch = options.batch
    toolchains(options.target).build("train.src", "train")
    torch.manual_seed(1)
    inputs = model.inputs(STEPS * batch)
    with torch.no_grad():
        logits = copy.deepcopy(model)(**inputs)["logits"]
    labels = draw_labels(options, inputs, logits)
    files = dict(inputs)
    if not options.loss.startswith(("causal_lm", "output:")):
        files["logits" if "=" in options.loss else "labels"] = labels
    remove("data", "files", "first", "predicted", "start")
    write_data(**{name: x[:batch] for name, x in files.items()})
    Path("data").rename("first")
    write_data(**files)
    write_other_forms(files, batch)

    start = {}
    if options.lora:
        train("--steps 1 --lr 0 --save start")
        start = load_file("start/parameters.safetensors")
    placement = Placement("temps", batch)
    reference = Reference(model, options, placement, start)
    expected = [
        reference.step(
            number, {name: x[rows] for name, x in inputs.items()}, labels[rows]
        )
        for number, rows in enumerate(torch.arange(len(labels)).split(batch), 1)
    ]
    types = {options.precision, options.comm_precision, options.state_type}
    tolerance = EXACT if types == {"fp32"} else ROUNDED
    if "*:schedule=1" in options.group:
        Path("table.csv").write_text(f"step,lr.1\n1,{options.lr / 2}\n")
        run_flags += " --schedule-table table.csv"
    # Replicas that all have the same samples divide them as they do otherwise.
    own = placement.gossip and train(f"--steps {STEPS} --own-data {run_flags}")
    losses = train_and_resume(options.target, run_flags)
    expect_near(own or losses, losses, tolerance / 10, "with --own-data")
    expect_near(losses, expected, tolerance / 10, f"{losses} for {expected}")

    first = {name: x[:batch] for name, x in inputs.items()}
    reloaded, outputs = reload(model, first)
    # The deviation of each stochastic rounding is at most half a unit.
    noise = 2**-8 * STEPS**0.5 if options.state_type == "bf16" else 0
    expect_state(reloaded, reference, tolerance, noise)
    if options.frozen_type in ("bf16", "nf4"):
        stored = reference.as_stored(dict(reloaded.named_parameters()))
        with torch.no_grad():
            outputs = torch.func.functional_call(reloaded, stored, (), first)
    tolerance = {"fp32": 1e-4, "tf32": 1e-2}.get(
        options.eval_precision, ROUNDED
    )
    expect_near(
        np.load("predicted/logits.npy"), outputs["logits"], tolerance, "logits"
    )
    loss = reference.loss(outputs, labels[:batch], list(range(batch)))
    expect_near(metric("eval_loss"), [loss], tolerance, "--eval")
    expect_trial(options, loss, tolerance)
