# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Turns the rounds of all rows into ratios, a summary and a file."""

import dataclasses
import json
import statistics
from dataclasses import field
from pathlib import Path

from measuring import milliseconds, print_table

from .rows import Row


@dataclasses.dataclass
class Result:
    row: Row
    # These are the seconds of each side's step, in each round.
    rounds: dict[str, list[float]] = field(default_factory=dict)
    peak_bytes: dict[str, int] = field(default_factory=dict)
    kernel_seconds: dict[str, float] = field(default_factory=dict)
    simulated: float | None = None
    lost_peers: list[str] = field(default_factory=list)
    failure: str = ""

    def seconds(self, side: str = "partita") -> float:
        return statistics.median(self.rounds[side])

    @property
    def peer(self) -> str:
        return min((x for x in self.rounds if x != "partita"), key=self.ratio)

    def ratios(self, side: str) -> list[float]:
        pairs = zip(self.rounds[side], self.rounds["partita"], strict=True)
        return [theirs / ours for theirs, ours in pairs]

    def ratio(self, side: str = "") -> float:
        """Returns how many times as fast as a peer Partita is; by default as
        the fastest."""
        return statistics.median(self.ratios(side or self.peer))


def write(path: Path, setting: str, results: list[Result]) -> None:
    rows = [dataclasses.asdict(each) for each in results]
    path.write_text(json.dumps({"setting": setting, "rows": rows}, indent=1))


def read(path: Path) -> list[Result]:
    rows = json.loads(path.read_text())["rows"]
    return [Result(**each | {"row": Row(**each["row"])}) for each in rows]


def columns_of(result: Result) -> dict[str, str]:
    row, peer, ratios = result.row, result.peer, result.ratios(result.peer)
    columns = {
        "interface": row.interface,
        "model": f"{row.model}, {row.size}",
        "precision": row.precision,
        **({"cache": row.cache} if row.cache else {"ranks": str(row.ranks)}),
        "Partita, ms": milliseconds(result.seconds()),
        "fastest peer": peer,
        "peer, ms": milliseconds(result.seconds(peer)),
        "ratio": f"{result.ratio():.2f} ({min(ratios):.2f} to {max(ratios):.2f})",
    }
    if result.peak_bytes:
        ours, theirs = (result.peak_bytes[x] / 1e6 for x in ("partita", peer))
        columns["peak MB, and the peer's"] = f"{ours:.0f}, {theirs:.0f}"
    return columns


def print_mean(title: str, ratios: list[float]) -> None:
    if ratios:
        print(
            f"- {title}: geometric mean {statistics.geometric_mean(ratios):.2f}"
            f", lowest {min(ratios):.2f}, of {len(ratios)}"
        )


def gains(results: list[Result], **other: object) -> list[float]:
    """Compares Partita's rows with those that differ only in `other`."""
    seconds = {each.row: each.seconds() for each in results}
    pairs = [(dataclasses.replace(x, **other), x) for x in seconds]  # type: ignore[arg-type]
    return [
        seconds[a] / seconds[b] for a, b in pairs if a != b and a in seconds
    ]


def print_summary(results: list[Result]) -> None:
    print()
    print_mean("against the fastest peer", [x.ratio() for x in results])
    for axis in "precision", "interface":
        values = sorted({getattr(each.row, axis) for each in results})
        for value in values if len(values) > 1 else []:
            own = [x for x in results if getattr(x.row, axis) == value]
            print_mean(f"{value} alone", [x.ratio() for x in own])
    print_mean(
        "predictions against onnxruntime",
        [x.ratio("onnxruntime") for x in results if "onnxruntime" in x.rounds],
    )
    for size in sorted({each.row.size for each in results}):
        own = [each for each in results if each.row.size == size]
        print_mean(f"two ranks over one, {size}", gains(own, ranks=1))
    print_mean("Partita's bf16 over its fp32", gains(results, precision="fp32"))


def print_details(result: Result) -> None:
    if total := sum(result.kernel_seconds.values()):
        kernels = sorted(result.kernel_seconds.items(), key=lambda x: -x[1])
        shares = [
            f"{x} {y / total:.0%}" for x, y in kernels if y >= total / 100
        ]
        print(f"- kernels of {result.row}: {', '.join(shares)}")
    if result.simulated:
        error = result.simulated / result.seconds() - 1
        print(f"- the simulator's error for {result.row}: {error:+.0%}")
    for reason in result.lost_peers:
        print(f"- {result.row} lacks a peer, {reason}")


def print_report(
    setting: str, results: list[Result], earlier: list[Result]
) -> None:
    print(setting)
    for each in results:
        if each.failure:
            print(f"- FAILED {each.row}: {each.failure}")
    timed = sorted((x for x in results if not x.failure), key=Result.ratio)
    if not timed:
        return
    before = {x.row: f"{x.ratio():.2f}" for x in earlier if not x.failure}
    print_table(
        [
            columns_of(x)
            | ({"earlier ratio": before.get(x.row, "")} if earlier else {})
            for x in timed
        ]
    )
    print_summary(timed)
    for each in timed:
        print_details(each)
