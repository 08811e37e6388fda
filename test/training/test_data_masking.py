# ===- test_data_masking - masked language modelling -----------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""The model's gradients show which tokens it saw and which were the labels."""

import json
from pathlib import Path

import numpy as np
import torch
from safetensors.numpy import load_file
from torch import nn
from train_harness import (
    Model,
    expect_close,
    expect_text,
    export,
    forms,
    metric,
    write_data,
)

BATCH, LENGTH, VOCABULARY = 4, 120, 30
PAD, START, MASK = 0, 1, 2
RULE = {
    "mask_token_id": MASK,
    "probability": 0.5,
    "special_token_ids": [START, MASK],
    "vocab_size": VOCABULARY,
}


def write_rule(**changes):
    Path("data/masking.json").write_text(json.dumps(RULE | changes))


def last_step(h, flags):
    """Returns the label of each position, or -1, and the token that it saw.

    Each pair of a position and a token has logits of its own, which are 0. So
    only pairs with a label get a gradient, which is least at that label.
    """
    h.start(f"--lr 0 --dump-step step.safetensors {flags}")
    gradient = load_file("step.safetensors")["grad:table.weight"]
    gradient = gradient.reshape(BATCH, LENGTH, VOCABULARY, VOCABULARY)
    seen = np.abs(gradient).sum(3).argmax(2)
    labels = gradient.sum(2)
    return np.where(labels.any(2), labels.argmin(2), -1), seen


@forms("cpu", full="cpu-plans")
def test_masked_tokens(h):
    model = Model(
        lambda m, ids, mask, place: m.table(place * VOCABULARY + ids * mask),
        table=nn.Embedding(BATCH * LENGTH * VOCABULARY, VOCABULARY),
    )
    nn.init.zeros_(model.table.weight)
    lengths = torch.tensor([LENGTH, 101, 2, 1])
    mask = (torch.arange(LENGTH) < lengths[:, None]).long()
    text = torch.randint(3, VOCABULARY, (BATCH, LENGTH)) * mask
    text[:, 0] = START
    inputs = {
        "input_ids": text,
        "attention_mask": mask,
        "place": torch.arange(BATCH * LENGTH).view(BATCH, LENGTH),
    }
    export(model, inputs, BATCH)
    write_data(**inputs)
    write_rule()
    h.compile("--class-axis -1")
    text = text.numpy()

    draws = [last_step(h, f"--steps 1 --seed {seed}") for seed in range(5)]
    kinds = []
    for labels, seen in draws:
        chosen = labels >= 0
        assert chosen.sum(1).tolist() == [60, 50, 1, 0]
        assert (labels == text)[chosen].all() and (text[chosen] > MASK).all()
        kinds += np.where(seen == MASK, 0, 1 + (seen == text))[chosen].tolist()
    shares = np.bincount(kinds) / len(kinds)
    np.testing.assert_allclose(shares, [0.8, 0.1, 0.1], atol=0.05)
    expect_close(metric("loss"), [np.log(VOCABULARY)], "the mean over labels")

    h.start("--lr 0 --steps 1 --seed 0 --checkpoint run")
    second = last_step(h, "--steps 2 --resume run")
    assert (second[0] != draws[0][0]).any(), "epochs repeat their masks"
    assert (draws[1][0] != draws[0][0]).any(), "seeds repeat their masks"

    for key, value in (("mask_token_id", -1), ("probability", 15)):
        write_rule(**{key: value})
        expect_text(h.start(status=1), f"found {value} under '{key}'")
    write_rule()

    def losses():
        h.start("--lr 50 --steps 3 --eval")
        return metric("loss") + metric("eval_loss")

    expected = losses()
    h.start("--lr 50 --steps 1 --checkpoint saved")
    h.start("--lr 50 --steps 3 --resume saved")
    expect_close(metric("loss")[-2:], expected[1:3], "after a resume")
    for plan in h.plans(
        "--grid a=2,b=3 --split loss=d0:a,d1:b", "--micro-batch 1"
    ):
        h.compile(f"--class-axis -1 {plan}")
        expect_close(losses(), expected, plan)
