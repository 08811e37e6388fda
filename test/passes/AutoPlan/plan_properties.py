# ===- plan_properties.py - the search on seeded machines -----------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Checks the search on 1 to 8 unequal devices that are short of memory.

If a plan by hand fits, the search finds one. More memory on a device or a host,
a faster link or slot, or one more device never makes the step more than 2 %
slower. Each seed draws a model, a row length and a machine; all steps are
simulated. Files are written to the current folder.
"""

import argparse
import csv
import dataclasses
import functools
import itertools
import math
import random
import re
import shlex
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from unequal_devices import MODELS, TESTS, device

TOLERANCE = 1.02
MOST_DEVICES = 8
GIGAFLOPS = (0.5, 1, 2, 5, 20)
AMPLE = 10**11
# From this seed on, a few small devices may offload, and rows may be long.
FIRST_WITH_HOSTS = 36


@functools.cache
def language_model(kind: str, tokens: int) -> Path:
    """Exports a decoder of three blocks as `partita-torch export` does."""
    sys.path.insert(0, str(TESTS.parent / "tools" / "python"))
    import transformers
    from partita_torch import cli

    config = transformers.AutoConfig.for_model(
        kind,
        vocab_size=512,
        hidden_size=64,
        intermediate_size=160,
        num_hidden_layers=3,
        num_attention_heads=4,
        num_key_value_heads=2,
        head_dim=16,
    )
    name = f"{kind}-{tokens}"
    config.max_position_embeddings = tokens
    transformers.AutoModelForCausalLM.from_config(config).save_pretrained(name)
    export = f"export {name} --pack-samples --sequence-length {tokens}"
    assert cli.main([*export.split(), "-o", f"{name}.onnx"]) == 0
    return Path(f"{name}.onnx").resolve()


def draw_model(seed: int, dice: random.Random) -> str:
    """Returns a model with its options. Seeds take the kinds in turn."""
    batch, tokens = dice.choice([8, 12, 16]), 64
    if seed >= FIRST_WITH_HOSTS and seed % 3 and seed % 2:
        batch, tokens = dice.choice([1, 2]), dice.choice([4096, 8192])
    options = f"--batch {batch} --optimizer adamw"
    if seed % 3 == 0:
        name = dice.choice(["lenet5", "resnet_tiny", "unet_tiny"])
        return f"{MODELS / name}.onnx {options} --loss mse"
    options += " --loss causal_lm"
    if seed % 3 == 1:
        options += " --lora all-linear=4"
        options += dice.choice(["", " --frozen-type nf4"])
    options += dice.choice(["", " --precision bf16 --clip-norm 1"])
    kind = "qwen3" if seed // 3 % 2 else "llama"
    return f"{language_model(kind, tokens)} {options}"


@dataclasses.dataclass(frozen=True)
class Host:
    devices: int
    gigaflops: float
    memory: int


@dataclasses.dataclass(frozen=True)
class Machine:
    hosts: tuple[Host, ...]
    # The links inside and between hosts, in Mbit/s.
    inside: int = 100_000
    between: int = 1000
    # The bytes of each host, if it has any to spare, and its slots in MB/s.
    host_memory: int = 0
    slot: int = 1

    @property
    def devices(self) -> int:
        return sum(host.devices for host in self.hosts)

    def text(self) -> str:
        host = (
            f", host_memory: {self.host_memory} B, host_link: {self.slot} MB/s"
        )
        host *= self.host_memory > 0
        groups = "".join(
            f"  - {{{device(x.gigaflops, f'{x.memory} B', x.devices)}{host}}}\n"
            for x in self.hosts
        )
        return (
            f"groups:\n{groups}links:\n"
            f"  inside: {{bandwidth: {self.inside} Mbit/s, latency: 5 us}}\n"
            f"  between: {{bandwidth: {self.between} Mbit/s, latency: 30 us}}\n"
        )


@dataclasses.dataclass
class Step:
    """A simulation. Its seconds are infinite if there is no plan."""

    command: str
    file: Path
    error: str = ""
    seconds: float = math.inf
    memory: float = 0

    def __str__(self) -> str:
        result = self.error or f"{1e3 * self.seconds:.3f} ms"
        machine = self.file.read_text().replace("\n", "\n    ").rstrip()
        return f"  {self.command}\n  gives {result}\n  on\n    {machine}"


def simulate(options: str, machine: Machine, name: str) -> Step:
    file = Path(f"{name}.yaml").resolve()
    file.write_text(machine.text())
    words = f"partita simulate {options} --machine {file}".split()
    step = Step(shlex.join(words), file)
    result = subprocess.run(
        [*words, "--csv", "step.csv"],
        capture_output=True,
        text=True,
        check=False,
    )
    if result.returncode:
        step.error = f"exit code {result.returncode}: {result.stderr.strip()}"
        return step
    (row,) = csv.DictReader(Path("step.csv").read_text().splitlines())
    step.seconds = float(row["step_seconds_simulated"])
    step.memory = float(row["memory_bytes_planned"])
    return step


def draw_machine(dice: random.Random, needed: float) -> Machine:
    """Memories lie around a device's share of what one device would need."""
    count = dice.randint(1, MOST_DEVICES)
    cuts = dice.sample(range(1, count), min(count - 1, dice.randint(1, 3)))
    hosts = tuple(
        Host(
            end - begin,
            dice.choice(GIGAFLOPS),
            int(needed / math.sqrt(count) * 2 ** dice.uniform(-2, 0.5)),
        )
        for begin, end in itertools.pairwise([0, *sorted(cuts), count])
    )
    return Machine(hosts, between=dice.choice([100, 1000, 25_000]))


