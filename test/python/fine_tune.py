# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Fine-tunes a model by a recipe of the manual and compares with PyTorch.

`partita` must be on the path, and partita_torch importable.
"""

import argparse
import csv
import itertools
import os
import random
import re
import shlex
from pathlib import Path

import numpy as np
import PIL.Image
import safetensors.torch
import torch
from harness import documented, metrics, partita_torch, run
from partita_torch import load_pretrained

ROOT = Path(__file__).resolve().parents[2]
STEPS = 10
# The section of the page, the classes and the batch size.
JOBS = {
    "distilbert/distilbert-base-uncased": ("Text classification", 2, 4),
    "distilbert/distilgpt2": ("Language modelling", None, 4),
    "HuggingFaceTB/SmolLM2-135M-Instruct": ("Language modelling", None, 4),
    "google-t5/t5-small": ("Sequence to sequence", None, 4),
    "sentence-transformers/all-MiniLM-L6-v2": ("Sentence embeddings", None, 8),
    "timm/resnet18.a1_in1k": ("Image classification", 10, 32),
}


def write_text(count):
    rows = [
        (line.strip(), name)
        for name in ("Apache-2.0", "GPL-3")
        for line in Path("/usr/share/common-licenses", name).open()
        if len(line.split()) > 5
    ]
    rows = random.Random(0).sample(rows, count)
    Path("train.txt").write_text("".join(text + "\n" for text, _ in rows))
    with open("train.csv", "w", newline="") as file:
        csv.writer(file).writerows([("text", "label"), *rows])


def write_pairs(count):
    """Each line of the licences is the target of the line before it."""
    lines = [
        line.strip()
        for name in ("Apache-2.0", "GPL-3")
        for line in Path("/usr/share/common-licenses", name).open()
        if len(line.split()) > 5
    ]
    rows = random.Random(0).sample(list(itertools.pairwise(lines)), count)
    with open("train.csv", "w", newline="") as file:
        csv.writer(file).writerows([("source", "target"), *rows])


def export_embedder():
    """Runs the page's code, and returns a new module of its class."""
    code = documented("Sentence embeddings", "python")
    code = code.replace("length=128", "length=32")
    code = code.replace('"model.onnx"', '"model.onnx", dropout=False')
    names = {"__name__": "page"}
    exec(code, names)
    return names["Pairs"]()


def write_images(count):
    run(ROOT / "tools" / "fashion-mnist", "fashion")
    images = np.load("fashion/test/input.npy")
    for i, label in enumerate(np.load("fashion/test/labels.npy")[:count]):
        os.makedirs(f"images/{label}", exist_ok=True)
        PIL.Image.fromarray(images[i, 0]).save(f"images/{label}/{i}.png")
    exec(documented("Image classification", "python"), {})
    # Both sides read in file order, which would be one class after the other.
    order = np.random.default_rng(0).permutation(count)
    for file in Path("data").glob("*.npy"):
        np.save(file, np.load(file)[order])


def compile_measured(target, *command):
    # GNU time, since a child of this process would inherit its peak memory.
    run("time", "-o", "usage", "-f", "%e %U %S %M", *command)
    wall, user, system, peak = map(float, Path("usage").read_text().split())
    weights = os.path.getsize("model.onnx.data")
    print(
        f"compiled for {target} in {wall:.0f} s ({user + system:.0f} s of CPU); "
        f"peak memory {peak * 1024e-6:.0f} MB, weights {weights / 1e6:.0f} MB"
    )
    assert peak * 1024 < 2 * weights + 1e9


def forward(model, batch):
    """The loss and the logits, as users of the model's library compute them."""
    if "pixel_values" in batch:
        logits = model(batch["pixel_values"])
        return torch.nn.functional.cross_entropy(
            logits, batch["labels"]
        ), logits
    if "source" in batch:
        return model(**batch)["loss"], None
    tokens = batch["input_ids"].masked_fill(batch["attention_mask"] == 0, -100)
    result = model(**{"labels": tokens, **batch})
    return result.loss, result.logits


