# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Makes one queue of the lit and Python tests; see docs/internals/testing.md."""

import pytest

pytest.register_assert_rewrite("harness", "steps", "train_harness")
pytest_plugins = ["lit_plugin", "queue_plugin", "python_fixtures"]


def pytest_addoption(parser):
    parser.addoption(
        "--pairs-seed", type=int, default=1, help="draws other rows of options"
    )
