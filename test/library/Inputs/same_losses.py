# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""usage: same_losses.py PROGRAM COPIES OUTPUT

Checks that examples/train.c has printed the losses of the training program,
each as many times as it had processes.
"""

import json
import re
import subprocess
import sys
from pathlib import Path

import numpy as np

BATCH, STEPS, FEATURES = 8, 20, 784
program, copies, output = sys.argv[1:]
labels = (np.arange(STEPS)[:, None] + np.arange(BATCH)).ravel() % 3
x = np.arange(FEATURES) % 3 == labels[:, None]
np.savez("data.npz", input=np.float32(x).reshape(-1, 1, 28, 28), labels=labels)
flags = "--data data.npz --no-shuffle --threads 1 --metrics metrics.jsonl"
subprocess.run([program, *flags.split()], check=True)
rows = map(json.loads, Path("metrics.jsonl").read_text().splitlines())
expected = [np.float32(row["loss"]) for row in rows if "loss" in row]
printed = re.findall(r"step (\d+): loss (\S+)", Path(output).read_text())
found = sorted((int(step), np.float32(loss)) for step, loss in printed)
assert found == sorted(list(enumerate(expected, 1)) * int(copies)), found
assert len(expected) == STEPS and expected[-1] < expected[0] / 2, expected
