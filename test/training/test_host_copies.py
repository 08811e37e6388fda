# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Ranks refuse to train on copies of their inputs that differ.

Each rank runs in a directory of its own, which stands for its host's disk.
"""

import os
import shutil
import socket
from pathlib import Path

import numpy as np
import torch
from PIL import Image
from safetensors.numpy import load_file, save_file
from torch import nn
from train_harness import expect_text, export, forms, run

DISKS = "abc"
FIRST, SECOND, THIRD = (f"{socket.gethostname()} (rank {i})" for i in range(3))
SHAPE = 3, 4, 4


def build(h, plan="--ranks 3"):
    layers = nn.Linear(48, 6), nn.Linear(6, 6), nn.Linear(6, 3)
    export(
        nn.Sequential(nn.Flatten(), *layers), {"x": torch.ones(6, *SHAPE)}, 6
    )
    h.compile(plan)


def start(flags="", status=1):
    words = ["mpirun", "--oversubscribe"]
    for disk in DISKS:
        words += [
            "-np",
            1,
            "-wdir",
            Path(disk).resolve(),
            Path("train").resolve(),
        ]
        words += [*f"--data data --steps 1 {flags}".split(), ":"]
    return run(*words[:-1], status=status)


def store(folder, count=12, suffix=""):
    os.makedirs(folder, exist_ok=True)
    x = np.random.default_rng(0).normal(size=(count, *SHAPE)).astype("f4")
    np.save(f"{folder}/x{suffix}.npy", x)
    np.save(f"{folder}/labels{suffix}.npy", np.arange(count) % 3)


def copy_first_disk():
    for disk in DISKS[1:]:
        shutil.rmtree(disk, ignore_errors=True)
        shutil.copytree("a", disk)


def change(file, rows):
    array = np.load(file, mmap_mode="r+")
    array[rows] = array[rows] == 0


@forms("cpu", full="cuda cpu-plans")
def test_arrays(h):
    store("a/data")
    store("a/held")
    for plan in h.plans(
        "--grid 3:model",
        "--ranks 3 --sync diloco",
        "--ranks 3 --sync gossip",
        "--ranks 3 --pipeline 3",
    ):
        build(h, plan)
        copy_first_disk()
        change("b/held/x.npy", 3)
        start(status=0)
        said = start("--eval --eval-data held")
        expect_text(said, "'held/x.npy'", SECOND)
        change("c/data/labels.npy", 7)
        said = start("--check-data off --checkpoint saved")
        expect_text(
            said,
            f"{FIRST} has 'data/labels.npy', {THIRD} has other contents in it",
        )
        assert "x.npy" not in said and said.count("error") == 1, said
        assert not list(Path("a").glob("saved/step*"))
        store("b/data", count=18)
        expect_text(
            start(),
            f"{FIRST} has 'data/x.npy' with [12, 3, 4, 4] of f32",
            f"{SECOND} has 'data/x.npy' with [18, 3, 4, 4] of f32",
            f"{SECOND} has 'data/labels.npy' with [18]",
        )


@forms("cpu")
def test_shards(h):
    build(h)
    for shard in range(40):
        store("a/data", suffix=f"-{shard}")
    copy_first_disk()
    change("b/data/x-17.npy", 5)
    change("c/data/x-31.npy", 0)
    expect_text(start(), f"x-17.npy', {SECOND}", f"x-31.npy', {THIRD}")
    for name in "x", "labels":
        os.remove(f"c/data/{name}-3.npy")
    expect_text(start(), f"x-3.npy', {THIRD} has 'data/x-4.npy' in its place")


@forms("cpu")
def test_a_file_for_each_sample(h):
    build(h)
    for name in "cat", "dog":
        os.makedirs(f"a/data/{name}")
        for i in range(6):
            Image.new("RGB", (4, 4), i).save(f"a/data/{name}/{i}.png")
    copy_first_disk()
    start(status=0)
    shutil.copy("b/data/dog/0.png", "b/data/dog/4.png")
    expect_text(start(), f"'data/dog/4.png', {SECOND} has other contents")
    os.rename("b/data/dog/0.png", "b/data/cat/6.png")
    expect_text(start(), f"{SECOND} has 'data/cat/6.png' in its place")
    copy_first_disk()
    # This makes the dogs class 2.
    os.mkdir("c/data/cow")
    expect_text(start(), f"{THIRD} has 'data/cow'")

    shutil.rmtree("a")
    for name, sample in ("x", np.ones(SHAPE, "f4")), ("labels", np.int64(1)):
        os.makedirs(f"a/data/{name}")
        for letter in "pqrstuvw":
            np.save(f"a/data/{name}/{letter}.npy", sample)
    copy_first_disk()
    np.save("c/data/labels/u.npy", np.int64(2))
    expect_text(start("--validation-split 0.25"), "'data/labels/u.npy'", THIRD)


@forms("cpu")
def test_large_arrays_are_sampled(h):
    """The files are sparse, and a terabyte of them could not be read in time."""

    def store_zeros(count):
        for disk in DISKS:
            os.makedirs(f"{disk}/data", exist_ok=True)
            for name, shape in ("x", SHAPE), ("labels", (3,)):
                file = f"{disk}/data/{name}.npy"
                np.lib.format.open_memmap(file, "w+", "f4", (count, *shape))

    build(h, "--ranks 3 --loss mse")
    store_zeros(10**12 // 192)
    change("b/data/x.npy", -1)
    expect_text(start(), f"'data/x.npy', {SECOND} has other contents")
    store_zeros(10**6)
    change("c/data/x.npy", 500)
    expect_text(start("--check-data all"), f"'data/x.npy', {THIRD}")
    change("b/data/x.npy", slice(600_000, 601_000))
    expect_text(start(), f"'data/x.npy', {SECOND}")


@forms("cpu", full="cpu-plans")
def test_start_weights(h):
    store("a/data")
    for plan in h.plans("--ranks 3", "--ranks 3 --pipeline 3"):
        build(h, plan)
        weights = load_file("train.src/weights.safetensors")
        save_file(weights, "a/start.safetensors")
        copy_first_disk()
        start("--weights start.safetensors", status=0)
        weights["3.weight"][1, 2] += 1
        save_file(weights, "c/start.safetensors")
        said = start("--weights start.safetensors")
        expect_text(said, "'3.weight'", f"'start.safetensors', {THIRD}")
