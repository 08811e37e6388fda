# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Tokenises a data set into the folder that a program's --data reads."""

import contextlib
import dataclasses
import itertools
import json
import sys
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any

import numpy as np

from ..errors import InputError
from ..models import pretrained
from ..models.tokenizer import is_model_token, load_tokenizer, pad_id
from ..splits import split_stream
from ..staging import staged
from . import own_files, samples
from .findings import Findings
from .formats import read_records
from .images import images_of
from .labels import IGNORE_INDEX, Labels
from .lengths import Lengths, Shape, TwoShapes, by_shape
from .packed_rows import PADDING, packed_rows, require_packable
from .preferences import PAIRS, Preferences, sides_of
from .preview import spell_sample
from .records import (
    CHAT_COLUMNS,
    Instruction,
    Layout,
    Pair,
    Preference,
    Record,
    expected_columns,
    fold_name,
    fitting_layouts,
)
from .rows import ArrayFile, Row, joined_rows, separate_rows
from .samples import Encoder, Encoding, Sample
from .text_files import read_text
from .tokenization import fingerprint, special_ids

MASK_PROBABILITY = 0.15
# Tokenizers, GLUE and NLI data call the second text of a pair so.
_SECOND_TEXTS = ("text_pair", "text2", "sentence2", "question2", "hypothesis")
# Records per call of the tokenizer, whose results are large Python objects.
_CHUNK = 256
_MAX_NAMED_COLUMNS = 50
_PAIRS = (Pair(("prompt", "completion")), Pair(("source", "target")))
_INSTRUCTIONS = [
    Instruction(("instruction", a)) for a in ("output", "response")
]
_PREFERENCES = (
    Preference(("prompt", "chosen", "rejected")),
    Preference(("chosen", "rejected")),
)
_WORDS = ("tokens", "words")
_TAGS = ("ner_tags", "tags", "labels")


@dataclasses.dataclass(frozen=True)
class Request:
    """The flags of `partita-torch tokenize`, under their names."""

    model: str
    files: Sequence[Path]
    output: Path
    sequence_length: int
    target_length: int | None = None
    task: str | None = None
    format: str | None = None
    encoding: str | None = None
    text_column: str | None = None
    label_column: str | None = None
    prompt_column: str | None = None
    completion_column: str | None = None
    classes: Sequence[str] | None = None
    prefix: str = ""
    chat_template: Path | None = None
    chat_template_kwargs: dict[str, Any] | None = None
    mask_probability: float | None = None
    truncate: str | None = None
    pack: bool = False
    pack_samples: bool = False
    preferences: bool = False
    validation_split: float | None = None
    show: int = 0
    max_images: int | None = None
    image_size: int | None = None
    no_strict: bool = False
    # Only `partita-torch train` sets this, which no flag does.
    shapes: TwoShapes | None = None


@dataclasses.dataclass
class Summary:
    """What was written, for the command to print."""

    layout: Layout
    kind: str = ""
    task: str = ""  # What the arrays train for, if that is known.
    samples: int = 0
    tokens: int = 0  # Before truncation.
    dropped: int = 0
    lengths: Lengths = dataclasses.field(default_factory=Lengths)
    labelled: int = 0  # The tokens that have a label.
    largest_token: int = 0
    # The embedding table needs so many rows, if the samples have tokens beyond it.
    vocab_size: int | None = None
    # The keys are a subset and the name of a shape; either may be "".
    arrays: dict[tuple[str, str], dict[str, ArrayFile]] = dataclasses.field(
        default_factory=dict
    )
    class_count: int = 0
    classes: list[str] = dataclasses.field(default_factory=list)
    notes: list[str] = dataclasses.field(default_factory=list)
    # These are the rows and texts of the samples that --show asks for.
    shown: list[tuple[str, str]] = dataclasses.field(default_factory=list)

    def rows(self, *, held_out: bool = False) -> int:
        return sum(
            arrays["input_ids"].rows
            for (subset, _), arrays in self.arrays.items()
            if (subset == own_files.SUBSETS[1]) == held_out
        )


