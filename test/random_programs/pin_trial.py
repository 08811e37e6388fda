# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Gives the splits that Partita prints back to it as pins."""

import csv
import json
import re

from dice import Dice
from trial import Trial, Verdict


def table_of(text, first_column):
    """Returns the rows of one table of a report in CSV."""
    table = re.search(rf"^{first_column},.*\n([^#\n].*\n)*", text, re.M)
    return list(csv.DictReader(table[0].splitlines()))


def axes_by_dimension(split):
    items = re.findall(r"([\w.]+):([\w+]+)", split)
    return {dimension: frozenset(axes.split("+")) for dimension, axes in items}


class PinTrial(Trial):
    def partita(self, command, *more):
        flags = self.case.flags()
        if "--split" in more and self.case.kind == "search":
            flags += "--search", "on"
        words = command, "model.onnx", *flags, *more
        return self.call("partita", *words, may_refuse=True)

    def emit(self, what, *pins):
        self.partita("compile", *pins, "--emit", what, "-o", what)
        return (self.folder / what).read_text()

    def schedule(self, *pins):
        """Returns the scheduled IR without the record of the command's flags."""
        text = self.emit("schedule", *pins)
        return re.sub(r"partita\.request = .*?, (?=partita\.)", "", text)

    def give_back(self, layers):
        """A split that a layer has anyway must change nothing."""
        plain = self.schedule()
        for row in layers:
            pin = f"{row['layer']}={row['split']}"
            if self.schedule("--split", pin) != plain:
                raise Verdict("WRONG", f"another schedule: --split {pin}")

    def pin_another(self, layer, dice):
        """Another split that `explain` lists must be in the plan."""
        text = self.partita("explain", "--layer", layer, "--csv")
        rivals = [row for row in table_of(text, "split")[1:] if row["step ms"]]
        if not rivals:
            return
        split = dice.choice(rivals)["split"]
        plan = json.loads(self.emit("plan-file", "--split", f"{layer}={split}"))
        found = plan["layers"].get(layer, {"split": "whole"})["split"]
        wanted, has = axes_by_dimension(split), axes_by_dimension(found)
        if wanted.items() - has.items() if wanted else has:
            raise Verdict("WRONG", f"a lost pin: {layer}={split} is {found}")

    def judge(self):
        dice = Dice(f"{self.case.seed} pins")
        try:
            rows = table_of(self.partita("plan", "--csv"), "layer")
            layers = [row for row in rows if row["split"]]
            self.give_back(dice.sample(layers, min(len(layers), 2)))
            if layers:
                self.pin_another(dice.choice(layers)["layer"], dice)
        except Verdict as verdict:
            return verdict.args
        return "ok", f"{len(layers)} layers have splits"
