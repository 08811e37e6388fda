# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""The operators of the ONNX domain "partita", as PyTorch functions.

Each is one node of a trace, and otherwise computes its definition. The file
gets a function of standard operators for each, so that other runtimes run it.
"""

from collections.abc import Callable, Sequence

import onnx.parser
import onnx_ir as ir
import torch
from torch.utils.checkpoint import checkpoint

DOMAIN = "partita"
_VERSION = 1


def linear_attention(
    q: torch.Tensor,
    k: torch.Tensor,
    v: torch.Tensor,
    decay: torch.Tensor,
    beta: torch.Tensor | None = None,
) -> torch.Tensor:
    """Takes [batch, tokens, heads, ...]; `beta` selects the delta rule."""
    if beta is None:
        return _apply("LinearAttention", _recur, v, [q, k, v, decay])
    return _apply("GatedDeltaRule", _recur, v, [q, k, v, decay, beta])


def causal_conv(
    x: torch.Tensor, w: torch.Tensor, positions: torch.Tensor | None
) -> torch.Tensor:
    """Convolves [batch, tokens, channels] with [channels, 1, width]."""
    if positions is None:
        return _apply("CausalConv", _convolve, x, [x, w])
    return _apply("PackedCausalConv", _convolve, x, [x, w, positions])


def incoming_gradient(value: torch.Tensor) -> torch.Tensor:
    """Stands for the gradient of `value` in the rule of a custom gradient."""
    return _apply("IncomingGradient", torch.zeros_like, value, [value])


def custom_gradient(
    outputs: list[tuple[torch.Tensor, torch.Tensor]],
    inputs: list[tuple[torch.Tensor, torch.Tensor]],
) -> Sequence[torch.Tensor]:
    """Takes tensors with their gradients, and returns those of `outputs`."""
    operands = [each for pair in (*outputs, *inputs) for each in pair]
    if len(outputs) == 1:
        return [_apply("CustomGradient", lambda y, *_: y, operands[0], operands)]
    results: Sequence[torch.Tensor] = torch.onnx.ops.symbolic_multi_out(
        f"{DOMAIN}::CustomGradient",
        operands,
        dtypes=[each.dtype for each, _ in outputs],
        shapes=[each.shape for each, _ in outputs],
        version=_VERSION,
    )
    return results


def _apply(
    name: str,
    definition: Callable[..., torch.Tensor],
    like: torch.Tensor,
    inputs: list[torch.Tensor],
) -> torch.Tensor:
    if not torch.compiler.is_exporting():
        # Autograd would otherwise keep the state of every token and layer.
        return checkpoint(definition, *inputs, use_reentrant=False)
    return torch.onnx.ops.symbolic(
        f"{DOMAIN}::{name}",
        inputs,
        dtype=like.dtype,
        shape=like.shape,
        version=_VERSION,
    )


def _recur(
    q: torch.Tensor,
    k: torch.Tensor,
    v: torch.Tensor,
    decay: torch.Tensor,
    beta: torch.Tensor | None = None,
) -> torch.Tensor:
    q, k = (x.repeat_interleave(v.shape[2] // x.shape[2], 2) for x in (q, k))
    state = v.new_zeros(len(v), *k.shape[2:], v.shape[3])
    outputs = []
    for t in range(v.shape[1]):
        query, key, value = (x[:, t, :, None] for x in (q, k, v))
        state = state * decay[:, t, :, None, None].exp()
        if beta is not None:
            value = beta[:, t, :, None, None] * (value - key @ state)
        state = state + key.mT * value
        outputs.append((query @ state).squeeze(2))
    return torch.stack(outputs, 1)


def _convolve(
    x: torch.Tensor, w: torch.Tensor, positions: torch.Tensor | None = None
) -> torch.Tensor:
    reach = torch.arange(x.shape[1])
    if positions is not None:
        reach = reach.minimum(positions)
    y = x * w[:, 0, -1]
    for lag in range(1, w.shape[2]):
        earlier = torch.where(reach[..., None] >= lag, x.roll(lag, 1), 0)
        y = y + earlier * w[:, 0, -1 - lag]
    return y


# The state is [batch, heads, K, V], and a token's vectors are rows.
_RECURRENCE = """
{name} (q, k, v, decay{beta}) => (o) {{
  zero = Constant <value_int = 0> ()
  one = Constant <value_int = 1> ()
  row = Constant <value_ints = [2]> ()
  matrix = Constant <value_ints = [2, 3]> ()
  batch = Shape <end = 1> (v)
  key_heads = Shape <start = 2, end = 3> (k)
  heads = Shape <start = 2, end = 3> (v)
  key_width = Shape <start = 3> (k)
  value_width = Shape <start = 3> (v)
  count = Squeeze (heads)
  head = Range (zero, count, one)
  group = Div (heads, key_heads)
  key_head = Div (head, group)
  queries = Gather <axis = 2> (q, key_head)
  keys = Gather <axis = 2> (k, key_head)
  factors = Exp (decay)
  shape = Concat <axis = 0> (batch, heads, key_width, value_width)
  first = ConstantOfShape (shape)
  last, o = Scan (first, queries, keys, v, factors{beta}) <
    num_scan_inputs = {count}, scan_input_axes = {axes}, scan_output_axes = [1],
    body = token (state, q_t, k_t, v_t, factor_t{beta_t}) => (next, o_t) {{
      query = Unsqueeze (q_t, row)
      key = Unsqueeze (k_t, row)
      value = Unsqueeze (v_t, row)
      factor = Unsqueeze (factor_t, matrix)
      decayed = Mul (state, factor)
      {written}
      column = Transpose <perm = [0, 1, 3, 2]> (key)
      update = Mul (column, written)
      next = Add (decayed, update)
      read = MatMul (query, next)
      o_t = Squeeze (read, row)
    }}>
}}"""
_DELTA = """
      predicted = MatMul (key, decayed)
      error = Sub (value, predicted)
      rate = Unsqueeze (beta_t, matrix)
      written = Mul (rate, error)"""
# Each token gathers its window, as [batch, tokens, width, channels].
_CONVOLUTION = """
{name} (x, w{positions}) => (y) {{
  zero = Constant <value_int = 0> ()
  one = Constant <value_int = 1> ()
  down = Constant <value_int = -1> ()
  nothing = Constant <value_float = 0.0> ()
  last = Constant <value_ints = [-1]> ()
  window_axis = Constant <value_ints = [2]> ()
  x_shape = Shape (x)
  w_shape = Shape (w)
  length = Gather (x_shape, one)
  width = Gather (w_shape, down)
  longest = Sub (width, one)
  lags = Range (longest, down, down)
  places = Range (zero, length, one)
  place = Unsqueeze (places, last)
  sources = Sub (place, lags)
  clamped = Max (sources, zero)
  windows = Gather <axis = 1> (x, clamped)
  {reach}
  is_inside = LessOrEqual (lags, reach)
  mask = Unsqueeze (is_inside, last)
  masked = Where (mask, windows, nothing)
  taps = Transpose <perm = [1, 2, 0]> (w)
  terms = Mul (masked, taps)
  y = ReduceSum <keepdims = 0> (terms, window_axis)
}}"""
_PACKED_REACH = """
  position = Unsqueeze (positions, last)
  before = Max (position, zero)
  reach = Min (place, before)"""


# Other runtimes only infer, so these are the functions' meanings in eval mode.
_OF_STEPS = {
    "IsTraining": "() => (y) { y = Constant <value = bool {0}> () }",
    "IncomingGradient": "(x) => (y) { y = Sub (x, x) }",
}


def _function_text(node: ir.Node) -> str:
    name = node.op_type
    if name in _OF_STEPS:
        return f"{name} {_OF_STEPS[name]}"
    if name == "CustomGradient":
        inputs = ", ".join(f"x{i}" for i in range(len(node.inputs)))
        outputs = {f"y{i}": f"x{2 * i}" for i in range(len(node.outputs))}
        body = " ".join(f"{y} = Identity ({x})" for y, x in outputs.items())
        return f"{name} ({inputs}) => ({', '.join(outputs)}) {{ {body} }}"
    if name.endswith("CausalConv"):
        is_packed = name == "PackedCausalConv"
        return _CONVOLUTION.format(
            name=name,
            positions=", positions" * is_packed,
            reach=_PACKED_REACH if is_packed else "reach = Identity (place)",
        )
    is_delta = name == "GatedDeltaRule"
    return _RECURRENCE.format(
        name=name,
        beta=", beta" * is_delta,
        beta_t=", beta_t" * is_delta,
        count=4 + is_delta,
        axes=[1] * (4 + is_delta),
        written=_DELTA if is_delta else "written = Identity (value)",
    )


def add_functions(model: ir.Model) -> None:
    """Defines those of the operators that the model uses."""
    opset = model.opset_imports[""]
    header = f'<domain: "{DOMAIN}", opset_import: ["" : {opset}]>'
    for node in model.graph.all_nodes():
        # A function has a fixed number of inputs and outputs.
        if (node.domain, node.op_type) == (DOMAIN, "CustomGradient"):
            node.overload = f"{len(node.inputs)}_to_{len(node.outputs)}"
        if node.domain != DOMAIN or node.op_identifier() in model.functions:
            continue
        parsed = onnx.parser.parse_function(header + _function_text(node))
        parsed.overload = node.overload
        function = ir.serde.deserialize_function(parsed)
        model.functions[function.identifier()] = function
        model.opset_imports[DOMAIN] = _VERSION