def write_data_folder(request: Request) -> Summary:
    """Writes all files or, with an InputError, none."""
    layouts = _layouts(request)
    records = read_records(
        request.files, layouts, request.format, request.encoding
    )
    # A wrong file is refused before the slow import of transformers.
    first = next(records)
    fitting = fitting_layouts(layouts, first.fields)
    if not fitting:
        raise InputError(
            f"{first.where}: found the columns {list(first.fields)[:20]}, "
            f"{expected_columns(layouts)}"
        )
    summary = Summary(fitting[0])
    encoding = _load_encoding(request, summary)
    encoder = _choose_encoder(request, encoding, first, summary)
    sides = encoder.sides if isinstance(encoder, Preferences) else encoder
    masking = _masking(request, encoding, summary)
    encoded = _encode(encoder, encoding, itertools.chain([first], records))
    shown = list(itertools.islice(encoded, request.show))
    stream = _checked(
        request, encoding, itertools.chain(shown, encoded), summary
    )
    if request.pack_samples:
        require_packable(summary.task or encoding.task)
    own_files.refuse_foreign_files(
        request.output, bool(request.validation_split), bool(request.max_images)
    )
    with (
        staged(request.output, follows_links=False) as scratch,
        contextlib.ExitStack() as files,
    ):
        subsets = {"": stream}
        if share := request.validation_split:
            parts = split_stream(stream, share, scratch)
            subsets = dict(zip(own_files.SUBSETS, parts, strict=True))
        for subset, part in subsets.items():
            rows = _rows(request, encoder, part, summary.task)
            for shape, row in _with_shapes(request, rows):
                if (subset, shape) not in summary.arrays:
                    _refuse_old_labels(request.output / subset, row)
                    summary.arrays[subset, shape] = _open_arrays(
                        request, encoding, row, scratch / subset, shape, files
                    )
                for name, values in row.items():
                    summary.arrays[subset, shape][name].append(values)
            if all(written != subset for written, _ in summary.arrays):
                raise InputError(
                    f"{first.where}: {_why_empty(request, summary)}"
                )
        folders = {scratch, *(scratch.joinpath(*x) for x in summary.arrays)}
        names: list[str] = []
        descriptions: dict[str, object] = {}
        if isinstance(encoder, samples.Texts | samples.Words) and any(
            "labels" in arrays for arrays in summary.arrays.values()
        ):
            names = _number_classes(encoding.labels, summary)
            descriptions["classes.json"] = encoding.labels.classes
        if isinstance(sides, samples.Chats):
            descriptions["chat.json"] = sides.finish()
        if masking:
            descriptions["masking.json"] = masking
        # A subset can also be given by itself.
        for folder, (name, content) in itertools.product(
            folders, descriptions.items()
        ):
            text = json.dumps(
                content, indent=2 if name == "chat.json" else None
            )
            (folder / name).write_text(text + "\n")
        origin = {
            "model": request.model,
            "fingerprint": fingerprint(encoding.tokenizer),
            "subsets": [name for name in subsets if name],
            **({"images": request.max_images} if request.max_images else {}),
        }
        for folder in folders:
            own_files.write_origin(folder, origin)
        stale = own_files.stale_files(request.output, scratch)
    for file in stale:
        file.unlink()
    summary.shown = [
        (where, spell_sample(encoding.tokenizer, side, summary.task, names))
        for where, sample in shown
        for side in sides_of(sample)
    ]
    if not is_model_token(encoding.config, summary.largest_token):
        summary.vocab_size = max(encoding.tokenizer.get_vocab().values()) + 1
    summary.notes += encoding.remarks.messages() + encoding.faults.messages()
    return summary


def list_images(
    flags: Any, files: Sequence[Path]
) -> Iterator[list[Path | bytes]]:
    """Yields the images of each record. `flags` has the fields of a Request."""
    layouts = _layouts(flags)
    for record in read_records(files, layouts, flags.format, flags.encoding):
        for layout in fitting_layouts(layouts, record.fields)[:1]:
            yield images_of(record, layout)


def _rows(
    request: Request, encoder: Any, stream: Iterable[Sample], task: str
) -> Iterable[Row]:
    if request.max_images:
        rows: Iterable[Row] = encoder.rows(stream)
        return rows
    if request.pack:
        return joined_rows(stream, request.sequence_length)
    if request.pack_samples:
        return packed_rows(
            stream,
            request.sequence_length,
            request.output,
            is_causal=task == "causal-lm",
        )
    return separate_rows(stream)


