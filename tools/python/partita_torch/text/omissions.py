# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Looks for each part of a chat in its text, and reports those it misses."""

import json
import re
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from .answers import Span
from .conversations import THOUGHTS, function_of
from .records import is_blank
from .rendering import Place, Rendering

# These members of a message steer the template, and are no text to train on.
_CONTROLS = {"role", "weight", "id", "type", "tool_call_id"}
_TAG_OR_WORD = re.compile(r"<[^<>\s]{1,40}>|(\w+)")
# No text holds this value, which stands for one that the template never reads.
_UNREAD = object()


class Omission(NamedTuple):
    message: str
    # This is False for what is no part of the sample, as an unused column is,
    # and for what a template removes from the history on purpose.
    is_fault: bool = True


def omissions(
    rendering: Rendering, answers: Mapping[int, list[Span]]
) -> Iterator[Omission]:
    """Yields each part that the model will not get as it is.

    `answers` has the spans that the loss counts, by the index of the message.
    """
    text, chat = rendering.text, rendering.chat
    lost = rendering.marked - rendering.positions.keys()
    for index, message in enumerate(chat.messages):
        counted = "".join(text[a:b] for a, b in answers.get(index, []))
        for kind, place, value in _parts(index, message, chat.template.source):
            if place in lost or not _holds(text, value):
                if not place:
                    is_answer = index in answers and kind == _member("refusal")
                    yield _left_out(kind) if is_answer else _unused(kind)
                elif _is_past_thought(rendering, place, value):
                    yield Omission(
                        "the chat template leaves out {count} thought(s) of "
                        "earlier turns",
                        is_fault=False,
                    )
                else:
                    yield _left_out(kind)
            elif place and index in answers and not _holds(counted, value):
                yield Omission(
                    f"the loss leaves out {{count}} {kind}, which the chat "
                    "template puts before the end of its generation prompt; "
                    "switch thinking on with --chat-template-kwargs"
                )
    if chat.variables:
        yield from _omitted_variables(rendering, answers)


def _is_past_thought(rendering: Rendering, place: Place, value: Any) -> bool:
    """True for a thought that a later turn follows."""
    message, *later = rendering.chat.messages[place.message :]
    if not any(each["role"] in ("user", "assistant") for each in later):
        return False
    # Some templates take the text beside a call for a thought.
    if place.kind == "end" and message.get("tool_calls"):
        return _holds(rendering.text_of_first(place.message + 1), value)
    return place.kind in ("start", "thought")


def _omitted_variables(
    rendering: Rendering, answers: Mapping[int, list[Span]]
) -> Iterator[Omission]:
    # A call names its tool too, so only the prompts can show the schema.
    prompts = rendering.text
    for start, end in sorted(sum(answers.values(), []), reverse=True):
        prompts = prompts[:start] + prompts[end:]
    for name, value in rendering.chat.variables.items():
        if name in ("tools", "documents") and isinstance(value, list):
            for item in map(function_of, value):
                keys = ("name", "description", "text")
                texts = [
                    item.get(key) for key in keys if isinstance(item, dict)
                ]
                if not _holds(prompts, texts):
                    yield _left_out(f"of the {name}")
        elif name not in rendering.chat.template.source:
            yield Omission(
                f"{{count}} chat(s) set {name[:40]!a}, which is no variable of "
                "the chat template",
                is_fault=False,
            )


def _parts(
    index: int, message: Mapping[str, Any], template: str
) -> Iterator[tuple[str, Place | None, Any]]:
    """Yields each part's name in a report, its marker and its value."""
    role = message["role"]
    for key, value in message.items():
        if key in _CONTROLS or is_blank(value):
            continue
        if key == "content":
            if isinstance(value, list):
                value = [part for part in value if part != {"type": "image"}]
            if isinstance(value, list) and all(_is_part(p) for p in value):
                value = "\n".join(part["text"] for part in value)
            if isinstance(value, str) and role == "assistant":
                thought, _, value = value.rpartition("</think>")
                if thought.replace("<think>", "").strip():
                    yield "thought(s)", Place(index, "start"), thought
            if not is_blank(value):
                kind = f"message(s) of the role {role[:40]!a}"
                yield kind, Place(index, "end"), value
        elif key in THOUGHTS:
            yield "thought(s)", Place(index, "thought"), value
        elif key == "tool_calls":
            for number, call in enumerate(map(function_of, value)):
                arguments = call["arguments"]
                place = Place(index, "call", number)
                yield "tool call(s)", place, [call["name"], arguments]
        # The name beside a tool's result only repeats that of the call.
        elif key != "name" or role in ("system", "user", "assistant"):
            kind = _member(key)
            if key not in template:
                yield kind, None, _UNREAD
            elif isinstance(value, str | list | dict):
                yield kind, None, value


def _member(key: str) -> str:
    return f"value(s) of the messages' member {key[:40]!a}"


def _unused(kind: str) -> Omission:
    return Omission(f"{{count}} {kind} are not used", is_fault=False)


def _left_out(kind: str) -> Omission:
    return Omission(
        f"the chat template leaves out {{count}} {kind}; pass --chat-template "
        "FILE to train on them"
    )


def _is_part(part: Any) -> bool:
    return isinstance(part, dict) and isinstance(part.get("text"), str)


def _holds(text: str, value: Any) -> bool:
    """True if `text` has each string and number of `value` in some spelling."""
    if isinstance(value, str):
        return value.strip() in text or _holds_words(text, value)
    if isinstance(value, dict):
        return all(_holds(text, each) for each in value.values())
    if isinstance(value, list):
        return all(_holds(text, each) for each in value)
    # Templates spell true, false and null in many ways.
    return value is None or isinstance(value, bool) or str(value) in text


def _holds_words(text: str, value: str) -> bool:
    """Allows for a template that escapes, indents or retags the value."""
    words = [word for word in _TAG_OR_WORD.findall(value) if word]
    if not words:
        return json.dumps(value.strip())[1:-1] in text
    text, at = text.lower(), 0
    for word in words:
        found = text.find(word.lower(), at)
        if found < 0:
            found = text.find(json.dumps(word)[1:-1].lower(), at)
        if found < 0:
            return False
        at = found + len(word)
    return True
