# ===- image_blocks.py - blocks with windows -------------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Convolutions, pools and their like, in one to three spatial dimensions."""

import math

import torch
import torch.nn.functional as F
from blocks import MOST_ELEMENTS, Blocks, need


def torch_pads(begins, ends):
    return [
        pad
        for pair in reversed(list(zip(begins, ends, strict=True)))
        for pad in pair
    ]


class ImageBlocks(Blocks):
    def window(self, x, kernels, strides, dilations):
        rank = len(self.shape(x)) - 2
        square = self.dice.chance(0.6)
        return [
            [self.dice.choice(each)] * rank
            if square
            else self.dice.choices(each, k=rank)
            for each in (kernels, strides, dilations)
        ]

    def conv(self, x, width=None):
        """Keeps the size of the image if a width is given."""
        dice, (_, channels, *image) = self.dice, self.shape(x)
        kernel, strides, dilations = self.window(
            x,
            [1, 2, 3, 3, 3] + [4, 5] * (len(image) < 3),
            [1] if width else [1, 1, 2, 2, 3],
            [1, 1, 1, 2, 3],
        )
        spans = [(k - 1) * d for k, d in zip(kernel, dilations, strict=True)]
        begins = [
            span // 2 if dice.chance(0.7) else dice.randint(0, span)
            for span in spans
        ]
        ends = [
            span - b if width else dice.pick(b, b, dice.randint(0, span))
            for span, b in zip(spans, begins, strict=True)
        ]
        need(
            all(
                n + b + e > span
                for n, b, e, span in zip(
                    image, begins, ends, spans, strict=True
                )
            )
        )
        width = width or dice.pick(channels, self.size(), self.size())
        groups = self.groups(channels, width) if dice.chance(0.4) else 1
        shape = [width, channels // groups, *kernel]
        w = self.weight(
            "filter" if groups == 1 else "grouped",
            shape,
            math.prod(shape[1:]) ** -0.5,
        )
        conv = getattr(F, f"conv{len(image)}d")
        roles = (
            "batch model domain"
            + " model.in" * (groups == 1)
            + " domain.w" * (len(image) > 1)
        )
        return self.op(
            "Conv",
            [x, w, *self.bias(width)],
            lambda x, w, b=None: conv(
                F.pad(x, torch_pads(begins, ends)),
                w,
                b,
                strides,
                0,
                dilations,
                groups,
            ),
            roles,
            kernel_shape=kernel,
            strides=strides,
            dilations=dilations,
            pads=begins + ends,
            group=groups,
        )

    def deconv(self, x):
        dice, (_, channels, *image), width = (
            self.dice,
            self.shape(x),
            self.size(),
        )
        kernel, strides, dilations = self.window(
            x, [2, 3, 4], [1, 2, 2, 3], [1, 1, 1, 2]
        )
        pads, extra = (
            [dice.randint(0, (k - 1) // 2) for k in kernel],
            [dice.randrange(s) for s in strides],
        )
        need(width * math.prod(image + strides) <= MOST_ELEMENTS)
        groups = self.groups(channels, width) if dice.chance(0.3) else 1
        w = self.weight(
            "upfilter",
            [channels, width // groups, *kernel],
            (channels * math.prod(kernel)) ** -0.5,
        )
        conv = getattr(F, f"conv_transpose{len(image)}d")
        return self.op(
            "ConvTranspose",
            [x, w, *self.bias(width)],
            lambda x, w, b=None: conv(
                x, w, b, strides, pads, extra, groups, dilations
            ),
            "batch model domain" + " model.in" * (groups == 1),
            kernel_shape=kernel,
            strides=strides,
            dilations=dilations,
            pads=pads * 2,
            output_padding=extra,
            group=groups,
        )

    def pool(self, x):
        dice, image = self.dice, self.shape(x)[2:]
        kernel, strides, _ = self.window(x, [2, 3], [1, 2, 2, 3], [1])
        need(all(n >= k for n, k in zip(image, kernel, strict=True)))
        pads, ceil, counted = (
            [dice.randint(0, k // 2) for k in kernel],
            dice.chance(0.3),
            dice.chance(0.5),
        )
        common = dict(
            roles="batch model domain",
            kernel_shape=kernel,
            strides=strides,
            pads=pads * 2,
            ceil_mode=int(ceil),
        )
        largest, mean = (
            getattr(F, f"{kind}_pool{len(image)}d") for kind in ("max", "avg")
        )
        if dice.chance(0.5):
            return self.op(
                "MaxPool",
                [x],
                lambda x: largest(x, kernel, strides, pads, 1, ceil),
                **common,
            )
        return self.op(
            "AveragePool",
            [x],
            lambda x: mean(x, kernel, strides, pads, ceil, counted),
            count_include_pad=int(counted),
            **common,
        )

    def resize(self, x, image=None):
        old, doubles = self.shape(x)[2:], self.dice.chance(0.6)
        image = image or [
            2 * n if doubles else self.dice.randint(2, n + 3) for n in old
        ]
        operands, axes = [x, "", "", image], list(range(2, 2 + len(old)))
        if all(
            new % n == 0 for new, n in zip(image, old, strict=True)
        ) and self.dice.chance(0.5):
            return self.op(
                "Resize",
                operands,
                lambda x: F.interpolate(x, image),
                axes=axes,
                mode="nearest",
                nearest_mode="floor",
                coordinate_transformation_mode="asymmetric",
            )
        mode, corners = (
            ["linear", "bilinear", "trilinear"][len(old) - 1],
            self.dice.chance(0.3),
        )
        return self.op(
            "Resize",
            operands,
            lambda x: F.interpolate(x, image, mode=mode, align_corners=corners),
            axes=axes,
            mode="linear",
            coordinate_transformation_mode="align_corners"
            if corners
            else "half_pixel",
        )

    def pad(self, x):
        begins, ends = (
            [self.dice.randint(0, min(2, n - 1)) for n in self.shape(x)[2:]]
            for _ in range(2)
        )
        mode, theirs = self.dice.pick(
            ("constant",) * 2,
            ("reflect",) * 2,
            ("edge", "replicate"),
            ("wrap", "circular"),
        )
        value = [self.dice.pick(0.0, 0.5)] if mode == "constant" else []
        y = self.op(
            "Pad",
            [x, [0, 0, *begins, 0, 0, *ends], *value],
            lambda x: F.pad(x, torch_pads(begins, ends), theirs, *value),
            mode=mode,
        )
        return self.conv(y) if self.dice.chance(0.5) else y

    def fold(self, x):
        """Takes the channels for the places of windows, and adds these up."""
        _, channels, *image = self.shape(x)
        need(len(image) == 2)
        kernel, strides, dilations = self.window(x, [1, 2], [1, 2], [1, 1, 2])
        need(channels % math.prod(kernel) == 0)
        whole = [
            (n - 1) * s + (k - 1) * d + 1
            for n, k, s, d in zip(
                image, kernel, strides, dilations, strict=True
            )
        ]
        return self.op(
            "Col2Im",
            [self.reshape(x, -1, channels, math.prod(image)), whole, kernel],
            lambda x: F.fold(x, whole, kernel, dilations, 0, strides),
            strides=strides,
            dilations=dilations,
        )

    def neighbours(self, x):
        """Gathers nearby rows by constant indices, as on a fixed mesh."""
        axis = self.axis(x)
        size, each = self.shape(x)[axis], self.dice.pick(1, 2)
        rows = torch.arange(size).repeat_interleave(each)
        steps = torch.tensor(self.dice.choices([-1, 0, 1], k=len(rows)))
        rows = (rows + steps) % size
        return self.op(
            "Gather", [x, rows], lambda x: x.index_select(axis, rows), axis=axis
        )

    def fourier(self, x):
        """Scales the spectrum along one axis, and transforms it back."""
        axis, shape = self.axis(x), self.shape(x)
        size = shape[axis]
        need(size > 1)
        spectrum = self.op(
            "DFT",
            [self.reshape(x, -1, *shape[1:], 1), "", axis],
            lambda x: torch.view_as_real(torch.fft.fft(x[..., 0], dim=axis)),
        )
        gain = self.gain(size, *[1] * (len(shape) - axis - 1), 2)
        signal = self.op(
            "DFT",
            [self.binary("Mul", spectrum, gain), "", axis],
            lambda x: torch.view_as_real(
                torch.fft.ifft(torch.complex(*x.unbind(-1)), dim=axis)
            ),
            inverse=1,
        )
        return self.reduce("ReduceSum", signal, [-1], keep=False)

    def shuffle(self, x):
        _, channels, *image = self.shape(x)
        if len(image) == 2 and channels % 4 == 0 and self.dice.chance(0.5):
            return self.op(
                "DepthToSpace",
                [x],
                lambda x: F.pixel_shuffle(x, 2),
                blocksize=2,
                mode="CRD",
            )
        groups = self.groups(channels)
        y = self.transpose(
            self.reshape(x, -1, groups, channels // groups, *image),
            0,
            2,
            1,
            *range(3, 3 + len(image)),
        )
        return self.reshape(y, -1, channels, *image)

    def batch_norm(self, x, trains=False):
        """Is frozen where the plan asks for micro-batches, which would have statistics of their own."""
        _, channels, *image = self.shape(x)
        trains |= self.dice.chance(0.8) and self.whole_batch
        # The flag for local statistics holds for all nodes.
        trains |= self.coupling == "local norm"
        axes = [0, *range(2, 2 + len(image))]

        def twin(x, gain, bias, mean, variance):
            if not (trains and self.training):
                return F.batch_norm(x, mean, variance, gain, bias, eps=1e-2)
            mean.lerp_(x.detach().mean(axes), 0.1)
            variance.lerp_(x.detach().var(axes, correction=0), 0.1)
            return torch.cat(
                [
                    F.batch_norm(own, None, None, gain, bias, True, eps=1e-2)
                    for own in x.tensor_split(self.norm_groups)
                ]
            )

        running = [
            self.store("running", v)
            for v in (
                self.normal(channels) / 5,
                self.normal(channels).abs() + 0.5,
            )
        ]
        y = self.op(
            "BatchNormalization",
            [x, self.gain(channels), self.weight("bias", [channels]), *running],
            twin,
            "batch model" + " domain" * bool(image),
            ("", ".mean", ".var") if trains else ("",),
            epsilon=1e-2,
            training_mode=int(trains),
        )
        return self.unary("Relu", y) if self.dice.chance(0.5) else y

    def group_norm(self, x):
        _, channels, *image = self.shape(x)
        need(math.prod(image) > 2)
        groups, operands = (
            self.groups(channels),
            [x, self.gain(channels), self.weight("bias", [channels])],
        )
        kind, more = (
            ("Instance", {})
            if groups == channels
            else ("Group", dict(num_groups=groups))
        )
        return self.op(
            kind + "Normalization",
            operands,
            lambda x, w, b: F.group_norm(x.contiguous(), groups, w, b, 1e-2),
            "batch",
            epsilon=1e-2,
            **more,
        )

    def as_tokens(self, x):
        _, channels, *image = self.shape(x)
        need(math.prod(image) <= 64)
        y = self.dice.pick(self.attention, self.dense)(
            self.transpose(
                self.reshape(x, -1, channels, math.prod(image)), 0, 2, 1
            )
        )
        return self.reshape(
            self.transpose(y, 0, 2, 1), -1, self.shape(y)[-1], *image
        )