def _with_shapes(
    request: Request, rows: Iterable[Row]
) -> Iterable[tuple[str, Row]]:
    if request.shapes:
        return by_shape(rows, request.shapes)
    return (("", row) for row in rows)


def _why_empty(request: Request, summary: Summary) -> str:
    if summary.tokens > summary.dropped:
        return (
            f"--validation-split {request.validation_split} leaves "
            f"{'validation' if summary.arrays else 'training'} none of the "
            f"{summary.samples} samples; change the share, or add samples"
        )
    if summary.dropped:
        return "no pair fits a row; raise --sequence-length, or pass --truncate left"
    return "the samples have no tokens"


def _layouts(request: Request) -> list[Layout]:
    """The columns to look for, the preferred ones first."""
    text, label = request.text_column, request.label_column
    prompt, completion = request.prompt_column, request.completion_column
    if request.preferences:
        return (
            [Preference((prompt, "chosen", "rejected"))]
            if prompt
            else [*_PREFERENCES]
        )
    if prompt or completion:
        pairs = (Pair((prompt or a, completion or b)) for a, b in _PAIRS)
        return list(dict.fromkeys(pairs))
    if label:
        return [
            (each, label) for each in ([text] if text else ["text", *_WORDS])
        ]
    if text:
        return [(text,)]
    return [
        ("text",),
        *((each,) for each in CHAT_COLUMNS),
        *_PAIRS,
        *itertools.product(_WORDS, _TAGS),
        *_INSTRUCTIONS,
        *_PREFERENCES,
    ]


def _load_encoding(request: Request, summary: Summary) -> Encoding:
    tokenizer = load_tokenizer(request.model)
    if request.chat_template:
        tokenizer.chat_template = read_text(request.chat_template)
    config = pretrained.find_config(request.model)
    return Encoding(
        tokenizer,
        config,
        request.task or pretrained.task_of(config),
        Labels(request.classes, pretrained.class_names(config), summary.notes),
        # Packed samples go on in the next row, so that none is truncated.
        sys.maxsize if request.pack else request.sequence_length,
        request.target_length or request.sequence_length,
        request.truncate,
        request.prefix,
        request.chat_template_kwargs or {},
        summary.notes,
        faults=Findings(),
        remarks=Findings(),
    )


def _kind_of(
    request: Request, layout: Layout, first: Record, task: str | None
) -> str:
    """Tells "chats", "pairs", "words" and "texts" apart by the first record."""
    if isinstance(layout, Preference):
        return "preferences"
    if isinstance(layout, Instruction):
        return "pairs" if task == "seq2seq-lm" else "chats"
    if isinstance(layout, Pair):
        # A completion's text may be any JSON, so only a real list counts there.
        is_list = isinstance(first.value(layout[1]), list)
        return (
            "chats" if is_list or first.holds_messages(layout[0]) else "pairs"
        )
    column = layout[0]
    # A text may look like a list, so a string under "text" is never parsed.
    is_string = isinstance(first.value(column), str)
    item = None if is_string and column == "text" else first.first_item(column)
    if item is not None and first.holds_messages(column):
        return "chats"
    if not request.text_column and column != "text":
        return "chats" if column in CHAT_COLUMNS else "words"
    has_tags = len(layout) > 1 and first.first_item(layout[1]) is not None
    is_words = isinstance(item, str) and (has_tags or not is_string)
    return "words" if is_words else "texts"


