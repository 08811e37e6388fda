# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Gives each test an empty working directory and the same random numbers."""

import functools
import sys

import pytest
import torch

pytest.register_assert_rewrite("harness")


def pytest_configure(config):
    config.addinivalue_line(
        "markers", "full: runs only in tools/run-tests --full"
    )


@pytest.fixture(autouse=True)
def working_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PARTITA_PYTHON", sys.executable)
    torch.manual_seed(0)


@pytest.fixture(scope="session")
def programs(tmp_path_factory):
    """Compiles the network of segmenter.py, once for each set of flags."""
    from segmenter import compiled

    return functools.partial(compiled, tmp_path_factory.mktemp("programs"))
