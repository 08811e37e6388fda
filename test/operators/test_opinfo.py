# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Each of PyTorch's operators is right, in values and gradients, or is refused."""

import re
from pathlib import Path
from unittest import mock

import opinfo
import pytest
from train_harness import forms

PARTS = 16
# Some samples of these are refused. All of the others have to compile.
REFUSED = set(
    Path(__file__).with_name("refused_operators.txt").read_text().split()
)
NOT_COMPARED = {
    "bfloat16": "a program computes in its own precision, whatever the model casts to",
    "_batch_norm_with_update": "it is private, and its statistics get a gradient",
    "_upsample_bilinear2d_aa": "it is private, and its scales may contradict its size",
}


def expect_right(h, chooses, count=3):
    # The import would forbid the other tests of this process to set flags.
    with mock.patch("torch.backends.disable_global_flags"):
        from torch.testing._internal.common_methods_invocations import op_db

    accepted, problems = [], []
    for i, info in enumerate(op_db):
        if chooses(i, info.full_name) and info.full_name not in NOT_COMPARED:
            good, refused = opinfo.sort_out(
                opinfo.samples_of(info, count, seed=0)
            )
            accepted += good
            problems += [
                (x, error)
                for x, error in refused
                if x.name not in REFUSED or re.search(opinfo.INTERNAL, error)
            ]
    assert accepted
    problems += opinfo.differences(h, accepted)
    assert not problems, "\n".join(
        f"{x.name} {x.text}: {error}" for x, error in problems
    )


@forms("cpu")
def test_corners(h):
    names = (
        "avg_pool2d max_unpool2d cummax cdist softmax multiple ldexp".split()
    )
    expect_right(
        h,
        lambda _, name: (
            name.rpartition(".")[2] in names and "masked" not in name
        ),
    )


@forms("cpu")
def test_squeeze(h):
    expect_right(h, lambda _, name: name == "squeeze", count=12)


@forms(full="cpu")
def test_more_samples_of_common_operators(h):
    names = """__getitem__ argmax cat chunk clamp cumsum diagonal einsum expand flatten flip index_add
        index_select logsumexp masked_fill matmul mean movedim narrow permute repeat reshape roll select
        slice_scatter sort split stack std sum t transpose tril unbind unflatten unfold unsqueeze var where
        """.split()
    expect_right(h, lambda _, name: name in names, count=16)


@forms(full="cpu")
@pytest.mark.parametrize("part", range(PARTS))
def test_all(h, part):
    expect_right(h, lambda i, _: i % PARTS == part)
