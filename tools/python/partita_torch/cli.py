# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""The partita-torch command: flags and printing."""

import argparse
import json
import sys
from collections.abc import Sequence
from pathlib import Path

import numpy as np

from . import pretrained, tokenization
from .errors import InputError, summary
from .labels import encode_labels
from .records import read_records
from .staging import staged

MAX_SIZE = 1 << 20


def _size(text: str) -> int:
    if not text.isdecimal() or not 1 <= int(text) <= MAX_SIZE:
        raise argparse.ArgumentTypeError(
            f"found '{text}', expected a whole number from 1 to {MAX_SIZE}"
        )
    return int(text)


def _encoding(name: str) -> str:
    try:
        "a".encode(name)
    except LookupError as error:
        raise argparse.ArgumentTypeError(str(error)) from None
    return name


def _add_export_flags(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("-o", "--output", type=Path, required=True, help="the ONNX file")
    add("--task", choices=pretrained.TASKS, help="default: the checkpoint's")
    add("--num-labels", type=_size, metavar="N", help="classify into N classes")
    add("--image-size", type=_size, metavar="N", help="default: the model's")
    add("--batch", type=_size, metavar="N", help="default: dynamic")
    add("--no-dropout", action="store_true", help="switch all dropout off")
    add("--seed", type=int, default=0, help="of a new head (default 0)")
    parser.set_defaults(run=_export)


def _add_tokenize_flags(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("file", type=Path, help="text (a sample a line), CSV, TSV or JSONL")
    add("-o", "--output", type=Path, required=True, help="the data folder")
    add("--format", choices=["text", "csv", "jsonl"], help="default: by suffix")
    add("--encoding", type=_encoding, help="default: UTF-8, or UTF-16 by BOM")
    add("--text-column", default="text", metavar="NAME", help="default: text")
    add("--label-column", metavar="NAME", help="written to labels.npy")
    add("--classes", nargs="+", metavar="NAME", help="labels in index order")
    add("--pack", action="store_true", help="join samples into full rows")
    parser.set_defaults(run=_tokenize)


def _parse(argv: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="partita-torch",
        description="Prepares models and data for Partita.",
    )
    commands = parser.add_subparsers(dest="command", required=True)
    for name, add_flags, text in [
        ("export", _add_export_flags, "export a Hugging Face or timm model"),
        ("tokenize", _add_tokenize_flags, "tokenise a file into a data folder"),
    ]:
        command = commands.add_parser(name, help=text, description=text)
        command.add_argument("model", help="Hugging Face Hub name, or a folder")
        command.add_argument(
            "--sequence-length",
            type=_size,
            default=128,
            metavar="N",
            help="tokens in a sample (default 128)",
        )
        add_flags(command)
    flags = parser.parse_args(argv)
    if flags.command == "tokenize":
        if flags.pack and flags.label_column:
            parser.error("--pack joins samples, so it takes no --label-column")
        if flags.classes and not flags.label_column:
            parser.error("--classes needs --label-column")
    return flags


def _export(flags: argparse.Namespace) -> None:
    module = pretrained.load_pretrained(
        flags.model,
        task=flags.task,
        num_labels=flags.num_labels,
        seed=flags.seed,
    )
    inputs = pretrained.example_inputs(
        module,
        batch=flags.batch or 2,
        sequence_length=flags.sequence_length,
        image_size=flags.image_size,
    )
    from .exporter import export

    export(
        module,
        # timm and transformers call the image argument differently.
        inputs.get("pixel_values", inputs),
        flags.output,
        input_names=list(inputs),
        dropout=not flags.no_dropout,
        dynamic_batch=not flags.batch,
    )
    count = sum(parameter.numel() for parameter in module.parameters())
    print(f"exported  {flags.output}: {type(module).__name__}, {count} weights")
    for name, value in inputs.items():
        shape = [flags.batch or "batch", *value.shape[1:]]
        print(f"input     {name} [{', '.join(map(str, shape))}]")


def _tokenize(flags: argparse.Namespace) -> None:
    columns = [flags.text_column, *filter(None, [flags.label_column])]
    records = read_records(flags.file, columns, flags.format, flags.encoding)
    arrays: tokenization.Arrays = {}
    if flags.label_column:
        labels, classes = encode_labels(records, flags.classes)
        arrays["labels"] = np.array(labels, np.int64)
    elif (flags.output / "labels.npy").exists():
        raise InputError(
            f"{flags.output} holds the labels.npy of other samples; pass "
            "--label-column, or choose another folder"
        )
    texts = [record.values[0] for record in records]
    tokenizer = tokenization.load_tokenizer(flags.model)
    length, truncated = flags.sequence_length, 0
    if flags.pack:
        tokens = tokenization.pack(tokenizer, texts, length)
    else:
        tokens, truncated = tokenization.pad(tokenizer, texts, length)
    with staged(flags.output) as scratch:
        for name, array in (arrays | tokens).items():
            np.save(scratch / f"{name}.npy", array)
        if flags.label_column:
            (scratch / "classes.json").write_text(json.dumps(classes) + "\n")
    print(
        f"wrote     {flags.output}: {len(tokens['input_ids'])} samples of "
        f"{length} tokens, {truncated} truncated"
    )
    if flags.label_column:
        count = len(classes) or max(0, *labels) + 1
        print(f"classes   {count}", *map(ascii, classes[:20]))


def main(argv: Sequence[str] | None = None) -> int:
    """Runs the command; returns 1 for bad input and exits with 2 for usage."""
    flags = _parse(argv)
    try:
        flags.run(flags)
        return 0
    except ModuleNotFoundError as error:
        message = f"{error}; install the package as 'tools/python[hub]'"
    except (InputError, OSError, UnicodeError, MemoryError) as error:
        message = summary(error)
    except KeyboardInterrupt:
        return 130
    print(f"partita-torch: error: {message}", file=sys.stderr)
    return 1
