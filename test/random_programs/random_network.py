# ===- random_network - a random network -----------------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Draws the stem, the blocks and the loss of a network from a seed."""

import torch
import torch.nn.functional as F
from blocks import MOST_ELEMENTS, STEPS, Unfit, need
from dice import Dice
from image_blocks import ImageBlocks
from step_blocks import StepBlocks
from token_blocks import TokenBlocks


class Network(ImageBlocks, TokenBlocks, StepBlocks):
    """Each block has dice of its own, so that others can be left out."""

    COMMON = dict(
        activation=2,
        residual=4,
        branches=2,
        skip=3,
        gate=2,
        twice=1,
        affine=1,
        crop=1,
        permute=1,
        layer_norm=1,
        summary=1,
        glu=1,
        along_axis=1,
        dropout=0.5,
        condition=0.7,
        peak=1.5,
        neighbours=1,
        fourier=1,
    )

    BLOCKS = dict(
        image=dict(
            COMMON,
            conv=9,
            deconv=2,
            pool=3,
            resize=2,
            pad=2,
            fold=1,
            batch_norm=3,
            group_norm=2,
            shuffle=1,
            as_tokens=1.5,
        ),
        tokens=dict(
            COMMON,
            dense=5,
            attention=7,
            mlp=3,
            layer_norm=3,
            as_image=2,
            recurrent=1,
            experts=4,
            gram=1,
        ),
        flat=dict(COMMON, dense=8, mlp=3, batch_norm=2, experts=2, gram=1),
    )

    # These tie the samples of a batch together, though micro-batches would run.
    COUPLINGS = ("local norm", "balancing", "metric", "global norm")

    def __init__(
        self, seed, whole_batch, large, is_step, without=(), coupling=None
    ):
        self.coupling, self.norm_groups, self.routing = coupling, 1, None
        dice = Dice(f"{seed} network")
        self.even = dice.chance(0.5)
        super().__init__(
            dice.pick(4, 6, 8, 12, 12, 24)
            if self.even
            else dice.pick(3, 5, 7, 8, 9, 11, 13)
        )
        self.whole_batch, self.earlier, self.tied, self.labels = (
            whole_batch,
            [],
            set(),
            None,
        )
        self.large, self.is_step = large, is_step
        self.family = dice.weighted(dict(image=5, tokens=4, flat=1))
        self.blocks = [i for i in range(dice.randint(2, 6)) if i not in without]
        self.scope, self.dice = "stem", Dice(f"{seed} stem")
        x = self.stem()
        for i in self.blocks:
            self.scope, self.dice = f"layers.{i}", Dice(f"{seed} {i}")
            self.earlier.append(x)
            x = self.block(x)
            if is_step and self.shape(x)[-1] <= 64 and self.dice.chance(0.6):
                x = getattr(self, self.dice.weighted(self.OF_STEPS))(x)
        self.scope, self.dice = "coupled", Dice(f"{seed} coupled")
        if coupling == "balancing":
            x = self.experts(x, is_balanced=True)
        elif coupling in ("local norm", "global norm"):
            x = self.batch_norm(x, trains=True)
        self.scope, self.dice = "head", Dice(f"{seed} head")
        self.head(x)
        self.scope, self.dice = "metric", Dice(f"{seed} metric")
        self.metric = self.metric_terms = None
        self.metric_joins_samples = False
        # In a step, the filling of a short batch may reach the other samples.
        if self.labels is not None and not (whole_batch and is_step):
            self.add_metric(self.outputs[0])
        self.prune(self.outputs + self.metrics())
        self.parameters = [
            name
            for name in self.stored
            if self.kinds[name] not in ("running", "written")
        ]
        self.has_experts = "experts" in map(self.kinds.get, self.parameters)
        self.draws = any(node.proto.op_type == "Dropout" for node in self.nodes)

    def block(self, x):
        for _ in range(20):
            try:
                y = getattr(self, self.dice.weighted(self.BLOCKS[self.family]))(
                    x
                )
                need(
                    1 < self.examples[y][0].numel() <= MOST_ELEMENTS
                    and 0.02 < self.examples[y].std() < 5
                )
                return y
            except Unfit:
                pass
        return x

    def stem(self):
        dice, samples = self.dice, STEPS * self.batch
        if self.family == "image":
            rank = dice.pick(1, 2, 2, 2, 3)
            most = {1: 24, 2: 12, 3: 6}[rank]
            sizes = [
                dice.pick(most, most * 2 // 3)
                if self.even
                else dice.randint(3, most + 1)
                for _ in range(rank)
            ]
            x = self.input(
                "x", self.normal(samples, dice.pick(1, 2, 3, 4), *sizes)
            )
            return self.conv(x, min(self.size(), 17)) if dice.chance(0.8) else x
        if self.family == "flat":
            return self.dense(
                self.input("x", self.normal(samples, self.size() + 2))
            )
        length, width, words = (
            min(self.size(), 10) + 2,
            self.size() + 2,
            self.size() + 4,
        )
        if dice.chance(0.4):
            return self.dense(
                self.input("x", self.normal(samples, length, self.size())),
                width,
            )
        x = self.embed(
            self.input("x", self.integers(words, length)), words, width
        )
        return (
            self.binary("Add", x, self.weight("positions", [length, width]))
            if dice.chance(0.5)
            else x
        )

    def pooled(self, x):
        if self.positions(x) and self.dice.chance(0.6):
            return self.reduce(
                self.dice.pick("ReduceMean", "ReduceMean", "ReduceMax"),
                x,
                self.positions(x),
                keep=False,
            )
        if self.family == "tokens" and self.dice.chance(0.5):
            return self.op("Gather", [x, -1], lambda x: x[:, -1], axis=1)
        return self.scale(self.flatten(x), 0.3)

    def mean_square(self, x):
        return self.reduce(
            "ReduceMean",
            self.binary("Mul", x, x),
            range(len(self.shape(x))),
            keep=False,
        )

    def head(self, x):
        """Sets the outputs, the labels, and the loss as flags and as a function."""
        dice, classes, axis = self.dice, max(self.size(), 2), self.features()
        loss = dice.weighted(
            dict(cross_entropy=5, mse=3, bce=1, huber=1, own=3)
        )
        if loss == "own" and self.coupling == "metric":
            loss = "mse"
        has_large_logits = (
            self.large and self.family == "tokens" and dice.chance(0.7)
        )
        if self.large and not has_large_logits:
            x = self.dense(self.unary("Tanh", self.widened(x)), 4)
        if has_large_logits:
            y, loss = self.widened(x), "cross_entropy"
        elif dice.chance(0.5):
            y = self.dense(self.pooled(x), classes)
        elif dice.chance(0.6) and "stem.table1" in self.stored:
            classes, width = self.shape("stem.table1")
            y = self.binary(
                "MatMul",
                x if self.shape(x)[-1] == width else self.dense(x, width),
                self.transpose("stem.table1", 1, 0),
            )
        else:
            y = self.project(x, classes)
        targets = self.normal(STEPS * self.batch, *self.shape(y)[1:])
        labels = targets.argmax(axis)
        if dice.chance(0.4):
            labels.view(-1)[1::3] = -100
        self.outputs, self.loss_flags = [y], ["--loss", loss]
        if loss == "own":
            self.outputs = [self.own_loss(x, y, targets, labels)]
            self.loss, self.loss_flags = (
                lambda y, _: y,
                ["--loss", "output:" + self.outputs[0]],
            )
            return
        if loss == "cross_entropy":
            smoothing = dice.pick(0, 0, 0, 0.1)
            self.labels, self.loss = (
                labels,
                lambda y, t: F.cross_entropy(
                    y.movedim(axis, 1), t, label_smoothing=smoothing
                ),
            )
            self.loss_flags += [
                "--class-axis",
                axis,
                "--label-smoothing",
                smoothing,
            ]
        else:
            self.labels = targets.sigmoid()
            self.loss = dict(
                mse=F.mse_loss,
                huber=F.huber_loss,
                bce=F.binary_cross_entropy_with_logits,
            )[loss]
        if dice.chance(0.2) and x not in self.data:
            self.outputs.append(x)

    def metrics(self):
        return [self.metric] if self.metric else []

    def add_metric(self, y):
        """Sums a table of the samples' terms, in one of the layouts of real metrics."""
        table = self.slice(self.flatten(y), 1, 0, 5)
        table = self.metric_terms = self.unary("Sigmoid", table)
        if self.coupling == "metric":
            kind = self.dice.pick("ReduceMax", "ReduceMean")
            number = self.reduce(kind, table, [0, 1], keep=False)
            self.metric = self.binary("Mul", number, number)
            return
        columns = self.shape(table)[1]
        layout = self.dice.pick("rows", "columns", "joined", "staged", "dot")
        self.metric_joins_samples = layout == "joined"
        if layout == "joined":
            parts = [self.slice(table, 1, i, i + 1) for i in range(columns)]
            table = self.concat(parts, 0)
        elif layout == "staged":
            table = self.reduce("ReduceSum", table, [0], keep=False)
        elif layout != "rows":
            table = self.transpose(table, 1, 0)
        terms = self.reshape(table, -1)
        if layout == "dot":
            roots = self.unary("Sqrt", terms)
            total = self.op("MatMul", [roots, roots], torch.matmul)
        else:
            total = self.reduce("ReduceSum", terms, [0], keep=False)
        self.metric = self.scale(total, 1 / self.batch)

    def own_loss(self, x, y, targets, labels):
        """A main loss, and perhaps an auxiliary head, a penalty on a weight and a term on pairs of samples."""
        dice, terms = self.dice, []
        if dice.chance(0.5):
            total = self.mean_square(
                self.binary("Sub", y, self.input("target", targets))
            )
        else:
            y = (
                self.transpose(y, 0, 2, 1)
                if self.family == "tokens" and labels.dim() == 2
                else y
            )
            total = self.op(
                "SoftmaxCrossEntropyLoss",
                [y, self.input("target", labels)],
                F.cross_entropy,
                ignore_index=-100,
            )
        if dice.chance(0.5):
            terms.append(
                self.dense(self.pooled(dice.choice(self.earlier + [x])))
            )
        if dice.chance(0.3):
            terms.append(
                next(
                    name
                    for name in self.stored
                    if self.kinds[name] != "running"
                )
            )
            self.tied.add(terms[-1])
        if dice.chance(0.3) and self.whole_batch:
            z = self.unary("Tanh", self.dense(self.pooled(x), 4))
            terms.append(
                self.softmax(
                    self.binary("MatMul", z, self.transpose(z, 1, 0)),
                    dice.pick(0, 1),
                )
            )
        if dice.chance(0.4):
            # This mean has its own count, which differs between micro-batches.
            kinds = self.integers(4)
            kinds[kinds == 3] = -100
            kinds[:: self.batch] = 0
            operands = [
                self.dense(self.pooled(x), 3),
                self.input("kind", kinds),
            ]
            second = self.op(
                "SoftmaxCrossEntropyLoss",
                operands,
                F.cross_entropy,
                ignore_index=-100,
            )
            total = self.binary("Add", total, second)
        for term in terms:
            total = self.binary(
                "Add", total, self.scale(self.mean_square(term), 0.3)
            )
        return total
