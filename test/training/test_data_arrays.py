# ===- test_data_arrays - arrays, tokens and weights as people save them --===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Each case compiles one program and gives it many files."""

import itertools
import shutil
import zipfile
from pathlib import Path
from unittest import mock

import ml_dtypes
import numpy as np
import onnx
import torch
import torch.nn.functional as F
from anonymous_memory import memory_by_format
from safetensors.numpy import save_file
from safetensors.torch import save_file as save_tensors
from torch import nn
from train_harness import (
    Model,
    expect_close,
    expect_text,
    export,
    forms,
    metric,
    run,
)

BATCH = 5


def store(files):
    """Replaces data/ by arrays, archives (dicts of arrays) and raw bytes."""
    shutil.rmtree("data", ignore_errors=True)
    for name, content in files.items():
        path = Path("data", name)
        path.parent.mkdir(parents=True, exist_ok=True)
        if isinstance(content, bytes):
            path.write_bytes(content)
        elif path.suffix == ".npz":
            np.savez(path, **content)
        elif path.suffix == ".safetensors":
            save_file(content, path)
        else:
            np.save(path, content)


def pair(x, labels):
    return {"x.npy": x, "labels.npy": labels}


def changed(array, index, value, dtype="f8"):
    array = array.astype(dtype)
    array[index] = value
    return array


class Reader:
    """Tells by the losses of an epoch which samples a program has read."""

    def __init__(self, h, loss):
        self.h, self.loss = h, loss

    def expect(self, *arrays):
        self.losses = [
            self.loss(
                *(torch.tensor(a[at : at + BATCH]) for a in arrays)
            ).item()
            for at in range(0, len(arrays[0]) - BATCH + 1, BATCH)
        ]

    def reads(self, files=None, flags=""):
        if files:
            store(files)
        said = self.h.start(f"--lr 0 --epochs 1 --drop-last {flags}")
        expect_close(metric("loss"), self.losses, f"{files} {flags}", 1e-5)
        return said

    def refuses(self, files, *parts, flags=""):
        if files:
            store(files)
        Path("metrics.jsonl").write_text("")
        expect_text(self.h.start(flags, status=1), *parts)
        assert not metric("loss"), "trained before it refused"


def element_types(r, x, y):
    for code, order in zip("bhHiIqQefdg" * 2, itertools.cycle("<>")):
        r.reads(pair(x.astype(order + code), y.astype(order + code)))
    for code in ("<f4", ">f8"):
        r.reads(pair(x.astype(code, order="F"), y))
    for version in (2, 3):
        with open("data/x.npy", "wb") as file:
            np.lib.format.write_array(file, x, (version, 0))
        r.reads()
    r.reads(pair(x.astype(ml_dtypes.bfloat16), y))
    for dtype in (ml_dtypes.bfloat16, "f2", "u2", "u8"):
        r.reads(
            {"a.safetensors": {"x": x.astype(dtype), "labels": y.astype(dtype)}}
        )
    expect_text(r.reads(pair(np.moveaxis(x, 1, 3), y)), "channels last")
    for labels in (y[:, None], np.eye(3)[y], np.eye(3, dtype=bool)[y]):
        r.reads(pair(x, labels))
    r.expect(x > 3, y)
    r.reads(pair(x > 3, y))
    # A mask in bytes is no picture, whatever its shape.
    r.reads(pair((x > 3).astype("u1"), y))
    r.expect(x / 255, y)
    expect_text(r.reads(pair(x.astype("u1"), y.astype("u1"))), "divided by 255")


