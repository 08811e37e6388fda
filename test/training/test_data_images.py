# ===- test_data_images - image trees against torchvision -----------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""The model returns its input, so predictions and gradients show the samples."""

import itertools
import shutil
from pathlib import Path

import numpy as np
import onnx
import torch
import torch.nn.functional as F
from PIL import Image
from safetensors.numpy import load_file
from safetensors.torch import save_file
from torch import nn
from torchvision import transforms as T
from torchvision.datasets import ImageFolder
from train_harness import expect_close, expect_text, export, forms, metric, run

SIZE = (8, 10)
BATCH = 5
RANDOM = np.random.default_rng(0)


def picture(path, height=23, width=37, mode="RGB", **options):
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    pixels = RANDOM.integers(256, size=(height, width, 4), dtype="u1")
    image = Image.frombytes(
        "CMYK" if mode == "CMYK" else "RGBA", (width, height), pixels
    )
    image.convert(mode).save(path, **options)


def write_tree():
    for i, mode in enumerate(("RGB", "RGBA", "L", "LA", "P", "1")):
        picture(f"data/cat/{8 + i}.png", 5 + 9 * i, 40 - 7 * i, mode)
    for mode in ("RGB", "L", "CMYK"):
        picture(f"data/Zebra é/{mode}.JPEG", mode=mode)
    picture("data/train/progressive.jpg", 375, 500, progressive=True)
    picture("data/train/more/really-png.jpg", format="png")
    Path("data/cat/Thumbs.db").write_text("")


def identity(*layers, pixels):
    model = nn.Sequential(
        *layers, nn.Flatten(), nn.Linear(pixels, pixels, False)
    )
    for weight in model.parameters():
        (nn.init.eye_ if weight.dim() == 2 else nn.init.dirac_)(weight)
    return model


def reference(*steps, root="data"):
    tree = ImageFolder(root, T.Compose([*steps, T.ToTensor()]))
    return torch.stack([x for x, _ in tree]), torch.tensor(tree.targets)


def expect_samples(h, flags, expected, std=1):
    """Pillow rounds between its two passes, whose order it picks by shape."""
    said = h.start(f"--predict y.npy {flags}")
    levels = np.abs(np.load("y.npy") - expected.flatten(1).numpy()) * 255 * std
    assert levels.max() < 1.01 and levels.mean() < 0.1, (flags, levels.max(1))
    return said


def evaluation(h):
    expect_samples(h, "--resize 8x10", reference(T.Resize(SIZE))[0])
    for side in (5, 13):
        x, y = reference(T.Resize(side), T.CenterCrop(SIZE))
        expect_samples(
            h, f"--resize {side} --crop random --flip --data-threads 2", x
        )
    normalize = T.Normalize([0.485, 0.456, 0.406], [0.229, 0.224, 0.225])
    said = expect_samples(
        h, "--resize 13 --normalize imagenet --eval", normalize(x), 0.224
    )
    expect_text(said, "3 classes", "from 0 to 1", "Thumbs.db")

    shutil.copytree("data", "sets/train")
    shutil.copytree("data/train", "sets/val/train")
    for stray in (
        ".ipynb_checkpoints/a.png",
        "__MACOSX/a.png",
        "cat/._8.png",
        "cover.png",
    ):
        picture(f"sets/train/{stray}")
    losses = F.cross_entropy(x.flatten(1), y, reduction="none")
    for flags in ("--eval-data sets/val", "--data sets --eval-data sets"):
        h.start(f"--resize 13 --lr 0 --epochs 1 --eval {flags}")
        means = [each.mean() for each in losses.split(BATCH)]
        expect_close(metric("loss"), means, flags)
        expect_close(metric("eval_loss"), [losses[y == 2].mean()], flags)
    expect_text(
        run("./train", "--eval", "--eval-data", "sets/val", status=1),
        "numbers are unknown",
    )
    picture("sets/val/dog/a.png")
    expect_text(
        h.start("--eval --eval-data sets", status=1), "dog' is no class"
    )

    # Pillow would clip these to white.
    deep = RANDOM.integers(65536, size=SIZE, dtype="u2")
    Path("flat").mkdir()
    Image.fromarray(deep).save("flat/a.png")
    large = Image.fromarray(deep.astype("f")).resize((20, 16), Image.BILINEAR)
    centre = np.array(large)[4:12, 5:15]
    for flags, image in ("", deep), ("--resize 16x20", centre):
        h.start(f"--data flat --predict y.npy {flags}")
        levels = 65535 * np.load("y.npy").reshape(3, *SIZE)
        assert np.abs(levels - image).max() < 1.1
    expect_text(h.start("--data flat", status=1), "a directory for each class")


