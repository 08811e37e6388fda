# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Turns a prompt with a chosen and a rejected answer into one sample.

The forms are those of TRL: texts or chats, with the prompt in a column of its own
or as the common beginning of the two answers.
"""

import dataclasses
import os
import sys
from collections.abc import Iterator, Sequence
from typing import Any

from ..errors import InputError
from .labels import IGNORE_INDEX
from .records import Layout, Pair, Record
from .samples import Chats, Completions, Encoding, Sample

# This array has 1 at the tokens of the chosen sample, and 2 at the rejected one's.
PAIRS = "pairs"

_SIDE = Pair(("prompt", "completion"))


class Preferences:
    def __init__(
        self, encoding: Encoding, layout: Layout, first: Record
    ) -> None:
        self._encoding, self._layout = encoding, layout
        # The two samples share a row, so they are truncated together.
        whole = dataclasses.replace(encoding, length=sys.maxsize)
        is_chat = any(map(first.holds_messages, layout))
        self.sides = (Chats if is_chat else Completions)(whole, _SIDE)

    def encode(self, records: Sequence[Record]) -> Iterator[Sample]:
        sides = [side for record in records for side in self._split(record)]
        samples = self.sides.encode(sides)
        for index, record in enumerate(records):
            sample = self._join(record, next(samples), next(samples))
            # The encoder has marked the columns that it has read in a copy.
            unused = set(sides[2 * index].unused_columns())
            for column in record.fields.keys() - unused:
                record.value(column)
            yield sample

    def _split(self, record: Record) -> Iterator[Record]:
        """Yields the prompt with each answer as its completion."""
        *given, chosen, rejected = self._layout
        prompt: Any
        answers: list[Any]
        if record.holds_messages(chosen):
            answers = [record.items(chosen), record.items(rejected)]
            shared = _count_shared_messages(*answers)
            prompt, answers = answers[0][:shared], [x[shared:] for x in answers]
            if given and not prompt:
                prompt = record.value(given[0])
        else:
            answers = [record.text(chosen), record.text(rejected)]
            if given:
                prompt = record.value(given[0])
            else:
                # As in TRL, a space before the first difference goes to the answers.
                prompt = os.path.commonprefix(answers).removesuffix(" ")
                answers = [each[len(prompt) :] for each in answers]
        if not prompt:
            raise InputError(
                f"{record.where}: '{chosen}' and '{rejected}' have no prompt; "
                "add the column 'prompt', or begin both with the same text or messages"
            )
        others = {
            name: value
            for name, value in record.fields.items()
            if name not in self._layout
        }
        for answer in answers:
            yield Record(
                record.where, others | {"prompt": prompt, "completion": answer}
            )

    def _join(self, record: Record, *sides: Sample) -> Sample:
        room = self._encoding.length
        lengths = [len(side.sequences["input_ids"]) for side in sides]
        joined: dict[str, list[int]] = {
            "input_ids": [],
            "labels": [],
            PAIRS: [],
        }
        for index, side in enumerate(sides):
            tokens, labels = (
                side.sequences["input_ids"],
                side.sequences["labels"],
            )
            # As in TRL, what a template writes after the answer counts too.
            end = len(labels)
            while end > 0 and labels[end - 1] == IGNORE_INDEX:
                end -= 1
            labels = labels[:end] + tokens[end:] if end else labels
            kept = min(
                lengths[index], max(room // 2, room - lengths[1 - index])
            )
            part = (
                slice(len(tokens) - kept, None)
                if self._encoding.truncate == "left"
                else slice(kept)
            )
            if set(labels[part][1:]) <= {IGNORE_INDEX}:
                self._encoding.remarks.add(
                    record.where,
                    "{count} pair(s) are left out, as truncation leaves an "
                    "answer no token; a row holds the prompt twice and both "
                    "answers, so raise --sequence-length, or pass --truncate left",
                )
                return Sample({name: [] for name in joined}, sum(lengths))
            joined["input_ids"] += tokens[part]
            joined["labels"] += labels[part]
            joined[PAIRS] += [index + 1] * kept
        return Sample(joined, sum(lengths) - len(joined[PAIRS]))


def _count_shared_messages(chosen: list[Any], rejected: list[Any]) -> int:
    """The last message is never shared, since each chat needs an answer."""
    count = 0
    for one, other in zip(chosen[:-1], rejected[:-1], strict=False):
        if one != other:
            break
        count += 1
    return count


def sides_of(sample: Sample) -> list[Sample]:
    """Returns the chosen and the rejected sample, or else the sample itself."""
    first = sample.sequences.get(PAIRS, []).count(1)
    return (
        [
            Sample(
                {name: each[part] for name, each in sample.sequences.items()}
            )
            for part in (slice(first), slice(first, None))
        ]
        if first
        else [sample]
    )