def bad_values(r, x, y):
    for value, text in ((np.nan, "NaN"), (np.inf, "inf"), (1e300, "1e+300")):
        r.refuses(
            pair(changed(x, (23, 2, 1, 3), value), y),
            f"sample 23 of 'data/x.npy' has the value {text}",
        )
    expect_text(r.h.start("--check-data off", status=1), "sample 23 of")
    assert metric("loss"), "checked although told not to"
    for value, dtype in (
        (1.5, "f2"),
        (np.nan, "f4"),
        (2**64 - 100, "u8"),
        (3, "u1"),
    ):
        r.refuses(
            pair(x, changed(y, 24, value, dtype)),
            "sample 24 of 'data/labels.npy'",
        )
    for row in (0, 1, 1 / 3):
        r.refuses(
            pair(x, changed(np.eye(3)[y], 7, row)), "sample 7", "not one-hot"
        )
    r.refuses(pair(x.astype(complex), y), "'<c16'")
    r.refuses(pair(x, y.astype(object)), "Python objects")
    r.refuses(pair(x, y), "--resize applies to JPEG", flags="--resize 4")


def archives(r, x, y):
    for save, limit in itertools.product(
        (np.savez, np.savez_compressed), (zipfile.ZIP64_LIMIT, 10)
    ):
        with mock.patch("zipfile.ZIP64_LIMIT", limit):
            save("all.npz", x=x, labels=y, names=np.array(["a", None]))
        r.reads(flags="--data all.npz")
        # Only deflated members are copied.
        with mock.patch.dict("os.environ", TMPDIR="missing"):
            if save is np.savez:
                r.reads(flags="--data all.npz")
            else:
                r.refuses(None, "set TMPDIR", flags="--data all.npz")
        raw = bytearray(Path("all.npz").read_bytes())
        r.refuses({"a.npz": bytes(raw[:-30])}, "not a complete .npz")
        raw[300] ^= 1
        r.refuses({"a.npz": bytes(raw)}, "'data/a.npz:x'", "damaged")
    r.reads({"x.npz": {"arr_0": x}, "labels.safetensors": {"t": y}})
    keras = {"X_train": x, "y_train": y, "X_test": x[:7], "y_test": y[:7]}
    r.refuses({"a.npz": keras}, "a.npz:y_train", "--array")
    r.reads(flags="--array labels=y --eval --eval-data data/a.npz")
    assert metric("eval_samples") == [7]
    r.reads(pair(x, y) | {"broken.npz": b"", "x_test.npy": x[:7]})


def shards(r, x, y):
    rows = np.split(np.arange(len(x)), [1, 1, 3, 7, 8, 10, 13, 16, 17, 19, 22])

    def sharded(naming):
        return {
            naming.format(name=name, i=i) + ".npy": array[part]
            for name, array in (("x", x), ("labels", y))
            for i, part in enumerate(rows)
        }

    for naming in (
        "{name}_{i}",
        "{name}{i}",
        "{name}.{i:03}",
        "{name}-{i:05}-of-00012",
        "train_{name}_part{i}",
        "{i}-{name}",
        "{name}/{i}",
        "shard{i}/{name}",
        "train/{name}-{i}",
    ):
        strays = {
            "x_mean.npy": x[0],
            "._x_0.npy": b"",
            "x_val_0.npy": x,
            "old/x.npy": x,
        }
        expect_text(r.reads(sharded(naming) | strays), "12 shards")
    for suffix in ("npz", "safetensors"):
        r.reads(
            {
                f"day-{i}.{suffix}": {"x": x[part], "labels": y[part]}
                for i, part in enumerate(rows)
            }
        )
    halves = {"x_0.npy": x[:9], "x_1.npy": x[9:].astype(">i2"), "labels.npy": y}
    r.reads(halves)
    r.reads(halves | {"x.npy": x})
    r.refuses(
        pair(x, y) | {"x_1.npy": x[9:]}, "'data/x_1.npy' would not be read"
    )
    r.refuses(
        halves | {"x_1.npy": changed(x[9:], 2, np.nan)},
        "sample 2 of 'data/x_1.npy'",
    )
    r.refuses(halves | {"x_1.npy": x[9:].astype("u1")}, "only one of")
    r.refuses(sharded("{name}-{i}-of-13"), "one of 13 shards, found only 12")
    r.refuses(
        {"x0.npy": x, "x1.npy": x, "labels0.npy": y, "labels2.npy": y},
        "same numbers",
    )
    both = {"x": x, "labels": y}
    r.refuses({"a.npz": both, "a-copy.npz": both}, "could be meant")


