# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""DataLoaders whose batches have several shapes, against a loop over them."""

import copy
import io
import json
import random
from pathlib import Path

import numpy as np
import partita_torch
import pytest
import torch
from partita_torch import InputError, SeededLoader
from partita_torch.training import shapes
from partita_torch.training.buckets import choose_buckets
from steps import Layers, expect_state, losses_of, pairs, squared_error
from torch import nn
from torch.nn import functional as F
from torch.nn.utils.rnn import pad_sequence
from torch.utils.data import DataLoader, IterableDataset, default_collate


def call(module, loader, **options):
    usual = dict(
        lr=0.1, threads=1, search="off", cache_dir="cache", rehearse=False
    )
    return partita_torch.train(module, loader, **usual | options)


def loop(module, loader, step, epochs, joined=1):
    """Returns the trained copy and its losses. A step averages its batches."""
    module, seeded, losses = copy.deepcopy(module), SeededLoader(loader), []
    optimizer = torch.optim.SGD(module.parameters(), 0.1)
    for batches in (list(seeded) for _ in range(epochs)):
        for first in range(0, len(batches), joined):
            optimizer.zero_grad()
            own = [step(module, x) for x in batches[first : first + joined]]
            losses.append(sum(own) / len(own))
            losses[-1].backward()
            optimizer.step()
    return module, [each.item() for each in losses]


def expect_loop(module, loader, own_step, epochs=2, joined=1, **options):
    theirs, expected = loop(module, loader, own_step, epochs, joined)
    result = call(module, loader, epochs=epochs, seed=0, **options)
    assert losses_of(result) == pytest.approx(expected, rel=1e-4)
    expect_state(module, theirs)
    return result


def classify(module, batch):
    return F.cross_entropy(module(batch[0]), batch[1])


def convolutions():
    return nn.Sequential(
        nn.Conv2d(2, 4, 3, padding=1, bias=False),
        nn.BatchNorm2d(4),
        nn.Tanh(),
        nn.AdaptiveAvgPool2d(1),
        nn.Flatten(),
        nn.Linear(4, 3),
    )


def images(*sizes, each=4):
    return [
        (torch.randn(2, *size).numpy(), random.randrange(3))
        for size in sizes
        for _ in range(each)
    ]


def texts(lengths):
    return [torch.randint(1, 9, (each,)) for each in lengths]


def pad(rows):
    labels = [each % 4 for each in rows]
    return pad_sequence(rows, True), pad_sequence(labels, True, -100)


def tag(module, batch):
    return F.cross_entropy(module(batch[0]).mT, batch[1])


def evaluated(module, loader, step, weigh=lambda batch: len(batch[0])):
    losses = [step(module.eval(), batch).item() for batch in loader]
    return pytest.approx(
        np.average(losses, weights=list(map(weigh, loader))), rel=1e-4
    )


def test_images_keep_their_sizes_in_training_and_evaluation(capsys):
    module, data = convolutions(), images((4, 6), (6, 8))[:-1]
    held_out = DataLoader(images((8, 8), (4, 6), each=2), 2)
    result = expect_loop(
        module, DataLoader(data, 4), classify, eval_data=held_out, ranks=2
    )
    said = capsys.readouterr().out
    assert "[4, 2, 4, 6], [3, 2, 6, 8]; for evaluation [2, 2, 8, 8]" in said
    assert result["eval_loss"] == evaluated(module, held_out, classify)
    # Only the first export has the weights.
    for file in Path(result["run_dir"]).glob("inputs/*/shape-*.data"):
        assert file.stat().st_size == 0


def test_lengths_get_buckets(capsys):
    module = Layers(a=nn.Embedding(10, 4))
    lengths = [3, 4] * 3 + [15, 16] * 3
    loader = DataLoader(texts(lengths), 2, collate_fn=pad)
    result = expect_loop(module, loader, tag, step=tag, eval_data=loader)
    said = capsys.readouterr().out
    assert "shapes    [2, 4], [2, 16]" in said and "padding is 0%" in said
    assert "steps by shape      6 of [2, 16], 6 of [2, 4]" in said
    assert result["eval_loss"] == evaluated(
        module, loader, tag, lambda batch: (batch[1] >= 0).sum().item()
    )


