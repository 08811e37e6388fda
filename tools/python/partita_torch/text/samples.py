# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Turns records into samples of tokens, with one class per kind of data."""

import dataclasses
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple, Protocol

from ..errors import InputError
from ..models import pretrained
from .chats import INSTRUCTION_TEMPLATE, ChatTokenizer
from .findings import Findings
from .labels import IGNORE_INDEX, Labels
from .records import Instruction, Layout, Record
from .tokenization import Framing

_NO_END = (
    "the model has no eos token to end {count} answer(s) with, so it cannot "
    "learn to stop; set eos_token in its tokenizer_config.json"
)


class Sample(NamedTuple):
    """What one record adds to each array, before padding."""

    sequences: dict[str, list[int]]
    dropped: int = 0  # The tokens that truncation took.
    label: int | None = None  # The code of the whole sample's class.
    images: Any = None  # A chat with images has their pixels as an array.
    dropped_of_target: int = 0  # These are among `dropped`.
    reserved: int = 0  # The positions that its row keeps for further images.


@dataclasses.dataclass
class Encoding:
    """What all kinds of data need to know, and the notes that they leave."""

    tokenizer: Any
    config: Any  # None if the tokenizer has no model beside it.
    task: str | None
    labels: Labels
    length: int
    target_length: int
    truncate: (
        str | None
    )  # Without a side, a sample that is too long is refused.
    prefix: str
    template_variables: dict[str, Any]
    notes: list[str]
    # These are the causes for which samples would not be learnt as they are given.
    faults: Findings
    remarks: Findings

    def framing(self) -> Framing:
        return Framing(self.tokenizer, self.length, self.truncate or "right")

    def end_of_text(self) -> list[int]:
        """The eos token, by which a causal model learns to stop."""
        if self.tokenizer.eos_token_id is not None:
            return [self.tokenizer.eos_token_id]
        return pretrained.token_ids(self.config, "eos_token_id")[:1]


class Encoder(Protocol):
    def encode(self, records: Sequence[Record]) -> Iterator[Sample]: ...


def _ended(body: list[int], end: list[int]) -> list[int]:
    return body if body[-1:] == end else body + end


def _predicted(tokens: list[int], counts: Sequence[bool]) -> list[int]:
    """Labels as `--loss causal_lm` takes them, at their tokens' positions."""
    pairs = zip(tokens, counts, strict=True)
    return [token if count else IGNORE_INDEX for token, count in pairs]


class Texts:
    """A text, and perhaps its class."""

    def __init__(self, encoding: Encoding, layout: Layout, ends: bool) -> None:
        """With `ends`, each text gets the eos token."""
        self._encoding, self._layout = encoding, layout
        self._framing = encoding.framing()
        self._end = encoding.end_of_text() if ends else []
        if self._framing.end[-1:] == self._end:
            self._end = []

    def encode(self, records: Sequence[Record]) -> Iterator[Sample]:
        text, *classes = self._layout
        prefix, framing = self._encoding.prefix, self._framing
        bodies = framing.encode([prefix + each.text(text) for each in records])
        for record, body in zip(records, bodies, strict=True):
            body, label = _ended(body, self._end), None
            for column in classes:
                value = record.value(column)
                label = self._encoding.labels.code(record, column, value)
            tokens = {"input_ids": framing.frame(body)}
            yield Sample(tokens, framing.excess(body), label)


class Completions:
    """A prompt, and the completion that a causal model is to write."""

    def __init__(self, encoding: Encoding, layout: Layout) -> None:
        self._layout, self._prefix = layout, encoding.prefix
        self._framing = encoding.framing()
        self._end = encoding.end_of_text()
        # The end token belongs to the completion, so that the loss counts it.
        self._end, self._framing.end = self._end or self._framing.end, []
        self._faults = encoding.faults

    def encode(self, records: Sequence[Record]) -> Iterator[Sample]:
        framing = self._framing
        prompts = [self._prefix + r.text(self._layout[0]) for r in records]
        answers = [r.text(self._layout[1]) for r in records]
        texts = [a + b for a, b in zip(prompts, answers, strict=True)]
        for record in () if self._end else records:
            self._faults.add(record.where, _NO_END)
        for prompt, body, answer in zip(
            framing.encode(prompts), framing.encode(texts), answers, strict=True
        ):
            # In use the model sees the prompt alone, so no token may span both.
            if body[: len(prompt)] != prompt or body == prompt:
                body = prompt + framing.encode([answer])[0]
            body = _ended(body, self._end)
            labels = [IGNORE_INDEX] * len(prompt) + body[len(prompt) :]
            sequences = {
                "input_ids": framing.frame(body),
                "labels": framing.frame(labels, IGNORE_INDEX),
            }
            yield Sample(sequences, framing.excess(body))


