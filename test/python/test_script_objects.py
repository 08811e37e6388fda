# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""A script's optimizers, schedulers and callbacks against its own loop."""

import copy
import io
from pathlib import Path

import partita_torch
import pytest
import timm.scheduler
import torch
from partita_torch import InputError
from steps import (
    Layers,
    Sum,
    expect_state,
    losses_of,
    pairs,
    squared_error,
    train,
)
from torch import optim
from torch.nn import functional as F
from torch.optim import lr_scheduler
from torch.utils.data import DataLoader, default_collate


def call(module, data, **options):
    return train(
        module, data, F.mse_loss, **dict(lr=None, rehearse=False) | options
    )


def twice(make):
    both = []
    for _ in range(2):
        torch.manual_seed(1)
        both.append(make())
    return both


def epoch(module, data, each_step):
    losses = []
    for batch in DataLoader(data, 4):
        module.zero_grad()
        losses.append(squared_error(module, batch))
        losses[-1].backward()
        each_step()
    return [each.item() for each in losses]


def expect_optimizer(found, expected):
    found, expected = found.state_dict(), expected.state_dict()
    assert found["param_groups"] == expected["param_groups"]
    torch.testing.assert_close(
        found["state"], expected["state"], atol=1e-6, rtol=1e-3
    )


@pytest.mark.full
def test_all_classes_and_schedulers_over_two_calls(capsys):
    def make():
        m = Sum(Layers() for _ in range(4))
        m[3].b.requires_grad_(False)
        a, b, c, d, e, f, _left_out, late = (
            [*x.parameters()] for each in m for x in (each.a, each.b)
        )
        own = [
            optim.AdamW(
                [
                    dict(params=a[:1], eps=1e-4),
                    dict(params=a[1:] + late, weight_decay=0),
                ]
            ),
            optim.SGD(b, 0.1, 0.8, weight_decay=0.1, nesterov=True),
            optim.RMSprop(c, torch.tensor(0.01), momentum=0.5, centered=True),
            optim.Adagrad(d, 0.1, 0.2, initial_accumulator_value=0.01),
            optim.Adadelta(e, 5),
            optim.Adafactor(f, 0.4, weight_decay=0.1),
        ]

        def decay(done):
            own[4].param_groups[0]["weight_decay"] = 0.01 * done

        warm = (
            lr_scheduler.LinearLR(own[2], total_iters=2),
            lr_scheduler.ExponentialLR(own[2], 0.8),
        )
        return (
            m,
            own,
            [
                lr_scheduler.OneCycleLR(own[0], [0.1, 0.05], 12),
                lr_scheduler.CyclicLR(own[1], 0.05, 0.2, 2),
                lr_scheduler.SequentialLR(own[2], warm, [2]),
                lr_scheduler.StepLR(own[5], 1, 0.8),
                timm.scheduler.CosineLRScheduler(own[3], 3),
                decay,
            ],
        )

    (ours, objects, schedulers), (theirs, own, steppers) = twice(make)
    data, expected, found = pairs(), [], []
    for is_first in True, False:
        counts = iter(range(1, 7))
        steppers[5](0)

        def each_step(counts=counts):
            for each in own + steppers[:3]:
                each.step()
            # A function is called only for a step that follows.
            if (count := next(counts)) < 6:
                steppers[5](count)

        for done in 1, 2:
            expected += epoch(theirs, data, each_step)
            steppers[3].step()
            steppers[4].step(done)
        intervals = ["step"] * 3 + ["epoch", "epoch", "step"]
        result = call(
            ours,
            data,
            optimizer=objects,
            scheduler=schedulers,
            scheduler_interval=intervals,
            epochs=2,
            ranks=2,
            zero=1,
            rehearse=not is_first,
        )
        found += losses_of(result)
        # Its moments are then younger than those of its group.
        for each in ours, theirs:
            each[3].b.requires_grad_()
    assert "rehearsed 6 updates of 8 group(s)" in capsys.readouterr().out
    assert found == pytest.approx(expected, rel=1e-4)
    expect_state(ours, theirs)
    for pair in zip(objects, own, strict=True):
        expect_optimizer(*pair)
    assert schedulers[0].last_epoch == 12