def class_names(h):
    def classes(*folders, flags="", status=0):
        shutil.rmtree("tree", ignore_errors=True)
        for folder, i in itertools.product(folders, range(3)):
            picture(f"tree/{folder}/{i}.png", *SIZE)
        return h.start(f"--data tree --lr 0 --epochs 1 {flags}", status)

    as_they_are = "--class-order sorted"
    for name in ("train", "val", "Test"):
        folders = "bus", f"{name}/day", f"{name}/night"
        said = classes(*folders, status=1)
        expect_text(said, "one class beside 'bus'", as_they_are)
        expect_text(classes(*folders, flags=as_they_are), "has 9 images")
    expect_text(classes("bus", "test", "train"), "3 classes")
    said = classes("extra", "train/a", "train/b", "val/a", status=1)
    expect_text(said, "images in 'extra' would be left out")
    said = h.start(
        "--data tree/train --eval-data tree --eval --lr 0 --epochs 1"
    )
    expect_text(said, "has 6 images")
    for twin in ("cafe\u0301", "caf\u00e9.", "\uff43af\u00e9"):
        said = classes("caf\u00e9", twin, status=1)
        expect_text(said, "two spellings of one", as_they_are)
    expect_text(classes("a", "A"), "2 classes")
    expect_text(classes("cat", "Cat", flags=as_they_are), "2 classes")
    assert "spellings" not in classes("cafe\u0301", "cafe", "th\u00e9")


def bad_images(h):
    bad = Path("data/train/z.jpg")
    for source in ("cat/9.png", "train/progressive.jpg", "cat/Thumbs.db"):
        bad.write_bytes(Path("data", source).read_bytes()[:900])
        expect_text(h.start("--steps 1", status=1), f"cannot decode '{bad}'")
    bad.unlink()
    for suffix in "webp", "bmp", "TIF":
        picture(other := Path(f"data/cat/other.{suffix}"))
        said = h.start("--steps 1 --check-data off", status=1)
        expect_text(said, f"cannot decode '{other}'", "convert")
        # The original may stay beside its conversion.
        picture(converted := other.with_suffix(".png"))
        expect_text(h.start("--steps 1"), "has 12 images")
        other.unlink()
        converted.unlink()
    for flags in (
        "--resize 0",
        "--resize 8x",
        "--normalize 1/0",
        "--crop left",
    ):
        h.start(flags, status=2)


def trained_on(h, flags):
    """With weights of 0 and an image per class, gradient rows show the images."""
    h.start(
        f"--data five --weights zero.safetensors --dump-step step.safetensors {flags}"
    )
    rows = load_file("step.safetensors")["grad:2.weight"]
    return np.rint((rows[-1] - rows[:BATCH]) * BATCH * 255).reshape(
        -1, 3, *SIZE
    )


def augmentation(h):
    """Every sample is one that torchvision might draw, and the draws vary."""
    source = Image.open("five/0/a.png")
    padded = T.Pad(2)(source)
    shifted = {
        (top, left): T.functional.crop(padded, top, left, *SIZE)
        for top, left in itertools.product(range(5), repeat=2)
    }
    scaled = {
        (top, left, bottom, right): source.crop(
            (left, top, right, bottom)
        ).resize(SIZE[::-1], Image.BILINEAR)
        for top, bottom in itertools.combinations(range(SIZE[0] + 1), 2)
        for left, right in itertools.combinations(range(SIZE[1] + 1), 2)
        if 0.5 <= (right - left) / (bottom - top) <= 2
    }
    for crop, candidates in (
        ("random --pad 2", shifted),
        ("random-resized", scaled),
    ):
        draws = {
            np.array(image)[:, ::flip].transpose(2, 0, 1).tobytes(): (
                flip,
                *box,
            )
            for box, image in candidates.items()
            for flip in (1, -1)
        }
        seen = [
            draws[sample.astype("u1").tobytes()]
            for seed in range(6)
            for sample in trained_on(h, f"--crop {crop} --flip --seed {seed}")
        ]
        flips, *sides = map(set, zip(*seen, strict=True))
        assert len(set(seen)) > 15 and flips == {1, -1}, seen
        assert all(len(side) >= 4 for side in sides), seen