def compare_losses(model, batches, command):
    def flag(name):
        return float(command[command.index(name) + 1])

    # Eval mode is what switches all dropout off in the text models.
    model.train("pixel_values" in batches[0])
    optimizer = torch.optim.AdamW(
        model.parameters(), lr=flag("--lr"), weight_decay=flag("--weight-decay")
    )
    expected = []
    for batch in batches:
        optimizer.zero_grad()
        loss, _ = forward(model, batch)
        loss.backward()
        optimizer.step()
        expected.append(loss.item())
    found = metrics("loss", "metrics")
    print("losses", np.round(found, 4))
    print(f"losses differ by {np.abs(np.subtract(found, expected)).max():.1e}")
    np.testing.assert_allclose(found, expected, rtol=0, atol=1e-3)


def weights_of(model):
    return torch.nn.utils.parameters_to_vector(model.parameters()).detach()


def compare_loaded(model, initial):
    expected = weights_of(model)
    run(*shlex.split(documented("Back to PyTorch", "sh")))
    model.load_state_dict(safetensors.torch.load_file("trained.safetensors"))
    error = (weights_of(model) - expected).norm() / (expected - initial).norm()
    print(f"updates differ by {error:.1e} of their norm")
    # Adam turns the rounding error of a zero gradient into a full step.
    assert error < 0.05


def compare_logits(model, batch):
    os.makedirs("batch", exist_ok=True)
    for name, value in batch.items():
        np.save(f"batch/{name}.npy", value)
    weights = ["--weights", "trained/parameters.safetensors"]
    run("./train", "--data", "batch", *weights, "--predict", "logits.npy")
    with torch.no_grad():
        logits = forward(model.eval(), batch)[1].numpy()
    error = np.abs(np.load("logits.npy") - logits).max() / np.abs(logits).max()
    print(f"logits differ by {error:.1e} of the largest")
    assert error < 1e-4


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("model", choices=JOBS)
    parser.add_argument("workdir")
    parser.add_argument("--cuda", choices=["nvcc", "source"], default="nvcc")
    flags = parser.parse_args()
    os.makedirs(flags.workdir, exist_ok=True)
    os.chdir(flags.workdir)
    section, classes, size = JOBS[flags.model]
    writers = {
        "Image classification": write_images,
        "Sequence to sequence": write_pairs,
        "Sentence embeddings": write_pairs,
    }
    writers.get(section, write_text)(STEPS * size)
    embedder = export_embedder() if "embeddings" in section else None

    script = documented(section, "sh").replace("$MODEL", flags.model)
    script = script.replace("length 128", "length 32")
    script = script.replace(" -o data", " --truncate right -o data")
    script = script.replace(" export ", " export --no-dropout ")
    script = re.sub(r"--batch \d+", f"--batch {size}", script)
    if "Image" in section:
        # At the page's rate, PyTorch's tenth loss moves by 1e-3 when the
        # samples of each batch are reversed: rounding flips ReLUs.
        script = re.sub(r"--lr \S+", "--lr 4e-6", script)
    *preparing, compiling, training = map(shlex.split, script.splitlines())
    # The first line sets MODEL.
    for command in preparing[1:]:
        assert command[0] == "partita-torch"
        partita_torch(*command[1:])
    compile_measured("CPU", *compiling)
    run(*training, "--no-shuffle", "--metrics", "metrics")

    data = {
        f.stem: torch.tensor(np.load(f)) for f in Path("data").glob("*.npy")
    }
    batches = [
        {name: value.split(size)[step] for name, value in data.items()}
        for step in range(STEPS)
    ]
    model = embedder or load_pretrained(flags.model, num_labels=classes)
    initial = weights_of(model)
    compare_losses(model, batches, compiling)
    compare_loaded(model, initial)
    if not embedder:
        compare_logits(model, batches[0])
    cuda = ["--target", "cuda", "--arch", "sm_90", "-o", "train-cuda"]
    cuda += ["--emit=source"] if flags.cuda == "source" else []
    compile_measured("CUDA", *compiling[:-2], *cuda)


if __name__ == "__main__":
    main()
