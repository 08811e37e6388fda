# ===- step_blocks - written tensors and custom gradients ------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Has blocks for what a training step does beyond a forward pass."""

import torch
from blocks import Blocks


class WithRule(torch.autograd.Function):
    """Returns `value`, and gives `inputs` the gradients that `rule` computes."""

    @staticmethod
    def forward(context, rule, value, *inputs):
        context.rule = rule
        context.save_for_backward(*inputs)
        return value.clone()

    @staticmethod
    def backward(context, gradient):
        return None, None, *context.rule(gradient, *context.saved_tensors)


class StepBlocks(Blocks):
    OF_STEPS = dict(
        teacher=2,
        masked_weight=2,
        power_iteration=2,
        centre=2,
        counter=1,
        swap=1,
        queue=2,
        other_mode=1,
        reversal=1,
        soft_clip=2,
        feedback=2,
    )

    def custom(self, value, inputs, nodes=lambda _: [], rule=lambda _: []):
        """`nodes` builds the rule in the graph. By default no gradient flows."""
        incoming = self.op(
            "IncomingGradient", [value], torch.zeros_like, domain="partita"
        )
        pairs = zip(inputs, nodes(incoming), strict=True)
        return self.op(
            "CustomGradient",
            [value, incoming, *sum(pairs, ())],
            lambda y, _, *x: WithRule.apply(rule, y, *x[::2]),
            domain="partita",
        )

    def last_weight(self, x):
        """Returns a square matrix for the last dimension, which nothing shares."""
        size = self.shape(x)[-1]
        return self.store("square", self.normal(size, size) * size**-0.5)

    def state(self, *shape):
        return self.store("written", 0.3 * self.normal(*shape))

    def blend(self, a, b):
        return self.binary("Add", self.scale(a, 0.6), self.scale(b, 0.4))

    def teacher(self, x):
        student = self.last_weight(x)
        old = self.state(*self.shape(student))
        new = self.dice.pick(self.blend(old, student), student)
        used = self.dice.pick(old, self.custom(self.write(old, new), []))
        return self.blend(
            *(self.binary("MatMul", x, w) for w in (student, used))
        )

    def masked_weight(self, x):
        old = self.last_weight(x)
        mask = self.constant(0.9 * (self.normal(*self.shape(old)) > -1))
        new = self.write(old, self.binary("Mul", old, mask))
        used = self.custom(new, [old], lambda g: [g], lambda g, _: [g])
        return self.binary("MatMul", x, self.dice.pick(used, used, old))

    def power_iteration(self, x):
        """ZeRO 3 computes this weight again for the backward pass."""
        weight, old = self.last_weight(x), self.state(self.shape(x)[-1], 1)
        new = self.unary("Sigmoid", self.binary("MatMul", weight, old))
        return self.binary(
            "MatMul", x, self.binary("Mul", weight, self.write(old, new))
        )

    def centre(self, x):
        old = self.state(1, *self.shape(x)[1:])
        new = self.write(
            old, self.blend(old, self.reduce("ReduceMean", x, [0]))
        )
        is_early = self.whole_batch and self.dice.chance(0.5)
        return self.binary(
            self.dice.pick("Sub", "Mul"), x, new if is_early else old
        )

    def counter(self, x):
        old = self.store("written", torch.tensor(2))
        new = self.write(old, self.binary("Add", old, self.constant(1)))
        count = self.op("Cast", [self.dice.pick(old, new)], torch.clone, to=1)
        return self.binary("Div", x, count)

    def swap(self, x):
        a, b = (self.state(self.shape(x)[-1]) for _ in range(2))
        self.write(a, b)
        self.write(b, a)
        return self.binary("Add", self.binary("Mul", x, a), b)

    def queue(self, x):
        if not self.whole_batch:
            return self.centre(x)
        old = self.state(self.batch + 3, *self.shape(x)[1:])
        self.write(old, self.concat([x, self.slice(old, 0, 0, 3)], 0))
        return self.binary("Mul", x, self.reduce("ReduceMax", old, [0]))

    def other_mode(self, x):
        trains = self.op(
            "IsTraining",
            [],
            lambda: torch.tensor(self.training),
            domain="partita",
        )
        return self.op("Where", [trains, self.unary("Tanh", x), x], torch.where)

    def reversal(self, x):
        return self.custom(
            x, [x], lambda g: [self.scale(g, -0.5)], lambda g, _: [-0.5 * g]
        )

    def soft_clip(self, x):
        """This rule is not linear, so it must see whole and unscaled gradients."""

        def clipped(value):
            return self.custom(
                value,
                [value],
                lambda g: [
                    self.scale(self.unary("Tanh", self.scale(g, 50.0)), 0.02)
                ],
                lambda g, _: [0.02 * (50 * g).tanh()],
            )

        if self.dice.chance(0.5):
            return clipped(x)
        return self.binary("MatMul", x, clipped(self.last_weight(x)))

    def feedback(self, x):
        """The gradient goes back through the weight, and not its transpose."""
        weight, size = self.last_weight(x), self.shape(x)[-1]

        def nodes(g):
            rows, of_rows = (self.reshape(each, -1, size) for each in (x, g))
            return [
                self.binary("MatMul", g, weight),
                self.binary("MatMul", self.transpose(rows, 1, 0), of_rows),
            ]

        first = len(self.nodes) + 1
        y = self.custom(
            self.binary("MatMul", x, weight),
            [x, weight],
            nodes,
            lambda g, x, w: [
                g @ w,
                x.reshape(-1, size).T @ g.reshape(-1, size),
            ],
        )
        # A plan names the layers of the forward pass only.
        for node in self.nodes[first:]:
            node.roles.clear()
        return y
