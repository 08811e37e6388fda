# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Hands a script's samples out as a data set, a loader or another iterable."""

import torch
from script_rows import fields_of, shaped_like
from torch.utils.data import (
    DataLoader,
    DistributedSampler,
    IterableDataset,
    WeightedRandomSampler,
    default_collate,
)


def pad(samples):
    texts, targets = zip(*map(fields_of, samples), strict=True)
    texts = torch.nn.utils.rnn.pad_sequence(
        list(map(torch.as_tensor, texts)), batch_first=True
    )
    return shaped_like(samples[0], texts, default_collate(targets))


def mix(samples, share=0.3):
    fields = fields_of(default_collate(samples))
    return shaped_like(samples[0], *(x.lerp(x.flip(0), share) for x in fields))


def mixup(samples):
    return mix(samples, torch.rand(()).item())


COLLATES = {"": None, "pad": pad, "mix": mix, "mixup": mixup}


class Stream(IterableDataset):
    """Begins at another sample in each epoch."""

    def __init__(self, rows):
        self.rows, self.epoch = rows, 0

    def set_epoch(self, epoch):
        self.epoch = epoch

    def __iter__(self):
        for index in range(len(self.rows)):
            yield self.rows[(index + self.epoch) % len(self.rows)]


def batches_of(rows, size):
    for start in range(0, len(rows), size):
        yield default_collate([rows[i] for i in range(start, min(start + size, len(rows)))])


class Batches:
    def __init__(self, rows, size):
        self.rows, self.size = rows, size

    def __iter__(self):
        return batches_of(self.rows, self.size)


class SizedBatches(Batches):
    def __len__(self):
        return -(-len(self.rows) // self.size)


class Rolling(DataLoader):
    """Gives each input the target of its neighbour."""

    def __iter__(self):
        for batch in super().__iter__():
            x, y = fields_of(batch)
            yield shaped_like(batch, x, y.roll(1, 0))


def count_rows(f):
    rest = 3 * (f.sampler == "drop_last")
    return f.steps_per_epoch * f.accumulation * f.batch + rest - f.missing_rows


def training_data(f, rows):
    size, collate = f.batch, COLLATES[f.collate]
    return dict(
        dataset=lambda: rows,
        loader=lambda: DataLoader(rows, collate_fn=collate, **_order(f, rows)),
        stream=lambda: Stream(rows),
        stream_loader=lambda: DataLoader(
            Stream(rows), size, collate_fn=collate
        ),
        iterable=lambda: Batches(rows, size),
        sized_iterable=lambda: SizedBatches(rows, size),
        loader_subclass=lambda: Rolling(rows, size),
        generator_function=lambda: _generator_function(rows, size),
        generator=lambda: batches_of(rows, size),
    )[f.data]()


def evaluation_data(f, rows):
    if f.data == "dataset":
        return rows
    return DataLoader(
        rows, f.batch, collate_fn=pad if f.collate == "pad" else None
    )


def _generator_function(rows, size):
    def batches():
        yield from batches_of(rows, size)

    return batches


def _order(f, rows):
    dice, count = f.dice("order"), len(rows)
    if f.sampler in ("batches", "sizes"):
        order = dice.sample(range(count), count)
        starts = range(0, count, f.batch)
        batches = [order[i : i + f.batch] for i in starts]
        return dict(batch_sampler=batches[:: -1 if f.sampler == "sizes" else 1])
    sampler = None
    if f.sampler == "weighted":
        weights = [dice.uniform(0.2, 1) for _ in range(count)]
        sampler = WeightedRandomSampler(weights, count)
    elif f.sampler == "distributed":
        sampler = DistributedSampler(rows, num_replicas=1, rank=0)
    return dict(
        batch_size=f.batch,
        sampler=sampler,
        shuffle=f.sampler == "shuffle",
        drop_last=f.sampler == "drop_last",
    )
