# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Lets Python tests share a process without seeing each other's traces."""

import functools
import os
import random
import sys
import warnings
from unittest import mock

import pytest


@pytest.fixture(autouse=True)
def working_directory(tmp_path, monkeypatch):
    """Gives each test an empty directory and the same random numbers."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", list(sys.path))
    random.seed(0)
    if numpy := sys.modules.get("numpy"):
        numpy.random.seed(0)
    if torch := sys.modules.get("torch"):
        torch.manual_seed(0)
        # Some tests turn oneDNN off, and this turns it on again after them.
        monkeypatch.setattr(torch.backends.mkldnn, "enabled", True)
        parse_torchlib_once()
    with mock.patch.dict(os.environ):
        yield


@functools.cache
def parse_torchlib_once():
    """Each export would take a second to parse onnxscript's functions again."""
    from torch.onnx._internal.exporter._registration import onnxscript_apis

    parse = onnxscript_apis.get_torchlib_ops
    onnxscript_apis.get_torchlib_ops = functools.cache(parse)


@pytest.fixture
def many_gpus(monkeypatch):
    monkeypatch.setenv("PARTITA_EMULATION_DEVICES", "8")


@pytest.fixture
def h(request, many_gpus):
    """This is the harness for one of a test's `train_harness.forms`."""
    from train_harness import Harness

    warnings.simplefilter("ignore")
    target, *variants = request.param.split("-")
    return Harness(target, "plans" in variants, "optimized" in variants)