def test_buckets_are_few_and_cheap():
    lengths = np.random.default_rng(0).lognormal(4, 0.6, 2000).clip(8, 512)
    batches = [{"x": (int(n),), "y": (int(n) - 1,)} for n in lengths]
    top = {"x": (512,), "y": (511,)}
    buckets = choose_buckets(batches, top, most=6)
    assert len(buckets) == 6 and buckets[-1] == top
    assert all(each["y"][0] == each["x"][0] - 1 for each in buckets)
    rooms = np.array([each["x"][0] for each in buckets])
    padded = rooms[np.searchsorted(rooms, lengths.astype(int))]
    assert padded.sum() < 1.3 * lengths.sum()
    assert choose_buckets(batches[:3], top, most=6) == [top]
    assert choose_buckets([top] * 100, top, most=6) == [top]


@pytest.mark.full
def test_the_rest_of_an_accumulation_is_a_step():
    loader = DataLoader(pairs(10), 2, shuffle=True)
    result = expect_loop(
        Layers(), loader, squared_error, joined=2, loss="mse", batch=4
    )
    assert result["step"] == 6


class Budget:
    """Makes batches of at most 12 tokens, whose number differs between epochs."""

    def __init__(self, rows):
        self.rows, self.epoch = rows, 0

    def set_epoch(self, epoch):
        self.epoch = epoch

    def __len__(self):
        return len(list(Budget(self.rows).__iter__()))

    def __iter__(self):
        order, batch = list(range(len(self.rows))), []
        random.Random(self.epoch).shuffle(order)
        for index in order:
            longest = max(len(self.rows[i]) for i in [*batch, index])
            if longest * (len(batch) + 1) > 12:
                yield batch
                batch = []
            batch.append(index)
        yield batch


@pytest.mark.full
def test_a_budget_of_tokens(capsys):
    rows = texts([2, 3, 6, 4, 3, 2, 5, 3, 4, 6, 2, 3, 3, 2])
    loader = DataLoader(rows, batch_sampler=Budget(rows), collate_fn=pad)
    module = Layers(a=nn.Embedding(10, 4))
    _, expected = loop(module, loader, tag, epochs=4)
    loader.batch_sampler.set_epoch(0)
    found = losses_of(call(module, loader, step=tag, epochs=3, ranks=2, zero=1))
    assert "count as an epoch" in capsys.readouterr().out
    assert found == pytest.approx(expected[: 3 * len(loader)], rel=1e-4)


def contrast(module, batch):
    scores = module(batch[0]) @ batch[1].T
    return F.cross_entropy(scores, torch.arange(len(scores)))


def dice(module, batch):
    found, right = module(batch[0]).sigmoid(), batch[1].sigmoid()
    return 1 - (2 * (found * right).sum() + 1) / ((found + right).sum() + 1)


def two_terms(module, batch):
    found = module(batch[0])
    return F.mse_loss(found, batch[1]) + found.abs().mean()


@pytest.mark.full
@pytest.mark.parametrize(
    "step",
    [
        dice,
        contrast,
        two_terms,
    ],
)
def test_a_loss_across_samples_is_evaluated_on_the_loaders_batches(step):
    module, held_out = Layers(), DataLoader(pairs(8), 5)
    loader = DataLoader(pairs(7), 4)
    result = expect_loop(
        module, loader, step, step=step, eval_data=held_out, ranks=2
    )
    assert result["eval_loss"] == evaluated(module, held_out, step)


@pytest.mark.full
def test_a_mean_over_tokens_needs_no_entry_for_evaluation(capsys):
    module, rows = Layers(a=nn.Embedding(10, 4)), texts([2, 5, 3, 5, 4])
    held_out = DataLoader(rows, 3, collate_fn=pad)
    loader = DataLoader(rows[:4], 2, collate_fn=pad)
    result = expect_loop(module, loader, tag, step=tag, eval_data=held_out)
    assert "for evaluation" not in capsys.readouterr().out
    assert result["eval_loss"] == evaluated(
        module, held_out, tag, lambda batch: (batch[1] >= 0).sum().item()
    )


