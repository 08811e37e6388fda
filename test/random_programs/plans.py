# ===- plans.py - random options and plans ---------------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Draws the training options, the plan and the machine for a network."""

import collections

import sys
from pathlib import Path

import torch
from dice import Dice
from random_network import Network

sys.path.append(str(Path(__file__).resolve().parents[1] / "training"))
from exact_muon import ExactMuon

OPTIMIZERS = {
    "sgd --lr 0.05": lambda p: torch.optim.SGD(p, 0.05),
    "sgd --lr 0.02 --momentum 0.8 --nesterov --weight-decay 0.01": lambda p: (
        torch.optim.SGD(p, 0.02, 0.8, 0, 0.01, True)
    ),
    # A large eps keeps the size of a gradient in its update.
    "adamw --lr 0.01 --eps 0.1 --weight-decay 0.01": lambda p: (
        torch.optim.AdamW(p, 0.01, eps=0.1, weight_decay=0.01)
    ),
    "rmsprop --lr 0.003 --eps 0.1 --momentum 0.5": lambda p: (
        torch.optim.RMSprop(p, 0.003, eps=0.1, momentum=0.5)
    ),
}

# A group's optimizer keeps the rate and the decay of those above. The floors keep
# the size of a small gradient in its update.
GROUP_OPTIMIZERS = {
    "muon,momentum=0.5,ns_steps=2,ns_eps=1,update_rms=0": lambda p, **both: (
        ExactMuon(p, momentum=0.5, ns_steps=2, eps=1, **both)
    ),
    "adafactor,eps1=0.1,eps2=0.1": lambda p, **both: torch.optim.Adafactor(
        p, eps=(0.1, 0.1), **both
    ),
    "adagrad,eps=0.1": lambda p, **both: torch.optim.Adagrad(
        p, eps=0.1, **both
    ),
    "adadelta,eps=0.1": lambda p, **both: torch.optim.Adadelta(
        p, eps=0.1, **both
    ),
}

LAYOUTS = (
    "fsdp=2,tp=2,dp=1",
    "dp=2,fsdp=2,cp=2",
    "dp=1,cp=2,tp=3",
    "dp=2,cp=2,tp=2",
    "dp=1,cp=4 --zero-group 2",
    "dp=3,fsdp=2",
)

EXPERT_LAYOUTS = ("dp=3,ep=3", "fsdp=4,ep=2,dp=1", "dp=2,ep=2,tp=2")

# These options say what is trained. All others must leave the result as it is.
TRAINING = (
    "--optimizer",
    "--batch-norm",
    "--balancing-loss",
    "--group",
    "--clip-norm",
    "--ema",
    "--freeze",
    "--role",
    "--lora",
    "--precision",
    "--state-type",
    "--target",
)


def joined(items, between=","):
    return between.join(map(str, items))


