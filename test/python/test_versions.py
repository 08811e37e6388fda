# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""The exporter's guard against versions of libraries that it does not know."""

import collections
import pkgutil
import re
import warnings
from pathlib import Path

import pytest
import torch
from partita_torch import InputError, export
from partita_torch.exporting import torch_internals, versions
from partita_torch.exporting.pipeline import overheads
from torch import nn

TOOLS = Path(__file__).parents[2] / "tools"


@pytest.fixture
def future_torch(monkeypatch):
    monkeypatch.setattr(
        torch, "__version__", type(torch.__version__)("2.100.0+cpu")
    )
    versions._warn_once.cache_clear()


@pytest.mark.parametrize("library", versions.TESTED)
def test_the_range_is_that_of_the_tests(library):
    name = library.replace("_", "-")
    declared = (TOOLS / "python/pyproject.toml").read_text()
    pinned = (TOOLS / "constraints.txt").read_text()
    assert versions.TESTED[library] == (
        re.search(rf'"{name}>=(\d+\.\d+)', declared)[1],
        re.search(rf"^{name}==(\d+\.\d+)", pinned, re.MULTILINE)[1],
    )


def test_each_private_name_exists():
    assert torch_internals._missing + torch_internals._missing_members() == []


def test_a_missing_name_is_refused_by_name(monkeypatch):
    monkeypatch.setattr(torch_internals, "_missing", [])
    torch_internals._find("torch._C.gone")
    with pytest.raises(InputError, match=r"PyTorch 2\S+ lacks torch._C.gone"):
        export(nn.Linear(2, 2), torch.ones(2, 2), "model.onnx")


def test_each_shortcut_applies(monkeypatch):
    """Counts the calls of each cheaper form. A flag only has to exist."""
    calls = collections.Counter()

    def counting(name, shorten):
        def wrap(plain):
            cheap = shorten(plain)
            function = getattr(cheap, "extract", cheap)

            def call(*args, **kwargs):
                calls[name] += 1
                return function(*args, **kwargs)

            if isinstance(cheap, bool):
                calls[name] += isinstance(plain, bool)
                return cheap
            if function is not cheap:
                cheap.extract = call
                return cheap
            return staticmethod(call) if type(cheap) is staticmethod else call

        return wrap

    for name, shorten in overheads.SHORTCUTS.items():
        monkeypatch.setitem(overheads.SHORTCUTS, name, counting(name, shorten))
    # An earlier export has left the table that reads the operators' schemas.
    overheads._once_in_process.cache_clear()
    export(nn.Linear(2, 2), torch.ones(2, 2), "model.onnx")
    assert [name for name in overheads.SHORTCUTS if not calls[name]] == []


def test_an_untested_version_gets_no_shortcut(future_torch):
    before = list(map(pkgutil.resolve_name, overheads.SHORTCUTS))
    with overheads.without_overheads():
        assert list(map(pkgutil.resolve_name, overheads.SHORTCUTS)) == before


def test_an_untested_version_is_warned_of_once_and_in_errors(future_torch):
    named = r"not been tested with torch 2.100.0\+cpu \(tested: 2.11 to 2"
    with warnings.catch_warnings(record=True, action="always") as caught:
        for _ in range(2):
            with pytest.raises(
                InputError, match=f"check their shapes.*{named}"
            ):
                export(nn.Linear(2, 2), torch.ones(2, 3), "model.onnx")
    assert sum(bool(re.search(named, str(x.message))) for x in caught) == 1
