# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Where train() could differ from a script's loop, it follows the loop or stops."""

import copy
import importlib
import io
import os
import pickle
import sys
from pathlib import Path

import numpy as np
import pytest
import torch
import transformers
from harness import export as export_checkpoint
from harness import save_model, tiny_config
from partita_torch import InputError, export
from partita_torch.devices.host import Placement
from partita_torch.exporting.pipeline.modes import enter_training
from partita_torch.training import call, wrappers
from partita_torch.training.datasets import write_pickle
from steps import (
    Layers,
    expect_state,
    loop,
    losses_of,
    normed,
    pairs,
    squared_error,
    train,
)
from torch import nn, optim
from torch.nn import functional as F
from torch.optim import lr_scheduler
from torch.utils.data import DataLoader, IterableDataset, get_worker_info
from transformers.models.llama.modeling_llama import LlamaMLP

OF_LOADER = dict(batch=None, no_shuffle=None, rehearse=False)


class Accepted(Exception):
    """The call has passed all its checks, with the export in `args`."""


@pytest.fixture
def unlaunched(monkeypatch):
    """Ends each call where it would compile its program."""

    def accept(_call, export, *_):
        raise Accepted(export)

    monkeypatch.setattr(call.Call, "_offering", accept)


def accepted(*arguments, **options):
    with pytest.raises(Accepted) as caught:
        train(*arguments, **dict(rehearse=False) | options)
    return caught.value.args[0]


def test_a_layer_that_was_put_into_eval_mode_is_not_woken():
    module = Layers(a=normed().eval())
    with pytest.raises(InputError, match=r"'a\.1' is in eval.*keep_modes"):
        train(module, pairs(), "mse")
    with pytest.raises(InputError, match="keep_modes"):
        export(module, torch.ones(2, 4), "model.onnx")
    assert not module.a.training and not os.listdir()


def test_the_frozen_backbone_of_a_linear_probe_is_not_woken():
    module = Layers(a=normed().requires_grad_(False), b=nn.Linear(4, 4)).eval()
    with pytest.raises(InputError, match=r"'a\.1' is in eval.*keep_modes"):
        train(module, pairs(), "mse")


def test_modes_that_show_no_choice_are_accepted():
    config = tiny_config(attention_dropout=0.1)
    loaded = transformers.AutoModel.from_config(config).eval()
    plain = nn.Sequential(nn.Linear(4, 4), nn.Dropout(0.0)).eval()
    for module in Layers(a=normed()).eval(), Layers(a=plain), Layers(a=loaded):
        enter_training(module)
        assert all(each.training for each in module.modules())
    with pytest.raises(InputError, match="self_attn' is in eval mode"):
        enter_training(Layers(a=loaded.requires_grad_(False).eval()))


def warmed_cosine(optimizer, span):
    parts = [
        lr_scheduler.LinearLR(optimizer, 0.1, total_iters=2),
        lr_scheduler.CosineAnnealingLR(optimizer, span - 2),
    ]
    return lr_scheduler.SequentialLR(optimizer, parts, [2])


def chained_cosine(optimizer, span):
    cosine = lr_scheduler.CosineAnnealingLR(optimizer, span)
    return lr_scheduler.ChainedScheduler([cosine])


def scheduled(make):
    """The run has 4 epochs of 3 steps."""
    module = Layers()
    optimizer = optim.SGD(module.parameters(), 0.1)
    objects = dict(optimizer=optimizer, scheduler=make(optimizer))
    return (module, pairs(), "mse"), objects | dict(epochs=4, lr=None)


