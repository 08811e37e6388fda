# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Reads the command line and the config file of `partita-torch train` and `plan`."""

import argparse
import dataclasses
import json
import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from .. import driver
from ..errors import InputError
from ..options import TrainOptions
from . import train_help
from .flags import (
    add_data_flags,
    add_model_flags,
    add_shape_flags,
    check_data_flags,
)

SUMMARY = "export, tokenise and train, with the defaults of fine-tuning"
PLAN_SUMMARY = "say whether and how fast train would run on a cluster"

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
    given: TrainOptions
    # By the keys of `own`, these are the actions that read them.
    actions: Mapping[str, argparse.Action]


class _Pass(argparse.Action):
    """Keeps a flag of `partita train` for that command to read."""

    def __call__(
        self, parser: Any, flags: Any, value: Any, name: Any = None
    ) -> None:
        flags.passed = [
            *flags.passed,
            (name, value if isinstance(value, str) else None),
        ]


def _add_passed(
    group: argparse._ActionsContainer, name: str, value: str, **shown: Any
) -> None:
    """`value` is what the help of `partita train` calls the flag's value."""
    arity: Any = "?" if value.startswith("[=") else None if value else 0
    group.add_argument(
        name, action=_Pass, nargs=arity, default=argparse.SUPPRESS, **shown
    )


def _make_parser(
    plans: bool,
) -> tuple[argparse.ArgumentParser, dict[str, argparse.Action]]:
    """Also returns the actions of the command's own flags, by their keys."""
    parser = argparse.ArgumentParser(
        prog="partita-torch train",
        usage="%(prog)s MODEL DATA... [flags]\n       %(prog)s --config FILE [flags]",
        description=SUMMARY,
        epilog=train_help.EPILOGUE,
        allow_abbrev=False,
        add_help=False,
    )
    common = parser.add_argument_group(train_help.COMMON)
    passed, shown = driver.list_options(), train_help.PASSED_FLAGS
    model_help = "Hugging Face Hub name, or a folder"
    data_help = (
        "text, CSV, JSON or Parquet files, or a folder of images or arrays"
    )
    if plans:
        parser.prog, parser.description = "partita-torch plan", PLAN_SUMMARY
        parser.usage = "%(prog)s MODEL [DATA...] --machine MACHINE [flags]"
        shown = train_help.PLANNED_FLAGS
        model_help = "Hugging Face Hub name, a folder, or a config.json"
        data_help = "files for the printed command; the plan does not read them"
    for name, (metavar, text) in shown.items():
        _add_passed(common, name, passed[name], metavar=metavar, help=text)
    add = parser.add_argument
    add("model", nargs="?", help=model_help)
    add("data", type=Path, nargs="*", help=data_help)
    add = common.add_argument
    add(
        "--config",
        type=Path,
        metavar="FILE",
        help="a YAML file whose keys are model, data and these flags",
    )
    add(
        "--eval-data",
        type=Path,
        nargs="+",
        metavar="FILE",
        help="samples to evaluate on",
    )
    train_help.add_flags(common)
    shapes = parser.add_argument_group("shapes")
    add_shape_flags(
        shapes,
        length=("" if plans else "the longest sample's, and at least ")
        + "1024 if packed, else 128",
    )
    add = shapes.add_argument
    add(
        "--pack-samples",
        action=argparse.BooleanOptionalAction,
        help="pack several samples into each sequence, without attention "
        "between them (default: on for causal language models)",
    )
    add = parser.add_argument_group("checks").add_argument
    add(
        "--rehearse",
        action=argparse.BooleanOptionalAction,
        help="compare two steps with eager PyTorch before a new run (default: "
        "on, unless that takes too much time or memory)",
    )
    add(
        "--no-strict",
        action="store_true",
        help="train even if the model does something that the exported graph "
        "omits, or samples would not be learnt as they are given",
    )
    add_model_flags(parser.add_argument_group("export"))
    add_data_flags(parser.add_argument_group("tokenize"))
    own = {
        each.dest: each
        for each in parser._actions
        if each.dest not in ("help", "config") and not isinstance(each, _Pass)
    }
    for name, value in passed.items():
        if name not in parser._option_string_actions and name != "--data":
            _add_passed(parser, name, value, help=argparse.SUPPRESS)
    parser.set_defaults(passed=[])
    return parser, own


def _refuse_counterpart(where: str, name: str) -> None:
    if meant := _COUNTERPARTS.get(name.lstrip("-").lower().replace("-", "_")):
        raise InputError(
            f"{where}'{name}' is not known; did you mean '{meant}'?"
        )


