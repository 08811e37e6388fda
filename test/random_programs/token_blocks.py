# ===- token_blocks.py - blocks for sequences ------------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Attention, recurrent layers and mixtures of experts."""

import math

import torch
import torch.nn.functional as F
from blocks import STEPS, Blocks, need


class TokenBlocks(Blocks):
    def as_image(self, x):
        layer = self.dice.pick(self.conv, self.conv, self.pool, self.batch_norm)
        return self.transpose(layer(self.transpose(x, 0, 2, 1)), 0, 2, 1)

    def rotate(self, x):
        length, depth = self.shape(x)[2:]
        angles = torch.outer(
            torch.arange(length), 0.5 ** torch.arange(depth // 2)
        ).repeat(1, 2)
        turned = self.concat(
            [
                self.unary("Neg", self.slice(x, 3, depth // 2, depth)),
                self.slice(x, 3, 0, depth // 2),
            ],
            3,
        )
        return self.binary(
            "Add", self.scale(x, angles.cos()), self.scale(turned, angles.sin())
        )

    def attention(self, x):
        dice, (_, length, width) = self.dice, self.shape(x)
        heads, depth, operator = (
            dice.pick(1, 2, 2, 3, 4, 6),
            dice.pick(2, 3, 4, 8),
            dice.chance(0.4),
        )
        key_heads = (
            self.groups(heads)
            if operator
            else dice.pick(heads, heads, heads, 1)
        )
        memory = (
            dice.choice(self.earlier)
            if dice.chance(0.25) and self.family == "tokens"
            else x
        )
        sizes = [heads * depth, key_heads * depth, key_heads * depth]
        if dice.chance(0.4) and memory == x:
            fused = self.dense(x, sum(sizes))
            parts = [
                self.slice(fused, 2, sum(sizes[:i]), sum(sizes[: i + 1]))
                for i in range(3)
            ]
        else:
            parts = [
                self.dense(source, size)
                for source, size in zip([x, memory, memory], sizes, strict=True)
            ]
        q, k, v = (
            self.transpose(
                self.reshape(
                    part, -1, self.shape(part)[1], size // depth, depth
                ),
                0,
                2,
                1,
                3,
            )
            for part, size in zip(parts, sizes, strict=True)
        )
        if dice.chance(0.3) and depth % 2 == 0:
            q, k = self.rotate(q), self.rotate(k)
        causal = dice.chance(0.5) and memory == x
        self.is_causal |= causal
        if operator:
            y = self.op(
                "Attention",
                [q, k, v],
                lambda *qkv: F.scaled_dot_product_attention(
                    *qkv, is_causal=causal, enable_gqa=True
                ),
                "batch model domain",
                is_causal=int(causal),
            )
        else:
            scores = self.scale(
                self.binary("MatMul", q, self.transpose(k, 0, 1, 3, 2)),
                depth**-0.5,
            )
            if dice.chance(0.25):
                scores = self.binary(
                    "Add",
                    scores,
                    self.weight("positions", self.shape(scores)[1:]),
                )
            if causal:
                scores = self.binary(
                    "Add",
                    scores,
                    self.constant(
                        torch.full((length, length), -math.inf).triu(1)
                    ),
                )
            weights = self.softmax(scores, -1)
            y = self.binary(
                "MatMul",
                self.dropout(weights) if dice.chance(0.1) else weights,
                v,
            )
        y = self.dense(
            self.reshape(
                self.transpose(y, 0, 2, 1, 3), -1, length, heads * depth
            ),
            width,
        )
        return self.binary("Add", x, y) if dice.chance(0.6) else y

    def recurrent(self, x):
        (_, length, inner), width = self.shape(x), self.size()
        need(length <= 6)

        def twin(x, w, r):
            h = c = x.new_zeros(x.shape[1], width)
            states = []
            for row in x:
                i, o, f, g = (row @ w[0].T + h @ r[0].T).chunk(4, 1)
                c = f.sigmoid() * c + i.sigmoid() * g.tanh()
                states.append(h := o.sigmoid() * c.tanh())
            return torch.stack(states)[:, None]

        weights = [
            self.weight("gates", [1, 4 * width, n], n**-0.5)
            for n in (inner, width)
        ]
        y = self.op(
            "LSTM",
            [self.transpose(x, 1, 0, 2), *weights],
            twin,
            "batch",
            hidden_size=width,
        )
        return self.transpose(self.reshape(y, length, -1, width), 1, 0, 2)

    def experts(self, x, is_balanced=False):
        """Routes each token to its top experts, in the form that exporters write."""
        # A balancing loss needs all layers alike, so such a network has one.
        need(is_balanced or self.coupling != "balancing")
        _, *positions, width = self.shape(x)
        count, hidden = self.dice.pick(3, 4, 5, 8), self.gated_width()
        is_gated, has_biases = self.dice.chance(0.6), self.dice.chance(0.4)
        k = self.dice.randint(1, 2)
        # These margins keep rounding from changing a choice.
        order = self.normal(STEPS * self.batch, *positions, count).argsort()
        margins = self.input(self.input_name("margins"), order.float())
        if is_balanced:
            router = self.store(
                "router", self.normal(width, count) / width / 20
            )
            logits = self.binary("MatMul", x, router)
        else:
            logits = self.scale(self.unary("Tanh", self.dense(x, count)), 0.3)
        scores = self.softmax(
            self.reshape(self.binary("Add", logits, margins), -1, count), -1
        )
        chosen = self.op(
            "TopK",
            [scores, [k]],
            lambda s: s.topk(k).indices,
            outputs=(".values", ""),
        )
        if is_balanced:
            self.routing = scores, chosen
        shares = self.op(
            "GatherElements",
            [scores, chosen],
            lambda s, i: s.gather(1, i),
            axis=1,
        )

        def routed(rows, inner, outer):
            table = self.weight("experts", [count, inner, outer], inner**-0.5)
            matrices = self.op("Gather", [table, chosen], lambda w, i: w[i])
            y = self.op("MatMul", [rows, matrices], torch.matmul, "batch model")
            if not has_biases:
                return y
            table = self.weight("experts", [count, outer])
            biases = self.op("Gather", [table, chosen], lambda b, i: b[i])
            return self.binary("Add", y, self.reshape(biases, -1, k, 1, outer))

        rows = self.op(
            "Expand",
            [self.reshape(x, -1, 1, 1, width), [1, k, 1, 1]],
            lambda x: x.expand(-1, k, -1, -1),
        )
        y = routed(rows, width, 2 * hidden if is_gated else hidden)
        y = self.gated(y, 3) if is_gated else self.activation(y)
        y = routed(y, hidden, width)
        y = self.binary(
            "Mul", self.reshape(y, -1, k, width), self.reshape(shares, -1, k, 1)
        )
        y = self.reduce("ReduceSum", y, [1], keep=False)
        return self.binary("Add", x, self.reshape(y, -1, *positions, width))
