# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Renders a chat and finds where each of its messages is in the text.

A template may move, rewrite or drop messages, so a chat need not begin with the
text of its beginning. The chat is therefore rendered a second time with
numbered markers inside its texts, and the markers show where these went.
"""

import re
from typing import Any, NamedTuple

from .chat_template import Message, TemplateFailure, common_start
from .conversations import THOUGHTS, Conversation, function_of

# Letters and digits pass unchanged through every kind of escaping.
_MARKER = re.compile(r"Zq7Xj(\d+)jX")
# Templates look for tags at the ends of a text, so markers go inside of these.
_LEADING_TAGS = re.compile(r"(?:<[^<>\s]{1,40}>\s*)*")
_REVERSED_TAGS = re.compile(r"(?:>[^<>\s]{1,40}<\s*)*")


class Place(NamedTuple):
    """A point in a message, at which a marker is put."""

    message: int
    kind: str  # This is "start" or "end" of the content, "thought" or "call".
    call: int = 0


class Continuation(NamedTuple):
    """How far the text of a chat's first messages agrees with the chat's."""

    start: int  # The comparison begins here in the text of the whole chat.
    tail: str  # This is what the first messages have from that point on.
    length: int  # So many characters of `tail` agree.


class Rendering:
    """The text of a chat, and the positions of its messages in that."""

    def __init__(self, chat: Conversation) -> None:
        self.chat = chat
        self._places: list[Place] = []
        self._tags: dict[Place, str] = {}
        self._marked = [self._mark(i, m) for i, m in enumerate(chat.messages)]
        self.text = self._render(chat.messages)
        text, self._found = self._locate(self._marked)
        if text != self.text:
            self._drop_disturbing_markers()
        # A place that is marked but has no position is not in the text.
        self.marked = {
            place
            for place in self._places
            if self._marked[place.message] is not chat.messages[place.message]
        }
        self.positions = {
            place: self._outside_tags(place, at)
            for place, at in self._found.items()
        }

    def continuation(self, count: int, prompts: bool) -> Continuation | None:
        """Compares the first `count` messages from their last marker on.

        Returns None if the template does not take these messages alone.
        """
        text, found = self._locate(self._marked[:count], prompts)
        if text is None:
            return None
        shared = [
            (at, self._found[p]) for p, at in found.items() if p in self._found
        ]
        own, start = max(shared, default=(0, 0))
        tail = text[own:]
        if self.text.startswith(tail, start):
            return Continuation(start, tail, len(tail))
        common = common_start(tail, self.text[start:])
        return Continuation(start, tail, len(common))

    def text_of_first(self, count: int) -> str:
        """The text of a chat of these messages, or "" if it has none."""
        return self._locate(self.chat.messages[:count])[0] or ""

    def _render(self, messages: list[Message], prompts: bool = False) -> str:
        text: str = self.chat.template.apply(
            messages,
            tokenize=False,
            add_generation_prompt=prompts,
            **self.chat.variables,
        )
        return text

    def _locate(
        self, messages: list[Message], prompts: bool = False
    ) -> tuple[str | None, dict[Place, int]]:
        """The text without its markers, and where each of them was first."""
        try:
            pieces = _MARKER.split(self._render(messages, prompts))
        except TemplateFailure:
            return None, {}
        found: dict[Place, int] = {}
        at = 0
        for piece, number in zip(pieces[::2], pieces[1::2], strict=False):
            at += len(piece)
            if int(number) < len(self._places):
                found.setdefault(self._places[int(number)], at)
        return "".join(pieces[::2]), found

    def _drop_disturbing_markers(self) -> None:
        """Keeps markers only in the messages where they change nothing."""
        # A template that writes the time may have changed its text meanwhile.
        self.text = self._render(self.chat.messages)
        marked, self._marked = self._marked, list(self.chat.messages)
        self._found = {}
        for index, message in enumerate(marked):
            self._marked[index] = message
            text, found = self._locate(self._marked)
            if text == self.text:
                self._found = found
            else:
                self._marked[index] = self.chat.messages[index]

    def _outside_tags(self, place: Place, at: int) -> int:
        tags = self._tags.get(place, "")
        if place.kind == "start":
            return at - len(tags) * self.text.endswith(tags, 0, at)
        return at + len(tags) * self.text.startswith(tags, at)

    def _mark(self, index: int, message: Message) -> Message:
        marked = dict(message)
        start, end = Place(index, "start"), Place(index, "end")
        content = message.get("content")
        if isinstance(content, str):
            marked["content"] = self._insert(self._insert(content, start), end)
        elif isinstance(content, list):
            parts = marked["content"] = list(content)
            texts = [i for i, part in enumerate(parts) if _has_text(part)]
            for at, place in zip(
                texts[:1] + texts[-1:], (start, end), strict=False
            ):
                text = self._insert(parts[at]["text"], place)
                parts[at] = parts[at] | {"text": text}
        for key in THOUGHTS:
            if isinstance(message.get(key), str):
                marked[key] = self._insert(
                    message[key], Place(index, "thought")
                )
        if message.get("tool_calls"):
            marked["tool_calls"] = [
                self._mark_call(call, Place(index, "call", number))
                for number, call in enumerate(message["tool_calls"])
            ]
        return marked

    def _mark_call(self, call: dict[str, Any], place: Place) -> dict[str, Any]:
        function = function_of(call)
        function = function | {"name": self._insert(function["name"], place)}
        return call | {"function": function} if "function" in call else function

    def _insert(self, text: str, place: Place) -> str:
        """Puts a marker at one end of a text, where trimming keeps it."""
        core = text.strip()
        if not core:
            return text
        if place.kind == "start":
            tags = _prefix(_LEADING_TAGS, core)
            at = len(text) - len(text.lstrip()) + len(tags)
        else:
            tags = _prefix(_REVERSED_TAGS, core[::-1])[::-1]
            at = len(text.rstrip()) - len(tags)
        self._tags[place] = tags
        self._places.append(place)
        return f"{text[:at]}Zq7Xj{len(self._places) - 1}jX{text[at:]}"


def _prefix(pattern: re.Pattern[str], text: str) -> str:
    """What the pattern matches at the start, unless that is the whole text."""
    found = pattern.match(text)
    return found[0] if found and found.end() < len(text) else ""


def _has_text(part: Any) -> bool:
    text = part.get("text") if isinstance(part, dict) else None
    return isinstance(text, str) and bool(text.strip())
