# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Finds the images of a chat in the forms of TRL, OpenAI and LLaVA, and opens them."""

import base64
import io
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from ..errors import InputError, summary
from .records import IMAGE_COLUMNS, Layout, Record, is_blank, member, parse_json

# LLaVA's data marks the place of an image in a text by this.
MARK = "<image>"
_SOURCE_KEYS = "image", "image_url", "url", "path", "base64"


def is_image_part(part: Any) -> bool:
    return isinstance(part, dict) and part.get("type") in ("image", "image_url")


def _parts(record: Record, layout: Layout) -> Iterator[Any]:
    for column in filter(record.holds_messages, record.own_layout(layout)):
        for message in record.items(column):
            if isinstance(
                content := member(parse_json(message), "content"), list
            ):
                yield from filter(is_image_part, content)


def images_of(record: Record, layout: Layout) -> list[Path | bytes]:
    """Returns the file or the content of each image, in the order of the chat."""
    listed: list[Any] = []
    if column := next(filter(record.has, IMAGE_COLUMNS), None):
        value = parse_json(record.value(column))
        listed = list(value) if isinstance(value, list) else [value]
    found: list[Any] = []
    for part in _parts(record, layout):
        own = [part[key] for key in _SOURCE_KEYS if not is_blank(part.get(key))]
        if not own and not listed:
            raise InputError(
                f"{record.where}: image {len(found) + 1} of the chat has no file; "
                "list one for each under 'images'"
            )
        if own and own[0] is part.get("base64"):
            own[0] = f"data:,{own[0]}"
        found.append(own[0] if own else listed.pop(0))
    return [
        _source(record, x)
        for x in found + [x for x in listed if x not in found]
    ]


def _source(record: Record, given: Any) -> Path | bytes:
    if isinstance(given, dict):
        given = given.get("bytes") or given.get("path") or given.get("url")
    if isinstance(given, bytes):
        return given
    if not isinstance(given, str) or given.startswith(("http://", "https://")):
        raise InputError(
            f"{record.where}: found the image {given!r:.80}; expected the path of a file, so download it first"
        )
    try:
        if given.startswith("data:"):
            return base64.b64decode(given.partition(",")[2])
        path = Path(given.removeprefix("file://")).expanduser()
        return next(x for x in (record.folder / path, path) if x.is_file())
    except (StopIteration, ValueError, OSError, RuntimeError):
        raise InputError(
            f"{record.where}: the image {given!r:.200} does not exist; give its path "
            f"from '{record.folder}', or remove the row"
        ) from None


def open_image(record: Record, number: int, source: Path | bytes) -> Any:
    from PIL import Image, ImageOps

    name = f"'{source}'" if isinstance(source, Path) else number
    try:
        with Image.open(
            source if isinstance(source, Path) else io.BytesIO(source)
        ) as image:
            # Pillow would turn every level above 255 into white.
            if not image.mode.startswith(("I", "F")):
                return ImageOps.exif_transpose(image).convert("RGB")
    except (
        OSError,
        ValueError,
        SyntaxError,
        Image.DecompressionBombError,
    ) as error:
        raise InputError(
            f"{record.where}: image {name} is broken: {summary(error)}; replace it, or remove the row"
        ) from None
    raise InputError(
        f"{record.where}: image {name} has grey levels of more than 8 bits; "
        "scale them to 0..255, and save it in 8 bits"
    )


def place_images(
    record: Record, messages: list[dict[str, Any]], count: int
) -> None:
    """Gives each image a part. As in TRL, the default is before the first question."""

    def parts_of(message: dict[str, Any]) -> list[Any]:
        content = message.get("content") or []
        return (
            [{"type": "text", "text": content}]
            if isinstance(content, str)
            else list(content)
        )

    def unmarked(part: Any) -> Iterator[Any]:
        if not isinstance(part, dict) or MARK not in part.get("text", ""):
            yield part
            return
        for i, text in enumerate(part["text"].split(MARK)):
            yield from [{"type": "image"}] * (i > 0)
            yield from [{"type": "text", "text": text.strip("\n")}] * bool(
                text.strip()
            )

    places = 0
    for message in messages:
        parts = [x for part in parts_of(message) for x in unmarked(part)]
        if own := sum(map(is_image_part, parts)):
            message["content"], places = parts, places + own
    questions = [x for x in messages if x["role"] == "user"]
    if not places and questions:
        questions[0]["content"] = [{"type": "image"}] * count + parts_of(
            questions[0]
        )
    elif places != count:
        raise InputError(
            f"{record.where}: the chat has places for {places} image(s), but the row has {count}; give one for each"
        )
