# ===- oracle.py - training in PyTorch -------------------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Trains a network's twin, and compares a program's results with it."""

import torch
from blocks import STEPS
from plans import GROUP_OPTIMIZERS, OPTIMIZERS


def short_length(net):
    """So many samples are evaluated. Where metrics allow it, the last batch is short."""
    if net.coupling == "metric":
        return STEPS * net.batch
    return net.batch + net.batch // 2


def balancing_loss(scores, chosen):
    """That of the Switch Transformer, over all tokens of the batch."""
    tokens, experts = scores.shape
    shares = chosen.flatten().bincount(minlength=experts) / tokens
    return experts * (shares * scores.mean(0)).sum()


def train_twin(case, start, dtype, rounds=False):
    """Returns the losses, the change of each stored tensor, and the predictions."""
    net = case.network
    if case.values("--batch-norm"):
        net.norm_groups = case.ranks

    def cast(x):
        return x.to(dtype) if x.is_floating_point() else x

    def rounded(x):
        return cast(x.bfloat16() if rounds and x.is_floating_point() else x)

    def forward(step):
        rows = slice(step * net.batch, (step + 1) * net.batch)
        values = state | {
            name: cast(array[rows]) for name, array in net.data.items()
        }
        for name in adapted:
            down, up = (
                state[name + ".lora_A"].flatten(1),
                state[name + ".lora_B"].flatten(1),
            )
            change = 8 / len(down) * up @ down
            values[name] = state[name] + (
                change.T
                if net.kinds[name] == "matrix"
                else change.view_as(state[name])
            )
        return net.evaluate(
            values, rounded
        ), None if net.labels is None else cast(net.labels[rows])

    state = {name: cast(value).clone() for name, value in start.items()}
    adapted = [rule.split("=")[0] for rule in case.values("--lora")]
    names = [f"{name}.lora_{half}" for name in adapted for half in "AB"]
    trained = [
        state[name].requires_grad_()
        for name in names or net.parameters
        if name not in case.values("--freeze")
        and f"{name}=constant" not in case.values("--role")
    ]
    optimizer, losses = OPTIMIZERS[case.values("--optimizer")[0]](trained), []
    both = {key: optimizer.defaults[key] for key in ("lr", "weight_decay")}
    grouped = {
        state[name]: GROUP_OPTIMIZERS[chosen]([state[name]], **both)
        for name, chosen in (
            x.split(":optimizer=") for x in case.values("--group")
        )
    }
    averages, decay = trained, float((case.values("--ema") or [0])[0])
    net.training = True
    for step in range(STEPS):
        values, labels = forward(step)
        losses.append(net.loss(values[net.outputs[0]], labels))
        for weight in case.values("--balancing-loss"):
            routing = (values[name] for name in net.routing)
            losses[-1] = losses[-1] + float(weight) * balancing_loss(*routing)
        optimizer.zero_grad()
        losses[-1].backward()
        for limit in case.values("--clip-norm"):
            torch.nn.utils.clip_grad_norm_(trained, float(limit))
        for name, value in net.writes.items():
            state[name].data.copy_(values[value])
        for tensor, own in grouped.items():
            own.step()
            tensor.grad = None
        optimizer.step()
        averages = [
            each.detach().lerp(average.detach(), decay if step else 0)
            for each, average in zip(trained, averages, strict=True)
        ]
    for each, average in zip(trained, averages, strict=True):
        each.data.copy_(average)
    net.training = False
    results = {"losses": torch.stack(losses)} | {
        f"update of {name}": state[name] - start[name] for name in start
    }
    if net.labels is not None:
        batches = [forward(step)[0] for step in range(STEPS)]
        results |= {
            f"prediction {name}": torch.cat(
                [values[name] for values in batches]
            )
            for name in net.outputs
        }
        if net.coupling == "metric":
            numbers = [values[net.metric] for values in batches]
            results["metric"] = torch.stack(numbers).mean()
        elif net.metric:
            terms = torch.cat([values[net.metric_terms] for values in batches])
            results["metric"] = terms[: short_length(net)].sum(1).mean()
    return {key: value.detach().double() for key, value in results.items()}


def differences(seen, right, noise, tolerance):
    found = []
    for key, value in right.items():
        if seen[key].shape != value.shape:
            return [f"{key} has the shape {list(seen[key].shape)}"]
        error, size = (seen[key] - value).abs().max(), value.abs().max()
        if not error <= tolerance * (size + 1e-3) + 10 * noise[key]:
            found.append(f"{key} off by {error:.2g} in {size:.2g}")
    return found
