# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Writes the page of partita_torch's public names to the given file.

Griffe reads the source without importing it, so this needs no PyTorch.
"""

import sys
from collections.abc import Iterator
from pathlib import Path

import griffe
from prose import prose

HEAD = """\
<!-- Generated from the docstrings by tools/site renew. -->
# Python API

These are the public names of `partita_torch`. [From PyTorch](../guide/from-pytorch.md) has examples, and the `options` of `train` are the
[flags of `partita train`](flags.md#partita-train). Other pages have the rules for [compiled modules](compiled-modules.md), [scripts](scripts.md) and
[repeated calls](commands.md#partita_torchtrain). `partita_torch.__version__` is the version."""
FIRST = ["compile", "train", "export", "load_pretrained", "match"]


def signature(name: str, function: griffe.Function) -> str:
    kinds = griffe.ParameterKind
    stars = {kinds.var_positional: "*", kinds.var_keyword: "**"}
    words: list[str] = []
    for each in function.parameters:
        if each.kind is kinds.keyword_only:
            if not any(word.startswith("*") for word in words):
                words.append("*")
        word = f"{each.name}: {each.annotation}"
        if each.kind in stars:
            words.append(stars[each.kind] + word)
        elif each.name != "self":
            words.append(f"{word} = {each.default}" if each.default else word)
    result = "" if function.name == "__init__" else f" -> {function.returns}"
    text = f"{name}({', '.join(words)}){result}"
    if len(text) > 80:
        lines = "".join(f"    {word},\n" for word in words)
        text = f"{name}(\n{lines}){result}"
    return f"```python\n{text}\n```"


def explanation(item: griffe.Object, parameters: set[str]) -> Iterator[str]:
    """Yields the blocks of a docstring, which must explain the parameters."""
    if not item.docstring:
        sys.exit(f"{item.path} is public, so it needs a docstring")
    explained = set()
    for section in item.docstring.parse("google", returns_multiple_items=False):
        kind, value = section.kind.value, section.value
        if kind == "text":
            yield from map(prose, value.split("\n\n"))
            continue
        yield f"**{kind.capitalize()}**"
        if kind == "parameters":
            explained = {each.name.lstrip("*") for each in value}
            yield "\n".join(
                f"- `{each.name}`: {prose(each.description)}" for each in value
            )
        elif kind == "raises":
            yield "\n".join(
                f"- `{each.annotation}`: {prose(each.description)}"
                for each in value
            )
        elif kind == "returns":
            yield prose(value[0].description)
        else:
            sys.exit(f"{item.path}: the page has no form for a section {kind}")
    if wrong := sorted(explained ^ parameters):
        sys.exit(f"{item.path}: Args and the signature differ in {wrong}")


def describe(name: str, item: griffe.Object, level: str) -> Iterator[str]:
    yield f"{level} {name}"
    called = item.members.get("__init__", item)
    parameters = set()
    if isinstance(called, griffe.Function):
        yield signature(item.name, called)
        parameters = {each.name for each in called.parameters} - {"self"}
    elif isinstance(item, griffe.Class):
        bases = ", ".join(map(str, item.bases))
        yield f"```python\nclass {item.name}({bases})\n```"
    yield from explanation(item, parameters)
    for key, method in item.functions.items():
        if not key.startswith("_") and not method.inherited:
            yield from describe(f"{item.name}.{key}", method, level + "#")


def main() -> None:
    package = griffe.load(
        "partita_torch",
        search_paths=[Path(__file__).resolve().parents[1] / "python"],
        try_relative_path=False,
        allow_inspection=False,
    )
    blocks = [HEAD]
    for name in dict.fromkeys([*FIRST, *map(str, package.exports or [])]):
        item = package[name]
        item = item.final_target if item.is_alias else item
        blocks += describe(prose(f"partita_torch.{name}"), item, "##")
    Path(sys.argv[1]).write_text("\n\n".join(blocks) + "\n")


if __name__ == "__main__":
    main()
