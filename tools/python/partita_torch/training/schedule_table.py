# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Reads and writes the file of --schedule-table."""

import array
import csv
import math
from collections.abc import Mapping
from pathlib import Path


class ScheduleTable:
    """Has a row for each step at which a value changes."""

    def __init__(self) -> None:
        self.steps = array.array("q")
        self.values: dict[str, array.array[float]] = {}

    @staticmethod
    def read(path: Path, last_step: float = math.inf) -> "ScheduleTable":
        table = ScheduleTable()
        with path.open(newline="") as file:
            for row in csv.DictReader(file):
                if (step := int(row.pop("step"))) <= last_step:
                    table.add(step, {k: float(x) for k, x in row.items() if x})
        return table

    def add(self, step: int, changes: Mapping[str, float]) -> None:
        """A column that is new was 0 so far."""
        for name in changes.keys() - self.values.keys():
            self.values[name] = array.array("d", bytes(8 * len(self.steps)))
        if self.steps and all(
            self.values[k][-1] == x for k, x in changes.items()
        ):
            return
        self.steps.append(step)
        for name, column in self.values.items():
            column.append(changes[name] if name in changes else column[-1])

    def fill(self, name: str, value: float) -> None:
        """Gives a column one value in all steps."""
        self.values[name] = array.array("d", [value] * len(self.steps))

    def columns(self) -> list[str]:
        """A program has no code for a momentum or a decay that is always 0."""
        return sorted(
            name
            for name, column in self.values.items()
            if name.startswith(("lr", "beta")) or any(column)
        )

    def write(self, path: Path) -> None:
        columns = [self.values[name] for name in self.columns()]
        with path.open("w", newline="") as file:
            writer = csv.writer(file)
            writer.writerow(["step", *self.columns()])
            for i, step in enumerate(self.steps):
                cells = (
                    "" if i and x[i] == x[i - 1] else x[i] for x in columns
                )
                writer.writerow([step, *cells])