class Chats:
    """Messages, or a prompt and a completion that are made into messages."""

    def __init__(self, encoding: Encoding, layout: Layout) -> None:
        self._encoding, self._layout = encoding, layout
        tokenizer = encoding.tokenizer
        self._framing = encoding.framing()
        if isinstance(layout, Instruction) and not tokenizer.chat_template:
            start = "{{ bos_token }}" if self._framing.start else ""
            tokenizer.chat_template = start + INSTRUCTION_TEMPLATE
            encoding.notes.append(
                "the model has no chat template, so it gets one with the "
                "headings '### Instruction:' and '### Response:'"
            )
        # The template writes all special tokens itself.
        self._framing.start, self._framing.end = [], []
        self._stops = pretrained.token_ids(encoding.config, "eos_token_id")
        self._stops += [tokenizer.eos_token_id] if tokenizer.eos_token else []
        self._chats = ChatTokenizer(
            tokenizer,
            self._stops,
            encoding.template_variables,
            encoding.faults,
            encoding.remarks,
        )

    def encode(self, records: Sequence[Record]) -> Iterator[Sample]:
        for chat in self._chats.encode(records, self._layout):
            labels = _predicted(chat.tokens, chat.is_answer)
            sequences = {
                "input_ids": self._framing.frame(chat.tokens),
                "labels": self._framing.frame(labels),
            }
            yield Sample(sequences, self._framing.excess(chat.tokens))

    def finish(self) -> dict[str, object]:
        """Returns the content of chat.json, which a trained model must get."""
        tokenizer, ids = self._encoding.tokenizer, self._chats.final_tokens()
        spell = tokenizer.convert_ids_to_tokens
        if new := [token for token in ids if token not in self._stops]:
            self._encoding.notes.append(
                f"answers end with {spell(new)!a}, where the model does not "
                "stop yet; the result of 'partita train' will stop there"
            )
        return {
            "chat_template": tokenizer.chat_template,
            "stop_token_ids": ids,
            "stop_tokens": spell(ids),
        }


class Translations:
    """A source for the encoder, and the target that the decoder is to write."""

    def __init__(self, encoding: Encoding, layout: Layout) -> None:
        self._layout, self._prefix = layout, encoding.prefix
        self._source = encoding.framing()
        self._target = Framing(
            encoding.tokenizer, encoding.target_length, "right", is_target=True
        )
        self._end = [] if self._target.end else encoding.end_of_text()
        self._faults = encoding.faults
        config = encoding.config
        self._start = pretrained.token_ids(config, "decoder_start_token_id")[:1]
        # These decoders start with the language token that ends the target.
        if config and config.model_type in ("mbart", "plbart"):
            self._start = []
        elif not self._start:
            raise InputError(
                f"'{encoding.tokenizer.name_or_path}' has no "
                "decoder_start_token_id; set it in config.json"
            )

    def encode(self, records: Sequence[Record]) -> Iterator[Sample]:
        sources = [self._prefix + r.prompt(self._layout) for r in records]
        targets = [r.text(self._layout[1]) for r in records]
        for record in () if self._end or self._target.end else records:
            self._faults.add(record.where, _NO_END)
        for source, target in zip(
            self._source.encode(sources),
            self._target.encode(targets),
            strict=True,
        ):
            target = _ended(target, self._end)
            labels = self._target.frame(target)
            shifted = (self._start or labels[-1:]) + labels
            sequences = {
                "input_ids": self._source.frame(source),
                "decoder_input_ids": shifted[: self._target.length],
                "labels": labels,
            }
            of_target = self._target.excess(target)
            dropped = self._source.excess(source) + of_target
            yield Sample(sequences, dropped, dropped_of_target=of_target)


class Words:
    """A list of words, and perhaps a label for the first token of each."""

    def __init__(self, encoding: Encoding, layout: Layout) -> None:
        self._encoding, self._layout = encoding, layout
        self._framing = encoding.framing()
        tokenizer = encoding.tokenizer
        if not tokenizer.is_fast:
            raise InputError(
                f"the tokenizer of '{tokenizer.name_or_path}' does not tell "
                "which word a token is from; add a tokenizer.json"
            )
        # Byte-level vocabularies know the start of a word by its space.
        splitter = repr(tokenizer.backend_tokenizer.pre_tokenizer)
        self._space = " " if "ByteLevel" in splitter else ""

    def encode(self, records: Sequence[Record]) -> Iterator[Sample]:
        column = self._layout[0]
        sentences = [
            [self._space + r.as_text(column, word) for word in r.items(column)]
            for r in records
        ]
        encoded = self._encoding.tokenizer(
            sentences,
            is_split_into_words=True,
            add_special_tokens=False,
            verbose=False,
        )
        for row, record in enumerate(records):
            body = encoded["input_ids"][row]
            sequences = {"input_ids": self._framing.frame(body)}
            if len(self._layout) > 1:
                codes = self._codes(record, len(sentences[row]))
                words = encoded.word_ids(row)
                labels = [
                    IGNORE_INDEX if word == previous else codes[word]
                    for previous, word in zip(
                        [None, *words], words, strict=False
                    )
                ]
                sequences["labels"] = self._framing.frame(labels, IGNORE_INDEX)
            yield Sample(sequences, self._framing.excess(body))

    def _codes(self, record: Record, words: int) -> list[int]:
        column = self._layout[1]
        tags = record.items(column)
        if len(tags) != words:
            raise InputError(
                f"{record.where}: {words} words, but {len(tags)} labels under "
                f"'{column}'; give each word one label"
            )
        return [self._encoding.labels.code(record, column, t) for t in tags]
