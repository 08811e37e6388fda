# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""--print-options keeps the groups by which stored runs were identified."""

import json
from pathlib import Path

from harness import run

RELEASED = Path(__file__).parent / "Inputs/b0e1f10/option-groups.txt"


def test_options_keep_their_groups():
    said = run("partita train --print-options --synthetic")
    options = json.loads(said)["options"]
    found = {
        f"{x['name']} {json.dumps(x['mathematical'])} {x['group']}"
        for x in options
    }
    assert not set(RELEASED.read_text().splitlines()) - found
    assert all(each["group"] for each in options)
