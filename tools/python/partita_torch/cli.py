# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""The partita-torch command: flags and printing."""

import argparse
import contextlib
import dataclasses
import json
import sys
from collections.abc import Sequence
from pathlib import Path

from . import data_folder, hub, pretrained
from .conversations import are_variables
from .errors import InputError, summary
from .formats import FORMATS
from .heads import head_parameters
from .packed_rows import require_packable
from .preprocessing import image_options
from .records import parse_json

MAX_SIZE = 1 << 20


def _size(text: str) -> int:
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


def _add_export_flags(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("-o", "--output", type=Path, required=True, help="the ONNX file")
    add("--num-labels", type=_size, metavar="N", help="classify into N classes")
    add(
        "--vocab-size",
        type=_size,
        metavar="N",
        help="grow the embedding table to N rows, for added tokens",
    )
    add("--image-size", type=_size, metavar="N", help="default: the model's")
    add("--batch", type=_size, metavar="N", help="default: dynamic")
    add("--no-dropout", action="store_true", help="switch all dropout off")
    add("--seed", type=int, default=0, help="of a new head (default 0)")
    add(
        "--copy-weights",
        action=argparse.BooleanOptionalAction,
        help="write the weights beside the ONNX file in float32, or read them "
        "where they lie (default: copy only one float32 file below 2 GB)",
    )
    parser.set_defaults(run=_export)


def _add_tokenize_flags(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add(
        "files",
        type=Path,
        nargs="+",
        metavar="file",
        help="text (a sample a line), CSV, JSON, Parquet or a saved data set",
    )
    add("-o", "--output", type=Path, required=True, help="the data folder")
    add("--format", choices=FORMATS, help="default: by suffix")
    add("--encoding", type=_encoding, help="default: UTF-8, or UTF-16 by BOM")
    add(
        "--text-column",
        metavar="NAME",
        help="texts, chats or lists of words (default: text, messages, tokens)",
    )
    add("--label-column", metavar="NAME", help="of each text or of each word")
    add("--classes", nargs="+", metavar="NAME", help="labels in index order")
    add(
        "--prompt-column",
        "--source-column",
        metavar="NAME",
        help="what the model reads (default: prompt, source)",
    )
    add(
        "--completion-column",
        "--target-column",
        metavar="NAME",
        help="what the model writes (default: completion, target)",
    )
    add("--prefix", default="", metavar="TEXT", help="put before each input")
    add("--chat-template", type=Path, metavar="FILE", help="a Jinja template")
    add(
        "--chat-template-kwargs",
        type=_variables,
        metavar="JSON",
        help="""its variables, such as '{"enable_thinking": true}'""",
    )
    add(
        "--mask-probability",
        type=_probability,
        metavar="P",
        help=f"of masked-lm (default {data_folder.MASK_PROBABILITY})",
    )
    add(
        "--truncate",
        choices=["right", "left"],
        help="where a long sample loses tokens (default right)",
    )
    add(
        "--pack",
        action="store_true",
        help="join samples into full rows, in which they attend to each other",
    )
    add(
        "--show",
        type=_size,
        default=0,
        metavar="N",
        help="print the first N samples, with what the loss counts in brackets",
    )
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
        command.add_argument(
            "--target-length",
            type=_size,
            metavar="N",
            help="tokens of an encoder-decoder's target (default: as many)",
        )
        command.add_argument(
            "--task", choices=pretrained.TASKS, help="default: the checkpoint's"
        )
        command.add_argument(
            "--pack-samples",
            action="store_true",
            help="put several whole samples into a row and keep them apart; "
            "export and tokenize both need it",
        )
        add_flags(command)
    flags = parser.parse_args(argv)
    if flags.command == "tokenize":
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
    return flags


def _export(flags: argparse.Namespace) -> None:
    tensors = hub.stored_tensors(flags.model)
    copies = flags.copy_weights
    if copies is None:
        copies = hub.is_worth_copying(tensors)
    loaded = pretrained.load_for_tracing(
        flags.model,
        flags.task,
        flags.num_labels,
        flags.seed,
        flags.vocab_size,
        {} if copies else tensors,
    )
    module, places = loaded.module, loaded.places
    inputs = pretrained.example_inputs(
        module,
        batch=flags.batch or 2,
        sequence_length=flags.sequence_length,
        image_size=flags.image_size,
        target_length=flags.target_length,
    )
    task = pretrained.task_of_module(module) or flags.task
    metadata = {"partita.task": task} if task else {}
    metadata["partita.source"] = hub.describe_source(
        flags.model, loaded, tensors, flags.output
    )
    if head := head_parameters(loaded, task):
        metadata["partita.head"] = json.dumps(head)
    if loaded.base_change:
        metadata["partita.base_change"] = loaded.base_change
    if not hasattr(module, "pretrained_cfg"):
        from .checkpoint_keys import describe_keys

        metadata["partita.checkpoint_keys"] = describe_keys(module)
    if "pixel_values" in inputs:
        size = inputs["pixel_values"].shape[2:]
        if options := image_options(flags.model, module, size):
            metadata["partita.image_options"] = options
    from .exporter import export
    from .side_files import place_of, write_side_files

    with contextlib.ExitStack() as undo:
        if flags.pack_samples:
            require_packable(task)
            from .packed_model import packed

            shape = inputs["input_ids"].shape
            inputs = undo.enter_context(packed(module, *shape))
        export(
            module,
            # timm and transformers call the image argument differently.
            inputs.get("pixel_values", inputs),
            flags.output,
            input_names=list(inputs),
            dropout=not flags.no_dropout,
            dynamic_batch=not flags.batch,
            metadata=metadata,
            stored={n: place_of(t, flags.output) for n, t in places.items()},
        )
    side_folders = write_side_files([*places.values()], flags.output)
    count = sum(parameter.numel() for parameter in module.parameters())
    print(f"exported  {flags.output}: {type(module).__name__}, {count} weights")
    if places:
        folder = next(iter(tensors.values())).file.parent
        print(f"weights   stay in {folder}; --copy-weights copies them")
    for side in side_folders:
        if side.suffix == ".experts":
            print(f"experts   are stacked in {side}")
        elif side.suffix == ".decoded":
            print(f"weights   in MXFP4 or FP8 are decoded in {side}")
        else:
            print(f"weights   that span two shards are joined in {side}")
    if loaded.fresh:
        layers = sorted({name.rpartition(".")[0] for name in loaded.fresh})
        print(f"new       {', '.join(layers)}, which --lora trains in full")
    for name, value in inputs.items():
        shape = [flags.batch or "batch", *value.shape[1:]]
        print(f"input     {name} [{', '.join(map(str, shape))}]")
    if "partita.image_options" in metadata:
        print(f"images    {metadata['partita.image_options']}")
    if task:
        print(f"compile   with {pretrained.loss_flags(module, task)}")
    for note in loaded.notes:
        print(f"note: {note}")


def _tokenize(flags: argparse.Namespace) -> None:
    names = (field.name for field in dataclasses.fields(data_folder.Request))
    request = data_folder.Request(**{n: getattr(flags, n) for n in names})
    done = data_folder.write_data_folder(request)
    for where, text in done.shown:
        # The terminal's encoding may lack characters of the data.
        code = sys.stdout.encoding or "utf-8"
        shown = f"--- {where}\n{text}".encode(code, "backslashreplace")
        print(shown.decode(code))
    tokens = done.arrays["input_ids"]
    inputs = [a for n, a in done.arrays.items() if n.endswith("input_ids")]
    positions = sum(array.rows * array.length for array in inputs)
    filled = done.tokens - done.dropped
    print(
        f"wrote     {flags.output}: {tokens.rows} "
        f"{'packed rows' if flags.pack_samples else 'samples'} of "
        f"{tokens.length} tokens, {done.truncated} truncated"
    )
    print(f"read      {done.samples} {done.kind} ({', '.join(done.layout)})")
    print(f"padding   {1 - filled / positions:.1%} of the positions")
    print(
        f"truncated {done.truncated / done.samples:.1%} of the samples, "
        f"{done.dropped / done.tokens:.1%} of the tokens; the longest has "
        f"{done.longest}"
    )
    if done.labelled:
        print(f"labels    on {done.labelled / filled:.1%} of the tokens")
    if done.class_count:
        print(f"classes   {done.class_count}", *map(ascii, done.classes[:20]))
    if done.task:
        print(f"compile   with {pretrained.LOSSES[done.task]}")
    for note in done.notes:
        print(f"note: {note}")
    for warning in done.warnings.messages():
        print(f"warning: {warning}", file=sys.stderr)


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
