# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Renders conversations by a chat template and finds the assistant's tokens.

Few templates mark what the assistant writes, and some rewrite earlier turns, so
that a conversation does not begin with the text of its beginning. A turn is
therefore found as what changes when its message is replaced.
"""

import json
import os.path
import re
from collections.abc import Collection
from typing import Any, NamedTuple

from .errors import InputError, summary
from .labels import plain_label
from .records import Record, member
from .tokenization import special_ids

Message = dict[str, Any]

_ROLES = {
    **{role: role for role in ("system", "developer", "user", "assistant")},
    **{role: role for role in ("tool", "function", "ipython", "observation")},
    **{role: "assistant" for role in ("gpt", "model", "bot")},
    "human": "user",
}
# Private-use characters, with which no real message begins or ends.
_PLACEHOLDER = "\U000f0a51\U000f0a52"
_GENERATION_MARK = re.compile(r"\{%-?\s*generation\s*-?%\}")


class Chat(NamedTuple):
    """The tokens of a conversation, and which of them the loss counts."""

    tokens: list[int]
    is_answer: list[bool]
    ends_answers: bool  # Whether each answer ends in a special token.


def messages_of(record: Record, column: str) -> list[Message]:
    """Reads messages in the form of OpenAI and Hugging Face, or ShareGPT's."""
    messages = []
    for number, item in enumerate(record.items(column), 1):
        where = f"{record.where}: message {number} of '{column}'"
        name = member(item, "role") or member(item, "from")
        role = _ROLES.get(plain_label(str(name)).casefold())
        if not role:
            raise InputError(
                f"{where} has the role {name!r:.40}; a chat message has a "
                "'role', such as system, user, assistant or tool, and a 'content'"
            )
        # Arrow gives each message the members of all others, as nulls.
        message = {k: v for k, v in item.items() if v is not None}
        content = member(item, "content")
        if content is None:
            content = "" if item.get("tool_calls") else member(item, "value")
        if isinstance(content, list):
            parts = [member(part, "text") for part in content]
            if all(isinstance(part, str) for part in parts):
                content = "".join(parts)
        elif type(content) in (int, float):
            content = str(content)
        if not isinstance(content, str):
            raise InputError(
                f"{where} has the content {content!r:.60}; expected text"
            )
        messages.append(message | {"role": role, "content": content})
    return messages


class ChatTemplate:
    """Applies the chat template of a tokenizer."""

    def __init__(self, tokenizer: Any, stop_ids: Collection[int]) -> None:
        """`stop_ids` are the tokens at which the model's generation stops."""
        name = tokenizer.name_or_path
        if not tokenizer.chat_template:
            raise InputError(
                f"'{name}' has no chat template for the messages; name the "
                "model's instruct variant, or pass --chat-template FILE"
            )
        if not tokenizer.is_fast:
            raise InputError(
                f"chats need the offsets of tokens, which the tokenizer of "
                f"'{name}' does not give; add a tokenizer.json"
            )
        self._tokenizer = tokenizer
        self._special = special_ids(tokenizer) | set(stop_ids)
        spell = tokenizer.convert_ids_to_tokens
        stop, special = (
            "|".join(map(re.escape, filter(None, spell(list(ids))))) or "(?!)"
            for ids in (stop_ids, self._special)
        )
        self._stop = re.compile(stop)
        # Special tokens may lead up to the one that stops the generation.
        self._end_of_turn = re.compile(f"({special})*?({stop})|{special}")

    def encode(
        self, record: Record, messages: list[Message], first: int
    ) -> Chat:
        """Counts the assistant's turns from the message number `first` on."""
        turns = [i for i, m in enumerate(messages) if m["role"] == "assistant"]
        # OpenAI's format leaves a turn out of the loss by a weight of 0.
        trained = [
            i for i in turns if i >= first and messages[i].get("weight") != 0
        ]
        if not trained:
            raise InputError(
                f"{record.where}: the chat has no turn of the assistant to "
                "train on; add one or remove the row"
            )
        rendering = _Rendering(self._tokenizer, record, messages)
        record.check_unicode("content", rendering.text)
        encoded = self._tokenizer(
            rendering.text,
            add_special_tokens=False,
            return_offsets_mapping=True,
            verbose=False,
        )
        tokens, offsets = encoded["input_ids"], encoded["offset_mapping"]
        marks = rendering.generation_marks() if trained == turns else None
        is_answer = marks or [False] * len(tokens)
        ends_answers, at = True, 0
        for turn in trained:
            start, closing, end = self._span(rendering, turn)
            start = closing if marks else start
            while at < len(tokens) and offsets[at][0] < end:
                is_answer[at] |= offsets[at][1] > start
                at += 1
            ends_answers &= at > 0 and tokens[at - 1] in self._special
        return Chat(tokens, is_answer, ends_answers)

    def _span(self, rendering: "_Rendering", turn: int) -> tuple[int, int, int]:
        """Where an answer starts, where its content ends and where it ends."""
        text, messages = rendering.text, rendering.messages
        prompt = rendering.render(messages[:turn], True) if turn else ""
        # Replacing a tool call would also change how its result is written.
        if turn and messages[turn].get("tool_calls"):
            call = rendering.render(messages[: turn + 1]).rstrip()
            if text.startswith(call) and call.startswith(prompt):
                return len(prompt), len(call), len(call)
        before, after = rendering.around(turn, len(messages))
        start = len(os.path.commonprefix([before, text]))
        end = len(text) - len(
            os.path.commonprefix([after[::-1], text[start:][::-1]])
        )
        # The model also writes what lies between its prompt and the content,
        # such as a space or an empty block of thoughts.
        if turn and len(prompt) < start and text.startswith(prompt):
            is_blank = text[len(prompt) : start].isspace()
            if is_blank or prompt != rendering.render(messages[:turn]):
                start = len(prompt)
        if turn + 1 < len(messages):
            after = rendering.around(turn, turn + 1)[1]
        closing = os.path.commonprefix([after, text[end : end + len(after)]])
        if found := self._end_of_turn.search(closing):
            return start, end, end + found.end()
        # Some models stop at the token that begins the next turn.
        if found := self._stop.match(text, end + len(closing)):
            return start, end, found.end()
        return start, end, end + len(closing.rstrip() or closing)


