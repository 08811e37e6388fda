# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Reads the command line and the config file of `partita-torch train`."""

import argparse
import copy
import dataclasses
import json
import os
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from .. import driver
from ..errors import InputError
from .flags import (
    add_data_flags,
    add_model_flags,
    add_shape_flags,
    check_data_flags,
)

SUMMARY = "export, tokenise and train, with the defaults of fine-tuning"

_MAX_CONFIG_BYTES = 1 << 20
# These are Trainer's and TRL's names for the flags of export and tokenize.
_COUNTERPARTS = {
    "dataset_name": "data",
    "dataset_text_field": "text-column",
    "max_length": "sequence-length",
    "max_seq_length": "sequence-length",
    "model_name_or_path": "model",
    "packing": "pack-samples",
    "test_size": "validation-split",
}


@dataclasses.dataclass
class TrainRequest:
    parser: argparse.ArgumentParser
    # These are the model, the files, and the flags of export and tokenize.
    own: argparse.Namespace
    # These words of the command line go to `partita train`.
    words: list[str]
    # This has the options of `partita train` from the words and the config file.
    given: dict[str, Any]


class _Pass(argparse.Action):
    """Keeps a flag of `partita train` for that command to read."""

    def __call__(
        self, parser: Any, flags: Any, value: Any, name: Any = None
    ) -> None:
        flags.passed = [
            *flags.passed,
            (name, value if isinstance(value, str) else None),
        ]


def _make_parser() -> tuple[
    argparse.ArgumentParser, dict[str, argparse.Action]
]:
    """Also returns the actions of the command's own flags, by their keys."""
    parser = argparse.ArgumentParser(
        prog="partita-torch train",
        usage="%(prog)s MODEL DATA... [flags]\n       %(prog)s --config FILE [flags]",
        description=SUMMARY,
        epilog="It also takes all options of 'partita train', such as --lora all-linear=8, "
        "--lr, --epochs, --loss dpo, --weights, --hosts and --run-dir.",
        allow_abbrev=False,
    )
    add = parser.add_argument
    add("model", nargs="?", help="Hugging Face Hub name, or a folder")
    add(
        "data",
        type=Path,
        nargs="*",
        help="files as for tokenize, or a folder of images or arrays",
    )
    add(
        "--config",
        type=Path,
        metavar="FILE",
        help="YAML with these flags as keys, and model and data",
    )
    add(
        "--eval-data",
        type=Path,
        nargs="+",
        metavar="FILE",
        help="samples to evaluate on",
    )
    add_shape_flags(parser, length="1024 if packed, else 128")
    add(
        "--pack-samples",
        action=argparse.BooleanOptionalAction,
        help="put several whole samples into a row (default: for causal language models)",
    )
    add(
        "--rehearse",
        action=argparse.BooleanOptionalAction,
        help="compare two steps with eager PyTorch before a new run (default: if they fit the budget)",
    )
    add(
        "--no-strict",
        action="store_true",
        help="only warn of what the model does that a graph cannot keep",
    )
    add_model_flags(parser.add_argument_group("export"))
    add_data_flags(parser.add_argument_group("tokenize"))
    own = {
        each.dest: each
        for each in parser._actions
        if each.dest not in ("help", "config")
    }
    for name, value in driver.list_options().items():
        if name not in parser._option_string_actions and name != "--data":
            arity: Any = "?" if value.startswith("[=") else None if value else 0
            add(
                name,
                action=_Pass,
                nargs=arity,
                default=argparse.SUPPRESS,
                help=argparse.SUPPRESS,
            )
    parser.set_defaults(passed=[])
    return parser, own


def _key_of(name: str) -> str:
    return (
        name.strip()
        .lstrip("-")
        .lower()
        .replace("-", "_")
        .removeprefix("train.")
    )


def _refuse_counterpart(where: str, name: str) -> None:
    if meant := _COUNTERPARTS.get(_key_of(name)):
        raise InputError(
            f"{where}'{name}' is not known; did you mean '{meant}'?"
        )


def _read_config(path: Path) -> dict[str, Any]:
    import yaml  # type: ignore[import-untyped]

    # `partita train` reads the file too, which a pipe does not allow.
    if not path.is_file() or path.stat().st_size > _MAX_CONFIG_BYTES:
        raise InputError(f"--config: '{path}' is no file of at most 1 MB")
    try:
        values = yaml.safe_load(path.read_bytes()) or {}
    except (yaml.YAMLError, RecursionError) as error:
        raise InputError(f"{path}: {' '.join(str(error).split())}") from None
    if not isinstance(values, dict):
        raise InputError(
            f"{path}: expected keys with values, such as 'lr: 0.001'"
        )
    for name in values:
        _refuse_counterpart(f"{path}: ", str(name))
    return {
        _key_of(str(name)): each
        for name, each in values.items()
        if each is not None
    }


def _convert(action: argparse.Action, value: Any, folder: Path) -> Any:
    """Returns the value that the flag would give for one of a config file."""
    if action.nargs == 0:
        if not isinstance(value, bool):
            raise argparse.ArgumentTypeError(
                f"found '{value}', expected true or false"
            )
        return value
    if action.nargs in ("*", "+"):
        one = copy.copy(action)
        one.nargs = None
        return [
            _convert(one, x, folder)
            for x in (value if isinstance(value, list) else [value])
        ]
    text = json.dumps(value) if isinstance(value, dict) else str(value)
    if action.choices and text not in action.choices:
        raise argparse.ArgumentTypeError(
            f"found '{text}', expected one of {', '.join(action.choices)}"
        )
    if action.type is Path:
        return folder / os.path.expanduser(text)
    if (
        action.dest == "model"
        and (local := folder / os.path.expanduser(text)).is_dir()
    ):
        return str(local)
    return action.type(text) if callable(action.type) else text


def parse(argv: Sequence[str]) -> TrainRequest:
    """Exits with 2 for wrong usage."""
    parser, own = _make_parser()
    flags, unknown = parser.parse_known_intermixed_args(argv)
    given: dict[str, Any] = {}
    try:
        for word in unknown:
            _refuse_counterpart("", word.partition("=")[0])
        if unknown:
            driver.check_words(unknown[:1], {})
            raise InputError(f"unexpected '{unknown[0]}'")
        given = _read_config(flags.config) if flags.config else {}
    except InputError as error:
        parser.error(str(error))
    for key in given.keys() & own.keys():
        try:
            value = _convert(own[key], given.pop(key), flags.config.parent)
        except argparse.ArgumentTypeError as error:
            parser.error(f"{flags.config}: {key.replace('_', '-')}: {error}")
        if getattr(flags, key) in (own[key].default, []):
            setattr(flags, key, value)
    if not flags.model or not flags.data:
        parser.error(
            "expected a model and its data, such as: HuggingFaceTB/SmolLM2-135M-Instruct chats.jsonl"
        )
    if flags.validation_split and flags.eval_data:
        parser.error("--validation-split and --eval-data exclude each other")
    check_data_flags(parser, flags)
    for key in given.keys() & {"run_dir", "cache_dir", "checkpoint"}:
        given[key] = flags.config.parent / os.path.expanduser(str(given[key]))
    os.environ["PARTITA_CALLER_KEYS"] = ",".join(own)
    given |= {_key_of(name): value or True for name, value in flags.passed}
    words = [
        name if value is None else f"{name}={value}"
        for name, value in flags.passed
    ]
    return TrainRequest(parser, flags, words, given)