def _choose_encoder(
    request: Request, encoding: Encoding, first: Record, summary: Summary
) -> Encoder:
    """Also says in `summary` what the samples are and what they train."""
    layout, task = summary.layout, encoding.task
    kind = _kind_of(request, layout, first, task)

    def refuse(condition: object, reason: str) -> None:
        if condition:
            raise InputError(
                f"{first.where}: {list(layout)} is read as {summary.kind}, "
                f"which {reason}"
            )

    if request.max_images:
        summary.kind = kind
        refuse(
            kind not in ("chats", "pairs"),
            "take no images; give chats, or prompts and completions",
        )
        summary.kind, summary.task = "chats with images", "causal-lm"
        refuse(
            request.pack or request.pack_samples or request.prefix,
            "take no --pack, --pack-samples or --prefix",
        )
        return _image_encoder(request, encoding, summary, request.max_images)
    if kind == "texts":
        return _text_encoder(request, encoding, summary)
    if kind == "words":
        summary.kind, summary.task = "lists of words", "token-classification"
        refuse(request.pack or request.prefix, "take no --pack or --prefix")
        return samples.Words(encoding, layout)
    if kind == "pairs" and task == "seq2seq-lm":
        summary.kind, summary.task = "sources and targets", task
        refuse(request.pack, "--pack cannot join")
        return samples.Translations(encoding, layout)
    summary.kind = "prompts and completions" if kind == "pairs" else kind
    summary.task = "causal-lm"
    refuse(
        task not in (None, summary.task),
        f"are no data for the model's task {task}; pass --task causal-lm if "
        "it is exported so",
    )
    if kind == "pairs":
        return samples.Completions(encoding, layout)
    refuse(request.label_column, "take no --label-column")
    refuse(request.prefix, "take no --prefix")
    if kind == "preferences":
        refuse(
            not request.pack_samples,
            "need --pack-samples, here and in the export",
        )
        return Preferences(encoding, layout, first)
    return samples.Chats(encoding, layout)


def _image_encoder(
    request: Request, encoding: Encoding, summary: Summary, count: int
) -> Encoder:
    from ..models.vision import Vision
    from .image_chats import ImageChats

    vision = Vision(request.model, encoding.config, count, request.image_size)
    if vision.processor.chat_template and not request.chat_template:
        encoding.tokenizer.chat_template = vision.processor.chat_template
    return ImageChats(encoding, summary.layout, vision)


def _text_encoder(
    request: Request, encoding: Encoding, summary: Summary
) -> Encoder:
    if request.label_column:
        summary.task = "text-classification"
    elif encoding.task in ("causal-lm", "masked-lm"):
        summary.task = encoding.task
    elif encoding.task == "seq2seq-lm":
        summary.notes.append(
            "the model also needs targets to train; name their column with "
            "--target-column, and that of the texts with --source-column"
        )
    ends = summary.task == "causal-lm" or (
        request.pack and encoding.tokenizer.eos_token_id is not None
    )
    summary.kind = "texts, each ended by eos" if ends else "texts"
    return samples.Texts(encoding, summary.layout, ends)


def _masking(
    request: Request, encoding: Encoding, summary: Summary
) -> dict[str, object] | None:
    """The content of masking.json, by which a program masks its samples."""
    tokenizer = encoding.tokenizer
    if summary.task != "masked-lm":
        if request.mask_probability:
            raise InputError(
                "--mask-probability needs texts without labels, and a masked "
                "language model or --task masked-lm"
            )
        return None
    if tokenizer.mask_token_id is None:
        raise InputError(
            f"the tokenizer of '{request.model}' has no mask token, which "
            "masked language modelling needs; pass another --task"
        )
    size = len(tokenizer)
    if not is_model_token(encoding.config, size - 1):
        size = encoding.config.get_text_config().vocab_size
    summary.kind += ", which the program masks"
    special = special_ids(tokenizer)
    # Packed rows have no attention mask that would tell the padding.
    if request.pack_samples:
        special.add(pad_id(encoding.config, tokenizer))
    return {
        "mask_token_id": tokenizer.mask_token_id,
        "probability": request.mask_probability or MASK_PROBABILITY,
        "special_token_ids": sorted(special),
        "vocab_size": size,
    }


