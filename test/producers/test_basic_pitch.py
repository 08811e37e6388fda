# ===- test_basic_pitch - a model with fixed filter banks ------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Basic Pitch, tuned as lint advises, still finds its notes."""

import re
import shlex
import shutil

import numpy as np
import onnxruntime
import pytest
from producer_cache import packages
from train_harness import run

AUDIO = "serving_default_input_2:0"
CONTOURS, NOTES, ONSETS = (f"StatefulPartitionedCall:{i}" for i in range(3))
RATE, SAMPLES, FRAMES, HOP, KEYS = 22050, 43844, 172, 256, 88


def tones(keys, random):
    """Returns a tone with overtones for each piano key, and its labels."""
    starts = random.integers(10, 60, len(keys))
    time = (np.arange(SAMPLES) - HOP * starts[:, None]).clip(0) / RATE
    phase = 2 * np.pi * 27.5 * 2 ** (keys[:, None] / 12) * time
    audio = sum(np.sin(k * phase) / k**2 for k in (1, 2, 3)) * np.exp(-time)
    audio += random.normal(0, 1e-3, audio.shape)
    since = (np.arange(FRAMES) - starts[:, None])[..., None]
    arrays = {
        AUDIO: audio[..., None] / 3,
        ONSETS: (since == 0) * np.eye(KEYS)[keys, None],
        NOTES: (since >= 0) * np.eye(KEYS)[keys, None],
        CONTOURS: (since >= 0) * np.eye(3 * KEYS)[3 * keys + 1, None],
    }
    return {name: np.float32(array) for name, array in arrays.items()}


def judge(path, keys, arrays):
    """Returns the share of notes that are found, and the loss of the onsets."""
    session = onnxruntime.InferenceSession(path)
    notes, onsets = session.run([NOTES, ONSETS], {AUDIO: arrays[AUDIO]})
    held = notes[:, 65:100].mean(1)
    # The package takes a note for sounding from 0.3 on.
    found = (held.argmax(1) == keys) & (held.max(1) > 0.3)
    return found.mean(), -np.log(abs(1 - arrays[ONSETS] - onsets)).mean()


@pytest.mark.full
def test_basic_pitch():
    file = "basic_pitch/saved_models/icassp_2022/nmp.onnx"
    shutil.copyfile(packages("pretrained") / file, "model.onnx")
    said = run("partita", "lint", "model.onnx", "--batch", "4")
    random, keys = np.random.default_rng(0), np.arange(24, 64)
    arrays = tones(keys, random)
    arrays["labels"] = arrays[ONSETS]
    needed = re.findall(r"(\S+) Nx", re.search("^data .*", said, re.M)[0])
    np.savez("data.npz", **{name: arrays[name] for name in needed})
    command = shlex.split(re.search("^next +(.*)", said, re.M)[1])
    run(*command, "--steps", "50", "--cache-dir", "cache")

    held_out = tones(keys, random)
    before = judge("model.onnx", keys, held_out)
    after = judge("model.run/trained.onnx", keys, held_out)
    print(f"{command}: notes and loss go from {before} to {after}")
    assert after[0] >= before[0] > 0.95
    assert after[1] < before[1]