@pytest.mark.parametrize(
    "make",
    [
        lambda x: chained_cosine(x, 4),
        lambda x: warmed_cosine(x, 200),
        lambda x: lr_scheduler.StepLR(x, 5),
        lambda x: lr_scheduler.MultiStepLR(x, [6, 9]),
        lambda x: lr_scheduler.PolynomialLR(x, 100),
        lambda x: lr_scheduler.ExponentialLR(x, 0.3),
        lambda x: lr_scheduler.LambdaLR(x, lambda epoch: 0.95**epoch),
        lambda x: lr_scheduler.LambdaLR(x, lambda e: max(0, 1 - e / 4)),
        lambda x: lr_scheduler.MultiplicativeLR(x, lambda _: 0.3),
    ],
)
def test_a_scheduler_whose_numbers_may_be_epochs_needs_its_interval(
    unlaunched, make
):
    job, objects = scheduled(make)
    with pytest.raises(InputError, match='scheduler_interval="epoch"'):
        train(*job, **objects)


@pytest.mark.parametrize(
    ("make", "interval"),
    [
        (lambda x: chained_cosine(x, 4), "step"),
        (lambda x: chained_cosine(x, 12), None),
        (lambda x: warmed_cosine(x, 12), None),
        (lambda x: warmed_cosine(x, 5000), None),
        (lambda x: lr_scheduler.StepLR(x, 30), None),
        (lambda x: lr_scheduler.OneCycleLR(x, 0.1, 20), None),
        (lambda x: lr_scheduler.LambdaLR(x, [*range(13)].__getitem__), None),
        (lambda x: transformers.get_scheduler("linear", x, 2, 100), None),
    ],
)
def test_a_scheduler_of_steps_is_accepted(unlaunched, make, interval):
    job, objects = scheduled(make)
    accepted(*job, scheduler_interval=interval, **objects)


def test_float64_needs_a_precision():
    module, x = Layers().double(), torch.ones(2, 4).double()
    with pytest.raises(InputError, match=r'float64.*precision="fp32"'):
        train(module, pairs(), "mse")
    with pytest.raises(InputError, match=r'float64.*precision="fp32"'):
        export(module, x, "model.onnx")
    export(module, x, "model.onnx", precision="fp32")
    assert Path("model.onnx").exists()


@pytest.mark.full
@pytest.mark.parametrize("how", [dict(loss="mse"), dict(step=squared_error)])
def test_float64_trains_in_the_precision_that_is_given(how):
    module, data = Layers().double(), np.random.randn(8, 2, 4)
    theirs, data = copy.deepcopy(module), list(map(tuple, data))
    train(module, data, precision="fp32", **how)
    loop(theirs, data, squared_error)
    expect_state(module, theirs)


def test_eval_mode_is_needed_only_for_evaluations(unlaunched, capsys):
    def forward(m, x):
        return m.a(x) if m.training else torch.linalg.qr(m.a(x)).Q

    module, data = Layers(forward), pairs()
    accepted(module, data, "mse")
    assert "as training does" not in capsys.readouterr().out
    with pytest.raises(InputError, match=r"(?s)as training does.*strict=False"):
        train(module, data, "mse", data, rehearse=False)
    with pytest.raises(InputError, match=r"(?s)as training does.*strict=False"):
        export(module, torch.ones(4, 4), "model.onnx")


def contrast(module, batch):
    return (module(batch[0]) @ batch[1].T).logsumexp(1).mean()


def test_an_evaluation_needs_all_its_batch_sizes(unlaunched):
    data = pairs()
    sizes = [[0, 1, 2, 3], [4, 5, 6], [7, 8]]
    loaders = DataLoader(data, 4), None, DataLoader(data, batch_sampler=sizes)
    with pytest.raises(InputError, match=r"changes eval_loss.*max_shapes="):
        train(Layers(), *loaders, step=contrast, max_shapes=2, **OF_LOADER)
    accepted(Layers(), *loaders, step=contrast, **OF_LOADER)


@pytest.fixture
def accumulating(monkeypatch):
    """Is as if Accelerate averaged the losses of two batches."""
    monkeypatch.setattr(wrappers, "accumulation_of", lambda _: 2)


