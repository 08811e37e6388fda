# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""The job of the guide on volumes trains as MONAI's own loop does."""

import copy
import importlib
import re
import sys
from pathlib import Path

import nibabel
import numpy as np
import partita_torch
import pytest
import torch
from torch.utils.data import DataLoader

GUIDE = Path(__file__).parents[2] / "docs/guide/large-images-and-volumes.md"


def write_scans(folder, count, seed):
    """Noisy volumes of different sizes, with an organ and a brighter lesion."""
    random = np.random.default_rng(seed)
    for kind in "images", "labels":
        Path(folder, kind).mkdir(parents=True)
    for i in range(count):
        places = np.indices(random.integers(20, 28, 3)).T
        centre = np.array(places.shape[2::-1]) / 2 + random.normal(size=3)
        labels = (np.linalg.norm(places - centre, axis=-1) < 7).astype("u1")
        labels[
            np.linalg.norm(places - centre - random.uniform(-2, 2, 3), axis=-1)
            < 3.5
        ] = 2
        image = 100 * (labels + random.normal(0, 0.4, labels.shape))
        for kind, volume in ("images", image.astype("i2")), ("labels", labels):
            nibabel.save(
                nibabel.Nifti1Image(volume, np.eye(4)),
                f"{folder}/{kind}/{i}.nii.gz",
            )


def run_guide(train, **options):
    """Runs the guide's code on small patches. Returns its variables, and the network
    as it was at the start."""
    write_scans("train", 8, seed=0)
    write_scans("val", 3, seed=1)
    data, training, prediction = re.findall(
        r"```python\n(.*?)```", GUIDE.read_text(), re.S
    )
    Path("scans.py").write_text(data.replace("96", "16"))
    sys.path.insert(0, str(Path.cwd()))
    sys.modules.pop("scans", None)
    importlib.invalidate_caches()
    start = []

    def small(net, *others, **given):
        start.append(copy.deepcopy(net))
        own = dict(no_shuffle=True, threads=1, workers=1, cache_dir="cache")
        return train(net, *others, **given | own | options)

    variables = {"small": small}
    exec(
        training.replace("partita_torch.train", "small") + prediction, variables
    )
    return variables, start[0]


def train_in_monai(variables, net, epochs):
    """Returns the losses, and the Dice of each class on the validation data."""
    from monai.metrics import DiceMetric

    samples = partita_torch.SeededDataset(variables["scans"].training())
    optimizer = torch.optim.AdamW(net.parameters(), 0.003, weight_decay=0)
    schedule = torch.optim.lr_scheduler.PolynomialLR(optimizer, 4 * epochs, 0.9)
    losses = []
    for epoch in range(epochs):
        samples.set_epoch(epoch)
        for (batch,) in DataLoader(samples, 2):
            optimizer.zero_grad()
            loss = variables["loss"](net(batch["image"]), batch["label"])
            loss.backward()
            optimizer.step()
            schedule.step()
            losses.append(loss.item())
    # As one volume, the scans give the score of the whole data set.
    (batch,) = DataLoader(variables["scans"].validation(), 3)
    predicted = net.eval()(batch["image"]).argmax(1, keepdim=True)
    whole = (
        torch.cat(x.unbind(), 1)[None] for x in (predicted, batch["label"])
    )
    return losses, DiceMetric(num_classes=3)(*whole)[0].tolist()


def losses_of(result):
    return [row["loss"] for row in result["history"] if "loss" in row]


@pytest.mark.full
def test_twenty_steps_have_monais_losses():
    variables, start = run_guide(partita_torch.train, epochs=5)
    losses, dice = train_in_monai(variables, start, epochs=5)
    assert losses_of(variables["result"]) == pytest.approx(losses, rel=1e-3)
    assert variables["result"]["eval_dice_by_class"] == pytest.approx(
        dice, abs=0.01
    )


@pytest.mark.full
def test_a_longer_run_has_monais_dice():
    variables, start = run_guide(partita_torch.train, grid="2:domain")
    _, dice = train_in_monai(variables, start, epochs=100)
    print("Dice", variables["result"]["eval_dice_by_class"], "in MONAI", dice)
    assert variables["result"]["eval_dice_by_class"] == pytest.approx(
        dice, abs=0.01
    )
    assert min(dice) > 0.8
    assert (
        variables["mask"] == variables["scan"]["label"][0]
    ).float().mean() > 0.95


@pytest.mark.full
@pytest.mark.requires("fashion-mnist")
def test_diffusion_on_fashion_mnist():
    import gzip

    import diffusers

    images = gzip.open(
        "/usr/share/datasets/fashion-mnist/train-images-idx3-ubyte.gz"
    ).read()
    images = torch.frombuffer(bytearray(images[16:]), dtype=torch.uint8).view(
        -1, 1, 28, 28
    )
    scheduler = diffusers.DDPMScheduler()

    class Noisy:
        def __init__(self, images):
            self.images = images.clone()

        def __len__(self):
            return len(self.images)

        def __getitem__(self, i):
            noise, time = torch.randn(1, 28, 28), torch.randint(1000, ())
            return (
                scheduler.add_noise(self.images[i] / 127.5 - 1, noise, time),
                time,
                noise,
            )

    net = diffusers.UNet2DModel(
        28,
        1,
        1,
        layers_per_block=1,
        block_out_channels=(16, 32),
        norm_num_groups=8,
        down_block_types=("DownBlock2D", "AttnDownBlock2D"),
        up_block_types=("AttnUpBlock2D", "UpBlock2D"),
    )
    held_out = Noisy(images[-64:])
    result = partita_torch.train(
        net,
        Noisy(images[:1600]),
        "mse",
        held_out,
        batch=8,
        optimizer="adamw",
        lr=0.002,
        ema=0.95,
        cache_dir="cache",
    )
    ((x, time, noise),) = DataLoader(partita_torch.SeededDataset(held_out), 64)
    loss = torch.nn.functional.mse_loss(
        net.eval()(x, time).sample, noise
    ).item()
    print("loss", losses_of(result)[0], "at the start, held out", loss)
    assert result["eval_loss"] == pytest.approx(loss, rel=1e-4)
    assert loss < 0.15 * losses_of(result)[0]
