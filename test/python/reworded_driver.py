# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Stands in for `partita`, and rewords everything that it writes for people.

    reworded_driver.py PARTITA WORD...

That is its printed output with the help, its reported errors, the messages in
its JSON, and the comments in a run's config.yaml.
"""

import codecs
import contextlib
import json
import os
import signal
import subprocess
import sys
from pathlib import Path


def reword(text):
    return codecs.encode(text, "rot13")


def reword_json(text):
    found = json.loads(text)
    for key in found.keys() & {"message", "error", "conflict"}:
        found[key] = reword(found[key])
    return json.dumps(found)


def reword_config(text):
    # The first line is the mark by which the launcher knows its own file.
    mark, *lines = text.splitlines(keepends=True)
    return mark + "".join(reword(x) if x[0] == "#" else x for x in lines)


def read(file):
    with contextlib.suppress(OSError):
        return Path(file).read_text()
    return ""


def main(command):
    files = {os.environ.get("PARTITA_ERROR_REPORT", ""): reword}
    if "--run-dir" in command:
        run = Path(command[command.index("--run-dir") + 1])
        files[run / "status.json"] = reword_json
        files[run / "config.yaml"] = reword_config
    before = {file: read(file) for file in files}
    process = subprocess.Popen(
        command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    )
    for number in signal.SIGINT, signal.SIGTERM:
        signal.signal(number, lambda number, _: process.send_signal(number))
    if {"--print-options", "--json"} & set(command):
        print(reword_json(process.stdout.read()))
    for line in process.stdout:
        print(reword(line), end="", flush=True)
    code = process.wait()
    for file, change in files.items():
        if (text := read(file)) and text != before[file]:
            Path(file).write_text(change(text))
    return code


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