@forms("cpu", full="cpu-plans cuda")
def test_images(h):
    model = identity(nn.Conv2d(3, 3, 3, padding=1, bias=False), pixels=240)
    export(model, {"x": torch.zeros(BATCH, 3, *SIZE)}, BATCH)
    nn.init.zeros_(model[2].weight)
    save_file(model.state_dict(), "zero.safetensors")
    write_tree()
    picture("five/0/a.png", *SIZE)
    for i in range(1, BATCH):
        Path(f"five/{i}").symlink_to("0")
    h.compile("--ranks 2")
    evaluation(h)
    class_names(h)
    bad_images(h)
    augmentation(h)

    def losses():
        h.start("--lr 0 --epochs 3 --crop random-resized --flip --seed 7")
        return metric("loss")

    expected = losses()
    assert len(set(expected)) == 9, "epochs repeat their augmentation"
    for plan in h.plans(
        "--grid d=3 --split *Conv=domain.h:d", "--ranks 1", "--micro-batch 2"
    ):
        h.compile(plan)
        expect_close(losses(), expected, plan, 1e-6)


@forms("cpu")
def test_own_preprocessing(h):
    """The options in the model's metadata are the defaults for image files."""
    write_tree()
    export(identity(pixels=240), {"x": torch.zeros(BATCH, 3, *SIZE)}, BATCH)
    model = onnx.load("model.onnx")
    options = "--resize 13 --interpolation bicubic --normalize 0.5/0.25"
    onnx.helper.set_model_props(model, {"partita.image_options": options})
    onnx.save(model, "model.onnx")
    h.compile()
    bicubic = T.Resize(13, T.InterpolationMode.BICUBIC)
    x, _ = reference(bicubic, T.CenterCrop(SIZE))
    expect_text(expect_samples(h, "", (x - 0.5) / 0.25, 0.25), options)
    expect_samples(h, "--normalize 0/1", x)
    x, _ = reference(T.Resize(SIZE))
    flags = "--resize 8x10 --interpolation bilinear"
    expect_samples(h, flags, (x - 0.5) / 0.25, 0.25)


@forms("cpu")
def test_own_colours(h):
    """Bytes get the model's normalisation and order, which floats may have."""
    export(identity(pixels=240), {"x": torch.zeros(BATCH, 3, *SIZE)}, BATCH)
    model = onnx.load("model.onnx")
    options = "--normalize 0.1,0.2,0.3/0.5 --bgr"
    onnx.helper.set_model_props(model, {"partita.image_options": options})
    onnx.save(model, "model.onnx")
    h.compile()
    pixels = torch.randint(256, (BATCH, 3, *SIZE), dtype=torch.uint8)
    x = pixels / 255
    Path("data").mkdir(exist_ok=True)
    np.save("data/x.npy", pixels.numpy())
    expect_samples(h, "", T.Normalize([0.1, 0.2, 0.3], 0.5)(x).flip(1), 0.5)
    expect_samples(h, "--normalize 0/1 --bgr", x.flip(1))
    np.save("data/x.npy", x.numpy())
    expect_samples(h, "", x)


@forms(full="cpu-plans")
def test_images_channels_last(h):
    write_tree()
    for channels, steps in ((3, []), (1, [T.Grayscale()])):
        export(
            identity(pixels=81 * channels),
            {"x": torch.zeros(BATCH, 9, 9, channels)},
            BATCH,
        )
        h.compile()
        x, _ = reference(*steps, T.Resize(9), T.CenterCrop(9))
        expect_samples(
            h, "--normalize 0.5/0.25", (x.movedim(1, 3) - 0.5) / 0.25, 0.25
        )
    expect_text(h.start("--normalize imagenet", status=1), "a channel for each")
