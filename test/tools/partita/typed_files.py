# ===- typed_files.py - files as editors save them-------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Saves the files of typed-files.test in other ways; the output must not change."""

import json
import shutil
import subprocess
from pathlib import Path


def saved_forms(text):
    windows = text.replace("\n", "\r\n")
    for encoding in "utf-8", "utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be":
        yield ("\ufeff" + windows).encode(encoding)
    yield text.replace("\n", "\r").encode()
    yield f"```text\n{text}\n```\n".encode()
    yield text.replace("  ", "\xa0\xa0").replace(": ", ":\xa0").encode()
    if text.startswith("{"):
        yield json.dumps(json.loads(text), sort_keys=True, indent="\t").encode()
        yield ("// mine\n" + text.rstrip()[:-1] + ",}").encode()


def check(name, *arguments):
    def output():
        return subprocess.check_output(
            ["partita", *arguments], stderr=subprocess.STDOUT
        )

    path, expected = Path(name), output()
    original = path.read_bytes()
    for form in saved_forms(original.decode()):
        path.write_bytes(form)
        assert output() == expected, form
    path.write_bytes(original)


shutil.copy("plan.json", "copy.json")
check("copy.json", "plan", "--diff", "plan.json", "copy.json")
check("typed/m.yaml", "machines", "typed/m.yaml")
check("calibration.json", "machines", "measured.yaml")
