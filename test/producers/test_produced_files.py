# ===- test_produced_files - files train as in their frameworks ------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Trains what the real producers write, beside their frameworks' own losses."""

import json
import re
import shutil
from fnmatch import fnmatch

import numpy as np
import pytest
from producer_cache import models_of
from served_loss import loss_of
from train_harness import forms, metric, write_data

TOLERANCE = 1e-4
MODELS = {
    "keras": "mlp cnn_batch_norm segmentation_sigmoid segmentation_softmax "
    "transformer transformer_fresh lstm group_and_rms_norm",
    "flax": "mlp cnn transformer transformer_batch_1 functions_fresh",
    "sklearn": "mlp_2_classes mlp_3_classes scaled_regressor "
    "logistic_2_classes logistic_3_classes ridge",
    "optimum": "bert bert_eager bert_batch_1 llama gpt2 vit vit_batch_1",
}
FUSED = "optimum-*", "keras-transformer*"
# onnxslim drops the type of a ZipMap's result, so onnxruntime refuses these.
INVALID = "sklearn-*_classes-slim"
# Only these cases may train otherwise, and then a note must match.
LOST = {
    # The norms are folded into the convolutions before them.
    "keras-cnn_batch_norm-*": r"batch norm",
    # The biases were zero, and are gone.
    "keras-transformer_fresh-*": r"\bbias(es)?\b",
}
# These lack elements that get no gradient, namely the rows of unused positions.
UNUSED = {
    f"optimum-bert_batch_1-{variant}": (24 - 6) * 32
    for variant in ("slim", "basic", "extended", "fused")
}
# The bias of an LSTM is filled up with zeros, which get no gradient either.
FILLED = {"keras-lstm": 24}


def cases():
    for producer, names in MODELS.items():
        for model in (f"{producer}-{name}" for name in names.split()):
            for variant in "plain", "slim", "basic", "extended":
                if not fnmatch(f"{model}-{variant}", INVALID):
                    yield f"{model}-{variant}"
            if any(fnmatch(model, pattern) for pattern in FUSED):
                yield f"{model}-fused"


def prepare(case):
    """Puts the file and its data here, and returns the framework's record."""
    producer, model, variant = case.split("-")
    folder = models_of(producer) / model
    name = "model.onnx" if variant == "plain" else f"model.{variant}.onnx"
    shutil.copyfile(folder / name, "model.onnx")
    data = dict(np.load(folder / "data.npz"))
    write_data(**data)
    reference = json.loads((folder / "reference.json").read_text())
    loss = re.search(r"--loss (\w+)", reference["flags"])[1]
    assert loss_of("model.onnx", data, loss) == pytest.approx(
        reference["served_loss"], rel=TOLERANCE
    ), "the producer's file does not compute its model"
    return reference


def tells_of_what_is_lost(case, said):
    return any(
        fnmatch(case, pattern) and re.search(f"note:.*{words}", said)
        for pattern, words in LOST.items()
    )


@pytest.mark.parametrize("case", list(cases()))
@forms(full="cpu")
def test_follows_framework(h, case):
    reference = prepare(case)
    expected = reference["losses"]
    said = h.compile(f"--ranks 2 {reference['flags']}")
    print(said)
    h.start(f"--steps {len(expected)} --lr {reference['rate']} --threads 1")
    losses = metric("loss")
    if tells_of_what_is_lost(case, said):
        np.testing.assert_allclose(
            losses[0], reference["served_loss"], TOLERANCE
        )
        assert losses[-1] < losses[0]
        return
    np.testing.assert_allclose(losses, expected, TOLERANCE)
    # A tensor with a small gradient would not show in the losses.
    trained = int(re.search(r"parameters with (\d+) elements", said)[1])
    trained -= FILLED.get(case.rpartition("-")[0], 0)
    assert trained == reference["trainable"] - UNUSED.get(case, 0)
