# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Writes the page of all flags to the given file, from each command's --help."""

import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from prose import prose

HEAD = """\
<!-- Generated from the commands' help by tools/site renew. -->
# Flags

This is what `--help` prints for each command. A group of flags that several commands share stands under the first of them.
[Commands](commands.md) explains config files, exit codes, and what the commands write and print."""
# Help names a value in capitals, or lists its choices.
FLAG = r"-[^\s,]+(?: (?:\S*[A-Z|,]\S*|\.\.\.\]))*"


def help_of(command: str) -> str:
    words = command.split()
    if words[0] == "partita-torch":
        words[:1] = [sys.executable, "-m", "partita_torch"]
    settings = {
        "PYTHONPATH": str(Path(__file__).resolve().parents[1] / "python"),
        # Otherwise argparse would break words at their hyphens.
        "COLUMNS": "10000",
        "PYTHON_COLORS": "0",
    }
    return subprocess.check_output(
        [*words, "--help"], text=True, env=os.environ | settings
    )


def commands() -> Iterator[str]:
    for program, indent in ("partita", 2), ("partita-torch", 4):
        block = help_of(program).split("\n\n")[2]
        names = re.findall(rf"(?m)^ {{{indent}}}(\w\S*)", block)
        if "train" not in names:
            sys.exit(f"found no list of commands in {program} --help")
        names.sort(key=lambda name: name != "train")
        yield from (f"{program} {name}" for name in names)


def item(entry: str) -> str:
    """Turns the lines of one flag or argument into an item of a list."""
    found = re.match(rf"{FLAG}(?:,? {FLAG})*|\S+", entry)
    assert found, entry
    # Before Python 3.13, argparse repeats the value for each spelling.
    name = re.sub(r" [A-Z]+(?=, -)", "", found[0])
    return f"- `{name}`: {prose(entry[found.end() :])}"


def usage(block: str) -> str:
    text = re.sub(r"(?m)^(usage: | {7})", "", block)
    # The optional flags, all of which argparse lists here, follow anyway.
    if "[-h]" in text:
        text = re.sub(r" \[-(?:[^][]|\[[^]]*\])*\]", "", text) + " [flags]"
    return f"```text\n{text}\n```"


def describe(command: str, anchors: dict[str, str]) -> Iterator[str]:
    """`anchors` has the place of each group of flags that the page has so far."""
    # Flags may follow the last sentence of a paragraph without a blank line.
    text = re.sub(r"(?m)^\S.*\.\n(?=  -)", "\\g<0>\n", help_of(command))
    first, summary, *blocks = re.split(r"\n\n+", text.strip())
    yield f"## {command}"
    yield usage(first)
    groups: dict[str, list[str]] = {}
    notes = [prose(summary[0].upper() + summary[1:].removesuffix(".") + ".")]
    for block in blocks:
        # The headings of the page are the topics.
        if block.startswith("--help TOPIC"):
            continue
        title, _, body = block.partition(":\n")
        if block.startswith("  -"):
            title, body = "options", block
        if "\n " not in "\n" + block:
            notes.append(prose(block))
        elif title == "positional arguments" or (
            body.startswith("  -") and not re.search(r"(?m)^\S", body)
        ):
            plain = title in ("options", "positional arguments")
            groups.setdefault("" if plain else title, []).extend(
                item(entry)
                for entry in re.split(r"(?m)^  (?=\S)", body)[1:]
                if not re.match(r"(-h, )?--help( \[TOPIC\])?\s\s", entry)
            )
        else:
            notes.append(f"```text\n{block}\n```")
    yield from notes
    if ungrouped := groups.pop("", []):
        yield "\n".join(ungrouped)
    shared, own = [], []
    for title, items in groups.items():
        text = "\n".join(items)
        if text in anchors:
            shared.append(f"[{title}](#{anchors[text]})")
        elif text:
            heading = f"{command.removeprefix('partita ')}: {title}"
            slug = re.sub(r"[^\w -]", "", heading.lower())
            anchors[text] = slug.replace(" ", "-")
            own += [f"### {heading}", text]
    if shared:
        yield f"Shared flags: {', '.join(shared)}."
    yield from own


def main() -> None:
    blocks = [HEAD]
    anchors: dict[str, str] = {}
    for command in commands():
        blocks += describe(command, anchors)
    Path(sys.argv[1]).write_text("\n\n".join(blocks) + "\n")


if __name__ == "__main__":
    main()
