# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Checks the site that MkDocs has written to the given folder."""

import difflib
import json
import re
import sys
from html.parser import HTMLParser
from pathlib import Path

from markdown_it import MarkdownIt

ROOT = Path(__file__).resolve().parents[2]
SHAPES = "h1 h2 h3 h4 ul ol li table tr th td pre code em strong img".split()
REMOTE = re.compile(
    r"""(?:<(?!a\s)\w[^<>]*\s(?:src|srcset|href)=|url\(|@import\s*)"""
    r"""["']?((?:https?:)?//[^\s"')]+)"""
)


class Outline(HTMLParser):
    """Keeps the words of a page, and the tags that give them their shape."""

    def __init__(self, html: str) -> None:
        super().__init__()
        self.pieces: list[str] = []
        self.feed(html)
        self.words = "".join(self.pieces).replace("¶", "").split()

    def handle_starttag(self, tag: str, attrs: object) -> None:
        if tag in SHAPES:
            self.pieces.append(f" <{tag}> ")

    def handle_data(self, data: str) -> None:
        self.pieces.append(data)


def difference(folder: Path, html: str) -> str:
    source = ROOT / folder / "README.md"
    if not source.exists():
        source = ROOT / f"{folder}.md"
    github = MarkdownIt().enable("table").render(source.read_text())
    article = html[html.index("<article") : html.index("</article>")]
    wanted, found = Outline(github).words, Outline(article).words
    if wanted == found:
        return ""
    lines = difflib.unified_diff(wanted, found, str(source), "site")
    return " ".join(lines)[:1500]


def main(site: Path) -> None:
    problems = [
        f"{file} loads {address}"
        for file in site.rglob("*")
        if file.suffix in (".html", ".css", ".svg")
        for address in REMOTE.findall(file.read_text())
    ]
    for page in site.rglob("index.html"):
        folder = page.parent.relative_to(site)
        problems.append(difference(folder, page.read_text()))
    index = json.loads((site / "search/search_index.json").read_text())
    for word, name in ("--clip-norm", "flags"), ("max_shapes", "python"):
        if not any(
            f"/{name}/" in each["location"] and word in each["text"]
            for each in index["docs"]
        ):
            problems.append(f"the search index lacks {word} of {name}.md")
    sys.exit("\n\n".join(filter(None, problems)) or None)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