def _convert(
    action: argparse.Action, item: Mapping[str, Any], folder: Path
) -> Any:
    """Returns what the flag would make of one value of a config file."""
    text, value = item["text"], item["value"]
    if action.nargs == 0:
        if not isinstance(value, bool):
            raise argparse.ArgumentTypeError(
                f"found '{text}', expected true or false"
            )
        return value
    path = folder / os.path.expanduser(text)
    if action.type is Path:
        return path
    if action.dest == "model" and path.is_dir():
        return str(path)
    if action.choices:
        # As for the options of `partita train`, case does not matter.
        if (choice := str(value).lower()) in action.choices:
            return choice
        raise argparse.ArgumentTypeError(
            f"found '{text}', expected one of {', '.join(action.choices)}"
        )
    if not callable(action.type):
        return text
    return action.type(str(value) if type(value) is int else text)


def _convert_entry(
    action: argparse.Action, entry: Mapping[str, Any], folder: Path
) -> Any:
    """Does the same for all values of a key. Returns None for null."""
    shape, items = entry["shape"], entry["values"]
    takes_list = action.nargs in ("*", "+")
    if shape == "scalar" and items[0]["value"] is None:
        return None
    if shape == "mapping" and action.metavar == "JSON":
        members = {
            x["key"]: x["text" if isinstance(x["value"], str) else "value"]
            for x in items
        }
        items = [dict.fromkeys(("text", "value"), json.dumps(members))]
    elif shape == "mapping" or (shape == "list" and not takes_list):
        raise argparse.ArgumentTypeError(
            f"found a {shape}, expected "
            + ("a value or a list" if takes_list else "one value")
        )
    values = [_convert(action, each, folder) for each in items]
    return values if takes_list else values[0]


def _read_config(
    flags: argparse.Namespace,
    words: list[str],
    own: Mapping[str, argparse.Action],
) -> TrainOptions:
    """Sets the flags that only the file has; returns the driver's options."""
    # `partita train` reads the file more than once, which a pipe does not allow.
    if flags.config and not flags.config.is_file():
        raise InputError(f"--config: '{flags.config}' is no regular file")
    # The run itself must pass over these keys too.
    os.environ["PARTITA_CALLER_KEYS"] = ",".join([*own, *_COUNTERPARTS])
    values, entries = driver.read_words(
        words, {"config": flags.config} if flags.config else {}
    )
    given = TrainOptions(values)
    if isinstance(given.loss, list):
        raise InputError(
            "--loss TENSOR=KIND and FILE.onnx are for partita train; write "
            "the model with partita-torch export first"
        )
    for entry in entries:
        key, place = entry["key"], entry["place"]
        _refuse_counterpart(f"{place}: ", key)
        try:
            value = _convert_entry(own[key], entry, flags.config.parent)
        except argparse.ArgumentTypeError as error:
            raise InputError(
                f"{place}: {key.replace('_', '-')}: {error}"
            ) from None
        if value is not None and getattr(flags, key) in (own[key].default, []):
            setattr(flags, key, value)
    return given


def parse(argv: Sequence[str], plans: bool = False) -> TrainRequest:
    """Exits with 2 for wrong usage. With `plans`, the command is `plan`."""
    parser, own = _make_parser(plans)
    flags, unknown = parser.parse_known_intermixed_args(argv)
    words = [
        name if value is None else f"{name}={value}"
        for name, value in flags.passed
    ]
    try:
        for word in unknown:
            _refuse_counterpart("", word.partition("=")[0])
        if unknown:
            driver.read_words(unknown[:1], {})
            raise InputError(f"unexpected '{unknown[0]}'")
        given = _read_config(flags, words, own)
    except InputError as error:
        parser.error(str(error))
    if plans and not (flags.model and given.machine):
        parser.error(
            "expected a model and a machine, such as: Qwen/Qwen3-8B --machine "
            "8xh100; partita machines explains the forms of a machine"
        )
    if not plans and not (flags.model and flags.data):
        parser.error(
            "expected a model and its data, such as: HuggingFaceTB/SmolLM2-135M-Instruct chats.jsonl"
        )
    if flags.validation_split and flags.eval_data:
        parser.error("--validation-split and --eval-data exclude each other")
    check_data_flags(parser, flags)
    if flags.no_strict:
        # The importer has refusals that name this flag, too.
        words.append("--no-strict")
    return TrainRequest(parser, flags, words, given, own)
