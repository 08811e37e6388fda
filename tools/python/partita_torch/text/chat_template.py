# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Renders messages by a chat template, and finds out which forms it takes.

Templates differ in the roles, contents and arguments that they understand, and
most pass over the rest silently. Small made-up chats show what each one does.
"""

import functools
import os.path
import re
from collections.abc import Collection, Iterable
from typing import Any

from ..errors import InputError, summary
from .tokenization import special_ids

Message = dict[str, Any]

# The made-up chats consist of words that no template writes by itself.
_QUESTION, _ANSWER, _THOUGHT, _OTHER = "qzxa", "qzxb", "qzxc", "qzxd"
_NAME, _CALL_ID = "qzxe", "qzxf56789"
_TOOL = {
    "type": "function",
    "function": {
        "name": "qzxg",
        "description": "qzxh",
        "parameters": {"type": "object", "properties": {}},
    },
}
_GENERATION_MARK = re.compile(r"\{%-?\s*generation\s*-?%\}")

_UNFINISHED_TAG = re.compile(r"[<\[][^\s<>\[\]]*\Z")


class TemplateFailure(InputError):
    """The template raises an exception for the messages."""


def text_parts(text: str) -> list[dict[str, str]]:
    return [{"type": "text", "text": text}]


def common_start(first: str, second: str) -> str:
    """The longest common prefix that does not end in the middle of a tag."""
    common = os.path.commonprefix([first, second])
    if common in (first, second):
        return common
    return _UNFINISHED_TAG.sub("", common)


def _any_of(words: Iterable[str]) -> re.Pattern[str]:
    longest_first = sorted(filter(None, words), key=len, reverse=True)
    return re.compile("|".join(map(re.escape, longest_first)) or "(?!)")


class ChatTemplate:
    """The template of a tokenizer for chats either with or without tools."""

    def __init__(
        self, tokenizer: Any, stop_ids: Collection[int], has_tools: bool
    ) -> None:
        """`stop_ids` are the tokens at which the model's generation stops."""
        self._tokenizer = tokenizer
        self._tools = [_TOOL] if has_tools else None
        try:
            self.source: str = tokenizer.get_chat_template(tools=self._tools)
        except ValueError:
            raise InputError(
                f"'{tokenizer.name_or_path}' has several chat templates, and "
                "none is the default; pass one with --chat-template FILE"
            ) from None
        self.has_marks = bool(_GENERATION_MARK.search(self.source))
        self.special_ids = special_ids(tokenizer) | set(stop_ids)
        spell = tokenizer.convert_ids_to_tokens
        self._stops = spell(list(stop_ids))
        self.stop = _any_of(self._stops)
        self.special = _any_of(spell(list(self.special_ids)))
        self._rendered: dict[str, str] = {}

    def apply(self, messages: list[Message], **options: Any) -> Any:
        try:
            return self._tokenizer.apply_chat_template(messages, **options)
        except ImportError:
            raise
        except Exception as error:
            raise TemplateFailure(summary(error)) from None

    @functools.cached_property
    def needs_parts(self) -> bool:
        """True if each content must be a list of parts, and not a string."""

        def shows(question: Any, answer: Any) -> bool:
            user = {"role": "user", "content": question}
            text = self._try([user, {"role": "assistant", "content": answer}])
            return _QUESTION in text and _ANSWER in text

        return not shows(_QUESTION, _ANSWER) and shows(
            text_parts(_QUESTION), text_parts(_ANSWER)
        )

    def writes_role(self, role: str) -> bool:
        return _OTHER in self._try_role(role, self._content(_OTHER))

    def has_token_for(self, role: str) -> bool:
        """True if a special token, such as <|observation|>, names the role."""
        return role in self.special.pattern

    def takes_parts(self, role: str) -> bool:
        """False also if the template would print the list as it stands."""
        text = self._try_role(role, text_parts(_OTHER))
        return _OTHER in text and not re.search(f"text.: ?.{_OTHER}", text)

    def takes_objects(self, role: str) -> bool:
        """True if a content may be a JSON object, as a tool's result is."""
        return _OTHER in self._try_role(role, {"result": _OTHER})

    @functools.cached_property
    def writes_calls(self) -> bool:
        return _NAME in self._try_call({}) + self._try_call("{}")

    @functools.cached_property
    def needs_content(self) -> bool:
        """True if a message with calls must have a content, if only ""."""
        return _NAME not in self._try_call(self._arguments(), has_content=False)

    @functools.cached_property
    def needs_json_text(self) -> bool:
        """True if a call's arguments must be JSON text, and not an object."""
        return _OTHER not in self._try_call(
            {"a": _OTHER}
        ) and _OTHER in self._try_call(f'{{"a": "{_OTHER}"}}')

    @functools.cached_property
    def prints_arguments(self) -> bool:
        """True if arguments are printed as they are, so objects as Python's."""
        return repr({"a": _OTHER}) in self._try_call({"a": _OTHER})

    @functools.cached_property
    def header(self) -> str:
        """The text that opens a turn of the assistant, or "" if none does."""
        question = self._dialogue()[:1]
        alone = self._try(question)
        prompt = self._try(question, add_generation_prompt=True)
        before = self._try(self._dialogue()).rpartition(_ANSWER)[0]
        # Without a generation prompt, all that precedes the answer opens it.
        if prompt != alone:
            before = common_start(before, prompt)
        header = before[len(common_start(before, alone)) :]
        return header if header.strip() else ""

    @functools.cached_property
    def closes_answers(self) -> bool:
        """False if only the start of the next turn ends an answer."""
        return bool(self.special.search(self._after_answer(is_last=True)))

    @functools.cached_property
    def end_of_turn(self) -> re.Pattern[str]:
        """Matches the stop tokens, and the tokens that end answers or calls."""
        closing = self._after_answer(is_last=True)
        last = self.special.findall(closing)
        between = self._after_answer(is_last=False)
        is_closed = last or self.special.match(between.lstrip())
        inner = self.special.findall(between) if is_closed else []
        common = os.path.commonprefix([last, inner])
        # Several tokens may close an answer. Where words follow them, however,
        # the later ones belong to a header.
        if common and not self.special.sub("", closing).strip():
            ends = [*self._stops, common[-1]]
        else:
            ends = [*self._stops, *last[:1], *inner[:1]]
        call = self._try_call(self._arguments()).partition(_NAME)[2]
        if self.closes_answers and not _any_of(ends).search(call):
            ends += self.special.findall(call)[-1:]
        return _any_of(ends)

    def occurs_inside_answers(self, token: str) -> bool:
        """True if the token follows a thought or the first of two calls."""
        question, answer = self._dialogue()
        text = self._try([question, answer | {"reasoning_content": _THOUGHT}])
        gaps = [text.partition(_THOUGHT)[2].rpartition(_ANSWER)[0]]
        calls = self._call(self._arguments())
        calls["tool_calls"] *= 2
        gaps += self._try([question, calls]).split(_NAME)[1:-1]
        return any(token in gap for gap in gaps)

    def _after_answer(self, is_last: bool) -> str:
        more = [] if is_last else [self._message("user", _OTHER)]
        text = self._try(self._dialogue() + more)
        return text.partition(_ANSWER)[2].partition(_OTHER)[0]

    def _content(self, text: str) -> Any:
        return text_parts(text) if self.needs_parts else text

    def _message(self, role: str, text: str) -> Message:
        return {"role": role, "content": self._content(text)}

    def _dialogue(self) -> list[Message]:
        return [
            self._message("user", _QUESTION),
            self._message("assistant", _ANSWER),
        ]

    def _arguments(self) -> Any:
        return "{}" if self.needs_json_text else {}

    def _call(self, arguments: Any) -> Message:
        function = {"name": _NAME, "arguments": arguments}
        call = {"id": _CALL_ID, "type": "function", "function": function}
        return self._message("assistant", "") | {"tool_calls": [call]}

    def _try_call(self, arguments: Any, has_content: bool = True) -> str:
        call = self._call(arguments)
        if not has_content:
            del call["content"]
        return self._try([self._dialogue()[0], call])

    def _try_role(self, role: str, content: Any) -> str:
        """Renders a message at a place where its role is usual."""
        message = {"role": role, "content": content}
        question, answer = self._dialogue()
        if role in ("system", "developer"):
            return self._try([message, question, answer])
        if role in ("user", "assistant"):
            pair = [message, answer] if role == "user" else [question, message]
            return self._try(pair)
        call = self._call(self._arguments())
        message |= {"name": _NAME, "tool_call_id": _CALL_ID}
        return self._try([question, call, message, answer])

    def _try(self, messages: list[Message], **options: Any) -> str:
        """The text of a made-up chat, or "" if the template refuses it."""
        key = repr((messages, options))
        if key not in self._rendered:
            try:
                self._rendered[key] = self.apply(
                    messages, tools=self._tools, tokenize=False, **options
                )
            except TemplateFailure:
                self._rendered[key] = ""
        return self._rendered[key]
