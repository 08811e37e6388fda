# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""The partita-torch command."""

import argparse
import sys
from collections.abc import Sequence
from pathlib import Path

from .commands import fine_tuning, planning, preparation
from .commands.example_files import copy_examples
from .commands.flags import (
    add_data_flags,
    add_model_flags,
    add_shape_flags,
    check_data_flags,
    size,
)
from .commands.train_request import PLAN_SUMMARY, SUMMARY
from .errors import InputError, LossyExportError, RehearsalError, summary
from .text.findings import DataFaults


def _add_export_flags(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("-o", "--output", type=Path, required=True, help="the ONNX file")
    add(
        "--batch",
        type=size,
        metavar="N",
        help="a fixed batch size (default: dynamic)",
    )
    add(
        "--seed",
        type=int,
        default=0,
        help="seed for initializing a new head (default 0)",
    )
    add(
        "--no-strict",
        action="store_true",
        help="accept a model that does something that the exported graph omits",
    )
    add_model_flags(parser)
    parser.set_defaults(run=preparation.export_model)


def _add_tokenize_flags(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add(
        "files",
        type=Path,
        nargs="+",
        metavar="file",
        help="text (one sample per line), CSV, JSON, Parquet or a saved data set",
    )
    add("-o", "--output", type=Path, required=True, help="the data folder")
    add_data_flags(parser)
    add(
        "--no-strict",
        action="store_true",
        help="accept samples that would not be learnt as they are given, such "
        "as chats of which the template leaves out a part",
    )
    parser.set_defaults(run=preparation.tokenize)


def _parse(argv: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="partita-torch",
        description="Plans or fine-tunes a pretrained model, or prepares models and data for Partita.",
    )
    commands = parser.add_subparsers(dest="command", required=True)
    for name, add_flags, text in [
        ("export", _add_export_flags, "export a Hugging Face or timm model"),
        ("tokenize", _add_tokenize_flags, "tokenise a file into a data folder"),
    ]:
        own = commands.add_parser(name, help=text, description=text)
        own.add_argument("model", help="Hugging Face Hub name, or a folder")
        add_shape_flags(own, length="128")
        own.add_argument(
            "--pack-samples",
            action="store_true",
            help="pack several samples into each sequence, without attention "
            "between them; pass it to both export and tokenize",
        )
        add_flags(own)
        own.set_defaults(sequence_length=128, is_own_command=True)
    # These have a parser of their own, which asks partita for most of its flags.
    commands.add_parser("train", help=SUMMARY)
    commands.add_parser("plan", help=PLAN_SUMMARY)
    text = "copy the examples and their data to a folder"
    own = commands.add_parser("examples", help=text, description=text)
    own.add_argument(
        "folder",
        type=Path,
        nargs="?",
        default="examples",
        help="the destination (default: examples)",
    )
    own.set_defaults(run=copy_examples)
    flags = parser.parse_args(argv)
    if flags.command == "tokenize":
        check_data_flags(parser, flags)
    return flags


def main(argv: Sequence[str] | None = None) -> int:
    """Runs the command; returns 1 for bad input and exits with 2 for usage."""
    words = list(sys.argv[1:] if argv is None else argv)
    try:
        if words[:1] == ["train"]:
            fine_tuning.run(words[1:])
        elif words[:1] == ["plan"]:
            return planning.run(words[1:])
        else:
            flags = _parse(words)
            flags.run(flags)
        return 0
    except ModuleNotFoundError as error:
        message = f"{error}; install Partita with the extra 'hub'"
    except LossyExportError as error:
        message = str(LossyExportError(error.faults, "--no-strict"))
    except (DataFaults, RehearsalError) as error:
        message = str(error)
    except (InputError, OSError, UnicodeError, MemoryError) as error:
        message = summary(error)
    except KeyboardInterrupt:
        return 130
    print(f"partita-torch: error: {message}", file=sys.stderr)
    return 1