def draw_desktops(dice: random.Random, needed: float) -> Machine:
    """Returns one or two devices that need more than recomputation."""
    hosts = tuple(
        Host(1, dice.choice(GIGAFLOPS), int(needed * 2 ** dice.uniform(-3, -1)))
        for _ in range(dice.randint(1, 2))
    )
    host_memory = int(needed * dice.choice([0, 0.2, 1]))
    slot = dice.choice([1, 30, 1000])
    return Machine(hosts, host_memory=host_memory, slot=slot)


def better_hosts(machine: Machine) -> Iterator[tuple[str, Machine]]:
    replace = dataclasses.replace
    yield "larger hosts", replace(machine, host_memory=AMPLE)
    if machine.host_memory:
        yield "a faster slot", replace(machine, slot=4 * machine.slot)


def plans_by_hand(model: str, devices: int) -> Iterator[str]:
    """Yields those that save most memory first."""
    # Micro-batches would change batch statistics, so the search adds none.
    whole = re.findall(r"--batch (\d+)", model)[0]
    sizes = [whole] if re.search("resnet_tiny|unet_tiny", model) else [1, whole]
    for size, recompute, stages in itertools.product(
        sizes, ("*", "layers", "off"), sorted({1, min(2, devices), devices})
    ):
        for zero in (3, 1, 0) if stages < devices else (0,):
            yield (
                f"--search off --ranks {devices} --zero {zero} "
                f"--micro-batch {size} --recompute {recompute}"
                + (f" --pipeline {stages}" if stages > 1 else "")
            )


def better_machines(
    machine: Machine, dice: random.Random
) -> Iterator[tuple[str, Machine]]:
    hosts, replace = machine.hosts, dataclasses.replace
    factor = dice.choice([1.1, 1.5, 3])
    grown = dice.sample(range(len(hosts)), dice.randint(1, len(hosts)))
    larger = tuple(
        replace(x, memory=int(x.memory * factor)) if i in grown else x
        for i, x in enumerate(hosts)
    )
    yield "more memory", replace(machine, hosts=larger)
    if len(hosts) > 1:
        yield "a faster link", replace(machine, between=4 * machine.between)
    if machine.devices < MOST_DEVICES:
        memory = int(dice.choice(hosts).memory * 2 ** dice.uniform(-2, 1))
        added = Host(1, dice.choice(GIGAFLOPS), memory)
        yield "one more device", replace(machine, hosts=(*hosts, added))


def violations(seed: int) -> Iterator[str]:
    dice = random.Random(seed)
    model = draw_model(seed, dice)
    alone = simulate(
        f"{model} --search off", Machine((Host(1, 1, AMPLE),)), f"{seed}-ample"
    )
    assert not alone.error, str(alone)
    has_hosts = seed >= FIRST_WITH_HOSTS
    machine = (draw_desktops if has_hosts else draw_machine)(dice, alone.memory)
    others = list(better_machines(machine, dice))
    if has_hosts:
        others += better_hosts(machine)
    base = simulate(model, machine, str(seed))
    steps = [("the drawn machine", machine, base)]
    for what, better in others:
        step = simulate(model, better, f"{seed}-{what.split()[-1]}")
        steps.append((what, better, step))
        if step.seconds > TOLERANCE * base.seconds:
            yield f"{what} makes the plan worse\n{base}\n{step}"
    for what, where, step in steps:
        print(f"seed {seed}, {what}: {1e3 * step.seconds:.3f} ms", flush=True)
        if not step.error:
            continue
        if not re.match("exit code 1: .*no plan .*fits", step.error, re.S):
            yield f"the search fails for another reason than memory\n{step}"
            continue
        for plan in plans_by_hand(model, where.devices):
            by_hand = simulate(f"{model} {plan}", where, step.file.stem)
            if not by_hand.error:
                yield f"only a plan by hand fits\n{step}\n{by_hand}"
                break


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", default="0-53", metavar="A-B")
    bounds = re.fullmatch(r"(\d+)(?:-(\d+))?", parser.parse_args().seeds)
    if not bounds or int(bounds[1]) > int(bounds[2] or bounds[1]):
        parser.error("--seeds: expected A or A-B with A <= B, such as 0-9")
    found = 0
    for seed in range(int(bounds[1]), int(bounds[2] or bounds[1]) + 1):
        for text in violations(seed):
            found += 1
            print(f"VIOLATION with --seeds {seed}: {text}", flush=True)
    print(f"{found} violations")
    return int(found > 0)


if __name__ == "__main__":
    sys.exit(main())
