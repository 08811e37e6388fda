# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Lets MkDocs show pages that are written for GitHub."""

import os
import re
from pathlib import Path

from markdown_it import MarkdownIt
from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files
from mkdocs.structure.pages import Page

ROOT = Path(__file__).resolve().parents[2]


def on_files(files: Files, config: MkDocsConfig) -> Files:
    """Gives the site the repository's layout, so that the same links hold.

    It has the README, the folder docs, and every file to which they link.
    """
    site = Files(each for each in files if each.src_dir != config.docs_dir)
    wanted = [
        "README.md",
        *config.extra_css,
        *map(str, config.extra_javascript),
    ]
    wanted += [f"docs/{each.src_uri}" for each in files.documentation_pages()]
    while wanted:
        name = os.path.normpath(wanted.pop())
        path = ROOT / name
        # MkDocs reports the links to files that are left out here.
        if name in site.src_uris or name.startswith("..") or not path.is_file():
            continue
        file = File(name, str(ROOT), config.site_dir, config.use_directory_urls)
        if file.is_documentation_page():
            links = re.findall(r"\]\(([\w.][\w./-]*)[#)]", file.content_string)
            wanted += [str(Path(name).parent / link) for link in links]
        elif not path.suffix:
            # A browser would download such a file, and not show it.
            file.dest_uri += ".txt"
        site.append(file)
    return site


def on_page_markdown(markdown: str, **_: object) -> str:
    """Respells what Python-Markdown would read otherwise than GitHub."""
    # A comment before the first heading would hide the page's title.
    markdown = re.sub(r"\A<!--.*-->\n", "", markdown)
    lines = markdown.split("\n")
    for token in MarkdownIt().enable("table").disable("inline").parse(markdown):
        if not token.map:
            continue
        start = token.map[0]
        if token.level == 0:
            # Without a blank line, a list or a table would join the text above.
            lines[start] = "\n" + lines[start]
        elif token.type == "tr_open":
            # Code in a table would show the backslash of an escaped bar.
            lines[start] = re.sub(
                r"`[^`]+`", lambda x: x[0].replace(r"\|", "|"), lines[start]
            )
    return "\n".join(lines)


def on_page_content(html: str, page: Page, **_: object) -> str:
    """Ranks the page for the search, and marks what site.css must find."""
    # Otherwise nn.dropout and its passes would come before the user's dropout.
    if any(section.title == "Internals" for section in page.ancestors):
        page.meta["search"] = {"boost": 0.01}
    html = re.sub(r"<td>(?=.{100})", '<td class="sentences">', html)
    return re.sub(
        r"<code>[^<\n]*</code>",
        lambda code: re.sub(
            r"(?<![\w-])--?\w[\w-]*",
            r'<span class="flag">\g<0></span>',
            code[0],
        ),
        html,
    )