class Failure(Exception):
    pass


def test_callbacks_lose_nothing_and_schedules_share_a_program(capsys):
    data, held_out = pairs(), pairs(6)

    def error_of(evaluated):
        return {
            "eval_worst_error": abs(
                evaluated.predictions - evaluated.label_ids
            ).max()
        }

    def make(kind):
        torch.manual_seed(1)
        module = Layers()
        optimizer = optim.Adam(module.parameters(), 0.05)
        return dict(
            module=module, optimizer=optimizer, scheduler=kind(optimizer)
        )

    def plateau(optimizer):
        return lr_scheduler.ReduceLROnPlateau(
            optimizer, "min", 0.5, 1, 0.2, cooldown=1, min_lr=0.02
        )

    for kind in plateau, lambda x: lr_scheduler.OneCycleLR(x, 0.1, 21):
        module, optimizer, scheduler = make(kind).values()
        stepped = [optimizer] if kind is plateau else [optimizer, scheduler]
        expected, seen, scored = [], [], []
        for _ in range(7):
            epoch(module, data, lambda both=stepped: [x.step() for x in both])
            x, y = default_collate(held_out)
            expected.append(
                [
                    (module(x) - y).abs().max().item(),
                    module.a.weight.sum().item(),
                ]
            )
            if kind is plateau:
                scheduler.step(expected[-1][0])

        def compute_metrics(evaluated, scored=scored):
            scored.append(len(evaluated.predictions))
            if len(scored) == 3:
                raise Failure
            return error_of(evaluated)

        def on_epoch_end(module, metrics, seen=seen):
            seen.append(
                [metrics["eval_worst_error"], module.a.weight.sum().item()]
            )
            if len(seen) == 5:
                raise Failure

        options = dict(
            data=data,
            eval_data=held_out,
            compute_metrics=compute_metrics,
            on_epoch_end=on_epoch_end,
            epochs=7,
            ranks=2,
            snapshots="auto" if kind is plateau else "off",
            plateau_metric="worst_error",
        )
        # The script is started anew once, and then goes on with its objects.
        for _ in range(2):
            ours = make(kind)
            with pytest.raises(Failure):
                call(**ours, **options)
        result = call(**ours, **options)
        assert len(losses_of(result)) == 21 and scored == [6] * 8
        torch.testing.assert_close(
            seen, expected[:5] + expected[4:], atol=1e-4, rtol=0
        )
        expect_optimizer(ours["optimizer"], optimizer)
    assert capsys.readouterr().out.count("compiling") == 1
    assert len(list(Path().glob("*.run"))) == 2

    scores = iter([0.1, 0.7, 0.3, 0.2])
    options |= dict(
        compute_metrics=lambda _: {"accuracy": next(scores)},
        plateau_metric=None,
    )
    ours, seen = make(lambda _: None), []
    options["on_epoch_end"] = lambda module, _: seen.append(
        copy.deepcopy(module)
    )
    result = call(**ours, **options, best_metric="accuracy", early_stopping=2)
    assert result["step"] == 12 and result["eval_accuracy"] == 0.2
    expect_state(ours["module"], seen[1])


