# ===- reference - what a command line means in PyTorch --------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Trains a model as the flags of partita compile say, in double precision."""

import argparse
import copy
import re
from pathlib import Path
from collections import Counter
from contextlib import ExitStack
from fnmatch import fnmatchcase
from functools import partial
from itertools import accumulate, product

import numpy as np
import torch
import torch.nn.functional as F
from exact_muon import ExactMuon
from nf4 import through_nf4
from sequential import AccumAdam, OuterSteps


def parse(flags):
    parser = argparse.ArgumentParser(allow_abbrev=False)
    for flag, default in {
        "--batch": 0,
        "--loss": "",
        "--ignore-index": -100,
        "--label-smoothing": 0.0,
        "--class-weights": "",
        "--balancing-loss": 0.0,
        "--huber-delta": 1.0,
        "--optimizer": "sgd",
        "--lr": 0.01,
        "--weight-decay": 0.0,
        "--momentum": 0.0,
        "--beta1": 0.9,
        "--beta2": 0.999,
        "--eps": 1e-8,
        "--alpha": 0.99,
        "--accum-window": 4,
        "--rho": 0.9,
        **dict.fromkeys(["--lr-decay", "--initial-accumulator-value"], 0.0),
        **dict.fromkeys(["--ns-a", "--ns-b", "--ns-c", "--ns-eps"], 0.0),
        "--ns-steps": 5,
        **dict.fromkeys(
            ["--eps1", "--eps2", "--beta2-decay", "--clip-threshold"], 0.0
        ),
        "--ema": 0.0,
        "--clip-norm": float("inf"),
        "--lora-alpha": 8.0,
        "--lora-dropout": 0.0,
        "--frozen-type": "auto",
        "--batch-norm": "global",
        "--dropout": "file",
        "--precision": "fp32",
        "--eval-precision": "fp32",
        "--state-type": "fp32",
        "--comm-precision": "fp32",
        "--target": "cpu",
    }.items():
        parser.add_argument(flag, type=type(default), default=default)
    for flag in "--nesterov", "--centered":
        parser.add_argument(flag, action="store_true")
    for flag in "--group", "--freeze", "--unfreeze", "--lora", "--role":
        parser.add_argument(flag, action="append", default=[])
    return parser.parse_known_args(flags)[0]


def matches(name, patterns):
    """Whether a pattern names the parameter or one of its modules."""
    return any(fnmatchcase(f".{name}.", f"*.{each}.*") for each in patterns)


