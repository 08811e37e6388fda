# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Has the fixtures that several files of this directory share."""

import functools

import pytest


@pytest.fixture(scope="session")
def programs(tmp_path_factory):
    """Compiles the network of segmenter.py, once for each set of flags."""
    from segmenter import compiled

    return functools.partial(compiled, tmp_path_factory.mktemp("programs"))
