# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Recurrences and causal convolutions export as single nodes of valid ONNX."""

import collections
import contextlib
import warnings

import numpy as np
import onnx
import pytest
import torch
from families import build_family
from partita_torch import InputError, export
from partita_torch.exporting.libraries.packed_model import packed
from partita_torch.exporting.libraries.recurrences import fused_recurrences
from test_export import evaluate
from transformers.models.qwen3_5 import modeling_qwen3_5 as source


@pytest.mark.full
@pytest.mark.parametrize(
    ("kind", "sizes", "operators"),
    [
        ("qwen3_5_text", [70, 1, 29], ["PackedCausalConv", "GatedDeltaRule"]),
        ("bamba", [100], ["CausalConv", "LinearAttention"]),
        ("lfm2", [2, 98], ["PackedCausalConv"]),
    ],
)
def test_onnxruntime_runs_the_nodes(kind, sizes, operators):
    model = build_family(kind)
    model.config.use_cache = False
    ids = torch.randint(8, 200, (1, sum(sizes)))
    inputs = {"input_ids": ids}
    with contextlib.ExitStack() as undo:
        if len(sizes) > 1:
            undo.enter_context(packed(model, *ids.shape))
            places = [(i, size) for size in sizes for i in range(size)]
            positions, lengths = torch.tensor([places]).unbind(2)
            inputs |= dict(position_ids=positions, sample_lengths=lengths)
        with warnings.catch_warnings(action="error", category=UserWarning):
            export(model, inputs, "m.onnx")
    nodes = onnx.load("m.onnx").graph.node
    assert [n.op_type for n in nodes if n.domain == "partita"] == operators
    for node in nodes:
        if node.op_type == "Transpose" and "self_attn" not in str(node):
            assert node.attribute[0].ints != [0, 2, 1]
    expected = torch.cat([model(x).logits for x in ids.split(sizes, 1)], 1)
    (found,) = evaluate("m.onnx", **inputs)
    np.testing.assert_allclose(found, expected.detach(), atol=2e-4)


@pytest.mark.full
def test_size_does_not_grow_with_the_row():
    layer = build_family("qwen3_5_text").model.layers[0].linear_attn

    def nodes(length):
        export(layer, torch.ones(2, length, 16), "m.onnx")
        kinds = (node.op_type for node in onnx.load("m.onnx").graph.node)
        return collections.Counter(kinds)

    assert nodes(100) == nodes(10000)


def test_another_function_of_the_same_signature_stays(monkeypatch):
    original = source.torch_chunk_gated_delta_rule

    def other(query, key, value, g, beta, use_qk_l2norm_in_kernel=False, **_):
        flags = dict(use_qk_l2norm_in_kernel=use_qk_l2norm_in_kernel)
        return original(query, key, value, 2 * g, beta, **flags)

    model = build_family("qwen3_5_text")
    model.config.use_cache = False
    with packed(model, 2, 12):
        assert source.torch_chunk_gated_delta_rule is not original
    assert source.torch_chunk_gated_delta_rule is original
    monkeypatch.setattr(source, "torch_chunk_gated_delta_rule", other)
    with (
        pytest.raises(InputError, match="carries a state"),
        packed(model, 2, 12),
    ):
        pass


def test_other_options_take_the_original():
    x, w = torch.randn(2, 3, 9), torch.randn(3, 2)
    expected = source.causal_conv1d_fn(x, w, dilation=2)
    with fused_recurrences(build_family("qwen3_5_text")):
        assert torch.equal(source.causal_conv1d_fn(x, w, dilation=2), expected)