def uniform(count, stream, step):
    """The numbers of a dropout mask under the seed 0: Philox 4x32-10."""
    low = np.uint64(0xFFFFFFFF)
    c0 = np.arange((count + 3) // 4, dtype=np.uint64)
    c1, c2, c3 = 0 * c0, 0 * c0 + step, 0 * c0
    k0, k1 = 0, stream * 0x85EBCA6B % 2**32
    for _ in range(10):
        p0, p1 = c0 * 0xD2511F53, c2 * 0xCD9E8D57
        c0, c1, c2, c3 = (
            p1 >> 32 ^ c1 ^ k0,
            p1 & low,
            p0 >> 32 ^ c3 ^ k1,
            p0 & low,
        )
        k0, k1 = (k0 + 0x9E3779B9) % 2**32, (k1 + 0xBB67AE85) % 2**32
    words = np.stack([c0, c1, c2, c3], 1).ravel()[:count]
    return torch.tensor((words >> 8) / 2**24)


def indices_by_key(keys):
    return [
        torch.tensor([i for i, each in enumerate(keys) if each == key])
        for key in dict.fromkeys(keys)
    ]


class ForwardPass(torch.overrides.TorchFunctionMode):
    """Gives the samples `rows` of a step Partita's masks and statistics.

    `streams` has the next stream of random numbers for each source of masks.
    """

    def __init__(self, options, placement, rows, step, streams):
        super().__init__()
        self.options, self.placement = options, placement
        self.rows, self.step, self.streams = rows, step, streams

    def __torch_function__(self, function, types, args=(), kwargs=None):
        function = {
            F.dropout: self.dropout,
            F.batch_norm: self.batch_norm,
            F.scaled_dot_product_attention: self.attention,
        }.get(function, function)
        return function(*args, **(kwargs or {}))

    def mask(self, x, rate, source):
        shape = self.options.batch, *x.shape[1:]
        numbers = uniform(np.prod(shape), self.streams[source], self.step)
        self.streams[source] += 1
        return x * (numbers.view(shape)[self.rows] >= rate) / (1 - rate)

    def dropout(self, x, p, **_):
        given = self.options.dropout
        if given == "off":
            return x
        return self.mask(x, float(given) if given[0].isdigit() else p, "file")

    def attention(self, q, k, v, dropout_p, is_causal):
        scores = q @ k.mT / q.shape[-1] ** 0.5
        if is_causal:
            scores = scores + torch.full_like(scores, -torch.inf).triu(1)
        return self.dropout(scores.softmax(-1), dropout_p) @ v

    def batch_norm(self, x, mean, variance, weight, bias, **_):
        mode = self.options.batch_norm
        y = torch.empty_like(x)
        steps = [self.placement.micro_step[row] for row in self.rows]
        for part in indices_by_key(steps):
            y[part] = F.batch_norm(
                x[part], mean, variance, weight, bias, mode != "frozen"
            )
        if mode != "local":
            return y
        batch, _, *image = self.options.batch, *x.shape[1:]
        owners = self.placement.local_shards(0, batch)
        keys = [
            [(n, owners[row]) for n, row in zip(steps, self.rows, strict=True)],
            [0] * len(weight),
            *(self.placement.local_shards(*d) for d in enumerate(image, 2)),
        ]
        for shard in product(*map(indices_by_key, keys)):
            at = torch.meshgrid(*shard, indexing="ij")
            y[at] = F.batch_norm(x[at], None, None, weight, bias, True)
        return y


def is_hidden(name):
    """The tests of directions check which weights the compiler takes for such."""
    text = Path("train.src/schedule.mlir").read_text()
    return bool(re.search(f'partita.directed = [^]]*"{re.escape(name)}"', text))


def make_optimizer(o, name, tensor):
    """Returns the function that updates one parameter."""
    o = argparse.Namespace(lr_scale=1, schedule=0, **vars(o))
    for pattern, settings in (group.split(":") for group in o.group):
        for key, value in (each.split("=") for each in settings.split(",")):
            if matches(name, [pattern]):
                setattr(o, key, value if key == "optimizer" else float(value))
    # The table of round_trip.py halves the rate.
    lr, decay = o.lr * o.lr_scale / (1 + o.schedule), o.weight_decay
    if o.optimizer == "muon" and is_hidden(name):
        steps = (o.ns_a, o.ns_b, o.ns_c), o.ns_eps, o.ns_steps
        is_stack = name.startswith("moe.")
        return ExactMuon(
            [tensor], lr, decay, o.momentum, False, *steps, stacked=is_stack
        ).step
    if o.optimizer.startswith("accum"):
        decoupled = o.optimizer.endswith("w")
        accum = AccumAdam([tensor], lr, decay, o.accum_window, decoupled)
        return lambda: accum.step(o.beta1, o.beta2, o.eps)
    adam = {"betas": (o.beta1, o.beta2), "eps": o.eps}
    kind, settings = {
        "sgd": ("SGD", {"momentum": o.momentum, "nesterov": o.nesterov}),
        "adagrad": (
            "Adagrad",
            {
                "eps": o.eps,
                "lr_decay": o.lr_decay,
                "initial_accumulator_value": o.initial_accumulator_value,
            },
        ),
        "adadelta": ("Adadelta", {"eps": o.eps, "rho": o.rho}),
        "adafactor": (
            "Adafactor",
            {
                "beta2_decay": o.beta2_decay,
                "eps": (o.eps1, o.eps2),
                "d": o.clip_threshold,
            },
        ),
        "muon": ("AdamW", adam),
        "adam": ("Adam", adam),
        "adamw": ("AdamW", adam),
        "rmsprop": (
            "RMSprop",
            {
                "alpha": o.alpha,
                "eps": o.eps,
                "momentum": o.momentum,
                "centered": o.centered,
            },
        ),
    }[o.optimizer.removesuffix("_8bit")]
    optimizer = getattr(torch.optim, kind)
    return optimizer([tensor], lr, weight_decay=decay, **settings).step


class Reference:
    """`start` holds the start values of the adapters, which the compiler draws."""

    def __init__(self, model, options, placement, start):
        self.model = copy.deepcopy(model).double()
        self.options, self.placement, self.start = options, placement, start
        self.parameters = dict(self.model.named_parameters())
        first = {**self.parameters, **dict(self.model.named_buffers())}
        frozen = ["*"] if options.lora else options.freeze
        self.trained = [
            name
            for name in self.parameters
            if not matches(name, frozen) or matches(name, options.unfreeze)
            if f"{name}=constant" not in options.role
        ]
        self.scales = {}
        for rule, name in product(options.lora, self.parameters):
            pattern, rank = rule.split("=")
            if matches(name, [pattern]) and first[name].dim() > 1:
                self.scales[name] = options.lora_alpha / int(rank)
                for factor in f"{name}.lora_A", f"{name}.lora_B":
                    first[factor] = start[factor].double()
                    self.trained.append(factor)
        self.replicas = [
            {
                name: tensor.detach()
                .clone()
                .requires_grad_(name in self.trained)
                for name, tensor in first.items()
            }
            for _ in placement.replicas()
        ]
        self.updates = [
            (tensors[name], make_optimizer(options, name, tensors[name]))
            for tensors, name in product(self.replicas, self.trained)
        ]
        shares = [len(rows) for rows in placement.replicas()]
        self.weights, self.outer = [1 / len(shares)] * len(shares), None
        if outer := placement.outer_step():
            own = [
                {name: r[name] for name in self.trained} for r in self.replicas
            ]
            self.outer = OuterSteps(own, shares, *outer)
            self.weights = self.outer.weights.tolist()
        self.averages = {}
        self.first_state = self.state()
        self.storage_errors = {
            name: self.stored(name, weight.detach()) - weight.detach()
            for name, weight in self.parameters.items()
            if name not in self.trained
            # --frozen-type is about weights, and a constant is none.
            if f"{name}=constant" not in options.role
        }

    def stored(self, name, weight):
        """A frozen weight as the program holds it."""
        o = self.options
        if o.frozen_type == "bf16":
            return weight.float().bfloat16().double()
        if o.frozen_type != "nf4" or weight.dim() < 2:
            return weight
        halves = {"bf16": torch.bfloat16, "fp16": torch.half}
        kind = halves.get(o.precision, torch.float32)
        if name.startswith("moe."):
            return through_nf4(weight, kind)
        module = self.model.get_submodule(name.removesuffix(".weight"))
        is_hidden = name not in ("head.weight", "router.weight")
        if isinstance(module, torch.nn.Linear) and is_hidden:
            return through_nf4(weight, kind)
        return weight.float().to(kind).double()

    def as_stored(self, tensors):
        """Files hold the original weights, and programs compute with these."""
        return tensors | {
            name: tensors[name] + error.to(tensors[name])
            for name, error in self.storage_errors.items()
        }

    def merged(self, tensors):
        state = {n: t for n, t in tensors.items() if ".lora_" not in n}
        for name, scale in self.scales.items():
            first = 2 if name.startswith("moe.") else 1
            a, b = (tensors[f"{name}.lora_{f}"].flatten(first) for f in "AB")
            is_transposed = f"{name}.lora_scale_transposed" in self.start
            update = (b @ a).T if is_transposed else b @ a
            state[name] = state[name] + scale * update.view_as(state[name])
        return state

    @torch.no_grad()
    def state(self):
        """The mean of the replicas' moving averages, with adapters merged."""
        averages = self.averages if self.options.ema else {}
        return self.merged(self.means(self.replicas[0]) | averages)

    @torch.no_grad()
    def means(self, names):
        def mean(name):
            each = [replica[name] for replica in self.replicas]
            if name not in self.trained:
                return sum(each) / len(each)
            return sum(w * x for w, x in zip(self.weights, each, strict=True))

        return {name: mean(name) for name in names}

    def loss(self, outputs, labels, rows):
        """The term of the samples `rows` in the loss of the batch."""
        o, y = self.options, outputs["logits"]
        share = len(rows) / o.batch
        if o.loss.startswith("output:"):
            return share * outputs[o.loss.removeprefix("output:")]
        if labels.is_floating_point():
            function = {
                "mse": F.mse_loss,
                "l1": F.l1_loss,
                "huber": lambda *x: F.huber_loss(*x, delta=o.huber_delta),
                "bce": F.binary_cross_entropy_with_logits,
                # The last of several terms stands for them all.
                "logits=mse:0.5": lambda y, t: (
                    y.square().mean() + F.l1_loss(y, t) + F.mse_loss(y, t) / 2
                ),
            }[o.loss]
            return share * function(y, labels[rows].double())
        weights = torch.ones(y.shape[-1], dtype=y.dtype)
        if o.class_weights:
            weights = y.new_tensor([*map(float, o.class_weights.split(","))])
        total = F.cross_entropy(
            y.flatten(0, -2),
            labels[rows].flatten(),
            weights,
            ignore_index=o.ignore_index,
            reduction="sum",
            label_smoothing=o.label_smoothing,
        )
        counted = weights[labels[labels != o.ignore_index]].sum()
        return total / counted if counted else total

    def balancing_loss(self, probabilities, rows):
        """Each micro-batch counts the choices of its own tokens."""
        total = 0
        steps = [self.placement.micro_step[row] for row in rows]
        for part in indices_by_key(steps):
            own = probabilities[part].flatten(0, 1)
            chosen = F.one_hot(own.topk(2).indices, 5).sum((0, 1)) / len(own)
            total += len(part) * 5 * (chosen * own.mean(0)).sum()
        return self.options.balancing_loss * total / self.options.batch

    def forward(self, tensors, inputs, mode):
        tensors = self.as_stored(tensors)
        o, merged, hooks = self.options, self.merged(tensors), ExitStack()

        def drop_adapter_input(name, layer, x, y):
            change = mode.mask(x[0], o.lora_dropout, name) - x[0]
            update = merged[name] - tensors[name]
            if change.dim() == 4:
                return y + F.conv2d(change, update, padding=layer.padding)
            return y + F.linear(change, update)

        for name in self.scales if o.lora_dropout else []:
            layer = self.model.get_submodule(name.removesuffix(".weight"))
            hook = partial(drop_adapter_input, name)
            hooks.enter_context(layer.register_forward_hook(hook))
        if "=" in o.dropout:
            name, rate = o.dropout.split("=")
            hooks.enter_context(
                self.model.get_submodule(name).register_forward_pre_hook(
                    lambda _, x: mode.mask(x[0], float(rate), "flag")
                )
            )
        given = {
            name: (x.double() if x.is_floating_point() else x)[mode.rows]
            for name, x in inputs.items()
        }
        with hooks, mode:
            return torch.func.functional_call(self.model, merged, (), given)

    def forward_training(self, tensors, inputs, rows, step):
        """A first pass counts the masks of each source. Those of the file have
        the first streams, then come those of --dropout and of the adapters."""
        mode = partial(ForwardPass, self.options, self.placement, rows, step)
        counts = Counter()
        copies = {name: x.detach().clone() for name, x in tensors.items()}
        self.forward(copies, inputs, mode(counts))
        # The module's attributes name parameters too, in another order.
        body = self.placement.planned.partition("nn.variable")[2]
        adapters = sorted(self.scales, key=body.index)
        sources = ["file", "flag", *adapters]
        firsts = accumulate((counts[each] for each in sources), initial=0)
        streams = dict(zip(sources, firsts, strict=False))
        return self.forward(tensors, inputs, mode(streams))

    def step(self, number, inputs, labels):
        """Takes step `number`, counted from 1, and returns its loss."""
        total = 0
        for tensors, rows, weight in zip(
            self.replicas, self.placement.replicas(), self.weights, strict=True
        ):
            trained = [tensors[name] for name in self.trained]
            for tensor in trained:
                tensor.grad = None if rows else torch.zeros_like(tensor)
            if not rows:
                continue
            outputs = self.forward_training(tensors, inputs, rows, number)
            loss = self.loss(outputs, labels, rows)
            if self.options.balancing_loss:
                loss += self.balancing_loss(outputs["probabilities"], rows)
            total += loss.item()
            (loss / weight).backward()
            torch.nn.utils.clip_grad_norm_(trained, self.options.clip_norm)
        for name in self.trained:
            for group in self.placement.mixing(number - 1, name):
                members = [self.replicas[i][name].data for i in group]
                mean = sum(members) / len(members)
                for member in members:
                    member.copy_(mean)
        for tensor, update in self.updates:
            # PyTorch does not decay a parameter that the loss does not use.
            if tensor.grad is not None:
                update()
        self.averages = {
            name: mean.lerp(self.averages.get(name, mean), self.options.ema)
            for name, mean in self.means(self.trained).items()
        }
        if self.outer:
            self.outer.after(number)
        return total
