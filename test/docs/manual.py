# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Runs the README's commands and follows the manual's links."""

import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
README = (ROOT / "README.md").read_text()
SETUP, EXAMPLE, FINE_TUNING = re.findall(r"```sh\n(.*?)```", README, re.S)


def shell(commands):
    subprocess.run(["bash", "-exc", commands], check=True)


def example():
    # These two are what runs this test.
    for line in SETUP.splitlines():
        subprocess.run([ROOT / line.split()[0], "--help"], check=True)
    Path("test").symlink_to(ROOT / "test")
    shell(EXAMPLE)
    Path("test").unlink()
    assert "<svg" in Path("report.html").read_text()
    shell("partita lint trained.onnx --batch 1")


def fine_tuning():
    from safetensors.numpy import load_file

    lines = filter(str.strip, (ROOT / "LICENSE").read_text().splitlines())
    Path("train.txt").write_text("\n".join(list(lines)[:8]))
    package = f"PYTHONPATH='{ROOT}/tools/python' '{sys.executable}'"
    command = f'partita-torch() {{ {package} -m partita_torch "$@"; }}\n'
    command += 'partita() { XDG_CACHE_HOME=$PWD command partita "$@"; }\n'
    shell(command + FINE_TUNING)
    name = "transformer.ln_f.weight"
    before = load_file("model.run/program/train.src/weights.safetensors")[name]
    assert (load_file("trained.safetensors")[name] != before).any()


def anchors(page):
    titles = re.findall(r"^#+ (.*)", page.read_text(), re.M)
    return {re.sub(r"[^\w -]", "", t.lower()).replace(" ", "-") for t in titles}


def links():
    broken = [
        f"README.md does not list {page}"
        for page in ROOT.glob("docs/**/*.md")
        if f"({page.relative_to(ROOT)})" not in README
    ]
    for page in [ROOT / "README.md", *ROOT.glob("docs/*.md")]:
        text = re.sub(r"```.*?```", "", page.read_text(), flags=re.S)
        for path, anchor in re.findall(r"\]\(([\w./-]*)#?([\w-]*)\)", text):
            target = page.parent / path if path else page
            if not target.exists() or anchor and anchor not in anchors(target):
                broken.append(f"{page.name}: {path}#{anchor}")
        tops = "dialects|passes|codegen|runtime|tools|test|cmake"
        for path in re.findall(rf"`((?:{tops})/[\w./-]+)[` ]", text):
            if "NAME" not in path and not (ROOT / path).exists():
                broken.append(f"{page.name}: {path}")
    assert not broken, "\n".join(broken)


if __name__ == "__main__":
    {f.__name__: f for f in (example, fine_tuning, links)}[sys.argv[1]]()
