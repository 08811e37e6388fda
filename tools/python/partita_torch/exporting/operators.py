# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""The operators of the ONNX domain "partita", as PyTorch functions.

Each is one node of a trace, and otherwise computes its definition.
"""

from collections.abc import Callable, Sequence

import torch
from torch.utils.checkpoint import checkpoint

DOMAIN = "partita"
VERSION = 1
# No file has the operators of this domain; see onnx/copied_blocks.py.
MARKERS = "partita.markers"


def linear_attention(
    q: torch.Tensor,
    k: torch.Tensor,
    v: torch.Tensor,
    decay: torch.Tensor,
    beta: torch.Tensor | None = None,
) -> torch.Tensor:
    """Takes [batch, tokens, heads, ...]; `beta` selects the delta rule."""
    if beta is None:
        return _apply("LinearAttention", v, [q, k, v, decay])
    return _apply("GatedDeltaRule", v, [q, k, v, decay, beta])


def causal_conv(
    x: torch.Tensor, w: torch.Tensor, positions: torch.Tensor | None
) -> torch.Tensor:
    """Convolves [batch, tokens, channels] with [channels, 1, width]."""
    if positions is None:
        return _apply("CausalConv", x, [x, w])
    return _apply("PackedCausalConv", x, [x, w, positions])


def ctc_alpha(emissions: torch.Tensor, skips: torch.Tensor) -> torch.Tensor:
    """Returns the forward variables of CTC, as [batch, frames, states]."""
    return _apply("CtcAlpha", emissions, [emissions, skips])


def linear_assignment(cost: torch.Tensor) -> torch.Tensor:
    """Returns the column of each row of [batch, rows, columns]."""
    like = cost.new_empty(cost.shape[:2], dtype=torch.int64)
    return _apply("LinearAssignment", like, [cost])


def assume(condition: torch.Tensor, message: str) -> torch.Tensor:
    return _apply("Assume", condition, [condition], message=message)


def incoming_gradient(value: torch.Tensor) -> torch.Tensor:
    """Stands for the gradient of `value` in the rule of a custom gradient."""
    return _apply("IncomingGradient", value, [value])


def custom_gradient(
    outputs: list[tuple[torch.Tensor, torch.Tensor]],
    inputs: list[tuple[torch.Tensor, torch.Tensor]],
) -> Sequence[torch.Tensor]:
    """Takes tensors with their gradients, and returns those of `outputs`."""
    operands = [each for pair in (*outputs, *inputs) for each in pair]
    if len(outputs) == 1:
        return [_apply("CustomGradient", operands[0], operands)]
    like = [each for each, _ in outputs]
    return _symbolic(f"{DOMAIN}::CustomGradient", like, operands)


def block_marker(
    kind: str,
    inputs: Sequence[torch.Tensor],
    like: Sequence[torch.Tensor],
    template: int,
    block: str,
) -> Sequence[torch.Tensor]:
    """Returns new tensors with the types and shapes of `like`."""
    name = f"{MARKERS}::{kind}"
    return _symbolic(name, like, inputs, template=template, block=block)


def _symbolic(
    name: str,
    like: Sequence[torch.Tensor],
    inputs: Sequence[torch.Tensor],
    **attributes: str | int,
) -> Sequence[torch.Tensor]:
    dtypes, shapes = [x.dtype for x in like], [x.shape for x in like]
    ops, operands = torch.onnx.ops, (name, list(inputs), attributes)
    if len(like) == 1:
        return [
            ops.symbolic(
                *operands, dtype=dtypes[0], shape=shapes[0], version=VERSION
            )
        ]
    results: Sequence[torch.Tensor] = ops.symbolic_multi_out(
        *operands, dtypes=dtypes, shapes=shapes, version=VERSION
    )
    return results


def _apply(
    name: str,
    like: torch.Tensor,
    inputs: list[torch.Tensor],
    **attributes: str,
) -> torch.Tensor:
    if not torch.compiler.is_exporting():
        # Autograd would otherwise keep the state of every token and layer.
        return checkpoint(_DEFINITIONS[name], *inputs, use_reentrant=False)
    return _symbolic(f"{DOMAIN}::{name}", [like], inputs, **attributes)[0]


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


def _sum_paths(emissions: torch.Tensor, skips: torch.Tensor) -> torch.Tensor:
    alpha = torch.full_like(emissions[:, 0], -torch.inf)
    alpha[:, 0], frames = 0, []
    for t, frame in enumerate(emissions.unbind(1)):
        before = torch.nn.functional.pad(alpha, (2, 0), value=-torch.inf)
        jumps = before[:, :-2].where(skips & (t > 0), -torch.inf)
        alpha = (
            torch.stack([alpha, before[:, 1:-1], jumps]).logsumexp(0) + frame
        )
        frames.append(alpha)
    return torch.stack(frames, 1)


def _assign(cost: torch.Tensor) -> torch.Tensor:
    from scipy.optimize import linear_sum_assignment  # type: ignore[import-untyped]

    finite = cost.where(cost.isfinite(), torch.finfo(cost.dtype).max)
    columns = [
        linear_sum_assignment(x)[1].tolist() for x in finite.numpy(force=True)
    ]
    return torch.tensor(columns, dtype=torch.int64, device=cost.device)


_DEFINITIONS: dict[str, Callable[..., torch.Tensor]] = {
    "CausalConv": _convolve,
    "CtcAlpha": _sum_paths,
    "CustomGradient": lambda y, *_: y,
    "GatedDeltaRule": _recur,
    "LinearAssignment": _assign,
    "LinearAttention": _recur,
    "PackedCausalConv": _convolve,
}


def definition_of(node: torch.fx.Node) -> Callable[..., torch.Tensor] | None:
    """Returns how to compute a node of a trace that is one of these operators."""
    if node.target is not torch.ops.onnx_symbolic._symbolic.default:
        return None
    return _DEFINITIONS.get(node.args[1])
