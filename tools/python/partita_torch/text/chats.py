# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Tokenises chats, and finds the tokens that the loss counts."""

import bisect
import collections
import functools
import operator
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from ..errors import InputError
from .answers import Span, answer_spans
from .chat_template import ChatTemplate, TemplateFailure
from .conversations import Conversation, read_conversation
from .findings import Findings
from .omissions import omissions
from .records import Layout, Record
from .rendering import Rendering

# The offsets of long chats take much memory, so few are tokenised at a time.
_BATCH = 32
# Instructions for a model without a chat template get Alpaca's headings.
INSTRUCTION_TEMPLATE = (
    "{% for message in messages %}"
    "{% if message.role == 'user' %}"
    "{{ '### Instruction:\\n' + message.content + '\\n\\n' }}"
    "{% elif message.role == 'assistant' %}"
    "{{ '### Response:\\n' + message.content }}{{ eos_token }}"
    "{% elif message.role == 'system' %}{{ message.content + '\\n\\n' }}"
    "{% endif %}{% endfor %}"
    "{% if add_generation_prompt %}{{ '### Response:\\n' }}{% endif %}"
)


class Chat(NamedTuple):
    """The tokens of a conversation, and which of them the loss counts."""

    tokens: list[int]
    is_answer: list[bool]
    text: str


class _Rendered(NamedTuple):
    record: Record
    rendering: Rendering
    answers: dict[int, list[Span]]  # The keys are the indices of messages.


class ChatTokenizer:
    """Applies the chat templates of a tokenizer to records."""

    def __init__(
        self,
        tokenizer: Any,
        stop_ids: Collection[int],
        variables: Mapping[str, Any],
        faults: Findings,
        remarks: Findings,
    ) -> None:
        """The model stops at `stop_ids`, and its template gets `variables`."""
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
        self._faults, self._remarks = faults, remarks
        self._stop_ids, self._variables = stop_ids, variables
        self._template_for = functools.cache(
            functools.partial(ChatTemplate, tokenizer, stop_ids)
        )
        self._last_tokens: collections.Counter[int] = collections.Counter()
        self._inner_tokens: set[int] = set()
        self.takes_images = False

    def final_tokens(self) -> list[int]:
        """The tokens that have ended answers so far, the commonest first."""
        ranked = self._last_tokens.most_common()
        return [token for token, _ in ranked if token not in self._inner_tokens]

    def encode(
        self, records: Sequence[Record], layout: Layout
    ) -> Iterator[Chat]:
        for at in range(0, len(records), _BATCH):
            batch = [self._render(r, layout) for r in records[at : at + _BATCH]]
            encoded = self._tokenizer(
                [each.rendering.text for each in batch],
                add_special_tokens=False,
                return_attention_mask=False,
                return_offsets_mapping=True,
                verbose=False,
            )
            yield from map(
                self._mask,
                batch,
                encoded["input_ids"],
                encoded["offset_mapping"],
            )

    def _render(self, record: Record, layout: Layout) -> _Rendered:
        chat = read_conversation(
            record,
            layout,
            self._template_for,
            self._variables,
            self._faults,
            takes_images=self.takes_images,
        )
        try:
            rendering = Rendering(chat)
            answers = {t: answer_spans(rendering, t) for t in chat.trained}
        except TemplateFailure as error:
            raise InputError(
                f"{record.where}: the chat template fails on these messages: "
                f"{error}; correct them, or pass --chat-template"
            ) from None
        except InputError as error:
            raise InputError(f"{record.where}: {error}") from None
        record.check_unicode("content", rendering.text)
        for message, is_fault in omissions(rendering, answers):
            findings = self._faults if is_fault else self._remarks
            findings.add(record.where, message)
        return _Rendered(record, rendering, answers)

    def _mask(
        self, rendered: _Rendered, tokens: list[int], offsets: list[Span]
    ) -> Chat:
        record, rendering, answers = rendered
        chat = rendering.chat
        marks = _generation_marks(chat, len(tokens))
        is_answer = [False] * len(tokens)
        for turn, spans in answers.items():
            for start, end in spans:
                first = bisect.bisect(
                    offsets, start, key=operator.itemgetter(1)
                )
                last = bisect.bisect_left(
                    offsets, end, key=operator.itemgetter(0)
                )
                # A special token of the prompt may swallow the space after it.
                if first < last and offsets[first][0] < start:
                    is_special = tokens[first] in chat.template.special_ids
                    overlap = rendering.text[start : offsets[first][1]]
                    first += is_special and overlap.isspace()
                if any(marks[first:last]):
                    marked = last - marks[first:last][::-1].index(True)
                    is_answer[first:last] = marks[first:last]
                    # Marks often end before the token that stops the model.
                    is_answer[marked:last] = [True] * (last - marked)
                    self._count_end(record, chat, turn, tokens[last - 1])
        return Chat(tokens, is_answer, rendering.text)

    def _count_end(
        self, record: Record, chat: Conversation, turn: int, token: int
    ) -> None:
        template = chat.template
        # Where the next turn's first token ends an answer, the last has no end.
        has_end = template.closes_answers or turn + 1 < len(chat.messages)
        if token in template.special_ids and (
            has_end or token in self._stop_ids
        ):
            if token not in self._last_tokens:
                spelling = self._tokenizer.convert_ids_to_tokens(token)
                if template.occurs_inside_answers(spelling):
                    self._inner_tokens.add(token)
            self._last_tokens[token] += 1
        # A template may join consecutive answers to one.
        elif turn + 1 not in chat.trained:
            self._faults.add(
                record.where,
                "the chat template puts no eos or other special token after "
                "{count} answer(s), so the model cannot learn to stop there; "
                "pass --chat-template FILE with one that does",
            )


def _generation_marks(chat: Conversation, count: int) -> list[bool]:
    """The tokens inside `{% generation %}`, or all if the template has none."""
    if chat.template.has_marks:
        marks = chat.template.apply(
            chat.messages,
            return_dict=True,
            return_assistant_tokens_mask=True,
            tokenizer_kwargs={"verbose": False},
            **chat.variables,
        )["assistant_masks"]
        if any(marks):
            return list(map(bool, marks))
    return [True] * count
