# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Tokenises chats with images, by the model's own processor.

Every row has the same number of images. Those that a chat lacks are black, and
their tokens are padding behind it, so the model's own code runs unchanged.
"""

import itertools
from collections.abc import Iterable, Iterator, Sequence

import numpy as np

from ..errors import InputError, summary
from ..models.vision import Vision
from .chats import Chat
from .images import images_of, open_image
from .labels import IGNORE_INDEX
from .records import Layout, Record
from .rows import Row
from .samples import Chats, Encoding, Sample


class ImageChats(Chats):
    def __init__(
        self, encoding: Encoding, layout: Layout, vision: Vision
    ) -> None:
        super().__init__(encoding, layout)
        vision.example(encoding.length)
        self._vision = vision
        self._mark = encoding.tokenizer.convert_tokens_to_ids(
            str(vision.processor.image_token)
        )
        self._chats.takes_images = True

    def encode(self, records: Sequence[Record]) -> Iterator[Sample]:
        return map(
            self._sample, records, self._chats.encode(records, self._layout)
        )

    def rows(self, samples: Iterable[Sample]) -> Iterator[Row]:
        for sample in samples:
            tokens, missing = (
                sample.sequences["input_ids"],
                self._vision.count - len(sample.images),
            )
            yield sample.sequences | {
                "input_ids": tokens + self._vision.tokens * missing,
                "attention_mask": [1] * len(tokens),
                "images": np.concatenate(
                    [
                        sample.images,
                        np.zeros((missing, *sample.images.shape[1:]), np.uint8),
                    ]
                ),
            }

    def _sample(self, record: Record, chat: Chat) -> Sample:
        vision, sources = self._vision, images_of(record, self._layout)
        if len(sources) > vision.count:
            raise InputError(
                f"{record.where}: the chat has {len(sources)} images, but --max-images is {vision.count}; raise it"
            )
        if (
            marks := sum(x in (self._mark, vision.token) for x in chat.tokens)
        ) != len(sources):
            raise InputError(
                f"{record.where}: the chat has {len(sources)} image(s), but its text has the token "
                f"{str(vision.processor.image_token)!a} {marks} time(s); remove that from the messages, "
                "or pass a --chat-template that writes it for each image"
            )
        tokens, pixels = chat.tokens, np.zeros((0, *vision.shape[1:]), np.uint8)
        if images := [
            open_image(record, *each) for each in enumerate(sources, 1)
        ]:
            try:
                processed = vision.process(chat.text, images)
                tokens, pixels = (
                    processed["input_ids"][0].tolist(),
                    vision.in_8_bits(processed["pixel_values"]),
                )
            except (ValueError, RuntimeError) as error:
                raise InputError(
                    f"{record.where}: the processor fails on its images: {summary(error)}"
                ) from None

        reserved = (vision.count - len(images)) * len(vision.tokens)
        room = self._encoding.length - reserved
        kept = (
            slice(-room, None)
            if self._encoding.truncate == "left"
            else slice(room)
        )
        if self._encoding.truncate and tokens[kept].count(vision.token) != len(
            images
        ) * vision.tokens.count(vision.token):
            raise InputError(
                f"{record.where}: truncation would cut an image; raise --sequence-length to "
                f"{self._encoding.length + len(tokens) - room}"
            )
        sequences = {
            "input_ids": tokens[kept],
            "labels": self._labels(record, chat, tokens)[kept],
        }
        dropped = max(0, len(tokens) - room)
        return Sample(sequences, dropped, images=pixels, reserved=reserved)

    def _labels(
        self, record: Record, chat: Chat, tokens: list[int]
    ) -> list[int]:
        """Finds the texts between the images again among the processor's tokens."""
        labels, spelled, at = (
            [IGNORE_INDEX] * len(tokens),
            "".join(map(chr, tokens)),
            0,
        )
        marks = [i for i, x in enumerate(chat.tokens) if x == self._mark]
        # A token beside an image may have merged with what frames it.
        for before, after in itertools.pairwise(
            [-2, *marks, len(chat.tokens) + 1]
        ):
            part = slice(before + 2, max(0, after - 1))
            at = spelled.find("".join(map(chr, chat.tokens[part])), at)
            for token, counts in (
                zip(chat.tokens[part], chat.is_answer[part], strict=True)
                if at >= 0
                else ()
            ):
                labels[at], at = token if counts else IGNORE_INDEX, at + 1
        if len(labels) - labels.count(IGNORE_INDEX) != sum(chat.is_answer):
            raise InputError(
                f"{record.where}: an answer holds or touches an image; put images into the user's messages"
            )
        return labels
