# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Says which rows there are, and draws a sample of them."""

import argparse
import collections
import dataclasses
import itertools
import random
from collections.abc import Callable, Iterable
from typing import Any

AXES: dict[str, list[Any]] = {
    "interfaces": [
        "program",
        "library",
        "train",
        "compile",
        "partita-torch",
        "predictions",
    ],
    "kinds": ["images", "text", "speech", "volumes"],
    "sizes": ["small", "large"],
    "precisions": ["fp32", "bf16"],
    "ranks": [1, 2],
}
PEERS = ["eager", "torch.compile", "ddp", "trl", "onnxruntime"]
# A model's name begins with its source, which gives its kind.
SOURCES = {
    "timm": "images",
    "diffusion": "images",
    "text": "text",
    "speech": "speech",
    "volumes": "volumes",
    "preferences": "text",
    "script": "scripts",
}
DECODERS = ["gpt2", "llama", "qwen3", "qwen3_moe", "gpt_oss", "qwen3_5_text"]
# This yields the models of a kind and a size, in the order of the seed.
Candidates = Callable[[str, str, int], Iterable[str]]


@dataclasses.dataclass(frozen=True)
class Row:
    interface: str
    model: str
    size: str
    precision: str
    ranks: int
    # A row of the first step has the state of the caches here.
    cache: str = ""

    def __str__(self) -> str:
        return "-".join(str(x) for x in dataclasses.astuple(self) if x)

    @property
    def kind(self) -> str:
        return SOURCES[self.model.partition(".")[0]]

    @property
    def predicts(self) -> bool:
        return self.interface == "predictions"

    @property
    def chats(self) -> bool:
        return self.interface == "partita-torch" and self.kind == "text"


def model_name(text: str) -> str:
    if text.partition(".")[0] not in SOURCES:
        forms = ", ".join(f"{source}.NAME" for source in SOURCES)
        raise argparse.ArgumentTypeError(f"found {text}, expected {forms}")
    return text


def takes(interface: str, model: str) -> bool:
    source, _, name = model.partition(".")
    if source == "script":
        return interface in ("train", "compile")
    if interface == "partita-torch":
        return source == "timm" or name in DECODERS
    return source != "preferences"


def models_for(
    interface: str, size: str, wish: argparse.Namespace, candidates: Candidates
) -> list[str]:
    if wish.models:
        return [name for name in wish.models if takes(interface, name)]
    models: list[str] = []
    for kind in wish.kinds:
        drawn = candidates(kind, size, wish.seed)
        models += itertools.islice((x for x in drawn if takes(interface, x)), 1)
    return models


def sample(rows: list[Row], count: int, seed: int) -> list[Row]:
    """Spreads the sample evenly over each axis. Rows that differ only in their
    ranks stay together, since they give the gain from a second rank."""
    groups = collections.defaultdict(list)
    for row in rows:
        groups[dataclasses.replace(row, ranks=0)].append(row)
    waiting = list(groups)
    random.Random(seed).shuffle(waiting)
    # Predictions begin in fp32, where onnxruntime is among their peers.
    uses = collections.Counter(["predictions bf16"])

    def traits(row: Row) -> list[str]:
        return [
            row.interface,
            row.kind,
            f"{row.interface} {row.precision}",
            row.size,
            f"{row.size} {row.precision}",
        ]

    drawn: list[Row] = []
    while waiting and len(drawn) < count:
        rarest = min(waiting, key=lambda x: [uses[y] for y in traits(x)])
        waiting.remove(rarest)
        uses.update(traits(rarest))
        drawn += groups[rarest]
    return drawn[:count]


def draw(wish: argparse.Namespace, candidates: Candidates) -> list[Row]:
    if wish.first_step:
        size = "tiny" if wish.sizes == ["tiny"] else "small"
        return [
            Row(interface, "text.gpt", size, "fp32", 1, cache)
            for interface in wish.interfaces
            if interface in ("compile", "train")
            for cache in ("empty", "warm")
        ]
    rows = [
        Row(interface, model, size, precision, ranks)
        for interface, size in itertools.product(wish.interfaces, wish.sizes)
        for model in models_for(interface, size, wish, candidates)
        for precision, ranks in itertools.product(wish.precisions, wish.ranks)
    ]
    # A script brings its own size and precision.
    rows = [
        dataclasses.replace(x, size="own", precision="fp32")
        if x.kind == "scripts"
        else x
        for x in rows
    ]
    rows = list(dict.fromkeys(rows))
    return sample(rows, wish.sample, wish.seed) if wish.sample else rows
