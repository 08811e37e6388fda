# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""What partita_torch.export writes, as onnx and onnxruntime see it."""

import copy
import json
import warnings

import numpy as np
import onnx
import onnxruntime
import pytest
import torch
from modules import Dropouts, Net, Noisy, PartlyTrained
from partita_torch import InputError, export
from torch import nn
from torch.utils.checkpoint import checkpoint


@pytest.fixture
def path(tmp_path):
    torch.manual_seed(0)
    onnxruntime.set_seed(0)
    return tmp_path / "model.onnx"


def evaluate(path, **inputs):
    # By default onnxruntime removes Dropout.
    session = onnxruntime.InferenceSession(
        path, disabled_optimizers=["EliminateDropout"]
    )
    return session.run(None, {k: v.numpy() for k, v in inputs.items()})


def test_names_and_metadata(path):
    module = PartlyTrained().eval()
    before = copy.deepcopy(module.state_dict())
    export(module, torch.randint(7, (1, 5)), path)

    torch.testing.assert_close(module.state_dict(), before, rtol=0, atol=0)
    assert not any(each.training for each in module.modules())
    assert module(torch.randint(7, (3, 5))).shape == (3, 7)
    onnx.checker.check_model(path)
    model = onnx.load(path)
    said = {each.key: each.value for each in model.metadata_props}
    tied = ["embed.weight", "head.weight"]
    assert json.loads(said["partita.tied"]) == [tied]
    assert json.loads(said["partita.frozen"]) == [
        "frozen.weight",
        "frozen.bias",
    ]
    assert {each.name for each in model.graph.initializer} | {*tied} == {
        *before
    }
    assert [each.name for each in model.graph.output] == ["logits"]
    assert evaluate(path, tokens=torch.randint(7, (3, 5)))[0].shape == (3, 7)
    content = path.read_bytes()
    assert b"stack_trace" not in content and b"modules.py" not in content
    assert b"BUFFER_MUTATION" in content
    assert content.count(b"target=torch.ops.aten.detach") == 2


@pytest.mark.parametrize("dropout", [True, False])
def test_dropout(path, dropout):
    x = torch.rand(2000, 2, 1, 3) + 1
    export(Dropouts().eval(), x[:2], path, dropout=dropout)
    outputs = evaluate(path, x=x)
    assert len(outputs) == 4
    keep = 0.75 if dropout else 1
    for output in outputs:
        kept = output != 0
        assert kept.mean() == pytest.approx(keep, abs=0.05 if dropout else 0)
        np.testing.assert_allclose(output, kept * x.numpy() / keep, rtol=1e-5)


def test_a_step_may_move_modules(path):
    def forward(m, x):
        scale = nn.Module()
        scale.w = nn.Parameter(torch.tensor([3.0]).double(), False)
        return m.fc.to(x.device)(x) * scale.to(x.device).float().w

    module, x = Net(forward, fc=nn.Linear(3, 3)), torch.randn(2, 3)
    export(module, x, path, input_names=["x"])
    np.testing.assert_allclose(
        evaluate(path, x=x)[0], module(x).detach(), atol=1e-5
    )
    module = Net(lambda m, x: m.fc.double()(x.double()), fc=nn.Linear(3, 3))
    with pytest.raises(InputError, match="converts the parameter 'weight'"):
        export(module, x, path)


def test_keep_modes(path):
    module = nn.Sequential(nn.Linear(3, 3), nn.BatchNorm1d(3).eval())
    export(module, torch.rand(2, 3), path, keep_modes=True)
    assert b"BUFFER_MUTATION" not in path.read_bytes()


def test_a_checkpoint_that_trains_nothing_is_refused(path):
    module = Net(
        lambda s, x: checkpoint(s.a, x, use_reentrant=True), a=nn.Linear(3, 3)
    )
    with pytest.raises(InputError, match="use_reentrant=False"):
        export(module, torch.rand(2, 3), path)
    export(module, torch.rand(2, 3), path, strict=False)
    assert b"aten.detach" in path.read_bytes()
    # A frozen block loses nothing.
    export(module.requires_grad_(False), torch.rand(2, 3), path)


