# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""The cache of translations serves an equal trace, and no other."""

import importlib
import os
import sys
import types
import zlib
from contextlib import nullcontext
from pathlib import Path
from unittest import mock

import partita_torch
import pytest
import torch
from harness import run, save_model, save_tokenizer, tune, write_json_lines
from partita_torch import cache_notes
from partita_torch.exporting import torch_internals
from partita_torch.exporting.cache import store, translator
from partita_torch.exporting.pipeline import translation
from torch import nn
from torch.nn import functional as F

SCALE = 2.0


class Doubled(torch.autograd.Function):
    factor = 2

    @staticmethod
    def forward(ctx, x):
        return x.clone()

    @staticmethod
    def backward(ctx, gradient):
        return gradient * Doubled.factor


class Net(nn.Module):
    """Takes a number from each place in which a script may keep one."""

    def __init__(self):
        super().__init__()
        self.first, self.second = nn.Linear(4, 4), nn.Linear(4, 4)
        self.shift, self.config = 1, types.SimpleNamespace(slope=0.1)
        self.table, self.function = torch.arange(4.0), self.times(3)
        self.part, self.rows = nn.Dropout(), 2

    @staticmethod
    def times(factor):
        return lambda x: x * factor

    def forward(self, x):
        x = F.leaky_relu(self.first(x), self.config.slope) * SCALE + self.shift
        x = self.function(x) * self.table / float(os.environ.get("HEAT", "1"))
        x = self.part(Doubled.apply(x))
        return self.second(x) / (self.rows or x.shape[0])


class Noisy(nn.Module):
    """Has two graphs, a written buffer, tied weights and a complex one."""

    def __init__(self):
        super().__init__()
        self.norm, self.layer = nn.BatchNorm1d(4), nn.Linear(4, 4)
        self.tied = self.layer
        self.turn = nn.Parameter(torch.randn(4, dtype=torch.complex64))
        self.register_buffer("mean", torch.zeros(4))

    def forward(self, x):
        x = F.dropout(self.norm(self.layer(x)), 0.1, self.training)
        if self.training:
            self.mean.lerp_(x.detach().mean(0), 0.1)
            x = x + torch.randn_like(x)
        return self.tied(x - self.mean) * torch.view_as_real(self.turn)[:, 0]


@pytest.fixture
def translations(monkeypatch):
    """Lists the translations that really run."""
    calls, plain = [], translation._translate_anew

    def counted(*args):
        calls.append(args)
        return plain(*args)

    monkeypatch.setattr(translation, "_translate_anew", counted)
    # This patch would otherwise switch the cache off.
    monkeypatch.setattr(translator, "_KNOWN", translator._KNOWN | {__name__})
    return calls


def export(module, x=None, cache="cache", **options):
    """Returns the content of the files. Without `cache`, none is used."""
    x = torch.ones(2, 4) if x is None else x
    with store.keeping_translations(cache) if cache else nullcontext():
        partita_torch.export(module, x, "m.onnx", keep_modes=True, **options)
    return [each.read_bytes() for each in sorted(Path().glob("m.onnx*"))]


def entries():
    return sorted(Path("cache/.translations").iterdir())


@pytest.mark.parametrize("kind, graphs", [(Net, 1), (Noisy, 2)])
def test_other_weights_find_the_entry(translations, kind, graphs):
    export(kind())
    translations.clear()
    second = kind()
    found = export(second)
    assert not translations and len(entries()) == graphs
    assert found == export(second, cache=None)


def test_an_entry_is_private_and_has_no_tensor_and_no_source():
    net = Net()
    net.table = torch.randn(4)
    export(net)
    (entry,) = entries()
    assert not (entry.stat().st_mode | entry.parent.stat().st_mode) & 0o077
    content = zlib.decompress(entry.read_bytes()[32:])
    assert b"LeakyRelu" in content and b"self.config" not in content
    for each in *net.parameters(), net.table:
        assert each.detach().numpy().tobytes() not in content


def _other_forward(self, x):
    return self.second(self.first(x))


EDITS = {
    "forward": lambda net, to: to.setattr(Net, "forward", _other_forward),
    "global": lambda net, to: to.setitem(globals(), "SCALE", 2.0000002),
    "closure": lambda net, to: to.setattr(net, "function", net.times(4)),
    "attribute": lambda net, to: to.setattr(net, "shift", 2),
    "config": lambda net, to: to.setattr(net.config, "slope", 0.2),
    "environment": lambda net, to: to.setenv("HEAT", "2"),
    "constant": lambda net, to: net.table.data.add_(1),
    "frozen": lambda net, to: net.first.requires_grad_(False),
    "tied": lambda net, to: to.setattr(net.second, "weight", net.first.weight),
    "mode": lambda net, to: net.part.eval(),
    "backward": lambda net, to: to.setattr(Doubled, "factor", 3),
    # For the example, both have the same value.
    "batch for a number": lambda net, to: to.setattr(net, "rows", 0),
    "shape": lambda net, to: {"x": torch.ones(2, 3, 4)},
    "fixed batch": lambda net, to: {"dynamic_batch": False},
    "type": lambda net, to: (
        net.bfloat16() and {"x": torch.ones(2, 4).bfloat16()}
    ),
}


