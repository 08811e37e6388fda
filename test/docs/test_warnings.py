# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""A warning may speak of speed, memory or recovery, but never of the result.

warnings.txt lists each place in the source that warns, so that a new one needs
a decision. If the result would be wrong, do the right thing, or stop before
step 1 and name the way out.
"""

import ast
import re
from collections import Counter
from pathlib import Path

ROOT = Path(__file__).parents[2]
KINDS = {"speed", "memory", "recovery", "relay", "asked"}
LITERAL = r'"(?:[^"\\\n]|\\.)*"'
PREFIX = r"(partita: )?warning: "
CPP_WARNING = re.compile(
    r"\bemitWarning\(|(?<!void )(?<!::)\b(warn|printWarning)\("
    rf'|\bwarnings\.(push|emplace)_back\(|"{PREFIX}'
)
PYTHON_WARNING = re.compile(r"(^|\.)warn$|warnings\.(add|append)$")


def first_words(texts, code):
    """Returns how a message begins, or the names in its code if it has no text."""
    text = re.sub(
        rf"{PREFIX}|%[\d.]*[lz]*\w|{{\d.*?}}|\\n", " ", " ".join(texts)
    )
    words = re.findall(r"[\w-]*\w", text)
    names = re.findall(r"\w+", re.sub(LITERAL, "", code))
    return " ".join(words[:7]) or f"({' '.join(names[:7])})"


def warnings_of_cpp(source):
    source = re.sub(r"(?m)^\s*//.*", "", source)
    end = 0
    for found in CPP_WARNING.finditer(source):
        if found.start() >= end:
            statement = re.compile(rf"({LITERAL}|'.'|[^;])*")
            statement = statement.match(source, found.start())
            end = statement.end()
            literals = re.findall(LITERAL, statement[0])
            yield first_words([x[1:-1] for x in literals], statement[0])


def warnings_of_python(source):
    for call in ast.walk(ast.parse(source)):
        if not isinstance(call, ast.Call):
            continue
        constants = [x for x in ast.walk(call) if isinstance(x, ast.Constant)]
        constants.sort(key=lambda x: (x.lineno, x.col_offset))
        texts = [x.value for x in constants if isinstance(x.value, str)]
        if PYTHON_WARNING.search(ast.unparse(call.func)) or any(
            re.match(PREFIX, each) for each in texts
        ):
            yield first_words(texts, ast.unparse(call))


def found_warnings():
    for folder in "dialects", "passes", "codegen", "runtime", "tools":
        for path in sorted((ROOT / folder).rglob("*")):
            if path.suffix in (".cpp", ".cu", ".h"):
                read = warnings_of_cpp
            elif path.suffix == ".py" and "partita_torch" in path.parts:
                read = warnings_of_python
            else:
                continue
            for words in read(path.read_text()):
                yield str(path.relative_to(ROOT)), words


def listed_warnings():
    path = None
    for line in (
        Path(__file__).with_name("warnings.txt").read_text().splitlines()
    ):
        if line.startswith(" "):
            kind, words = line.split(maxsplit=1)
            yield path, words, kind
        elif not line.startswith("#"):
            path = line


def test_each_warning_is_listed():
    found = Counter(found_warnings())
    listed = Counter((path, words) for path, words, _ in listed_warnings())
    assert not found - listed, "decide on these, and add them to warnings.txt"
    assert not listed - found, "remove these from warnings.txt"


def test_no_warning_speaks_of_the_result():
    assert {kind for _, _, kind in listed_warnings()} <= KINDS


def test_warnings_are_found_in_each_form():
    cpp = r"""
        // emitWarning(loc) << "a comment";
        emitWarning(loc) << "layer '" << name << "' is slow; fuse it";
        std::fprintf(stderr, "warning: rank %d waits\n", rank);
        void warn(const std::string &text);
        training.warn(text);
    """
    assert [*warnings_of_cpp(cpp)] == [
        "layer is slow fuse it",
        "rank waits",
        "(warn text)",
    ]
    python = 'warnings.warn(f"{n} workers idle")\nprint("warning: " + text)'
    assert [*warnings_of_python(python)] == [
        "workers idle",
        "(print warning text)",
    ]