def test_summed_losses_are_averaged_as_in_the_loop(accumulating):
    def step(module, batch):
        return (module(batch[0]) - batch[1]).square().sum() / 16

    module, data = Layers(), pairs(16)
    theirs, loader = copy.deepcopy(module), DataLoader(data, 4)
    result = train(module, loader, step=step, **OF_LOADER)
    expected = loop(theirs, data, lambda *x: step(*x) / 2, batch=8)
    assert losses_of(result) == pytest.approx(expected, rel=1e-4)
    expect_state(module, theirs)


def test_batches_are_joined_only_for_a_sum_or_a_mean(accumulating, unlaunched):
    def masked(module, batch):
        counted = batch[1] > 0
        return ((module(batch[0]) - 1).square() * counted).sum() / counted.sum()

    loader = DataLoader(pairs(16), 4)
    assert (
        accepted(Layers(), loader, step=masked, **OF_LOADER).recipe.parts == 1
    )
    with pytest.raises(InputError, match="neither a mean nor a sum"):
        train(Layers(), loader, step=contrast, **OF_LOADER)
    with pytest.raises(InputError, match=r"micro_batch=4 .* batch=8"):
        train(Layers(a=normed()), loader, "mse", **OF_LOADER)


def overlap(y, target, *dims):
    p, mask = y.sigmoid(), target > 0
    return 1 - 2 * (p * mask).sum(*dims) / (p + mask).sum(*dims)


@pytest.mark.parametrize(
    "loss",
    [
        overlap,
        lambda y, t: F.mse_loss(y, t) + 0.1 * overlap(y, t, 0).mean(),
        lambda y, t: F.mse_loss(y, t).sqrt(),
        lambda y, t: (y - y.mean(0) - t).square().mean(),
        lambda y, t: (y - t).abs().max(),
    ],
)
def test_a_function_of_sums_is_not_joined(accumulating, unlaunched, loss):
    loader = DataLoader(pairs(16), 4)
    with pytest.raises(InputError, match=r"neither a mean nor a sum.*batch="):
        train(Layers(), loader, loss, **OF_LOADER)


def test_means_with_several_counts_are_joined(accumulating, unlaunched):
    def step(m, batch):
        y, target = m(batch[0]), batch[1]
        counted = target > 0
        masked = ((y - 1).square() * counted).sum() / counted.sum()
        hits = (y * target > 0).sum().clamp(min=1)
        loss = (-m.weight).exp() * masked + y.abs().sum() / hits
        return loss + overlap(y, target, 1).mean() + m.b.weight.norm()

    module = Layers(a=normed(), weight=nn.Parameter(torch.tensor(0.5)))
    options = OF_LOADER | dict(step=step, batch_norm="global")
    assert (
        accepted(module, DataLoader(pairs(16), 4), **options).recipe.parts == 1
    )


@pytest.mark.full
def test_gossip_leaves_no_batch_out_unasked():
    module, data = Layers(), pairs(12)
    expected = [
        (module(x) - y).square().mean().item() for x, y in DataLoader(data, 8)
    ]
    options = OF_LOADER | dict(batch=8, ranks=2, sync="gossip", lr=0, epochs=1)
    result = train(module, DataLoader(data, 4), "mse", **options)
    losses = [each["loss"] for each in result["history"] if "loss" in each]
    assert losses == pytest.approx(expected, rel=1e-4)


def test_products_outside_of_autocast_stay_in_fp32(unlaunched, monkeypatch):
    def marked(function):
        module = Layers(function, c=nn.Linear(4, 4))
        model = accepted(module, pairs(), "mse").model
        nodes = (
            x for x in model.graph if "partita.autocast" in x.metadata_props
        )
        return [each.inputs[1].name for each in nodes]

    def forward(m, x):
        x = m.a(x)
        with torch.autocast("cpu", torch.bfloat16):
            x = m.b(x)
        return m.c(x.float())

    assert not marked(forward)
    # That is so for a module on a GPU.
    monkeypatch.setattr(Placement, "follows_regions", lambda *_: True)
    assert marked(forward) == ["a.weight", "c.weight"]
    assert not marked(lambda m, x: m.a(x))


