# ===- regret - the search against the usual layouts -----------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Sets the search's plan beside usual layouts, and beside larger machines.

A seed draws a model, a batch and a cluster of real cards that the job fits.
These kinds take turns: a dense language model, a mixture of experts, a
convolutional classifier, a U-Net, 64 narrow blocks, and unequal devices. Seeds
below 1000 draw the cards' memory too, and those below 60 only dense models.

Each usual layout of the cluster is simulated, with the micro-batch, ZeRO stage
and recomputation that it needs to fit. The regret is how much longer the step
of the search's plan is than the best of these. The search then runs with more
memory, and with one more device, and neither should make its step longer. Nor
should its report list a faster plan, which would not fit or should have won.
All steps are simulated.

Exits with 1 if the search finds no plan where a layout fits, or where it found
one on the smaller machine, or if the layout that its report prints does not fit.
"""

import argparse
import math
import os
import statistics
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from regret_draws import (
    FIRST_SEED_OF_REAL_CARDS,
    Draw,
    draw,
    with_more_memory,
    with_one_more_device,
)
from simulated_jobs import Search, Simulator

# The keys name machine files.
LARGER = {"memory": with_more_memory, "device": with_one_more_device}
COMPARISONS = ("regret", "more memory", "one more device", "listed plans")


class Outcome(NamedTuple):
    # For each of COMPARISONS, a step over the one that it should not exceed.
    ratios: list[float | None]
    searches: list[Search]
    # The CPU seconds of the search on the drawn machine.
    cpu_seconds: float
    # Whether the layout that its report prints really fits.
    is_honest: bool


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--first",
        type=int,
        default=FIRST_SEED_OF_REAL_CARDS,
        help="the first seed, default %(default)s",
    )
    parser.add_argument("--draws", type=int, default=60, help="default 60")
    parser.add_argument(
        "--most-ranks", type=int, default=64, metavar="N", help="default 64"
    )
    parser.add_argument(
        "--at-most",
        type=float,
        metavar="RATIO",
        help="also exit with 1 if a step is more than RATIO times that of the "
        "best layout, of the smaller machine or of a listed plan, as in 1.03",
    )


def divisors(number: int) -> list[int]:
    return [each for each in range(1, number + 1) if number % each == 0]


def layouts_on(ranks: int, case: Draw) -> Iterator[str]:
    """Yields the flags that someone who knows these layouts would try."""
    # Only the language models have a module that holds their blocks.
    everything = "*" if case.job.family == "vision" else "layers"
    for pp in divisors(ranks):
        for tp in divisors(ranks // pp):
            if pp > case.blocks or tp > case.devices:
                continue
            rest = ranks // pp // tp
            # The two least degrees that leave every replica a sample are tried.
            enough = [n for n in divisors(rest) if rest // n <= case.job.batch]
            for cp in enough[:2]:
                data, inner = rest // cp, f"pp={pp},cp={cp},tp={tp}"
                # A replica is its own, or shards as Megatron's optimizer does.
                for zero in ("", " --zero 1")[: 1 + (data > 1 and pp == 1)]:
                    yield f"--layout {inner}{zero} --recompute auto"
                in_node = max(case.devices // (cp * tp), 1)
                for fsdp in sorted({in_node, data} - {1}):
                    if data % fsdp == 0 and pp == 1:
                        for degree in ("auto", everything):
                            yield (
                                f"--layout fsdp={fsdp},{inner} "
                                f"--recompute {degree}"
                            )


def layouts(case: Draw) -> Iterator[str]:
    yield from layouts_on(case.machine.ranks, case)
    if len(case.machine.groups) > 1:
        ranks = case.nodes * case.devices
        for flags in layouts_on(ranks, case):
            yield f"--ranks {ranks} {flags}"


def shorten(flags: str) -> str:
    ranks, _, layout = flags.partition("--layout ")
    degrees, _, rest = layout.partition(" ")
    named = [each for each in degrees.split(",") if not each.endswith("=1")]
    text = f"{ranks}{','.join(named) or 'dp'} {rest}"
    return text.removesuffix(" --recompute auto")


def ratio(step: float | None, known: float | None) -> float | None:
    """Is infinite if a known plan is missed, and None if none is known."""
    if known is None:
        return None
    # The search prints whole microseconds, and rounding is no loss.
    return math.inf if step is None else round(step, 6) / round(known, 6)


def percent(times: float | None) -> str:
    if times is None:
        return "-"
    return "no plan" if times == math.inf else f"{100 * (times - 1):+.1f} %"


def cpu_seconds_of_children() -> float:
    times = os.times()
    return times.children_user + times.children_system


def compare(seed: int, case: Draw, partita: Path, folder: Path) -> Outcome:
    """Prints the row of one draw."""
    simulator = Simulator(case.job, partita, folder)
    for name, enlarge in LARGER.items():
        simulator.write_machine(enlarge(case.machine, seed).carry(case.job), name)
    tried = list(layouts(case))
    before = cpu_seconds_of_children()
    first = simulator.search()
    cpu_seconds = cpu_seconds_of_children() - before
    with ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
        pending = pool.map(simulator.search, LARGER)
        printed = pool.map(simulator.seconds, first.layouts)
        steps = list(pool.map(simulator.seconds, tried))
        searches = [first, *pending]
    found, *larger = (each.seconds for each in searches)
    fitting = [pair for pair in zip(steps, tried, strict=True) if pair[0]]
    best, flags = min(fitting, default=(None, ""))
    ratios = [ratio(found, best), *(ratio(each, found) for each in larger)]
    ratios.append(first.over_listed)
    cells = [f"{1e3 * each:.1f}" if each else "none" for each in (found, best)]
    cells += map(percent, ratios)
    print(
        f"{seed:5} {case.kind:10}{''.join(f'{each:>11}' for each in cells)}  "
        f"{case.text}; {len(fitting)} of {len(tried)} fit"
        + (f", best {shorten(flags)}" if best else ""),
        flush=True,
    )
    return Outcome(ratios, searches, cpu_seconds, all(printed))


def print_losses(name: str, ratios: list[float | None]) -> None:
    timed = sorted(each for each in ratios if each and each < math.inf)
    if timed:
        print(
            f"{name} in {len(timed)} draws: largest {percent(timed[-1])}, "
            f"median {percent(timed[len(timed) // 2])}, "
            f"above 3 % in {sum(each > 1.03 for each in timed)}"
        )


def print_errors(errors: list[float]) -> None:
    if not errors:
        print("estimates: there are no trials to compare")
        return
    most = sorted(errors)[math.ceil(19 * len(errors) / 20) - 1]
    print(
        f"estimates against {len(errors)} trials: median error "
        f"{100 * statistics.median(errors):.1f} %, "
        f"19 of 20 within {100 * most:.1f} %"
    )


def run(arguments: argparse.Namespace) -> None:
    titles = ("search ms", "layout ms", "regret", "+ memory", "+ device", "listed")
    cells = "".join(f"{each:>11}" for each in titles)
    print(f"{'seed':>5} {'kind':10}{cells}  simulated")
    outcomes = {
        seed: compare(
            seed,
            draw(seed, arguments.most_ranks),
            arguments.build.resolve() / "bin" / "partita",
            arguments.folder / "regret" / str(seed),
        )
        for seed in range(arguments.first, arguments.first + arguments.draws)
    }
    rows = [each.ratios for each in outcomes.values()]
    missed = sum(row[0] == math.inf for row in rows)
    lost = sum(math.inf in row[1:] for row in rows)
    print(f"a layout fits and the search finds no plan: {missed} draws")
    print(f"only the smaller machine gets a plan: {lost} draws")
    dishonest = sum(not each.is_honest for each in outcomes.values())
    print(f"the printed layout does not fit: {dishonest} draws")
    searches = [search for each in outcomes.values() for search in each.searches]
    for column, name in enumerate(COMPARISONS):
        print_losses(name, [row[column] for row in rows])
    print_errors([error for each in searches for error in each.errors])
    overflows = sum(each.overflows for each in searches)
    trials = overflows + sum(len(each.errors) for each in searches)
    print(f"{overflows} of {trials} trials overflow")
    seconds = sum(each.cpu_seconds for each in outcomes.values())
    print(f"the searches on the drawn machines took {seconds:.0f} CPU seconds")
    if arguments.at_most is not None:
        seeds = [
            str(seed)
            for seed, outcome in outcomes.items()
            if any(each and each > arguments.at_most for each in outcome.ratios)
        ]
        if seeds:
            sys.exit(
                f"bench: error: a step is more than {arguments.at_most:g} times "
                f"as long as it need be, at these seeds: {', '.join(seeds)}"
            )
        print(f"no step is more than {arguments.at_most:g} times as long as it need be")
    if missed or lost or dishonest:
        sys.exit(1)
