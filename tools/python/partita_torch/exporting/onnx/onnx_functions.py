# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Defines the operators of the domain "partita" by standard ones.

A file gets a function for each that it uses, so that other runtimes run it.
"""

import onnx.parser
import onnx_ir as ir

from ..operators import DOMAIN, VERSION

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


_CTC_ALPHA = """(emissions, skips) => (alpha) {
  zero = Constant <value_int = 0> ()
  one = Constant <value_int = 1> ()
  two = Constant <value_int = 2> ()
  sure = Constant <value_float = 0.0> ()
  lowest = Constant <value_float = -1e38> ()
  by_one = Constant <value_ints = [0, 1, 0, -1]> ()
  never = Log (sure)
  shape = Shape (skips)
  count = Gather (shape, one)
  states = Range (zero, count, one)
  is_start = Less (states, two)
  row = Where (is_start, sure, never)
  first = Expand (row, shape)
  last, alpha = Scan (first, emissions) <
    num_scan_inputs = 1, scan_input_axes = [1], scan_output_axes = [1],
    body = frame (arrival, emission) => (following, result) {
      stays = Add (arrival, emission)
      steps = Pad (stays, by_one, never)
      far = Pad (steps, by_one, never)
      jumps = Where (skips, far, never)
      peak = Max (stays, steps, jumps, lowest)
      a = Sub (stays, peak)
      b = Sub (steps, peak)
      c = Sub (jumps, peak)
      p = Exp (a)
      q = Exp (b)
      r = Exp (c)
      total = Sum (p, q, r)
      logarithm = Log (total)
      following = Add (peak, logarithm)
      result = Identity (stays)
    }>
}"""

# Each row takes the cheapest chain of moves that ends in a free column. Bellman
# and Ford's search finds it.
_LINEAR_ASSIGNMENT = """(cost) => (columns) {
  zero = Constant <value_int = 0> ()
  one = Constant <value_int = 1> ()
  none = Constant <value_int = -1> ()
  last = Constant <value_ints = [-1]> ()
  first = Constant <value_ints = [0]> ()
  yes = Constant <value = bool {1}> ()
  far = Constant <value = double {1e300}> ()
  wide = Cast <to = 11> (cost)
  shape = Shape <start = 1> (cost)
  height = Gather (shape, zero)
  width = Gather (shape, one)
  row_numbers = Range (zero, height, one)
  column_numbers = Range (zero, width, one)
  unmatched = Min (row_numbers, none)
  columns = Scan (wide) <num_scan_inputs = 1, body = sample (c) => (int64[?] chosen) {
    chosen = Loop (height, yes, unmatched) <
      body = add (int64 row, bool adds, held) => (bool adds_on, grown) {
        adds_on = Identity (adds)
        places = Unsqueeze (held, last)
        is_held = Greater (places, none)
        paid = GatherElements <axis = 1> (c, places)
        changes = Sub (c, paid)
        moves = Where (is_held, changes, far)
        direct = Gather (c, row)
        sizes = Shape (direct)
        own = Expand (row, sizes)
        distance, via = Loop (row, yes, direct, own) <
          body = relax (int64 i, bool goes, d, v) => (bool goes_on, e, w) {
            goes_on = Identity (goes)
            reached = Gather (d, places)
            through = Add (reached, moves)
            best = ReduceMin <keepdims = 0> (through, first)
            mover = ArgMin <keepdims = 0> (through)
            gains = Less (best, d)
            e = Min (best, d)
            w = Where (gains, mover, v)
          }>
        taken = Equal (places, column_numbers)
        barred = Where (taken, far, distance)
        open = ReduceMax <keepdims = 0> (barred, first)
        end = ArgMin <keepdims = 0> (open)
        grown, rest = Loop (height, yes, held, end) <
          body = shift (int64 j, bool shifts, old, to) => (bool more, new, freed) {
            owner = Gather (via, to)
            freed = Gather (old, owner)
            is_owner = Equal (row_numbers, owner)
            new = Where (is_owner, to, old)
            more = Greater (freed, none)
          }>
      }>
  }>
}"""

_FIXED = {
    "CtcAlpha": _CTC_ALPHA,
    "LinearAssignment": _LINEAR_ASSIGNMENT,
    # Other runtimes only infer, so these have their meanings in eval mode.
    "Assume": "<message, mode> (x) => (y) { y = Identity (x) }",
    "IsTraining": "() => (y) { y = Constant <value = bool {0}> () }",
    "IncomingGradient": "(x) => (y) { y = Sub (x, x) }",
}


def _function_text(node: ir.Node) -> str:
    name = node.op_type
    if name in _FIXED:
        return f"{name} {_FIXED[name]}"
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
        model.opset_imports[DOMAIN] = VERSION