@pytest.mark.full
def test_a_loss_across_samples_at_the_end_of_a_stream():
    class Stream(IterableDataset):
        rows = pairs(11)

        def __iter__(self):
            return iter(self.rows)

    module, loader = Layers(), DataLoader(Stream(), 4)
    _, expected = loop(module, loader, contrast, epochs=2)
    result = call(module, loader, step=contrast, steps=6, ranks=2)
    assert losses_of(result) == pytest.approx(expected, rel=1e-4)


@pytest.mark.full
def test_a_step_that_sees_padding_keeps_each_length(capsys):
    def step(module, batch):
        return (module(batch[0]) - 1).square().mean()

    # Padding does not change the first loss, since the head starts at zero.
    module = Layers(a=nn.Embedding(10, 4), b=nn.Linear(4, 2, bias=False))
    nn.init.zeros_(module.b.weight)
    loader = DataLoader(texts([2, 3, 5, 2]), 2, collate_fn=pad)
    expect_loop(module, loader, step, step=step)
    assert "so each batch keeps its shape" in capsys.readouterr().out


@pytest.mark.full
@pytest.mark.parametrize(
    "side", ["right", "left"]
)
def test_padding_that_reaches_the_longest_row_keeps_each_length(side, capsys):
    def step(module, batch):
        errors = (module(batch)[:, 0] - batch / 8).square()
        return errors[batch != 0].mean()

    def collate(rows):
        return pad_sequence(rows, True, padding_side=side)

    module = Layers(
        lambda m, x: m.b(m.a(x).mT),
        a=nn.Embedding(10, 4),
        b=nn.Conv1d(4, 1, 3, padding=1),
    )
    loader = DataLoader(texts([3, 2, 6, 4, 2, 3, 4, 8]), 4, collate_fn=collate)
    with pytest.raises(InputError, match="padding a batch changes its loss"):
        call(module, loader, step=step, max_shapes=1)
    expect_loop(module, loader, step, step=step)
    assert "so each batch keeps its shape" in capsys.readouterr().out


@pytest.mark.full
def test_a_single_last_sample_keeps_its_shape_on_two_ranks(capsys):
    def step(module, batch):
        return (module(batch[0]).squeeze() - batch[1][:, 0]).square().sum() / 16

    def forward(m, x):
        token = m.token.expand(x.shape[0], -1, -1)
        return m.b(torch.cat([token, m.a(x)[:, None]], 1).tanh().mean(1))

    module = Layers(
        forward, b=nn.Linear(4, 1), token=nn.Parameter(torch.ones(1, 1, 4))
    )
    expect_loop(module, DataLoader(pairs(9), 4), step, step=step, ranks=2)
    assert "2 of [1, 4]" in capsys.readouterr().out


@pytest.mark.full
@pytest.mark.parametrize(
    "step", [contrast, squared_error]
)
def test_the_rest_of_a_dataset_is_a_step_that_the_schedule_counts(step):
    ours, data, held_out = Layers(), pairs(7), pairs(6)
    theirs = copy.deepcopy(ours)

    def objects(module):
        optimizer = torch.optim.SGD(module.parameters(), 0.1)
        return optimizer, torch.optim.lr_scheduler.StepLR(optimizer, 1, 0.5)

    optimizer, scheduler = objects(theirs)
    for _ in range(2):
        for batch in DataLoader(data, 4):
            optimizer.zero_grad()
            step(theirs, batch).backward()
            optimizer.step()
        scheduler.step()
    optimizer, scheduler = objects(ours)
    options = dict(optimizer=optimizer, scheduler=scheduler, lr=None, epochs=2)
    options |= dict(scheduler_interval="epoch", batch=4, no_shuffle=True)
    result = call(ours, data, step=step, eval_data=held_out, **options)
    expect_state(ours, theirs)
    assert result["eval_loss"] == evaluated(ours, DataLoader(held_out, 4), step)


