# ===- regret_draws - random jobs for the search ---------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Draws a random training job from a seed: a model, a batch and a machine.

regret.py tests the compiler's search for a plan on these jobs. Each has one of
the `KINDS`, such as a dense language model or a machine of unequal devices.
Seeds below 60 draw the first kind, and later seeds cycle through all kinds.
From 1000 on, cards have their real memory, and the job fits them. Earlier seeds
draw the memory too, down to sizes at which hardly any plan fits.

Plans are recorded by seed, so after any change to this file each seed must
still draw the same job.
"""

import itertools
import random
from collections.abc import Callable
from typing import NamedTuple

from simulated_jobs import Family, Job

# Pairs of a GPU and the link inside its node, the fastest first.
DEVICES = (
    ("h100", "nvlink-4"),
    ("a100-80", "nvlink-3"),
    ("rtx-4090", "pcie-4"),
)
UNEQUAL_DEVICES = (*DEVICES, ("l4", "pcie-4"), ("rtx-3060", "pcie-4"))
# Real cards, the fastest first, with their link and the GB in their name.
CARDS = {
    "h100": ("nvlink-4", 80),
    "a100-80": ("nvlink-3", 80),
    "a100-40": ("nvlink-3", 40),
    "rtx-4090": ("pcie-4", 24),
    "rtx-3090": ("pcie-4", 24),
    "l4": ("pcie-4", 24),
    "rtx-3060": ("pcie-4", 12),
}
NETWORKS = (
    "{kind: infiniband-400, sharing: device}",
    "infiniband-200",
    "ethernet-100",
    "ethernet-10",
)
SLOW_LINK = "{bandwidth: 100 Mbit/s, latency: 10 ms}"
# The bytes per weight that training with AdamW in mixed precision needs.
STATE_BYTES = 18
# The compiler reserves 2 GB of a GPU that has at least 8 GB.
HELD_BACK_GB, HELD_BACK_FROM_GB = 2, 8
FIRST_SEED_OF_ALL_KINDS = 60
FIRST_SEED_OF_REAL_CARDS = 1000
# The most ranks for the kind "deep". More ranks have more layouts, and
# simulating one takes seconds for 64 blocks.
MOST_RANKS_OF_DEEP = 16


class Model(NamedTuple):
    family: Family
    # The arguments of the script that writes the model (`Job.model`).
    options: str
    # The most stages that a pipeline of this model can have.
    blocks: int
    weights: int
    # Estimates in bytes: the activations of one sample, and the memory that no
    # plan can shard.
    sample: int
    undivided: int
    # Labels of the model and of a sample's size, such as "vgg19" and "224^2".
    name: str
    sample_name: str
    # The batch is multiplied by this, for models with small samples.
    batch_factor: int = 1


class Group(NamedTuple):
    """Equal nodes, each with `devices` GPUs of this kind and memory."""

    nodes: int
    devices: int
    kind: str
    gigabytes: float
    # True if the group is at another site, behind SLOW_LINK.
    is_far: bool = False
    # True if the cards have their preset's memory, which is about `gigabytes`.
    is_real: bool = False

    def __str__(self) -> str:
        text = f"{self.nodes} x {self.devices} {self.kind}"
        text += f" of {self.gigabytes} GB" * (not self.is_real)
        return text + " far away" * self.is_far


class Machine(NamedTuple):
    # The best group is the first.
    groups: tuple[Group, ...]
    # The links inside a node and between nodes.
    inside: str
    between: str

    @property
    def ranks(self) -> int:
        return sum(each.nodes * each.devices for each in self.groups)

    def carry(self, job: Job) -> Job:
        """Returns `job` with this machine's groups and links filled in."""
        has_sites = any(each.is_far for each in self.groups)
        first, *further = (
            f"nodes: {each.nodes}, devices: {each.devices}, kind: {each.kind}"
            + f", memory: {each.gigabytes} GB" * (not each.is_real)
            + f", site: {'far' if each.is_far else 'near'}" * has_sites
            for each in self.groups
        )
        links = f"inside: {self.inside}, between: {self.between}"
        if has_sites:
            links += f", pairs: [{{from: near, to: far, link: {SLOW_LINK}}}]"
        return job._replace(
            group=first, further_groups=tuple(further), links=links
        )


class Draw(NamedTuple):
    """A drawn job, with the sizes that limit its layouts.

    `text` describes it in one line, and `kind` is one of KINDS.
    """

    job: Job
    # The first group's nodes, and its devices per node.
    nodes: int
    devices: int
    blocks: int
    text: str
    kind: str
    machine: Machine


