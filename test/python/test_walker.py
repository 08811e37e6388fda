# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Stored runs depend on the order in which a script's objects are found."""

import functools
import random

import numpy as np
from partita_torch.compiled import reach as compiled_reach
from partita_torch.training.callback_reach import Reach
from partita_torch.workers.seeding import own_seeders
from torch import nn


class Named(random.Random):
    def __init__(self, name):
        super().__init__(name)
        self.name = name


SHARED = Named("global")


def make_transform():
    enclosed = Named("closure")

    def transform(*_, rng=None):
        return SHARED, enclosed

    transform.__defaults__ = (Named("default"),)
    return transform


class Base(list):
    inherited = Named("base")


class Samples(Base):
    own = Named("class")


def test_the_order_of_generators_stays():
    data = Samples([{"deep": [Named("nested")]}, Named("item")])
    data.transform = functools.partial(
        make_transform(), Named("argument"), rng=Named("keyword")
    )
    data.draw = Named("method").random
    assert [each.__self__.name for each in own_seeders(data)] == (
        "class base nested item default closure global argument keyword method"
    ).split()


class Tracker:
    def __init__(self, best):
        self.deep = [best]

    def __call__(self, seen):
        return HISTORY


HISTORY = []


def test_the_places_of_a_callbacks_state_stay():
    best, seen = {"loss": 9.0}, set()

    def on_step():
        return best, seen

    on_epoch = functools.partial(Tracker(best), seen={})
    reach = Reach({"on_epoch": on_epoch, "on_step": on_step}, (), {})
    on_epoch.keywords["seen"]["a"] = best["loss"] = Tracker.calls = 1
    on_epoch.func.last = 2
    on_epoch.func.deep.append(3)
    HISTORY.append(4)
    seen.add(5)
    best = None
    assert [(place, x.assigned) for place, x in reach.edits().items()] == [
        (("on_step", "{1}", 1), {"best": None}),
        (("on_epoch", "{0}.{1}", 1), {"last": 2}),
        (("seen", "{0}[{1!r}]", 1), {"a": 1}),
        (("best", "{0}[{1!r}]", 1), {"loss": 1}),
        (("seen", "{0}[{1!r}]", 2), {5: None}),
        (("on_epoch.deep", "{0}[{1}]", 1), {1: 3}),
        (("Tracker", "{0}.{1}", 1), {"calls": 1}),
        (("HISTORY", "{0}[{1}]", 1), {0: 4}),
    ]


def test_a_compiled_module_may_hold_a_method_of_cython():
    module = nn.Identity()
    module.draw = np.random.default_rng().normal
    assert id(module.draw) in compiled_reach.Reach({"self": module}).ids
