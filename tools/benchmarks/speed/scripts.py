# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""The sides of a usual script, whose batches differ in their shapes."""

import partita_torch
import torch
from usual_scripts import STEPS, loop, new_script

from . import from_python
from .task import ENDLESS, Task

EPOCH_STEPS = STEPS // 2


def run_script(task: Task) -> None:
    script = new_script(task.row.model.partition(".")[2])
    # The schedules would end long before the run, and only steps are timed.
    script["scheduler"] = []
    for key in "eval_data", "compute_metrics":
        script.pop(key, None)
    if task.side == "torch.compile":
        script["step"] = torch.compile(script["step"])
    elif task.side == "partita" and task.row.interface == "compile":
        from_python.compiled(task, script["module"])
    elif task.side == "partita":
        from_python.call_train(task, script)
    loader = partita_torch.SeededLoader(script["dataset"])
    loop(script, loader, ENDLESS, task.report)