@pytest.mark.full
def test_replicas_count_each_sample_of_a_short_batch_once():
    module, loader = Layers(), DataLoader(pairs(7), 4)
    expected = [squared_error(module, batch).item() for batch in loader]
    result = call(module, loader, loss="mse", lr=0, ranks=2, sync="gossip")
    assert losses_of(result) == pytest.approx(expected, rel=1e-4)


def test_a_short_batch_without_an_entry_is_refused():
    def step(module, batch):
        return (module(batch[0]) - batch[1]).view(4, 2, 2).square().sum()

    with pytest.raises(InputError, match="short last batch: drop_last=True"):
        call(Layers(), DataLoader(pairs(7), 4), step=step)


@pytest.mark.full
def test_a_short_batch_that_uses_other_parameters_is_refused():
    def step(module, batch):
        layer = module if len(batch[0]) == 4 else module.a
        return squared_error(layer, batch)

    with pytest.raises(RuntimeError, match="same parameters.*drop_last"):
        call(Layers(), DataLoader(pairs(7), 4), step=step)


def by_mode(module, batch):
    """Training has mixed labels and a further head, evaluation class numbers."""
    scores = module(batch[0]).log_softmax(1)
    if not module.training:
        return F.nll_loss(scores, batch[1])
    return module.extra(scores).square().mean() - (batch[1] * scores).sum(1).mean()


def by_mode_and_type(module, batch):
    """The labels have one shape, and are floats in training only."""
    scores = module(batch[0])
    if not module.training:
        return -scores.log_softmax(1).gather(1, batch[1][:, None]).mean()
    return F.binary_cross_entropy_with_logits(scores[:, 0], batch[1])


@pytest.mark.full
@pytest.mark.parametrize(
    ("step", "size", "has_loaders"),
    [
        (by_mode, 4, True),
        (by_mode, 6, False),
        (by_mode_and_type, 4, True),
        (by_mode_and_type, 4, False),
    ],
)
def test_each_mode_of_a_step_gets_its_own_batches(step, size, has_loaders):
    def label():
        mixed = torch.randn(3).softmax(0)
        return mixed if step is by_mode else mixed[0]

    module = Layers(lambda m, x: m.a(x), a=convolutions(), extra=nn.Linear(3, 1))
    data = [(x, label()) for x, _ in images((4, 4), each=8)]
    held_out = images((size, size), each=6)
    loaders = DataLoader(data, 4), DataLoader(held_out, 4)
    theirs, _ = loop(module, loaders[0], step, epochs=1)
    options = dict(step=step, ranks=2, rehearse=not has_loaders)
    if has_loaders:
        result = call(module, loaders[0], eval_data=loaders[1], **options)
    else:
        options |= dict(batch=4, no_shuffle=True)
        result = call(module, data, eval_data=held_out, **options)
    expect_state(module, theirs)
    assert result["eval_loss"] == evaluated(module, loaders[1], step)


@pytest.mark.parametrize("trains_on_weights", [True, False])
def test_eval_data_with_other_fields_is_refused_by_name(trains_on_weights):
    def step(module, batch):
        error = (module(batch[0]) - batch[1]).square()
        weighs = module.training == trains_on_weights
        return (error * batch[2] if weighs else error).mean()

    both = DataLoader(pairs(), 4), DataLoader([(x, y, x) for x, y in pairs()], 4)
    loader, held_out = both[::-1] if trains_on_weights else both
    with pytest.raises(InputError, match=r"eval_data (lacks|has) batch\[2\]"):
        call(Layers(), loader, step=step, eval_data=held_out)


@pytest.mark.full
def test_a_decoder_reads_labels_that_are_shifted_after_padding():
    def collate(rows):
        labels = pad(rows)[1]
        return F.pad(labels.clamp(min=0)[:, :-1], (1, 0)), labels

    rows = [torch.full((n,), 3) for n in (2, 3, 9, 2, 4, 4)]
    loader = DataLoader(rows, 2, collate_fn=collate)
    module = Layers(a=nn.Embedding(10, 4))
    expect_loop(module, loader, tag, step=tag, max_shapes=1)


