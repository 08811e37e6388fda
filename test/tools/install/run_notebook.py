# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""usage: run_notebook.py DIST SOURCE [LINK-FILE]

Executes the notebook with the wheel in DIST, in the working directory. The
kernel is that of this Python, which needs nbclient and ipykernel. With the
emulation's link file, the host has two T4s, as on Kaggle.
"""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import nbclient
import nbformat

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "emulation"))
from doctor import emulate_host


def own_packages():
    return subprocess.check_output([sys.executable, "-m", "pip", "freeze"])


dist, source, *emulation = sys.argv[1:]
(wheel,) = Path(dist).glob("*.whl")
shutil.copy(wheel, ".")
Path("tmp").mkdir()
os.environ["TMPDIR"] = os.environ["XDG_CACHE_HOME"] = os.path.abspath("tmp")
# The notebook must not find the tools of the build tree.
os.environ["PATH"] = f"{sys.prefix}/bin:/usr/bin:/bin"
for name in "CXX", "CUDACXX":
    os.environ.pop(name, None)
if emulation:
    emulate_host(*emulation, "T4")

before = own_packages()
notebook = nbformat.read(Path(source, "examples/first-run.ipynb"), 4)
nbformat.validate(notebook)
# The notebook goes on after a failure of the doctor, but this test must not.
for cell in notebook.cells:
    if cell.id == "doctor":
        cell.source += "\nassert _exit_code == 0"
    # An emulated step of this model takes minutes.
    if cell.id == "train" and emulation:
        cell.source = cell.source.replace("--config", "--steps 2 --config")
try:
    nbclient.NotebookClient(notebook).execute()
finally:
    said = {
        cell.id: "".join(each.get("text", "") for each in cell.outputs)
        for cell in notebook.cells
        if cell.cell_type == "code"
    }
    print(*said.values(), sep="\n")

assert Path("partita-doctor.txt").stat().st_size
assert Path("examples/chats.run/adapter/adapter_model.safetensors").exists()
learnt = "" if emulation else "In short: a halo is"
assert f"after:  {learnt}" in said["ask"]
assert own_packages() == before
