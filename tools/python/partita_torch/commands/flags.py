# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""The flags of export and tokenize, which train takes as well."""

import argparse
import contextlib
from pathlib import Path

from ..models import pretrained
from ..text import data_folder
from ..text.conversations import are_variables
from ..text.formats import FORMATS
from ..text.records import parse_json

MAX_SIZE = 1 << 20


def size(text: str) -> int:
    if not text.isdecimal() or not 1 <= int(text) <= MAX_SIZE:
        raise argparse.ArgumentTypeError(
            f"found '{text}', expected a whole number from 1 to {MAX_SIZE}"
        )
    return int(text)


def _probability(text: str) -> float:
    with contextlib.suppress(ValueError):
        if 0 < float(text) <= 1:
            return float(text)
    raise argparse.ArgumentTypeError(
        f"found '{text}', expected a number above 0 and at most 1"
    )


def _encoding(name: str) -> str:
    try:
        "a".encode(name)
    except LookupError as error:
        raise argparse.ArgumentTypeError(str(error)) from None
    return name


def _variables(text: str) -> object:
    if not are_variables(variables := parse_json(text)):
        raise argparse.ArgumentTypeError(
            f"found '{text}', expected a JSON object with variables of the "
            "chat template"
        )
    return variables


def _share(text: str) -> float:
    with contextlib.suppress(ValueError):
        if 0 < float(text) < 1:
            return float(text)
    raise argparse.ArgumentTypeError(
        f"found '{text}', expected a number between 0 and 1, such as 0.1"
    )


def add_shape_flags(parser: argparse._ActionsContainer, length: str) -> None:
    """Adds those that a model and its data must agree on."""
    add = parser.add_argument
    add(
        "--sequence-length",
        type=size,
        metavar="N",
        help=f"sequence length in tokens (default {length})",
    )
    add(
        "--target-length",
        type=size,
        metavar="N",
        help="target length in tokens, for an encoder-decoder (default: "
        "--sequence-length)",
    )
    add(
        "--task",
        choices=pretrained.TASKS,
        help="the task to train for (default: that of the pretrained model)",
    )
    add(
        "--image-size",
        type=size,
        metavar="N",
        help="image height and width in pixels (default: the model's, or 448 "
        "for a chat model that takes any size)",
    )
    add(
        "--max-images",
        type=size,
        metavar="N",
        help="train on chats with up to N images each",
    )


def add_model_flags(parser: argparse._ActionsContainer) -> None:
    add = parser.add_argument
    add(
        "--num-labels",
        type=size,
        metavar="N",
        help="number of classes of the classification head",
    )
    add(
        "--vocab-size",
        type=size,
        metavar="N",
        help="grow the embedding table to N rows, for added tokens",
    )
    add(
        "--train-vision",
        action="store_true",
        help="do not freeze the vision tower in chats with images",
    )
    add("--no-dropout", action="store_true", help="switch all dropout off")
    add(
        "--copy-weights",
        action=argparse.BooleanOptionalAction,
        help="copy the weights beside the ONNX file in float32, or refer to "
        "the original files (default: copy only if they are one float32 file "
        "below 2 GB)",
    )


def add_data_flags(parser: argparse._ActionsContainer) -> None:
    add = parser.add_argument
    add(
        "--format",
        choices=FORMATS,
        help="the file format (default: from the file extension)",
    )
    add(
        "--encoding",
        type=_encoding,
        help="the text encoding (default: UTF-8, or what the file's byte "
        "order mark says)",
    )
    add(
        "--text-column",
        metavar="NAME",
        help="the column with texts, chats or lists of words (default: text, "
        "messages or tokens)",
    )
    add(
        "--label-column",
        metavar="NAME",
        help="the column with each text's label, or each word's",
    )
    add(
        "--classes",
        nargs="+",
        metavar="NAME",
        help="the class names in index order, such as negative positive",
    )
    add(
        "--prompt-column",
        "--source-column",
        metavar="NAME",
        help="the column with the model's input (default: prompt or source)",
    )
    add(
        "--completion-column",
        "--target-column",
        metavar="NAME",
        help="the column with the expected output (default: completion or target)",
    )
    add(
        "--prefix",
        default="",
        metavar="TEXT",
        help="text to put before each input, such as 'summarize: '",
    )
    add(
        "--chat-template",
        type=Path,
        metavar="FILE",
        help="a Jinja chat template to use instead of the tokenizer's",
    )
    add(
        "--chat-template-kwargs",
        type=_variables,
        metavar="JSON",
        help="variables for the chat template, such as "
        """'{"enable_thinking": true}'""",
    )
    add(
        "--mask-probability",
        type=_probability,
        metavar="P",
        help="fraction of tokens to mask for masked-lm "
        f"(default {data_folder.MASK_PROBABILITY})",
    )
    add(
        "--truncate",
        choices=["right", "left"],
        help="cut samples that are too long on this side (default: refuse them)",
    )
    add(
        "--pack",
        action="store_true",
        help="concatenate samples into full sequences, in which they attend to "
        "each other",
    )
    add(
        "--preferences",
        action="store_true",
        help="read the columns chosen and rejected, for --loss dpo, even if the file has others",
    )
    add(
        "--validation-split",
        type=_share,
        metavar="X",
        help="hold out this fraction of the samples, such as 0.1, as the "
        "validation set val",
    )
    add(
        "--show",
        type=size,
        default=0,
        metavar="N",
        help="print the first N samples, with brackets around the tokens that "
        "count in the loss",
    )


def check_data_flags(
    parser: argparse.ArgumentParser, flags: argparse.Namespace
) -> None:
    if flags.pack and flags.label_column:
        parser.error("--pack joins samples, so it takes no --label-column")
    if flags.pack and flags.pack_samples:
        parser.error(
            "--pack lets the samples of a row attend to each other and "
            "--pack-samples keeps them apart; pass one of them"
        )
    if flags.classes and not flags.label_column:
        parser.error("--classes needs --label-column")
    is_pair = flags.prompt_column or flags.completion_column
    if is_pair and (flags.text_column or flags.label_column):
        parser.error(
            "--prompt-column and --completion-column take no --text-column "
            "or --label-column"
        )
    if flags.preferences and (
        flags.text_column or flags.label_column or flags.completion_column
    ):
        parser.error(
            "--preferences reads the columns chosen and rejected; only --prompt-column names another"
        )