def test_draws_of_training_are_off_with_dropout(path):
    module, x = Noisy(), torch.randn(6, 4)
    with warnings.catch_warnings(action="error", category=UserWarning):
        export(module, x, path)
    assert all(each.training for each in module.modules())
    # The two modes share their layers.
    nodes = onnx.load(path).graph.node
    assert sum(node.op_type == "Gemm" for node in nodes) == 5
    expected = module.eval()(x).detach()
    assert np.abs(evaluate(path, x=x)[0] - expected.numpy()).max() > 0.1
    export(module, x, path, dropout=False)
    np.testing.assert_allclose(evaluate(path, x=x)[0], expected, atol=1e-6)


def test_regions_without_autocast_are_marked(path):
    def forward(s, x):
        with torch.autocast("cpu", torch.bfloat16):
            x = s.a(x)
            with torch.autocast("cuda", enabled=False):
                x = s.b(x.float())
                with torch.autocast("cpu", torch.bfloat16):
                    x = s.c(x)
                x = s.d(x.float())
            x = s.e(x)
        return s.f(x.float())

    layers = {name: nn.Linear(3, 3) for name in "abcdef"}
    export(Net(forward, **layers), torch.rand(2, 3), path)
    marked = [
        node.input[1]
        for node in onnx.load(path).graph.node
        if node.op_type == "Gemm"
        and any(each.key == "partita.autocast" for each in node.metadata_props)
    ]
    assert marked == ["b.weight", "d.weight"]
    assert not torch.is_autocast_enabled("cpu")


def test_no_name_occurs_twice(path):
    def forward(s, x):
        y = s.a(x).relu()
        return {"relu": x, "sample": y, "linear": y, "a.bias": s.a.bias}

    module, x = Net(forward, a=nn.Linear(3, 3)), torch.randn(2, 3)
    export(module, x, path, input_names=["sample"])
    names = [each.name for each in onnx.load(path).graph.output]
    assert names == ["relu", "sample_output", "linear", "a.bias_output"]
    found = evaluate(path, sample=x)
    for ours, theirs in zip(found, module(x).values(), strict=True):
        np.testing.assert_allclose(ours, theirs.detach(), atol=1e-6)
    with pytest.raises(InputError, match="'a.bias' is called like a tensor"):
        export(module, x, path, input_names=["a.bias"])


@pytest.mark.parametrize(
    "module, inputs, message",
    [
        (nn.Linear(3, 2), torch.ones(2, 4), "fails on the example inputs"),
        (nn.Linear(3, 2), {"x": torch.ones(2, 3)}, "do not fit"),
        (nn.Linear(3, 2), np.ones((2, 3)), "not a tensor"),
        (nn.Bilinear(1, 1, 1), [torch.ones(2, 1), torch.ones(3, 1)], "sizes"),
        (
            Net(lambda _, x: x * float(x.sum())),
            torch.ones(2, 3),
            r"depends on a tensor's values at .*test_export.py:\d+ .*x.sum",
        ),
        (
            Net(lambda _, x: torch.stack(list(x))),
            torch.ones(2, 3),
            "dynamic_batch=False",
        ),
        (
            Net(lambda _, x: x.digamma()),
            torch.ones(2, 3),
            r"no operator for \w+.digamma at .*modules.py",
        ),
        (
            Net(lambda _, x: torch.polar(x, x).unsqueeze(1).real),
            torch.ones(2, 3),
            "complex numbers",
        ),
    ],
)
def test_a_refusal_changes_nothing(path, module, inputs, message):
    path.write_text("earlier")
    with pytest.raises(InputError, match=message):
        export(module.eval(), inputs, path, dynamic_batch=True)
    assert path.read_text() == "earlier" and not module.training
    assert list(path.parent.iterdir()) == [path]
