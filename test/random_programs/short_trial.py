# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Judges a search on devices that are too small for plain data parallelism."""

import json

from plans import TRAINING
from trial import Trial, Verdict

# The devices get the least of these shares of its arena with which a plan fits.
SHARES = (0.5, 0.7, 0.85, 0.97)


class ShortTrial(Trial):
    def plain_flags(self):
        ranks = str(self.case.ranks)
        return [*self.case.flags(TRAINING), "--ranks", ranks, "--search", "off"]

    def train_alone(self, start):
        """The ranks stay, since they are the groups of a local batch norm."""
        super().compile(self.plain_flags())
        return self.train(start)

    def compile(self, flags):
        command = "partita", "compile", "model.onnx", *self.plain_flags()
        self.call(
            *command, "--emit=certificate", "-o", "plain", may_refuse=True
        )
        classes = json.loads((self.folder / "plain").read_text())["classes"]
        arena = max(each["arena"] for each in classes)
        machine = self.case.machine
        for share in SHARES:
            for group in machine["groups"]:
                group["memory"] = f"{int(share * arena)} B"
            (self.folder / "machine.yaml").write_text(json.dumps(machine))
            try:
                return super().compile(flags)
            except Verdict as verdict:
                if verdict.args[0] != "refused" or share == SHARES[-1]:
                    raise