class Case:
    """A network, and the options of the compiler as a list of 'FLAG VALUE'."""

    def __init__(self, seed, mode, large):
        self.seed, self.dice = seed, Dice(f"{seed} plan")
        dice = self.dice
        self.kind = dice.weighted(
            dict(search=35, data=10, grid=15, splits=22, pipeline=18)
        )
        micro = dice.chance(0.1 if self.kind == "search" else 0.35)
        self.network = Network(
            seed,
            whole_batch=not micro and self.kind != "pipeline",
            large=large,
            # A file of one sample cannot say what a step writes.
            is_step=seed % 3 == 2 and mode != "traced",
        )
        # Few networks have a causal attention, and few plans shard positions.
        if self.network.is_causal and self.kind != "pipeline" and seed % 2:
            self.kind = "positions"
        self.options, self.machine = [], None
        self.cuda = (
            dice.chance(0.5) and mode in ("compile", "pins")
        ) or mode == "emulated"
        self.choose_training()
        getattr(self, "choose_" + self.kind)()
        self.add(micro, "--micro-batch", dice.randint(1, 3))
        if self.kind != "search":
            self.choose_memory_and_sync()
        self.add(self.cuda, "--target", "cuda")
        if mode == "compile":
            self.choose_approximations()
        else:
            self.add(0.25 if self.cuda else 0.06, "--precision", "bf16")

    def choose_approximations(self):
        """The twin has none of these, so their programs are only proven."""
        types = ["bf16", "bf16", "fp16"] if self.cuda else ["bf16"]
        self.add(0.4, "--precision", self.dice.choice(types))
        self.add(0.1, "--comm-precision", "bf16")
        if (
            self.machine
            and not self.network.writes
            and not self.values("--zero")
            and self.dice.chance(0.15)
        ):
            self.add(1, "--sync", "gossip")
        elif not self.values("--servers"):
            self.add(0.15, "--state-type", "bf16")
            if self.dice.chance(0.5):
                self.options[0] = self.options[0].replace("adamw", "adamw_8bit")
        if not self.values("--sync") and not self.values("--servers"):
            self.choose_diloco()

    def choose_diloco(self):
        dice = self.dice
        every = dice.pick(1, 2, 7, 30, 1024)
        flags = (
            f"--mix-every {every} --mix-delay {dice.randint(0, min(every, 3))}"
        )
        flags += f" --mix-bits {dice.pick(4, 8, 16, 32)}"
        has_replicas = (
            not self.values("--zero") or "--zero-group" in self.flags()
        )
        if self.machine and dice.chance(0.15):
            self.add(1, "--allow", "diloco")
        elif has_replicas and not self.network.writes:
            # The period decides, so that each seed keeps its other draws.
            more = {
                2: " --outer-momentum auto",
                7: ":solo",
                30: " --expected-steps 900",
            }.get(every, "")
            self.add(0.2, "--sync", f"diloco{more} {flags}")

    def add(self, probability, flag, value):
        if self.dice.chance(probability):
            self.options.append(f"{flag} {value}")

    def values(self, flag):
        return [
            option.split(" ", 1)[1]
            for option in self.options
            if option.startswith(flag + " ")
        ]

    def flags(self, only=""):
        words = [
            word
            for option in self.options
            if option.startswith(only)
            for word in option.split()
        ]
        return list(
            map(
                str,
                [
                    "--batch",
                    self.network.batch,
                    *self.network.loss_flags,
                    *words,
                ],
            )
        )

    def choose_training(self):
        dice, net = self.dice, self.network
        self.add(1, "--optimizer", dice.pick(*OPTIMIZERS))
        self.add(0.25, "--clip-norm", 0.2)
        self.add(0.2, "--ema", 0.6)
        # By default, a scale or shift of the raw input counts as its normalisation.
        self.options += [
            f"--role {name}=weight"
            for node in net.nodes
            if node.proto.op_type in ("Add", "Mul")
            and node.proto.input[0] in net.data
            for name in node.proto.input[1:]
            if name in net.parameters
        ]
        self.trained, form = (
            net.parameters,
            dice.weighted(dict(all=7, frozen=2, adapters=1.2)),
        )
        if form == "frozen":
            frozen = dice.pick(
                dice.some(net.parameters[:-1], 0.4),
                net.parameters[: len(net.parameters) // 2],
            )
            flag = "--role {}=constant" if self.seed % 4 == 1 else "--freeze {}"
            self.options += map(flag.format, frozen)
            self.trained = [
                name for name in net.parameters if name not in frozen
            ]
        if form != "adapters" and self.seed % 3 == 2:
            muon, adafactor, *others = GROUP_OPTIMIZERS
            for i, name in enumerate(self.trained):
                is_matrix = net.kinds[name] in ("linear", "matrix", "filter")
                choices = [muon] * 3 if is_matrix else others
                chosen = [adafactor, *choices][
                    (self.seed + i) % (len(choices) + 1)
                ]
                self.options.append(f"--group {name}:optimizer={chosen}")
        if form == "adapters":
            self.trained = []
            for name in net.parameters:
                self.add(
                    0.6
                    * (
                        net.kinds[name] in ("linear", "matrix", "filter")
                        and name not in net.tied
                    ),
                    "--lora",
                    f"{name}={dice.randint(2, 4)}",
                )
            if self.values("--lora") and self.seed % 2:
                self.options.append("--fold-lora-scale on")

    def choose_search(self, ranks=None):
        """Devices are as slow and small as the network is, so that the search has reasons for every kind of plan."""
        dice, net = self.dice, self.network
        if not ranks:
            ranks = dice.randint(2, 6)
            if dice.chance(0.1):
                return self.add(1, "--ranks", ranks)
        elements = sum(
            net.examples[node.proto.name].numel() for node in net.nodes
        ) + 4 * sum(map(torch.numel, net.stored.values()))
        memory = dice.pick(
            1e9, 6000 + 4 * elements * dice.uniform(0.5, 1.6) / ranks
        )
        speed, groups = 10 ** dice.uniform(6, 9), []
        for count in dice.parts(ranks, min(ranks, dice.pick(1, 1, 2, 2, 3))):
            devices, flops = (
                dice.choice([n for n in range(1, 7) if count % n == 0]),
                int(speed * dice.uniform(1, 4)),
            )
            groups.append(
                dict(
                    nodes=count // devices,
                    devices=devices,
                    kind=f"kind{len(groups)}" + " (sm_86)" * self.cuda,
                    memory=f"{int(memory * dice.pick(1, 1, 2))} B",
                    flops=f"{flops} FLOPS",
                    bandwidth=f"{flops * dice.pick(1, 10, 100)} B/s",
                )
            )
            if dice.chance(0.4) and self.cuda:
                groups[-1]["host_memory"] = "1 GB"
        links = {
            where: dict(
                bandwidth=f"{int(speed * 10 ** dice.uniform(least, 1.5))} B/s",
                latency=f"{dice.pick(1, 5, 100)} us",
            )
            for where, least in (("inside", -1), ("between", -2))
        }
        self.machine = dict(groups=groups, links=links)
        self.add(1, "--machine", "machine.yaml")
        self.add(0.15, "--zero", dice.randint(1, 3))

    def choose_data(self):
        dice = self.dice
        ranks = dice.randint(2, 6)
        self.add(1, "--grid", f"d={ranks}")
        shares = (
            "=" + joined(dice.parts(self.network.batch, ranks), "/")
            if ranks <= self.network.batch
            else ""
        )
        self.add(1, "--split", "*=batch:d" + dice.pick(shares, shares, ""))
        self.add(
            0.3, "--state-shares", joined(dice.choices([1, 2, 5], k=ranks))
        )

    def choose_grid(self):
        dice = self.dice
        line = f"{dice.randint(2, 6)}:{dice.pick('model', 'domain')}"
        plane = dice.pick("2x2", "2x3", "3x2") + dice.pick(
            "", ":paper", ":domain+batch"
        )
        if dice.chance(0.1):
            return self.add(
                1, "--ranks", f"{dice.pick(4, 6)} --zero-group 2 --search off"
            )
        grid = dice.pick(line, plane)
        # A model split of attention brings sequence parallelism with it. The
        # seed decides, so that it keeps its other draws.
        if self.network.family == "tokens" and self.seed % 2 == 0:
            grid = grid.replace(":domain+batch", "").replace("domain", "model")
        if self.network.has_experts and self.seed % 5 < 4:
            return self.add(1, "--layout", EXPERT_LAYOUTS[self.seed % 3])
        if self.seed % 5 < 2:
            return self.add(1, "--layout", LAYOUTS[self.seed // 5 % len(LAYOUTS)])
        self.add(1, "--grid", grid)

    def choose_positions(self):
        """Attention is balanced by heads or by uneven shards, as these divide."""
        grid = self.dice.pick(2, 2, 3, 4, 5, "2x2", "3x2")
        self.add(1, "--grid", f"{grid}:domain" + "+batch" * (grid == "3x2"))

    def choose_splits(self, sizes=None):
        dice = self.dice
        axes = dict(
            zip(
                "ab",
                sizes
                or dice.pick(
                    [2], [3], [4], [5], [2, 2], [2, 2], [2, 3], [3, 2]
                ),
                strict=False,
            )
        )
        self.add(
            1, "--grid", joined(f"{axis}={size}" for axis, size in axes.items())
        )
        for node in dice.some(
            [node for node in self.network.nodes if node.roles],
            dice.pick(0.4, 0.9),
        ):
            roles = collections.defaultdict(list)
            for axis in dice.some(dice.sample(list(axes), len(axes)), 0.9):
                roles[dice.choice(node.roles)].append(axis)
            self.add(
                bool(roles),
                "--split",
                node.proto.name
                + "="
                + joined(f"{r}:{joined(a, '+')}" for r, a in roles.items()),
            )

    def choose_pipeline(self):
        dice = self.dice
        stages, placement, holders = dice.pick(
            (2, "linear", 2),
            (2, "linear", 2),
            (3, "linear", 3),
            (4, "0,1,0,1", 2),
            (4, "v", 2),
            (3, "ends", 2),
        )
        self.add(1, "--pipeline", f"{stages} --pipeline-placement {placement}")
        self.add(
            0.7,
            "--pipeline-schedule",
            dice.pick("gpipe", "zero-bubble", "zero-bubble"),
        )
        self.add(
            0.2 * ("gpipe" not in self.values("--pipeline-schedule")),
            "--pipeline-warmup",
            2,
        )
        form = dice.randrange(5)
        if form == 0:
            self.choose_splits([2])
        grid = "--grid", "2:" + dice.pick("model", "domain")
        layout = "--layout", f"pp={holders},cp=2,tp=2,dp=1"
        self.add(form == 1, *(layout if self.seed % 5 < 2 else grid))
        self.add(form > 1, "--ranks", dice.randint(holders, 6))

    def choose_memory_and_sync(self):
        dice, net = self.dice, self.network
        self.add(0.5, "--zero", dice.randint(1, 3))
        methods = [
            "all_reduce:ring",
            "all_reduce:tree",
            "parameter_server",
            "zero2",
            "zero3",
            "poseidon",
        ]
        form = dice.weighted(
            dict(
                none=6,
                each=3,
                factors=1.5 * net.whole_batch,
                servers=0.7 * (self.kind != "pipeline"),
            )
        )
        for name in self.trained:
            self.add(
                0.5 * (form == "each"),
                "--sync",
                f"{name}={dice.choice(methods)}",
            )
        self.add(form == "factors", "--sync", "factor_broadcast")
        self.add(
            form == "servers",
            "--servers",
            f"{dice.randint(1, 2)} --sync parameter_server",
        )
        self.add(0.35, "--recompute", dice.pick("*", "*", "layers.*"))
        # Dice of their own leave the other draws of a seed as they are.
        degrees = Dice(f"{self.seed} degree")
        if self.values("--recompute") and degrees.chance(0.6):
            shares = degrees.choices(range(0, 100, 5), k=degrees.pick(1, 1, 2, 3))
            self.options.append("--recompute " + "/".join(f"{x}%" for x in shares))
        self.add(
            0.4 * bool(self.values("--recompute")),
            "--row-slice",
            dice.pick(3, 4, 7, 16),
        )
        kinds = dice.some(
            [
                "optimizer",
                "master",
                "activations",
                "frozen",
                "gradients",
                "weights",
            ],
            0.6,
        )
        self.add(
            (0.4 if self.cuda else 0.15) * (bool(kinds) and form != "servers"),
            "--offload",
            joined(kinds),
        )
        self.add(0.4, "--bucket-size", dice.pick(64, 256, 2048))
        self.add(
            0.15,
            dice.pick(
                "--overlap",
                "--overlap-steps",
                "--overlap-halos",
                "--fuse-layers",
            ),
            "off",
        )


class ShortCase(Case):
    """A network whose result a search for memory could change; see ShortTrial."""

    def __init__(self, seed, mode, large):
        self.seed, self.dice, self.kind = seed, Dice(f"{seed} short"), "short"
        coupling = Network.COUPLINGS[seed % len(Network.COUPLINGS)]
        net = self.network = Network(seed, False, large, False, (), coupling)
        self.options, self.cuda = [], mode == "emulated"
        # A local batch norm needs two samples on each rank.
        self.ranks = min(self.dice.randint(2, 4), net.batch // 2)
        self.choose_training()
        self.choose_search(self.ranks)
        if coupling == "local norm":
            self.add(1, "--batch-norm", "local")
        elif coupling == "balancing":
            self.add(1, "--balancing-loss", 0.5)
        self.add(self.cuda, "--target", "cuda")