@pytest.mark.parametrize("edit", EDITS)
def test_an_edit_is_never_missed(
    tmp_path_factory, translations, monkeypatch, edit
):
    net, cache = Net(), tmp_path_factory.getbasetemp() / "cache-of-edits"
    before = export(net, cache=cache)
    options = EDITS[edit](net, monkeypatch)
    options = options if isinstance(options, dict) else {}
    translations.clear()
    assert export(net, cache=cache, **options) != before and translations


def test_an_edit_of_another_file_is_not_missed(monkeypatch):
    """The file keeps its size and its time."""
    monkeypatch.syspath_prepend(".")
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    net, found = Net(), []
    for name in "sin", "cos":
        Path("edited.py").write_text(f"def helper(x): return x.{name}()")
        os.utime("edited.py", (0, 0))
        importlib.invalidate_caches()
        net.function = importlib.import_module("edited").helper
        found.append(export(net)[0])
        del sys.modules["edited"]
    assert b"Sin" in found[0] and b"Cos" in found[1] and b"Sin" not in found[1]


def test_what_a_script_adds_to_pytorch_is_not_cached():
    def key():
        try:
            return translator.digest_of_translator()
        except translator.OpaqueError:
            return None

    usual, aten = key(), torch.ops.aten
    table = torch_internals.decomposition_table
    for patch in (
        mock.patch.dict(table, {aten.mish.default: lambda x: x}),
        mock.patch.dict(aten.mish.default.py_kernels, {"any": lambda x: x}),
        mock.patch.object(torch, "where", lambda *_: None),
        mock.patch.object(torch.Tensor, "abs", lambda x: x),
        mock.patch.object(torch.onnx, "export"),
    ):
        with patch:
            assert key() is None
    with torch.backends.mkldnn.flags(enabled=False):
        assert key() not in (None, usual)
    assert key() == usual is not None


def test_an_operator_of_the_script_is_not_cached():
    net = Net()
    library = torch.library.Library("second_start", "DEF")
    library.define("twice(Tensor x) -> Tensor")
    library.impl("twice", lambda x: x * 2, "CompositeImplicitAutograd")
    net.function = torch.ops.second_start.twice
    export(net)
    assert not Path("cache").exists()


def test_the_sources_count_by_content(monkeypatch):
    digest, file = translator._digest_of_sources.__wrapped__, Path("source.py")
    own = Path(store.__file__)
    assert {own, Path(torch.onnx.__file__)} <= set(translator._sources())
    monkeypatch.setattr(translator, "_sources", lambda: [file])
    file.write_text("a")
    # This process may have imported an earlier content.
    with pytest.raises(translator.OpaqueError):
        digest()
    monkeypatch.setattr(translator, "_start_of_process", lambda: float("inf"))
    first = digest()
    file.write_text("b")
    assert digest() != first


def test_a_damaged_or_foreign_entry_is_ignored(translations, monkeypatch):
    net = nn.Linear(4, 2)
    right = export(net)
    (entry,) = entries()
    whole = entry.read_bytes()
    export(nn.Linear(4, 3), cache="other")
    (other,) = Path("other/.translations").iterdir()
    for content in b"", whole[:-1], other.read_bytes():
        entry.write_bytes(content)
        assert export(net) == right and entry.read_bytes() == whole
    for foreign in entry, entry.parent:
        monkeypatch.setattr(cache_notes, "is_foreign", foreign.__eq__)
        translations.clear()
        assert export(net) == right and translations
    assert entries() == [entry]


def test_the_entries_used_last_stay(translations, monkeypatch):
    monkeypatch.setattr(store, "_MOST_ENTRIES", 2)
    for width in 1, 2, 1, 3, 1:
        export(nn.Linear(4, width))
    assert len(translations) == 3 and len(entries()) == 2


SCRIPT = """
import sys, torch, partita_torch
torch.manual_seed(0)
net = torch.nn.Sequential(torch.nn.Linear(4, 8), torch.nn.Tanh(), torch.nn.Linear(8, 1))
x = torch.randn(4, 4)
result = partita_torch.train(
    net, torch.utils.data.TensorDataset(x), step=lambda net, rows: net(rows[0]).square().mean(),
    steps=2, batch=4, run_dir=sys.argv[1], cache_dir="cache", rehearse=False, threads=1,
)
loss = partita_torch.compile(net, cache_dir="cache", strict=True)(x).square().mean()
loss.backward()
print("numbers", result["loss"], loss.item(), net[0].weight.grad.tolist())
print("translated", "onnxscript.function_libs.torch_lib.ops" in sys.modules)
"""


@pytest.mark.full
def test_a_second_process_translates_nothing():
    Path("script.py").write_text(SCRIPT)
    first, second = (
        run(Path(sys.executable), "script.py", name).partition("numbers")[2]
        for name in ("first", "second")
    )
    assert "translated True" in first
    assert second == first.replace("translated True", "translated False")


@pytest.mark.full
def test_a_second_run_of_the_command_finds_the_entry():
    save_tokenizer()
    save_model()
    write_json_lines("rows.jsonl", [{"text": f"{i} {i}"} for i in range(8)])
    flags = "hub rows.jsonl --sequence-length 16 --batch 2 --steps 1"
    tune(*flags.split(), "--no-rehearse")
    known = {each: each.stat().st_ino for each in entries()}
    Path("model.run").rename("first.run")
    assert "cached    program" in tune(*flags.split(), "--no-rehearse")
    assert {each: each.stat().st_ino for each in entries()} == known
