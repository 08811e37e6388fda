# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Builds a script's optimizers and schedulers."""

from torch import optim
from torch.optim import lr_scheduler

RATES = dict(
    SGD=0.05,
    Adam=0.01,
    AdamW=0.01,
    RMSprop=0.002,
    Adagrad=0.03,
    Adadelta=1.0,
    Adafactor=0.02,
    Muon=0.02,
)
ADAM = [{}, dict(betas=(0.8, 0.95)), dict(betas=(0.9, 0.99), eps=1e-4)]
VARIANTS = dict(
    SGD=[{}, dict(momentum=0.8), dict(momentum=0.7, nesterov=True)],
    Adam=ADAM,
    AdamW=ADAM,
    RMSprop=[{}, dict(momentum=0.5), dict(alpha=0.9, centered=True)],
    Adagrad=[{}, dict(lr_decay=0.1), dict(initial_accumulator_value=0.01)],
    Adadelta=[{}, dict(rho=0.8, eps=1e-5)],
    Adafactor=[{}, dict(beta2_decay=-0.6, d=1.5)],
    Muon=[{}, dict(nesterov=False), dict(adjust_lr_fn="match_rms_adamw")],
)


def named_settings(f):
    """Returns the settings of an optimizer that the call gets by its name."""
    return dict(lr=RATES[f.optimizers[0]], weight_decay=0.05)


def optimizers_of(f, network, further):
    """`further` are parameters outside the network."""
    parameters = [*network.parameters(), *further]
    if f.by_name:
        return [
            getattr(optim, f.optimizers[0])(parameters, **named_settings(f))
        ]
    if "left_out" in f.weights:
        parameters = [x for x in parameters if x is not network.second.bias]
    shares = [parameters]
    if len(f.optimizers) == 2:
        hidden = {network.first.weight, network.third.weight}
        shares = [
            [x for x in parameters if (x in hidden) == is_second]
            for is_second in (False, True)
        ]
    dice = f.dice("optimizers")
    return [
        _optimizer(f, dice, name, share)
        for name, share in zip(f.optimizers, shares, strict=True)
    ]


def _optimizer(f, dice, name, parameters):
    settings = dice.choice(VARIANTS[name]) | dice.pick(
        {}, dict(weight_decay=0), dict(weight_decay=0.1)
    )
    if f.amsgrad and name == "Adam":
        settings["amsgrad"] = True
    groups = [dict(params=parameters)]
    if f.groups == "decay":
        groups = [
            dict(
                params=[x for x in parameters if x.ndim > 1], weight_decay=0.2
            ),
            dict(params=[x for x in parameters if x.ndim == 1], weight_decay=0),
        ]
    elif f.groups == "rates":
        groups = [
            dict(params=parameters[i::3], lr=RATES[name] * share)
            for i, share in enumerate((1, 0.5, 0.2))
        ]
    groups = [each for each in groups if each["params"]]
    return getattr(optim, name)(groups, lr=RATES[name], **settings)


def schedulers_of(f, optimizers):
    """Returns one object for each optimizer, or one function for all."""
    length = (f.epochs if f.by_epoch else f.steps) + f.earlier_steps
    groups = [group for each in optimizers for group in each.param_groups]
    rates = [group["lr"] for group in groups]
    decays = [group["weight_decay"] for group in groups]

    def returns(done):
        return min(rates) * min((done + 1) / 2, 1 - done / (length + 2))

    def sets(done):
        for group, rate, decay in zip(groups, rates, decays, strict=True):
            group["lr"] = rate * (1 - done / (length + 2))
            group["weight_decay"] = decay * (1 + done / length)

    if f.scheduler in ("returns", "sets"):
        return [returns if f.scheduler == "returns" else sets]
    return [_scheduler(f, each, length) for each in optimizers if f.scheduler]


def _scheduler(f, optimizer, length):
    kind, dice = getattr(lr_scheduler, f.scheduler), f.dice("scheduler")
    if f.scheduler == "SequentialLR":
        warm_up = lr_scheduler.LinearLR(optimizer, 0.3, total_iters=2)
        decay = lr_scheduler.ExponentialLR(optimizer, 0.8)
        return kind(optimizer, [warm_up, decay], [2])
    defaults = optimizer.defaults
    settings = dict(
        StepLR=dict(step_size=2, gamma=0.6),
        ExponentialLR=dict(gamma=0.85),
        CosineAnnealingLR=dict(T_max=length + 1),
        CosineAnnealingWarmRestarts=dict(T_0=2, T_mult=2),
        OneCycleLR=dict(
            max_lr=[group["lr"] for group in optimizer.param_groups],
            total_steps=length + 3,
            div_factor=3,
            cycle_momentum=bool(
                defaults.get("momentum") or "betas" in defaults
            ),
        ),
        LambdaLR=dict(
            lr_lambda=lambda done: min((done + 1) / 3, 3 / (done + 1))
        ),
        ReduceLROnPlateau=dict(
            factor=0.5,
            patience=dice.pick(0, 0, 1),
            threshold=dice.pick(0.01, 0.3),
            cooldown=dice.pick(0, 1),
        ),
    )
    return kind(optimizer, **settings[f.scheduler])