def language_model(
    blocks: int,
    width: int,
    keys: int,
    tokens: int,
    words: int,
    experts: int = 1,
    active: int = 1,
) -> Model:
    """Describes a Llama-like model, or a mixture of `experts` experts.

    `keys` is the number of key-value heads, `tokens` the sequence length,
    `words` the vocabulary size, and `active` the experts per token.
    """
    # The active experts together do the work of one dense MLP.
    mlp = 7 * width // 2 // active
    options = (
        f"--blocks {blocks} --width {width} --heads {width // 128} "
        f"--kv-heads {keys} --mlp {mlp} --vocabulary {words} --sequence {tokens}"
    )
    weights = blocks * width * 3 * (width + experts * mlp) + 2 * words * width
    sample = blocks * tokens * (20 * width + 8 * active * mlp)
    name = f"{weights / 1e9:.1f}B"
    family: Family = "llama"
    if experts > 1:
        family = "experts"
        options += f" --experts {experts} --active {active}"
        name += f" with {active} of {experts} experts"
    return Model(
        family,
        options,
        blocks,
        weights,
        sample,
        words * width,
        name,
        str(tokens),
    )


def dense(dice: random.Random) -> Model:
    blocks, width = dice.choice((4, 6, 8)), dice.choice((1024, 2048, 4096))
    tokens = dice.choice((512, 2048, 4096, 16384))
    words = dice.choice((32000, 128256))
    keys = dice.choice((width // 128, width // 512))
    return language_model(blocks, width, keys, tokens, words)


def mixture(dice: random.Random) -> Model:
    blocks, width = dice.choice((2, 4, 6)), dice.choice((1024, 2048))
    tokens = dice.choice((512, 2048, 4096))
    experts, active = dice.choice(((8, 2), (32, 4), (128, 8)))
    keys = width // 512
    return language_model(blocks, width, keys, tokens, 32000, experts, active)


def deep(dice: random.Random) -> Model:
    width, tokens = dice.choice((512, 1024)), dice.choice((512, 2048))
    return language_model(64, width, width // 128, tokens, 32000)


def classifier(dice: random.Random) -> Model:
    name, side, weights, sample = dice.choice(
        (
            ("alexnet", 227, 62_400_000, 3_000_000),
            ("vgg19", 224, 143_700_000, 40_000_000),
            ("resnet50", 224, 25_600_000, 45_000_000),
        )
    )
    return Model(
        "vision",
        name,
        4,
        weights,
        sample,
        weights,
        name,
        f"{side}^2",
        batch_factor=32,
    )


def unet(dice: random.Random) -> Model:
    side = dice.choice((256, 512, 1024, 2048))
    weights, sample = 7_800_000, 900 * side**2
    return Model(
        "vision",
        f"unet {side}",
        4,
        weights,
        sample,
        weights,
        "unet",
        f"{side}^2",
    )


def draw_shape(dice: random.Random, least: int, most: int) -> tuple[int, int]:
    """Returns the number of nodes, and of devices per node.

    Their product is from `least` to `most`.
    """
    return dice.choice(
        [
            (nodes, devices)
            for nodes, devices in itertools.product(
                (1, 2, 3, 4, 8), (1, 2, 4, 8)
            )
            if least <= nodes * devices <= max(most, least)
        ]
    )


def least_bytes(model: Model, ranks: int) -> float:
    """Estimates the least memory that any plan needs on each device."""
    return (
        STATE_BYTES * model.weights + model.sample / 4
    ) / ranks + model.undivided


def draw_load(
    dice: random.Random, model: Model, ranks: int
) -> tuple[int, float]:
    """Returns a global batch size, and the memory of each device in GB."""
    # The samples per rank, before `batch_factor`.
    each = dice.choice((0.25, 0.5, 1, 1.5, 4, 16))
    batch = max(1, round(ranks * each * model.batch_factor))
    # Memory ranges from about the least that any plan needs to enough for data
    # parallelism.
    least = least_bytes(model, ranks)
    ample = STATE_BYTES * model.weights + model.sample * max(1, batch / ranks)
    memory = least * (1.5 * ample / least) ** dice.random() ** 2
    # A small network needs so little that tenths of a GB would be too coarse.
    return batch, round(memory / 1e9, 2 if model.family == "vision" else 1)


def assemble(kind: str, model: Model, batch: int, machine: Machine) -> Draw:
    job = machine.carry(Job(model.options, "", "", batch, family=model.family))
    groups = " + ".join(map(str, machine.groups))
    text = f"{model.name}, {batch} x {model.sample_name}, {groups}"
    best = machine.groups[0]
    return Draw(
        job, best.nodes, best.devices, model.blocks, text, kind, machine
    )


MODELS: dict[str, Callable[[random.Random], Model]] = {
    "dense": dense,
    "experts": mixture,
    "classifier": classifier,
    "unet": unet,
    "deep": deep,
}
KINDS = (*MODELS, "unequal")


def on_equal_devices(kind: str, dice: random.Random, most_ranks: int) -> Draw:
    nodes, devices = draw_shape(dice, 2, most_ranks)
    model = MODELS[kind](dice)
    batch, memory = draw_load(dice, model, nodes * devices)
    (device, inside), between = dice.choice(DEVICES), dice.choice(NETWORKS)
    group = Group(nodes, devices, device, memory)
    return assemble(kind, model, batch, Machine((group,), inside, between))


def useless_pc(gigabytes: float) -> Group:
    """Returns one weak GPU behind the slow link."""
    return Group(1, 1, "rtx-3050", gigabytes, is_far=True)


def on_unequal_devices(dice: random.Random, most_ranks: int) -> Draw:
    count = min(dice.choice((2, 3)), max(most_ranks, 2))
    has_pc = dice.random() < 0.4
    devices = sorted(
        dice.sample(UNEQUAL_DEVICES, count - has_pc), key=UNEQUAL_DEVICES.index
    )
    most = (most_ranks - has_pc) // len(devices)
    shapes = [draw_shape(dice, 1, most) for _ in devices]
    shapes.sort(key=lambda shape: -shape[0] * shape[1])
    model = dice.choice((dense, dense, mixture, classifier, unet))(dice)
    batch, memory = draw_load(dice, model, sum(n * each for n, each in shapes))
    shares = [1.0, *(dice.choice((0.5, 1)) for _ in devices[1:])]
    groups = [
        Group(*shape, device, round(share * memory, 2))
        for shape, (device, _), share in zip(
            shapes, devices, shares, strict=True
        )
    ]
    if has_pc:
        groups.append(useless_pc(round(memory / 2, 2)))
    # A machine file has one link inside nodes, which all groups must have.
    machine = Machine(tuple(groups), devices[-1][1], dice.choice(NETWORKS))
    return assemble("unequal", model, batch, machine)


def on_real_cards(kind: str, dice: random.Random, most_ranks: int) -> Draw:
    """Draws again until the job fits the smallest card with room to spare."""
    count = 2 if kind == "unequal" else 1
    while True:
        cards = sorted(dice.sample(list(CARDS), count), key=list(CARDS).index)
        groups = tuple(
            Group(
                *draw_shape(dice, 2 // count, most_ranks // count),
                card,
                CARDS[card][1],
                is_real=True,
            )
            for card in cards
        )
        machine = Machine(groups, CARDS[cards[-1]][0], dice.choice(NETWORKS))
        model = (MODELS.get(kind) or dice.choice((dense, mixture, unet)))(dice)
        batch, _ = draw_load(dice, model, machine.ranks)
        usable = min(each.gigabytes for each in groups) - HELD_BACK_GB
        if 1.5 * least_bytes(model, machine.ranks) <= 1e9 * usable:
            return assemble(kind, model, batch, machine)


def draw(seed: int, most_ranks: int) -> Draw:
    kind = KINDS[max(seed - FIRST_SEED_OF_ALL_KINDS, 0) % len(KINDS)]
    dice = random.Random(seed)
    if kind == "deep":
        most_ranks = min(most_ranks, MOST_RANKS_OF_DEEP)
    if seed >= FIRST_SEED_OF_REAL_CARDS:
        return on_real_cards(kind, dice, most_ranks)
    if kind == "unequal":
        return on_unequal_devices(dice, most_ranks)
    return on_equal_devices(kind, dice, most_ranks)


def with_more_memory(machine: Machine, seed: int) -> Machine:
    """Returns the machine with 1.1 to 2 times the memory on each device."""
    factor = random.Random(f"memory {seed}").uniform(1.1, 2)

    def enlarge(group: Group) -> Group:
        gigabytes = group.gigabytes * factor
        # If the device grows past the size from which the compiler reserves
        # memory, add that reserve. Otherwise less might be usable than before.
        if group.gigabytes < HELD_BACK_FROM_GB <= round(gigabytes, 3):
            gigabytes += HELD_BACK_GB
        return group._replace(gigabytes=round(gigabytes, 3), is_real=False)

    return machine._replace(groups=tuple(map(enlarge, machine.groups)))


def with_one_more_device(machine: Machine, seed: int) -> Machine:
    """Returns the machine with one more device, in a group of its own.

    The search can leave out a group, but uses all devices of a single group.
    """
    dice = random.Random(f"device {seed}")
    if seed >= FIRST_SEED_OF_REAL_CARDS:
        card = dice.choice(list(CARDS))
        real = Group(
            1, 1, card, CARDS[card][1], dice.random() < 0.3, is_real=True
        )
        return machine._replace(groups=(*machine.groups, real))
    memory = round(machine.groups[0].gigabytes * dice.choice((0.25, 1, 2)), 3)
    near = [Group(1, 1, device, memory) for device, _ in UNEQUAL_DEVICES]
    group = useless_pc(memory) if dice.random() < 0.3 else dice.choice(near)
    return machine._replace(groups=(*machine.groups, group))
