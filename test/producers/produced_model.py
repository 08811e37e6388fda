# ===- produced_model - what all writers share -----------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""A writer makes a folder for each model, with these files.

model.onnx       as the producer wrote it
data.npz         one batch, with the inputs by name and `labels`
reference.json   how the framework trained, and the flags that ask for the same
"""

import argparse
import json
from pathlib import Path

import numpy as np

BATCH, STEPS, RATE = 4, 10, 0.05


def normal(*shape):
    return np.random.randn(*shape).astype(np.float32)


def classes(count, *shape):
    """Every class occurs, if there are enough labels."""
    labels = np.random.permutation(np.prod(shape)) % count
    return labels.reshape(shape)


def as_if_trained(weight):
    """Converters merge or drop the ones and zeros of a new model."""
    return np.asarray(weight) + 0.1 * normal(*weight.shape)


def record(folder, data, losses, trainable, flags, served_loss=None, **further):
    """`served_loss` is the first loss in inference mode, where that differs."""
    assert len(losses) == STEPS and losses[-1] < losses[0], losses
    np.savez(folder / "data.npz", **data)
    reference = {
        "flags": f"--batch {BATCH} --loss {flags}",
        "rate": RATE,
        "trainable": int(trainable),
        "served_loss": float(served_loss or losses[0]),
        "losses": list(map(float, losses)),
    }
    text = json.dumps(reference | further, indent=1)
    (folder / "reference.json").write_text(text)


def write_models(*writers):
    """Calls each function with a folder of its name."""
    known = {writer.__name__: writer for writer in writers}
    parser = argparse.ArgumentParser()
    parser.add_argument("folder", type=Path)
    parser.add_argument("models", nargs="*", help=" ".join(known))
    arguments = parser.parse_args()
    for name in arguments.models or known:
        (arguments.folder / name).mkdir(parents=True, exist_ok=True)
        np.random.seed(0)
        known[name](arguments.folder / name)