def _encode(
    encoder: Encoder, encoding: Encoding, records: Iterator[Record]
) -> Iterator[tuple[str, Sample]]:
    """Streams each record's place and sample, and notes unused columns."""
    unused: dict[str, str] = {}
    while chunk := list(itertools.islice(records, _CHUNK)):
        for record, sample in zip(chunk, encoder.encode(chunk), strict=True):
            for column in record.unused_columns():
                if len(unused) < _MAX_NAMED_COLUMNS:
                    unused.setdefault(column, record.where)
                if fold_name(column) in _SECOND_TEXTS:
                    encoding.faults.add(
                        record.where,
                        f"the second text of {{count}} pair(s), in the column "
                        f"{column!a}, would not be read; join both texts in "
                        "one column",
                    )
            yield record.where, sample
    for where, columns in itertools.groupby(unused, unused.get):
        names = [column[:40] for column in columns]
        encoding.notes.append(f"{where}: the columns {names!a} are not used")


def _checked(
    request: Request,
    encoding: Encoding,
    encoded: Iterable[tuple[str, Sample]],
    summary: Summary,
) -> Iterator[Sample]:
    """Streams the samples, and refuses at their end what would not be learnt."""
    lengths, unlabelled = summary.lengths, Findings()
    for where, sample in encoded:
        lengths.add(where, sample)
        labelled = _count(sample, summary)
        if sample.dropped and sample.sequences.get("labels") and not labelled:
            unlabelled.add(
                where,
                "truncation leaves {count} sample(s) no token to train on; "
                "raise --sequence-length, or pass --truncate left",
            )
        # Once a refusal is certain, the rest is only measured.
        if request.truncate or not lengths.too_long:
            yield sample
    if not request.no_strict:
        encoding.faults.refuse()
    if lengths.too_long and not request.truncate:
        has_pairs = isinstance(summary.layout, Preference)
        raise lengths.refusal(
            Shape(encoding.length, encoding.target_length),
            pretrained.position_limit(encoding.config),
            ", with the prompt twice and both answers" * has_pairs,
        )
    for message in unlabelled.messages():
        if not summary.labelled:
            raise InputError(message)
        summary.notes.append(message)


def _count(sample: Sample, summary: Summary) -> int:
    """Adds a sample's tokens to `summary`, and returns how many have a label."""
    tokens = sample.sequences["input_ids"]
    labels = sample.sequences.get("labels", [])
    if "decoder_input_ids" in sample.sequences:
        tokens = tokens + labels
    labelled = len(labels) - labels.count(IGNORE_INDEX)
    summary.samples += 1
    summary.tokens += len(tokens) + sample.dropped
    summary.dropped += sample.dropped
    summary.labelled += labelled
    summary.largest_token = max([summary.largest_token, *tokens])
    return labelled


def _refuse_old_labels(folder: Path, row: Row) -> None:
    if "labels" not in row and (folder / "labels.npy").exists():
        raise InputError(
            f"{folder} holds the labels.npy of other samples; pass "
            "--label-column, or choose another folder"
        )


def _open_arrays(
    request: Request,
    encoding: Encoding,
    row: Row,
    subset: Path,
    shape: str,
    files: contextlib.ExitStack,
) -> dict[str, ArrayFile]:
    arrays, folder = {}, subset / shape
    folder.mkdir(parents=True, exist_ok=True)
    lengths = Shape(request.sequence_length, encoding.target_length)
    if request.shapes and shape == request.shapes.short_name:
        lengths = request.shapes.short
    pad = pad_id(encoding.config, encoding.tokenizer)
    for name, values in row.items():
        length: int | None = lengths.sequence
        if isinstance(values, int):
            length = None
        elif "decoder_input_ids" in row and name in (
            "decoder_input_ids",
            "labels",
        ):
            length = lengths.target
        paddings = {
            "labels": IGNORE_INDEX,
            "attention_mask": 0,
            PAIRS: 0,
            **PADDING,
        }
        padding = paddings.get(name, pad)
        like = values if isinstance(values, np.ndarray) else None
        array = ArrayFile(folder / f"{name}.npy", length, padding, like)
        arrays[name] = files.enter_context(contextlib.closing(array))
    return arrays


def _number_classes(labels: Labels, summary: Summary) -> list[str]:
    """Returns the name of each code's class."""
    numbers = labels.finish()
    for arrays in summary.arrays.values():
        arrays["labels"].renumber(numbers)
    summary.classes = labels.classes
    summary.class_count = len(labels.classes) or max([0, *numbers]) + 1
    return [labels.classes[n] if labels.classes else str(n) for n in numbers]
