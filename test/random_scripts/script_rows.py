# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Has a script's samples, which a worker can read without importing PyTorch."""

import numpy as np

# This many features, classes and words make tied weights fit.
SIZE = 7
LONGEST = 5


class Rows:
    """A data set with a switch. The word 0 is padding."""

    def __init__(self, features, count, purpose):
        numbers = np.random.default_rng(features.dice(purpose).getrandbits(32))
        self.dicts, self.mirrors = features.dicts, False
        if features.tokens:
            lengths = numbers.integers(2, LONGEST + 1, count)
            # Grouped by length, the batches of a loader fall into buckets.
            if features.collate == "pad":
                lengths.sort()
            self.inputs = [numbers.integers(1, SIZE, n) for n in lengths]
            if features.collate != "pad":
                self.inputs = [padded(x, LONGEST) for x in self.inputs]
        else:
            self.inputs = numbers.standard_normal((count, SIZE), np.float32)
        if features.classifies:
            self.targets = numbers.integers(SIZE, size=count)
        else:
            self.targets = numbers.standard_normal((count, SIZE), np.float32)

    def __len__(self):
        return len(self.targets)

    def __getitem__(self, index):
        x, y = self.inputs[index], self.targets[index]
        if self.mirrors:
            x = -x % SIZE if x.dtype.kind == "i" else -x
        return dict(x=x, y=y) if self.dicts else (x, y)


def padded(words, length):
    return np.pad(words, (0, length - len(words)))


def fields_of(item):
    """Returns the input and the target of a sample or a batch."""
    return (item["x"], item["y"]) if isinstance(item, dict) else item


def shaped_like(item, x, y):
    return dict(x=x, y=y) if isinstance(item, dict) else (x, y)
