# ===- test_new_classes - a pretrained classifier, retrained ---------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""One command teaches an inference file of ResNet-18 folders of Fashion-MNIST."""

import gzip
import json
import shutil
from pathlib import Path

import numpy as np
import onnxruntime
import pytest
import torch
from PIL import Image
from train_harness import metric, run

SOURCE = Path("/usr/share/datasets/fashion-mnist")
NAMES = (
    "T-shirt Trouser Pullover Dress Coat Sandal Shirt Sneaker Bag Boot".split()
)
SIDE = 64
COMMAND = """partita train model.onnx --num-labels 10 --data train --eval-data t10k --eval
    --normalize imagenet --batch 32 --epochs 2 --optimizer adamw --lr 3e-4
    --lr-schedule cosine --warmup 10 --ranks 1 --threads 1 --cache-dir cache -o tuned.onnx"""


def write_folders(part, count):
    def read(name, header):
        data = gzip.decompress(
            (SOURCE / f"{part}-{name}-ubyte.gz").read_bytes()
        )
        return np.frombuffer(data, np.uint8, offset=header)

    images = read("images-idx3", 16).reshape(-1, 28, 28)
    for i, label in enumerate(read("labels-idx1", 8)[:count]):
        folder = Path(part, NAMES[label])
        folder.mkdir(parents=True, exist_ok=True)
        Image.fromarray(images[i]).save(folder / f"{i}.png")


@pytest.mark.full
@pytest.mark.requires("fashion-mnist")
def test_resnet18():
    import timm

    model = timm.create_model("resnet18.a1_in1k", pretrained=True).eval()
    torch.onnx.export(
        model,
        torch.zeros(1, 3, SIDE, SIDE),
        "model.onnx",
        input_names=["x"],
        dynamo=False,
    )
    write_folders("train", 3000)
    write_folders("t10k", 1000)
    print(run(*COMMAND.split()))

    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    session = onnxruntime.InferenceSession("tuned.onnx", options)
    assert session.get_outputs()[0].shape == [1, 10]
    names = json.loads(session.get_modelmeta().custom_metadata_map["id2label"])
    hits = []
    for path in Path("t10k").glob("*/*.png"):
        image = (
            Image.open(path).convert("RGB").resize((SIDE, SIDE), Image.BILINEAR)
        )
        x = (np.asarray(image) / 255 - [0.485, 0.456, 0.406]) / [
            0.229,
            0.224,
            0.225,
        ]
        (scores,) = session.run(
            None, {"x": np.float32(x.transpose(2, 0, 1)[None])}
        )
        hits.append(names[str(scores.argmax())] == path.parent.name)
    print(f"   onnxruntime: {np.mean(hits):.1%}")
    shutil.copy("model.run/metrics.jsonl", ".")
    assert np.mean(hits) > 0.78
    assert np.mean(hits) == pytest.approx(metric("eval_accuracy")[-1], abs=0.01)