def test_refusals():
    class Clipping(optim.SGD):
        def step(self):
            return super().step()

    module = Layers()
    own = list(module.parameters())
    adam, hooked = optim.Adam(own), optim.SGD(own)
    hooked.register_step_post_hook(print)
    for options, message in (
        (dict(optimizer=optim.LBFGS(own)), "LBFGS"),
        (dict(optimizer=optim.NAdam(own)), "NAdam is not supported"),
        (dict(optimizer=Clipping(own)), "Clipping is not supported"),
        (dict(optimizer=optim.AdamW(own, amsgrad=True)), "amsgrad=True"),
        (dict(optimizer=optim.SGD(own, 0.1, 0.9, 0.5)), "dampening=0.5"),
        (dict(optimizer=hooked), "step hooks"),
        (dict(optimizer=[adam, optim.SGD(own[:1])]), "take turns"),
        (dict(optimizer=adam, lr=0.1), "lr= and the optimizer"),
        (dict(optimizer=adam, scheduler="cosine"), "lr_schedule="),
        (
            dict(optimizer=adam, scheduler=lr_scheduler.StepLR(hooked, 1)),
            "its own optimizer",
        ),
        (
            dict(scheduler=lr_scheduler.ReduceLROnPlateau(adam)),
            "give eval_data",
        ),
        (dict(optimizer=optim.SGD(Layers().parameters())), "not of a copy"),
        (dict(optimizer=adam, scheduler=lambda t: 1 - t), "is -1.0 in step 3"),
        (
            dict(
                optimizer=adam,
                scheduler=lambda t: adam.param_groups[0].update(eps=t + 1),
            ),
            "changes eps",
        ),
        (dict(compute_metrics=len), "needs eval_data"),
    ):
        with pytest.raises(InputError, match=message):
            call(module, pairs(), **options)
    assert adam.param_groups[0]["lr"] == 1e-3 and not list(Path().glob("*.run"))
    with pytest.raises(TypeError, match=r"function\(module, metrics\)"):
        call(module, pairs(), on_epoch_end=lambda module: None)


@pytest.mark.full
def test_lightning():
    import pytorch_lightning as lightning

    def by_progress(module, index):
        return 1 + index % 2 + module.global_step / 9 - module.current_epoch / 4

    class Regression(lightning.LightningModule):
        def __init__(self, weigh=by_progress):
            super().__init__()
            self.layers, self.weigh = Layers(), weigh

        def training_step(self, batch, index):
            loss = squared_error(self.layers, batch) * self.weigh(self, index)
            self.log("train_loss", loss)
            return loss

        def configure_optimizers(self):
            optimizer = optim.AdamW(self.parameters(), 0.05)
            cosine = lr_scheduler.CosineAnnealingLR(
                optimizer, self.trainer.estimated_stepping_batches
            )
            by_epoch = lr_scheduler.ExponentialLR(optimizer, 0.5)
            return [optimizer], [
                {"scheduler": cosine, "interval": "step"},
                by_epoch,
            ]

    (ours, theirs), loader = twice(Regression), DataLoader(pairs(), 4)
    lightning.Trainer(
        max_epochs=3, logger=False, enable_checkpointing=False
    ).fit(theirs, loader)
    partita_torch.train(
        ours, loader, epochs=3, cache_dir="cache", rehearse=False
    )
    expect_state(ours, theirs)
    assert ours._trainer is None and "log" not in vars(ours)

    hooked = type("Hooked", (Regression,), {"on_train_batch_end": print})()
    manual = Regression()
    manual.automatic_optimization = False
    for module, message in (
        (Regression(lambda m, _: m.trainer.num_devices), "trainer's num_devices"),
        (hooked, "on_train_batch_end"),
        (manual, "take turns"),
    ):
        with pytest.raises(InputError, match=message):
            partita_torch.train(module, loader)


@pytest.mark.full
def test_a_rare_callback_sees_the_plateaus_of_earlier_epochs():
    module, seen = Layers(), []
    optimizer = optim.SGD(module.parameters(), 0.08)
    # No evaluation after the first is better by so much.
    plateau = lr_scheduler.ReduceLROnPlateau(
        optimizer, factor=0.5, patience=0, threshold=0.99
    )

    def look(*_):
        seen.append((plateau.last_epoch, optimizer.param_groups[0]["lr"]))

    partita_torch.train(
        module,
        pairs(4),
        eval_data=pairs(4),
        loss="mse",
        batch=4,
        epochs=6,
        optimizer=optimizer,
        scheduler=plateau,
        on_step_end=look,
        callback_every=3,
        cache_dir="cache",
        rehearse=False,
    )
    look()
    assert seen == [(2, 0.04), (5, 0.005), (6, 0.0025)]


@pytest.mark.full
@pytest.mark.parametrize("name", ["resnet", "gpt", "diffusion"])
def test_usual_scripts_follow_their_loops(name):
    import script_runs as scripts
    from usual_scripts import new_script

    ours = scripts.by_call(new_script(name), ".", io.StringIO(), ranks=2)
    theirs = scripts.by_loop(new_script(name))
    assert scripts.largest_difference(ours, theirs) <= 5e-3