def weights(r, model, x, y):
    store(pair(x, y))
    for dtype in (torch.float16, torch.bfloat16, torch.float64):
        model[1].reset_parameters()
        save_tensors(model.to(dtype).state_dict(), "start.safetensors")
        model.float()
        r.expect(x, y)
        r.reads(flags="--weights start.safetensors --save saved")
        r.reads(flags="--weights saved")
        run(
            *"partita export model.onnx --weights start.safetensors -o out.onnx".split()
        )
        for tensor in onnx.load("out.onnx").graph.initializer:
            np.testing.assert_array_equal(
                onnx.numpy_helper.to_array(tensor),
                model.state_dict()[tensor.name].numpy(),
                strict=True,
            )
    r.refuses(None, "parameters.safetensors", flags="--weights data")


@forms("cpu", full="cuda")
def test_arrays(h):
    model = nn.Sequential(nn.Flatten(), nn.Linear(24, 3))
    x, y = torch.randint(8, (25, 3, 2, 4)).float(), torch.randint(3, (25,))
    export(model, {"x": x}, BATCH)
    x, y = x.numpy(), y.numpy()
    h.compile("--ranks 2")
    r = Reader(h, lambda x, y: F.cross_entropy(model(x.float()), y))
    for check in (element_types, bad_values, archives, shards):
        r.expect(x, y)
        check(r, x, y)
    weights(r, model, x, y)


@forms("cpu")
def test_masks_and_targets(h):
    model = Model(
        lambda m, x, x2: m.a((x.where(~x.isnan(), 0) * x2).softmax(1)),
        a=nn.Linear(4, 1),
    )
    x, x2 = torch.randn(10, 4), torch.randint(2, (10, 4))
    export(model, {"x": x, "x2": x2}, BATCH)
    h.compile("--loss mse")
    x[:, 0], x2[:, 0] = -torch.inf, 1
    x, x2, y = x.numpy(), x2.numpy(), np.arange(10, dtype="u1")
    r = Reader(h, lambda x, x2, y: F.mse_loss(model(x, x2)[:, 0], y.float()))
    r.expect(x, x2, y)
    files = {"x_0.npy": x, "x2_0.npy": x2.astype(bool), "labels.npy": y}
    assert "divided" not in r.reads(files)
    r.expect(x, 7 * x2, y)
    r.reads(files | {"x2_0.npy": 7 * x2.astype("u1")})
    r.refuses(
        files | {"labels.npy": changed(y, 3, -np.inf)}, "sample 3", "-inf"
    )
    x[6, 2] = np.nan
    r.refuses(files, "sample 6", "--allow-non-finite")
    r.expect(x, x2, y)
    r.reads(flags="--allow-non-finite")


def token_files(r, text):
    raw = text.astype("u2").tobytes()
    header = np.array([20240520, 1, len(text)] + [0] * 253, "i4").tobytes()
    for files in (
        {"input_ids.npy": text},
        {"web_9.npy": text[:31].astype("u2"), "web_10.npy": text[31:]},
        {"a.npz": {"tokens": text}},
        {"web_train_000001.bin": header + raw},
        {"train.bin": raw, "val.bin": raw[:40], "meta.pkl": b""},
    ):
        expect_text(r.reads(files), "windows of 6 tokens")
    r.reads(flags="--data data/train.bin --eval --eval-data data")
    assert metric("eval_samples") == [3]
    r.refuses({"a.bin": raw[:-1]}, "--token-type")
    r.refuses({"a.bin": text.astype("u4").tobytes()}, "--token-type")
    r.reads(flags="--token-type uint32")
    r.refuses(
        {"a.npy": changed(text, 70, 300, "u2")}, "token 70 of 'data/a.npy'"
    )
    r.refuses({"a.bin": b""}, "has 0 samples")