class _Rendering:
    """The text of one conversation, and of variations of it."""

    def __init__(
        self, tokenizer: Any, record: Record, messages: list[Message]
    ) -> None:
        self._tokenizer, self._where = tokenizer, record.where
        self._tools = _tools_of(record)
        self.messages = messages
        self.text = self.render(messages)

    def render(self, messages: list[Message], prompts: bool = False) -> str:
        return str(
            self._apply(messages, tokenize=False, add_generation_prompt=prompts)
        )

    def around(self, turn: int, count: int) -> tuple[str, str]:
        """The text of `count` messages before and after one's content."""
        messages = self.messages[:count]
        original = messages[turn]
        messages[turn] = {"role": "assistant", "content": _PLACEHOLDER}
        try:
            text = self.render(messages)
        except InputError:
            # A template may insist on the call that a tool's message answers.
            messages[turn] = original | messages[turn]
            text = self.render(messages)
        before, found, after = text.partition(_PLACEHOLDER)
        if not found or _PLACEHOLDER in after:
            raise InputError(
                f"{self._where}: the chat template does not write message "
                f"{turn + 1} exactly once; pass another with --chat-template"
            )
        return before, after

    def generation_marks(self) -> list[bool] | None:
        """The tokens inside `{% generation %}`, if the template has that."""
        template = self._tokenizer.get_chat_template(tools=self._tools)
        if not _GENERATION_MARK.search(template):
            return None
        marks = self._apply(
            self.messages,
            return_dict=True,
            return_assistant_tokens_mask=True,
            tokenizer_kwargs={"verbose": False},
        )["assistant_masks"]
        return list(map(bool, marks)) if any(marks) else None

    def _apply(self, messages: list[Message], **options: Any) -> Any:
        try:
            return self._tokenizer.apply_chat_template(
                messages, tools=self._tools, **options
            )
        except ImportError:
            raise
        except Exception as error:
            raise InputError(
                f"{self._where}: the chat template fails on these messages: "
                f"{summary(error)}; correct them, or pass --chat-template"
            ) from None


def _tools_of(record: Record) -> Any:
    """The schemas of the tools that the assistant may call, or None."""
    tools = record.value("tools")
    if not isinstance(tools, str) or not tools.strip():
        return tools if isinstance(tools, list) and tools else None
    try:
        return json.loads(tools) or None
    except (ValueError, RecursionError):
        return record.items("tools")