@pytest.mark.full
def test_validation_step_gives_the_evaluation():
    import pytorch_lightning as lightning

    class Regression(lightning.LightningModule):
        def __init__(self):
            super().__init__()
            self.layers = Layers()

        def training_step(self, batch, _):
            return squared_error(self.layers, batch)

        def validation_step(self, batch, _):
            outputs = self.layers(batch[0])
            self.log("val_loss", F.l1_loss(outputs, batch[1]))
            self.log_dict({"val/positive": (outputs > 0).float().mean()})

    module, data = Regression(), pairs(10)
    theirs, loader = copy.deepcopy(module.layers), DataLoader(data, 4)
    result = train(module, DataLoader(data[:8], 4), None, loader, **OF_LOADER)
    loop(theirs, data[:8], squared_error)
    expect_state(module.layers, theirs)
    x, y = next(iter(DataLoader(data, 10)))
    expected = F.l1_loss(theirs(x), y), (theirs(x) > 0).float().mean()
    found = result["eval_loss"], result["eval_positive"]
    assert found == pytest.approx([each.item() for each in expected], rel=1e-4)

    hooked = type("Hooked", (Regression,), {"on_train_epoch_end": print})()
    with pytest.raises(InputError, match=r"on_train_epoch_end.*strict=False"):
        train(hooked, loader, **OF_LOADER)


@pytest.mark.parametrize(
    "is_stream", [False, pytest.param(True, marks=pytest.mark.full)]
)
def test_workers_call_their_init_function(is_stream):
    class Scaled:
        def __init__(self):
            self.rows, self.scale = pairs(8), 1

        def __len__(self):
            return 8

        def __getitem__(self, index):
            return tuple(self.scale * each for each in self.rows[index])

    class Stream(Scaled, IterableDataset):
        def __iter__(self):
            return map(self.__getitem__, range(8))

    def set_up(_):
        get_worker_info().dataset.scale *= 3

    def score(predictions):
        return {"total": float(predictions.label_ids.sum())}

    module, data = Layers(), Stream() if is_stream else Scaled()
    loader = DataLoader(data, 4, num_workers=1, worker_init_fn=set_up)
    theirs, scaled = (
        copy.deepcopy(module),
        [(3 * x, 3 * y) for x, y in data.rows],
    )
    options = OF_LOADER | dict(compute_metrics=score)
    result = train(module, loader, "mse", loader, **options)
    expected = loop(theirs, scaled, squared_error)
    assert losses_of(result) == pytest.approx(expected, rel=1e-4)
    total = sum(y.sum() for _, y in scaled)
    assert result["eval_total"] == pytest.approx(total, abs=1e-4)
    assert data.scale == 1


def test_assignments_in_other_files_reach_the_workers(monkeypatch):
    Path("late_settings.py").write_text("shift = 0\n")
    Path("late_rows.py").write_text(
        "import threading, late_settings\n"
        "lock, is_open = None, False\n"
        "class Rows:\n"
        "    scale = 1\n"
        "    def __getitem__(self, i):\n"
        "        global lock, is_open\n"
        "        if not is_open:\n"
        "            lock, is_open = threading.Lock(), True\n"
        "        with lock:\n"
        "            return i * self.scale + late_settings.shift\n"
    )
    monkeypatch.syspath_prepend(os.getcwd())
    rows, file = importlib.import_module("late_rows"), io.BytesIO()
    rows.Rows.scale, rows.late_settings.shift = 2, 5
    assert rows.Rows()[3] == 11
    write_pickle({"data": rows.Rows()}, file)
    for name in "late_rows", "late_settings":
        del sys.modules[name]
    assert pickle.loads(file.getvalue())["data"][3] == 11


@pytest.mark.full
def test_the_export_command_names_its_own_way_out(monkeypatch):
    def noisy(self, x):
        return x * np.random.rand()

    save_model()
    monkeypatch.setattr(LlamaMLP, "forward", noisy)
    said = export_checkpoint(status=1)
    assert "random numbers" in said and "Pass --no-strict" in said
    assert "note: the random numbers" in export_checkpoint("--no-strict")
