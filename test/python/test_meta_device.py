# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""A module on the meta device is planned, and never trained on made-up values."""

import copy
import json
import re
from pathlib import Path

import accelerate
import onnx
import partita_torch
import pytest
import torch
import transformers
from harness import metrics, run, tiny_config, write_arrays
from partita_torch import InputError, export
from safetensors.torch import load_file, save_file
from torch import nn


@pytest.fixture(autouse=True)
def in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    torch.manual_seed(0)


def metadata(key, path="model.onnx"):
    model = onnx.load(path, load_external_data=False)
    said = {each.key: each.value for each in model.metadata_props}
    return json.loads(said.get(f"partita.{key}", "[]"))


class Buffered(nn.Module):
    """Each buffer is small enough to be folded, if it were known."""

    def __init__(self):
        super().__init__()
        self.first, self.norm = nn.Linear(4, 6), nn.BatchNorm1d(6)
        self.gain = nn.Parameter(torch.full((6,), 0.5))
        self.unused = nn.Linear(2, 2)
        self.register_buffer("order", torch.tensor([5, 0, 3]))
        self.register_buffer("scale", torch.tensor(3.0), persistent=False)

    def forward(self, x):
        y = self.norm(self.first(x)).tanh() * self.gain.exp()
        return y[:, self.order] * self.scale


def test_weights_of_a_terabyte_are_planned():
    with torch.device("meta"):
        module = nn.Sequential(*(nn.Linear(2**18, 2**18) for _ in range(4)))
        weights = list(module.parameters())
        export(module, torch.zeros(2, 2**18), "model.onnx")
    assert list(map(id, module.parameters())) == list(map(id, weights))
    assert sum(x.stat().st_size for x in Path().iterdir()) < 100_000
    Path("machine.yaml").write_text(
        "{groups: [{nodes: 64, kind: h100}], links: {between: 100GbE}}"
    )
    said = run(
        "partita simulate model.onnx --batch 64 --machine machine.yaml",
        *("--grid", "64:model"),
    )
    assert "parameters 17.2 GB" in said


@pytest.mark.parametrize(
    "kind", ["llama", pytest.param("qwen3_moe", marks=pytest.mark.full)]
)
def test_the_schedule_is_that_of_the_loaded_model(kind):
    """accelerate keeps the buffers, and leaves tied weights one storage only."""
    config = tiny_config(kind, tie_word_embeddings=True, use_cache=False)
    ids = torch.ones(2, 12, dtype=torch.int64)

    def schedule_of(module, path):
        inputs = {"input_ids": ids, "labels": ids}
        export(module, inputs, path, output_names=["loss"])
        flags = "--batch 4 --ranks 2 --loss output:loss --emit schedule"
        text = run(f"partita compile {path} {flags}")
        return re.findall(r"spmd\.(?:launch|communicate) \S+| at \d+", text)

    build = transformers.AutoModelForCausalLM.from_config
    with accelerate.init_empty_weights():
        empty = build(config)
    expected = schedule_of(build(config), "real.onnx")
    assert expected and schedule_of(empty, "model.onnx") == expected
    assert metadata("tied") == metadata("tied", "real.onnx") != []
    assert all(name.endswith(("weight", "proj")) for name in metadata("absent"))


def test_training_asks_for_weights_and_takes_them():
    real, x, y = Buffered(), torch.randn(8, 4), torch.randn(8, 3)
    export(copy.deepcopy(real).to("meta"), x, "model.onnx")
    write_arrays(x=x, labels=y)
    train = (
        "partita train model.onnx --data data --batch 8 --loss mse --steps 1 "
        "--threads 1 --cache-dir cache --lr 0.1"
    )
    assert "give them with --weights FILE" in run(train, status=1)
    said = run(train, "--init", "he_normal", "--init", "gain=ones", status=1)
    assert re.search("no values for '(order|scale)' and 1 more", said)
    assert not Path("model.run").exists()

    state = real.state_dict()
    save_file(state, "incomplete.safetensors")
    said = run(train, "--weights", "incomplete.safetensors", status=1)
    assert "'scale' is missing" in said
    save_file(state | {"scale": real.scale}, "start.safetensors")
    run(train, "--weights", "start.safetensors")
    loss = nn.functional.mse_loss(real(x), y)
    assert metrics("loss") == [pytest.approx(loss.item(), rel=1e-5)]
    said = run("model.run/program/train --data data --steps 1", status=1)
    assert "give the values with --weights FILE" in said

    loss.backward()
    torch.optim.SGD(real.parameters(), 0.1).step()
    run("partita export model.run --format torch -o trained.safetensors")
    torch.testing.assert_close(
        load_file("trained.safetensors"), dict(real.state_dict())
    )
    assert not metadata("absent", "model.run/trained.onnx")
    onnx.checker.check_model("model.run/trained.onnx")

    save_file({"gain": real.gain.detach()}, "one.safetensors")
    for form in "onnx", "torch":
        command = "partita export model.onnx --weights one.safetensors -o out"
        assert "meta device" in run(command, "--format", form, status=1)


def test_init_covers_what_it_names():
    module = Buffered().to("meta")
    module.order, module.scale = torch.tensor([5, 0, 3]), torch.tensor(3.0)
    export(module, torch.zeros(2, 4), "model.onnx")
    lint = "partita lint model.onnx --batch 4 --loss mse --init he_normal"
    assert "no values for 'gain';" in run(lint)
    assert "no values" not in run(lint, "--init", "gain=ones")


def test_a_copy_of_unknown_values_is_unknown():
    class Caching(nn.Linear):
        def train(self, mode=True):
            self.cache = copy.deepcopy(self.bias).detach() + 1
            return super().train(mode)

        def forward(self, x):
            return super().forward(x) * self.cache

    export(Caching(4, 3, device="meta"), torch.zeros(2, 4), "model.onnx")
    assert sorted(metadata("absent")) == ["bias", "cache", "weight"]


class Branching(nn.Linear):
    def __init__(self):
        super().__init__(4, 3, device="meta")
        self.register_buffer("level", torch.ones(()))

    def forward(self, x):
        y = super().forward(x)
        y = y if y.isfinite().all() else y.nan_to_num()
        return y * 2 if self.level > 0 and (x >= 0).all() else y


def test_a_branch_needs_its_values():
    module, x = Branching(), torch.zeros(2, 4)
    export(module, x, "model.onnx")
    with pytest.raises(InputError, match="example input 0, which is on the"):
        export(module, x.to("meta"), "model.onnx")
    with pytest.raises(InputError, match="'level', which is on the meta"):
        export(module.to("meta"), x, "model.onnx")


def test_calls_that_compute_ask_for_weights():
    module, x = nn.Linear(4, 3, device="meta"), torch.zeros(8, 4)
    with pytest.raises(InputError, match="a rehearsal needs weights"):
        export(module, x, "model.onnx", rehearse=True)
    data = torch.utils.data.TensorDataset(x, torch.zeros(8, 3))
    with pytest.raises(InputError, match="'weight' is on the meta device"):
        partita_torch.train(module, data, "mse", batch=4)