@pytest.mark.full
def test_evaluation_has_class_numbers_where_training_mixes_them():
    def mix(samples):
        x, y = default_collate(samples)
        y = F.one_hot(y, 3).float()
        return x.lerp(x.flip(0), 0.3), y.lerp(y.flip(0), 0.3)

    module, held_out = convolutions(), DataLoader(images((4, 4), each=6), 4)
    loader = DataLoader(images((4, 4), each=8), 4, collate_fn=mix)
    result = expect_loop(module, loader, classify, eval_data=held_out)
    assert result["eval_loss"] == evaluated(module, held_out, classify)
    hits = [module(x).argmax(1) == y for x, y in held_out]
    accuracy = torch.cat(hits).float().mean().item()
    assert result["eval_accuracy"] == pytest.approx(accuracy)


@pytest.mark.full
@pytest.mark.parametrize("step", [None, classify])
def test_a_dataset_is_evaluated_at_its_own_size_and_labels(step):
    mixed = [(x, torch.randn(3).softmax(0)) for x, _ in images((4, 4))]
    module, held_out = convolutions(), images((8, 10), each=5)
    result = call(
        module, mixed, step=step, eval_data=held_out, batch=4, ranks=2
    )
    loader = DataLoader(held_out, 5)
    assert result["eval_loss"] == evaluated(module, loader, classify)


@pytest.mark.full
def test_a_shape_beyond_the_scan_is_compiled_when_it_comes(monkeypatch, capsys):
    monkeypatch.setattr(shapes, "MOST_SCANNED", 3)
    module = convolutions()
    loader = DataLoader(images((6, 6), (4, 4), (6, 6), (2, 4)), 4)
    objects = torch.optim.SGD(module.parameters(), 0.1)
    expect_loop(module, loader, classify, 1, optimizer=objects, lr=None)
    assert "one more, which lay beyond the scan" in capsys.readouterr().out


@pytest.mark.full
def test_a_run_with_one_shape_resumes_as_it_began(capsys):
    loader, start = DataLoader(pairs(11), 2), Layers()
    whole, resumed = copy.deepcopy(start), copy.deepcopy(start)
    options = dict(loss="mse", batch=4, seed=0)
    call(whole, loader, epochs=2, max_shapes=1, **options)
    call(resumed, loader, steps=2, max_shapes=1, run_dir="run", **options)
    # Released versions did not write this key.
    (notes,) = Path("run/inputs").glob("*/call.json")
    known = json.loads(notes.read_text())
    del known["has_shapes"]
    notes.write_text(json.dumps(known))
    capsys.readouterr()
    call(resumed, loader, epochs=2, run_dir="run", **options)
    assert "filled up with copies" in capsys.readouterr().out
    expect_state(resumed, whole, tolerance=0)


@pytest.mark.full
@pytest.mark.parametrize("name", ["distilbert", "wav2vec2", "aspects"])
def test_usual_scripts_follow_their_loops_through_a_kill(name):
    import script_runs as scripts
    from usual_scripts import new_script

    options, log = dict(ranks=2, rehearse=False), io.StringIO()
    scripts.kill_after(
        9, new_script(name), ".", checkpoint_every=3, **options
    )
    ours = scripts.by_call(new_script(name), ".", log, **options)
    assert "resumed" in log.getvalue()
    theirs = scripts.by_loop(new_script(name))
    assert scripts.largest_difference(ours, theirs) <= 2e-4


def test_too_many_shapes_are_refused_before_compiling():
    sizes = [(4, width) for width in range(2, 36)]
    rows = [list(range(count)) for count in range(1, 35)]
    for loader, options, message in (
        (
            DataLoader(images(*sizes, each=2), 2),
            {},
            "more than 32 shapes.*Resize",
        ),
        (DataLoader(images(*sizes[:3]), 4), dict(max_shapes=2), "more than 2 "),
        (DataLoader(images(*sizes[:3]), 4), dict(batch=8), "whole steps"),
        (DataLoader(images(*sizes[:3]), 4), dict(max_shapes=0), "1 to 32"),
        (
            DataLoader(images((4, 4), each=34), batch_sampler=rows),
            {},
            "round its batch sizes",
        ),
    ):
        with pytest.raises(InputError, match=message):
            call(convolutions(), loader, **options)
    assert not list(Path().glob("cache/*/train"))
