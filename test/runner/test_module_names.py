# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""One process imports all Python tests, so a module must not hide another."""

import collections


def test_module_names_differ(pytestconfig):
    folders = {x.resolve() for x in pytestconfig.getini("pythonpath")}
    folders |= {x.parent for x in pytestconfig.rootpath.rglob("test_*.py")}
    counts = collections.Counter(
        module.name for folder in folders for module in folder.glob("*.py")
    )
    del counts["conftest.py"]
    assert [name for name, count in counts.items() if count > 1] == []