def causal_labels(r, text):
    """Labels beside --loss causal_lm count by whatever route they come."""
    ids = text.reshape(-1, 6)
    labels = np.where(np.arange(6) < np.arange(15)[:, None] % 5, -100, ids)
    labels[3, 5] = 7
    r.expect(ids, labels[:, 1:])
    plain = {
        "input_ids.npy": ids,
        "attention_mask.npy": np.ones_like(ids),
        "position_ids.npy": np.tile(np.arange(6), (15, 1)),
    }
    archive = {Path(name).stem: array for name, array in plain.items()}
    for files in (
        plain | {"labels.npz": {"arr_0": labels}},
        plain | {"labels/0.npy": labels[:4], "labels/1.npy": labels[4:]},
        {"a.safetensors": archive | {"labels": labels.astype("i2")}},
        {"train.npy": text, "labels_train.npy": labels.ravel()},
        plain | {"labels.npy": labels},
    ):
        r.reads(files)
    r.reads(flags="--eval --eval-data data")
    counts = (labels[:, 1:] != -100).reshape(3, -1).sum(1)
    expected = np.average(r.losses, weights=counts)
    expect_close(metric("eval_loss"), [expected], "evaluation")
    r.reads(plain | {"y.npy": labels}, "--array labels=y")
    r.refuses(None, "'data/z.npy' is missing", flags="--array labels=z")
    r.expect(ids, ids[:, 1:])
    r.refuses(None, "'data/y.npy' leaves tokens out", "--array labels=")
    r.reads(plain | {"y.npy": np.roll(ids, -1, 1)})
    r.reads(plain | {"labels.npy": ids[:, 0]})
    r.refuses(plain | {"labels.npy": labels[:9]}, "has 9 samples")
    r.refuses(plain | {"labels.npy": np.roll(ids, -1, 1)}, "shifted already")


@forms("cpu", full="cpu-plans cuda")
def test_tokens(h):
    model = Model(
        lambda m, ids, mask, at: m.head(
            m.table(ids) * mask[..., None] + m.table(at)
        ),
        table=nn.Embedding(300, 4),
        head=nn.Linear(4, 300),
    )
    text = torch.randint(300, (90,)).numpy()
    ones, positions = (
        torch.ones(BATCH, 6).long(),
        torch.arange(6).repeat(BATCH, 1),
    )
    export(
        model,
        {
            "input_ids": ones * 2,
            "attention_mask": ones,
            "position_ids": positions,
        },
        BATCH,
    )
    r = Reader(
        h,
        lambda x, y: F.cross_entropy(
            model(x, ones, positions)[:, : y.shape[1]].mT, y
        ),
    )
    h.compile("--loss causal_lm --ranks 2")
    r.expect(text.reshape(-1, 6), text.reshape(-1, 6)[:, 1:])
    token_files(r, text)
    causal_labels(r, text)
    h.compile("--class-axis -1")
    r.expect(text[:84].reshape(-1, 6), text[1:85].reshape(-1, 6))
    token_files(r, text)
    if h.full:
        own = Model(
            lambda m, x, y: F.cross_entropy(
                m.net(x, ones, positions).transpose(1, 2), y
            ),
            net=model,
        )
        export(own, {"input_ids": ones * 2, "targets": ones * 3}, BATCH)
        h.compile("--loss output:y")
        token_files(r, text)


@forms("cpu")
def test_memory(h):
    """Ten times the data takes no more anonymous memory than its index."""
    model = nn.Sequential(
        nn.AdaptiveAvgPool2d(1), nn.Flatten(), nn.Linear(3, 2)
    )
    export(model, {"x": torch.zeros(50, 3, 32, 32)}, 50)
    h.compile()
    samples, index, noise = 200, 64, 512 << 10
    for name, small, large in memory_by_format(
        Path("train").resolve(), samples
    ):
        print(name, small, large)
        # The added samples have at least 5 MB in each format.
        assert 0 < large <= small + 9 * samples * index + noise, name
