# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Prints the help of `partita-torch train` and `plan`: short, whole, or on one topic."""

import argparse
from collections.abc import Iterable
from typing import Any

import numpy as np

from .. import driver

COMMON = "common options"
EPILOGUE = (
    "It also takes all options of 'partita train'. --help TOPIC prints the "
    "section of a flag, or one such as tokenize, export, memory or checkpoints."
)
# These are TRL's learning rates, and for adapters the usual ten times as much.
RATES = {"sft": (2e-5, 2e-4), "dpo": (1e-6, 1e-5)}


def _describe_rates(method: str) -> str:
    full, lora = (
        np.format_float_scientific(x, trim="-", exp_digits=1)
        for x in RATES[method]
    )
    return f"{full}, or {lora} with --lora"


# These flags of `partita train` are shown with the defaults of fine-tuning.
PASSED_FLAGS = {
    "--lora": (
        "PATTERN=RANK",
        "train only LoRA adapters, such as all-linear=8",
    ),
    "--lr": (
        "X",
        f"learning rate (default {_describe_rates('sft')}; "
        f"for DPO {_describe_rates('dpo')})",
    ),
    "--epochs": ("N", "passes over the data (default 1)"),
    "--batch": ("N", "global batch size, summed over all GPUs (default 8)"),
    "--loss": (
        "LOSS",
        "the loss, such as dpo for preference pairs (default: the task's)",
    ),
    "--weights": ("RUN", "start from the result of an earlier run"),
    "--hosts": ("HOST,...", "train on these machines (default: this one)"),
    "--run-dir": ("DIR", "where the results go (default: MODEL.run)"),
    "--restart": (None, "start over instead of resuming"),
}
# `partita-torch plan` shows these.
PLANNED_FLAGS = {
    "--machine": (
        "MACHINE",
        "the cluster (see partita machines); repeat it to compare clusters",
    ),
    **{name: PASSED_FLAGS[name] for name in ("--lora", "--batch", "--loss")},
    "-o": ("FILE", "write the plan file, for --plan"),
    "--html": ("FILE", "write the plan's report as a page"),
}
# The short help adds these flags of other sections.
_BORROWED = {
    "sequence_length",
    "num_labels",
    "label_column",
    "validation_split",
}


def add_flags(group: argparse._ActionsContainer) -> None:
    shared: dict[str, Any] = {"dest": "help", "default": argparse.SUPPRESS}
    group.add_argument(
        "-h", action=_ShortHelp, nargs=0, help=argparse.SUPPRESS, **shared
    )
    group.add_argument(
        "--help",
        action=_Help,
        nargs="?",
        metavar="TOPIC",
        help="explain every option, or those of a topic or flag",
        **shared,
    )


def _add_section(
    text: argparse.HelpFormatter,
    title: str | None,
    actions: Iterable[argparse.Action],
) -> None:
    text.start_section(title)
    text.add_arguments(actions)
    text.end_section()


class _ShortHelp(argparse.Action):
    def __call__(self, parser: Any, *_: Any, **__: Any) -> None:
        text = parser._get_formatter()
        text.add_usage(parser.usage, [], [])
        text.add_text(parser.description)
        groups = {x.title: x._group_actions for x in parser._action_groups}
        *common, _, help_flag = groups[COMMON]
        borrowed = [x for x in parser._actions if x.dest in _BORROWED]
        _add_section(text, None, parser._get_positional_actions())
        _add_section(text, COMMON, [*common, *borrowed, help_flag])
        print(text.format_help(), end="")
        parser.exit()


class _Help(argparse.Action):
    def __call__(
        self, parser: Any, flags: Any, topic: Any, name: Any = None
    ) -> None:
        print(_help_on(parser, topic or ""), end="")
        parser.exit()


def _help_on(parser: argparse.ArgumentParser, topic: str) -> str:
    flag = "--" + topic.lower().replace("_", "-")
    for group in parser._action_groups:
        shown = [x for x in group._group_actions if x.help != argparse.SUPPRESS]
        has_flag = any(flag in each.option_strings for each in shown)
        # `partita train` says more about the flags that it reads.
        if group.title == topic.lower() or (
            has_flag and flag not in PASSED_FLAGS
        ):
            text = parser._get_formatter()
            _add_section(text, group.title, shown)
            return text.format_help()
    # A word that is no topic there either is the model's name.
    section = driver.help_on(topic)
    is_whole_help = section.startswith(driver.help_on(""))
    return parser.format_help() if is_whole_help else section
