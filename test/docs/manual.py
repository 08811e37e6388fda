# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Runs the manual's commands, follows its links and looks up its messages."""

import gzip
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
README = ROOT / "README.md"
EXAMPLES = ROOT / "examples" / "README.md"
GUIDE = ROOT / "docs" / "guide"
SOURCES = ("dialects", "passes", "codegen", "runtime", "tools")
GENERATED = ("nn.md", "dist.md", "spmd.md", "partita.md", "passes.md")


def blocks(page):
    """Returns the language and the text of each fenced block."""
    return re.findall(r"```(\w+)\n(.*?)```", page.read_text(), re.S)


def shell(commands):
    """Runs the commands, and returns what they printed."""
    done = subprocess.run(
        ["bash", "-ec", commands],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    print(commands, done.stdout, sep="\n", flush=True)
    done.check_returncode()
    return done.stdout


def in_source(commands):
    """Runs commands that name the models of the tests."""
    Path("test").symlink_to(ROOT / "test")
    try:
        return shell(commands)
    finally:
        Path("test").unlink()


def assert_excerpt(lines, text):
    """Finds the lines in the text, in order; `...` stands for anything."""
    rest = (" ".join(line.split()) for line in text.splitlines())
    for line in lines:
        pieces = " ".join(line.split()).split("...")
        pattern = ".*".join(map(re.escape, pieces))
        assert any(re.match(pattern, each) for each in rest), line


def example():
    # test/python/test_examples.py runs the other blocks.
    setup, *_ = (text for kind, text in blocks(README) if kind == "sh")
    # These two are what runs this test.
    for line in setup.splitlines():
        subprocess.run([ROOT / line.split()[0], "--help"], check=True)
    (_, commands), *_ = blocks(ROOT / "docs" / "reference" / "commands.md")
    in_source(commands)
    assert "<svg" in Path("report.html").read_text()
    shell("partita lint trained.onnx --batch 1")


def transcript(page: Path) -> list[tuple[str, list[str]]]:
    """Returns each run of `$` lines in console blocks, with the lines after it."""
    text = "".join(text for kind, text in blocks(page) if kind == "console")
    found = re.findall(r"^((?:\$ .*\n)+)((?:(?!\$ ).*\n)*)", text, re.M)
    assert found, page
    return [
        (re.sub(r"(?m)^\$ ", "", commands).strip(), shown.splitlines())
        for commands, shown in found
    ]


def check_transcripts(page, run):
    """Runs the `$` lines of console blocks, which must print the others."""
    for commands, shown in transcript(page):
        assert_excerpt(shown, run(commands))


def transcripts():
    shutil.copy(ROOT / "test/Inputs/models/lenet5.onnx", "model.onnx")
    check_transcripts(GUIDE / "planning.md", shell)
    shutil.copy(EXAMPLES.with_name("served.py"), ".")
    os.environ.update(XDG_CACHE_HOME=str(Path.cwd()))
    python = f"python3() {{ '{sys.executable}' \"$@\"; }}\n"
    check_transcripts(GUIDE / "from-onnx.md", lambda text: shell(python + text))


def one_layer():
    """Writes the files of the page, whose first lines name them, and runs it."""
    os.environ.update(PYTHONPATH=str(ROOT / "tools" / "python"))
    page = GUIDE / "one-layer.md"
    for kind, text in blocks(page):
        if kind != "console":
            Path(text.split()[1]).write_text(text)
    python = f"python3() {{ '{sys.executable}' \"$@\"; }}\n"
    check_transcripts(page, lambda text: shell(python + text))


def without_measurements(text):
    """Masks the numbers that differ from host to host."""
    return re.sub(
        r"[\d.e+]+(?= samples/s)|\d+\.\d+", "N", re.sub(" +", " ", text)
    )


def accuracies(text):
    return [float(x) for x in re.findall(r"accuracy\D*([\d.]+) ?%", text)]


def tutorial():
    """Runs the sh blocks, and finds each text block in their output.

    Any other block is a file, whose first line is a comment with its name.
    """
    os.environ.update(
        XDG_CACHE_HOME=str(Path.cwd()),
        PYTHONPATH=str(ROOT / "tools" / "python"),
    )
    # With Debian's copy in its place, torchvision downloads nothing.
    raw = Path("FashionMNIST/raw")
    raw.mkdir(parents=True)
    for file in Path("/usr/share/datasets/fashion-mnist").glob("*.gz"):
        (raw / file.stem).write_bytes(gzip.decompress(file.read_bytes()))
    python = f"python3() {{ '{sys.executable}' \"$@\"; }}\n"
    output, reached = "", []
    for kind, text in blocks(GUIDE / "tutorial.md"):
        if kind == "sh":
            output = shell(python + text)
        elif kind == "text":
            for line in without_measurements(text).splitlines():
                assert line in without_measurements(output), line
            pairs = zip(accuracies(output), accuracies(text), strict=True)
            assert all(abs(found - shown) < 2 for found, shown in pairs)
            reached += accuracies(output)
        else:
            Path(text.split()[1]).write_text(text)
    _, in_partita, in_pytorch = reached
    assert abs(in_partita - in_pytorch) < 0.05


def worked_example():
    """Finds the lines of each block, in order, in the file that it names."""
    page = ROOT / "docs" / "internals" / "architecture.md"
    (_, command), *excerpts = blocks(page)
    in_source(command)
    for _, text in excerpts:
        name, *lines = text.splitlines()
        assert_excerpt(lines, Path(name.split()[1]).read_text())


def anchors(page):
    text = re.sub(r"```.*?```", "", page.read_text(), flags=re.S)
    titles = re.findall(r"^#+ (.*)", text, re.M)
    return {re.sub(r"[^\w -]", "", t.lower()).replace(" ", "-") for t in titles}


def links():
    pages = sorted(ROOT.glob("docs/**/*.md"))
    broken, listed = [], set()
    for page in [*ROOT.glob("*.md"), EXAMPLES, *pages]:
        if page.name in GENERATED:
            continue
        name = page.relative_to(ROOT)
        text = re.sub(r"```.*?```", "", page.read_text(), flags=re.S)
        for path, anchor in re.findall(r"\]\(([\w./-]*)#?([\w-]*)\)", text):
            target = page.parent / path if path else page
            if not target.exists() or anchor and anchor not in anchors(target):
                broken.append(f"{name}: {path}#{anchor}")
            if page == README:
                listed.add(target.resolve())
        tops = "|".join([*SOURCES, "test", "cmake", "examples"])
        for path in re.findall(rf"`((?:{tops})/[\w./-]+)[` ]", text):
            if "NAME" not in path and not (ROOT / path).exists():
                broken.append(f"{name}: {path}")
    broken += [f"no README lists {page}" for page in set(pages) - listed]
    assert not broken, "\n".join(broken)


def messages():
    """Finds each message of the troubleshooting tables in the source."""
    source = "\n".join(
        path.read_text()
        for top in SOURCES
        for path in (ROOT / top).rglob("*")
        if path.suffix in (".cpp", ".cu", ".h", ".py")
    )
    source = re.sub(r'"\s+f?"', "", source)  # Joins adjacent literals.
    page = (GUIDE / "troubleshooting.md").read_text()
    tables = re.findall(r"^\| message .*\n((?:\|.*\n)+)", page, re.M)
    pieces = [
        piece.strip()
        for row in "".join(tables).splitlines()
        for message in re.findall("`(.*?)`", row.split("|")[1])
        for piece in message.split("...")
    ]
    missing = [piece for piece in pieces if piece not in source]
    assert pieces and not missing, missing


if __name__ == "__main__":
    pages = (example, transcripts, one_layer, tutorial, worked_example)
    checks = (*pages, links, messages)
    {f.__name__: f for f in checks}[sys.argv[1]]()
