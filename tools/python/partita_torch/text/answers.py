# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Finds the characters of a rendered chat that the model must generate.

An answer starts where the generation prompt ends, and it ends with the token
that stops the generation. It never reaches into another message.
"""

import itertools
import re

from ..errors import InputError
from .chat_template import common_start
from .conversations import function_of
from .rendering import Continuation, Place, Rendering

Span = tuple[int, int]

# A generation prompt may end by opening a thought, closing one, or both.
_PREFILL = re.compile(
    r"[<\[][^\s<\[]*?(think|thought)[^\s<\[]*\s*(<[^\s<]+>\s*)?\Z",
    re.IGNORECASE,
)
_END_OF_THOUGHT = re.compile(r"</\w*think\w*>")


def answer_spans(rendering: Rendering, turn: int) -> list[Span]:
    """The spans of the assistant's message with the index `turn`."""
    start = _start(rendering, turn)
    spans = [(start, _end(rendering, turn, start))]
    # Some templates write a message's text after the results of its calls.
    content = rendering.positions.get(Place(turn, "start"), -1)
    if content >= spans[0][1]:
        spans.append((content, _end(rendering, turn, content)))
    return spans


def _own_positions(rendering: Rendering, turn: int) -> list[int]:
    return [at for p, at in rendering.positions.items() if p.message == turn]


def _start(rendering: Rendering, turn: int) -> int:
    text = rendering.text
    prompt = rendering.continuation(turn, prompts=True)
    if prompt is None:
        return _start_without_prompt(rendering, turn)
    start = prompt.start + prompt.length
    first = min(_own_positions(rendering, turn), default=len(text))
    if prompt.length < len(prompt.tail):
        _require_previous_message(rendering, turn, prompt)
        prefill = _PREFILL.search(prompt.tail)
        if prefill and prefill.start() <= prompt.length:
            start = prompt.start + prefill.start()
            start = _start_despite_prefill(text, start, prefill[0])
        else:
            start = min(start, first)
    # The blank line of an empty thought is one token with the prompt's end.
    elif prompt.tail.endswith("\n") and text.startswith("\n", start):
        start += bool(_END_OF_THOUGHT.match(text, start + 1))
    # Some prompts lack the header, which the model is not to write even so.
    header = rendering.chat.template.header
    return start + len(header) * text.startswith(header, start, first)


def _start_without_prompt(rendering: Rendering, turn: int) -> int:
    """Finds an answer that no question precedes by its header or content."""
    text, header = rendering.text, rendering.chat.template.header
    later = (at for p, at in rendering.positions.items() if p.message >= turn)
    found = text.rfind(header, 0, min(later, default=len(text)))
    if header and found >= 0:
        return found + len(header)
    if Place(turn, "start") not in rendering.positions:
        raise _unknown_start(turn)
    return rendering.positions[Place(turn, "start")]


def _unknown_start(turn: int) -> InputError:
    return InputError(
        f"cannot tell where the chat template starts message {turn + 1}; pass "
        "another with --chat-template"
    )


def _require_previous_message(
    rendering: Rendering, turn: int, prompt: Continuation
) -> None:
    """Refuses a prompt that departs from the chat before its last message."""
    previous = rendering.chat.messages[turn - 1].get("content")
    is_marked = Place(turn - 1, "end") in rendering.marked
    if not is_marked and isinstance(previous, str) and previous.strip():
        if previous.strip() in prompt.tail[prompt.length :]:
            raise _unknown_start(turn)


def _start_despite_prefill(text: str, start: int, prefill: str) -> int:
    """Handles a prompt that begins a thought in another way than the chat."""
    # The model does not write the end of a thought that it has not begun.
    if closing := _END_OF_THOUGHT.match(text, start):
        return closing.end()
    # Nor does it write a thought that its prompt has closed already.
    if closing := _END_OF_THOUGHT.search(prefill):
        opening = closing[0].replace("/", "")
        end = text.find(closing[0], start)
        if text.startswith(opening, start) and end >= 0:
            rest = prefill[closing.start() :]
            return end + len(common_start(text[end : end + len(rest)], rest))
    return start


def _end(rendering: Rendering, turn: int, start: int) -> int:
    text, template = rendering.text, rendering.chat.template
    others = (
        at
        for place, at in rendering.positions.items()
        if place.message != turn and at + (place.kind == "start") > start
    )
    limit = min(others, default=len(text))
    own = [at for at in _own_positions(rendering, turn) if at <= limit]
    last = max([start, *own])
    tokens = template.end_of_turn.finditer(text, last, limit)
    quoted = _quoted_tokens(rendering, turn, last)
    token = next(itertools.islice(tokens, quoted, None), None)
    is_last = turn + 1 == len(rendering.chat.messages)
    # Without a position, the next message may lie before the token.
    if not token or not (is_last or _own_positions(rendering, turn + 1)):
        end = min(max(last, _end_alone(rendering, turn)), limit)
        if not token or text[end : token.start()].strip():
            return _end_without_token(rendering, last, end)
    # The template may end a chat with a stop token of its own.
    if is_last and not template.stop.fullmatch(token[0]):
        after = len(text) - len(text[token.end() :].lstrip())
        token = template.stop.match(text, after) or token
    return token.end()


def _quoted_tokens(rendering: Rendering, turn: int, position: int) -> int:
    """Counts the end tokens in the arguments of the call at `position`."""
    calls = rendering.chat.messages[turn].get("tool_calls", [])
    for number, call in enumerate(calls):
        if rendering.positions.get(Place(turn, "call", number)) == position:
            arguments = str(function_of(call)["arguments"])
            return len(rendering.chat.template.end_of_turn.findall(arguments))
    return 0


def _end_alone(rendering: Rendering, turn: int) -> int:
    """How far the text agrees with that of a chat that ends at this turn."""
    alone = rendering.continuation(turn + 1, prompts=False)
    return alone.start + alone.length if alone else 0


def _end_without_token(rendering: Rendering, last: int, end: int) -> int:
    text, template = rendering.text, rendering.chat.template
    # Some models stop at the token that begins the next turn.
    if not template.closes_answers:
        if token := template.special.match(text, end):
            return token.end()
    closing = text[last:end]
    return last + len(closing.rstrip() or closing)
