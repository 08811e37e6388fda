# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""--schedule-table as people write it."""

from pathlib import Path

import torch
import torch.nn.functional as F
from torch import nn, optim
from train_harness import (
    expect_close,
    expect_text,
    export,
    forms,
    metric,
    write_data,
)

TABLE = "step,lr,lr.1,momentum.1\n1,0.1,0.25,0.9\n3,0.05,,0.5\n5,,0.125\n"
MISTAKES = {
    "step,lr": "expected a row for step 1",
    "lr\n0.1": "expected a column 'step'",
    "step,rate\n1,0.1": "line 1: found the column 'rate'",
    "step,lr,lr\n1,1,1": "'lr' stands twice",
    "step,lr\n0,0.1": "line 2: found the step '0'",
    "step,lr\n1,0.1\n1,0.2": "line 3: found the step '1'",
    'Step,LR\n1,0.1\n"2,000",0.2': "line 3: found the step '2.000'",
    "step,lr\n1,0,1": "found 3 cells, expected 2",
    "step,lr\n1,nan": "found 'nan' for lr",
    "step,momentum.1\n1,1": "and below 1",
    "step,weight_decay.1\n1,0.1": "unless they are 0",
}


@forms("cpu", "cuda")
def test_a_table_sets_each_group_through_a_resume(h):
    model = nn.Sequential(nn.Linear(3, 5), nn.Tanh(), nn.Linear(5, 2))
    x, labels = torch.randn(4, 3), torch.randint(2, (4,))
    export(model, {"x": x}, 4)
    write_data(x=x, labels=labels)
    optimizer = optim.SGD(
        [{"params": model[i].parameters()} for i in (0, 2)], momentum=0.7
    )
    (plain, own), losses = optimizer.param_groups, []
    for settings in (0.1, 0.25, 0.9), (0.05, 0.25, 0.5), (0.05, 0.125, 0.5):
        plain["lr"], own["lr"], own["momentum"] = settings
        for _ in range(2):
            optimizer.zero_grad()
            loss = F.cross_entropy(model(x), labels)
            loss.backward()
            optimizer.step()
            losses.append(loss.item())

    h.compile("--ranks 2 --zero 1 --momentum 0.7 --group 2:schedule=1")
    table = Path("table.csv")
    table.write_text(TABLE)
    h.start("--schedule-table table.csv --steps 3 --checkpoint saved")
    expect_text(h.start("--steps 6 --resume saved", 1), "--schedule-table")
    # A spreadsheet in German saves the same table so.
    german = TABLE.replace(",", ";").replace("0.", "0,")
    table.write_text(german, "utf-8-sig", newline="\r\n")
    h.start("--schedule-table table.csv --steps 6 --resume saved")
    expect_close(metric("loss"), losses, "losses")

    for text, message in MISTAKES.items():
        table.write_text(text)
        expect_text(
            h.start("--schedule-table table.csv", 1), "table.csv", message
        )
    expect_text(h.start("--lr-schedule plateau", 2), "needs evaluations")
