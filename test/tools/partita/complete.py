# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Type into a shell, press Tab, and print the completed lines."""

import os
import pty
import re
import sys
from pathlib import Path

SHELLS = {
    "bash": ("--norc", "source <(partita completion bash)"),
    "zsh": (
        "-f",
        "partita completion zsh > _partita; fpath+=$PWD; bindkey -e; "
        "autoload compinit; compinit -u -D",
    ),
    "fish": ("--private", "partita completion fish | source"),
}
TYPED = [
    "sim",
    "plan --micro",
    "compile --optimizer sg",
    "compile --target=cu",
    "compile --pipeline-schedule z",
    "compile mod",
    "check --q",
]

shell = sys.argv[1]
flag, setup = SHELLS[shell]
Path("model.onnx").touch()
# Without this directory fish starts to index all manual pages.
Path(".local/share/fish/generated_completions").mkdir(
    parents=True, exist_ok=True
)
child, terminal = pty.fork()
if child == 0:
    environment = {
        "PATH": os.environ["PATH"],
        "HOME": os.getcwd(),
        "TERM": "xterm",
    }
    os.execvpe(shell, [shell, flag, "-i"], environment)
os.write(terminal, f"{setup}\n".encode())
for text in TYPED:
    # Ctrl-A goes to the start of the line.
    os.write(terminal, f"partita {text}\t\x01echo 'line':\n".encode())
    screen = b""
    while not (line := re.search(rb"line:(.*)\r\n", screen)):
        screen += os.read(terminal, 4096)
    print(line[1].decode())
os.close(terminal)
os.waitpid(child, 0)
