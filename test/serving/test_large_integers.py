# ===- test_large_integers - integers that no double holds -----------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Integers above 2^53 stay exact from the file to the running program."""

import numpy as np
from served_graph import FLOAT, INT64, Net, expect_step, randn
from train_harness import Harness, forms

ODD = 2**60 + 1


@forms("cpu")
def test_large_integers_stay_exact(h: Harness) -> None:
    net = Net(x=["N", 4])
    net.input("ids", ["N", 1], INT64)
    # This is x[:, 1:] in a file of torch.export without its metadata.
    bounds = 1, np.iinfo(np.int64).max, 1
    names = [net.stored([each], f"val_{i}") for i, each in enumerate(bounds)]
    hidden = net.Slice(net.linear("x", 4, 4), *names)
    # As doubles, the ends of this range are equal, and so are all the ids.
    offsets = net.Cast(net.Sub(net.Range(ODD, ODD + 3, 1), ODD), to=FLOAT)
    is_odd = net.Cast(net.Equal("ids", ODD), to=FLOAT)
    net.linear(net.Add(hidden, net.Mul(is_odd, offsets)), 3, 2)
    file = net.model()
    file.producer_name = "pytorch"
    ids = np.array([[ODD - 1], [ODD], [ODD + 1], [ODD]])
    expect_step(h, net, file=file, x=randn(4, 4), ids=ids)
