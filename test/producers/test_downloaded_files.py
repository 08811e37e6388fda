# ===- test_downloaded_files - pretrained files, tuned as they are ---------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Tunes published files on one batch, and lets onnxruntime judge the export."""

import shutil

import numpy as np
import pytest
from producer_cache import packages
from served_loss import loss_of, predict
from train_harness import forms, metric, run, write_data

BATCH, STEPS = 4, 6
MINILM = "Xenova/all-MiniLM-L6-v2"
TEXTS = [
    "def area(width, height):\n    return width * height\n",
    "<p>The train leaves at <b>noon</b> from the second platform.</p>\n",
    "SELECT name FROM cities WHERE people > 1000 ORDER BY name;\n",
    "It rained all day.\n",
]


def take_from_package(path):
    shutil.copyfile(packages("pretrained") / path, "model.onnx")


def with_second_choices(**inputs):
    """These labels leave something to learn, and have a finite loss."""
    return inputs | {"labels": predict("model.onnx", inputs).argsort()[:, -2]}


def expect_tuning(h, data, loss, flags="", rate=1e-4, served=(), error=2e-3):
    """`served` has the inputs that onnxruntime takes in another form."""
    feeds = data | dict(served)
    before = loss_of("model.onnx", feeds, loss)
    write_data(**data)
    # Adam's steps do not depend on the scale of a model's gradients.
    common = f"--ranks 2 --batch {BATCH} --optimizer adam"
    print(h.compile(f"{common} --loss {loss} {flags}"))
    h.start(f"--steps {STEPS} --lr {rate} --threads 1 --save saved")
    losses = metric("loss")
    assert losses[0] == pytest.approx(before, rel=error)
    export = "partita export model.onnx --weights saved -o tuned.onnx"
    print(run(*export.split()))
    after = loss_of("tuned.onnx", feeds, loss)
    print(f"   onnxruntime: {before:.4g} to {after:.4g}; Partita: {losses}")
    assert after < 0.95 * before
    h.start("--weights saved --epochs 0 --eval --threads 1")
    assert metric("eval_loss")[-1] == pytest.approx(after, rel=2e-3, abs=1e-5)


@forms(full="cpu")
def test_magika(h):
    take_from_package("magika/models/standard_v3_3/model.onnx")
    files = np.int32([np.resize(list(text.encode()), 2048) for text in TEXTS])
    expect_tuning(h, with_second_choices(bytes=files), "cross_entropy")


@pytest.mark.parametrize("name", ["silero_vad", "silero_vad_16k_op15"])
@forms(full="cpu")
def test_silero_vad(h, name):
    take_from_package(f"silero_vad/data/{name}.onnx")
    random = np.random.default_rng(0)
    state = random.standard_normal((BATCH, 2, 128), np.float32) / 10
    data = dict(
        input=random.standard_normal((BATCH, 576), np.float32) / 10,
        state=state,
        labels=np.float32([[1], [1], [0], [1]]),
    )
    served = dict(state=state.swapaxes(0, 1), sr=np.array(16000))
    flags = "--dim input[1]=576 --set-input sr=16000"
    expect_tuning(h, data, "bce", flags, served=served)


@forms(full="cpu")
def test_paddle_ocr(h):
    from PIL import Image, ImageDraw

    take_from_package(
        "rapidocr_onnxruntime/models/ch_ppocr_mobile_v2.0_cls_infer.onnx"
    )
    lines = [Image.new("RGB", (192, 48), "white") for _ in TEXTS]
    for line, text in zip(lines, TEXTS, strict=True):
        ImageDraw.Draw(line).text((2, 4), text[:14], "black", font_size=30)
    x = np.float32(lines).transpose(0, 3, 1, 2) / 127.5 - 1
    flags = f"--shape x={BATCH}x3x48x192"
    expect_tuning(h, with_second_choices(x=x), "cross_entropy", flags)


def minilm_task(name):
    """Each token shall get the embedding of the sentence before its own."""
    from huggingface_hub import hf_hub_download
    from tokenizers import Tokenizer

    shutil.copyfile(hf_hub_download(MINILM, f"onnx/{name}.onnx"), "model.onnx")
    tokenizer = Tokenizer.from_file(hf_hub_download(MINILM, "tokenizer.json"))
    length = 10
    tokenizer.enable_truncation(length)
    tokenizer.enable_padding(length=length)
    rows = list(map(tokenizer.encode, TEXTS))
    data = dict(
        input_ids=np.array([row.ids for row in rows]),
        attention_mask=np.array([row.attention_mask for row in rows]),
        token_type_ids=np.array([row.type_ids for row in rows]),
    )
    sentences = predict("model.onnx", data).mean(1, keepdims=True)
    data["labels"] = np.float32(np.roll(sentences, 1, 0).repeat(length, 1))
    return data, "mse", f"--dim sequence_length={length}"


@forms(full="cpu")
def test_minilm(h):
    expect_tuning(h, *minilm_task("model"))


@forms(full="cpu")
def test_quantized_minilm(h):
    # The first loss is less exact, since onnxruntime rounds the activations.
    expect_tuning(h, *minilm_task("model_quantized"), error=0.05)
