# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Runs the commands export and tokenize, and prints what they have made."""

import argparse
import contextlib
import dataclasses
import json
import sys
from typing import Any

from ..errors import InputError
from ..models import hub, pretrained
from ..models.heads import head_parameters
from ..models.preprocessing import image_options
from ..text import data_folder
from ..text.packed_rows import require_packable
from ..text.records import Preference
from ..models.tokenizer import load_tokenizer
from ..text.tokenization import fingerprint


def load_vision(flags: argparse.Namespace) -> Any:
    """Returns None without --max-images."""
    if not flags.max_images:
        return None
    if flags.pack_samples:
        raise InputError(
            "chats with images have a row each; drop --pack-samples"
        )
    from ..models.vision import Vision

    config = pretrained.find_config(flags.model)
    return Vision(flags.model, config, flags.max_images, flags.image_size)


def export_model(flags: argparse.Namespace) -> str:
    """Returns the flags of `partita compile` that give the model its loss."""
    vision = load_vision(flags)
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
    inputs = _example_inputs(flags, module)
    image = inputs["pixel_values"].shape[1:] if "pixel_values" in inputs else ()
    source = hub.describe_source(
        flags.model, loaded, tensors, flags.output, image
    )
    metadata = {"partita.source": source}
    if "input_ids" in inputs:
        # A model without tokenizer files takes any data.
        with contextlib.suppress(InputError):
            metadata["partita.tokenizer"] = fingerprint(
                load_tokenizer(flags.model)
            )
    if image and (options := image_options(flags.model, module, image[1:])):
        metadata["partita.image_options"] = options
    inputs, loss = _write_model(flags, loaded, vision, inputs, metadata)
    from ..models.side_files import write_side_files

    side_folders = write_side_files([*places.values()], flags.output)
    count = sum(parameter.numel() for parameter in module.parameters())
    # `partita-torch train` makes these files for itself, and so names none.
    made = f"exported  {flags.output}:" if flags.is_own_command else "model    "
    print(f"{made} {type(module).__name__}, {count} weights")
    if places and flags.is_own_command:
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
    for name, value in inputs.items() if flags.is_own_command else ():
        shape = [flags.batch or "batch", *value.shape[1:]]
        print(f"input     {name} [{', '.join(map(str, shape))}]")
    if "partita.image_options" in metadata:
        print(f"images    {metadata['partita.image_options']}")
    if loss and flags.is_own_command:
        print(f"compile   with {loss}")
    for note in loaded.notes:
        print(f"note: {note}")
    return loss


def export_without_weights(
    flags: argparse.Namespace, repeat_blocks: bool = True
) -> tuple[hub.Pretrained, dict[str, Any], str]:
    """Writes a model that can be planned, into a folder of its own.

    Returns the module, an example of its inputs, and the flags of its loss.
    """
    from ..models.weightless import stand_in_weights

    vision = load_vision(flags)
    loaded = pretrained.load_for_tracing(
        flags.model,
        flags.task,
        flags.num_labels,
        flags.seed,
        flags.vocab_size,
        stored=None,
    )
    config = pretrained.find_config(flags.model)
    source = stand_in_weights(loaded, config, flags.output.parent)
    inputs = _example_inputs(flags, loaded.module)
    metadata = {"partita.source": source}
    return loaded, *_write_model(
        flags, loaded, vision, inputs, metadata, repeat_blocks
    )


def _example_inputs(flags: argparse.Namespace, module: Any) -> dict[str, Any]:
    return pretrained.example_inputs(
        module,
        batch=flags.batch or 2,
        sequence_length=flags.sequence_length,
        image_size=flags.image_size,
        target_length=flags.target_length,
    )


def _write_model(
    flags: argparse.Namespace,
    loaded: hub.Pretrained,
    vision: Any,
    inputs: dict[str, Any],
    metadata: dict[str, str],
    repeat_blocks: bool = False,
) -> tuple[dict[str, Any], str]:
    """Returns the inputs that the graph has in the end, and the flags of its loss."""
    from ..exporter import export
    from ..models.side_files import place_of

    module, places = loaded.module, loaded.places
    if vision and pretrained.TEXT_ALONE in loaded.notes:
        loaded.notes.remove(pretrained.TEXT_ALONE)
    task = pretrained.task_of_module(module) or flags.task
    metadata = ({"partita.task": task} if task else {}) | metadata
    if head := head_parameters(loaded, task):
        metadata["partita.head"] = json.dumps(head)
    if loaded.base_change:
        metadata["partita.base_change"] = loaded.base_change
    if not hasattr(module, "pretrained_cfg"):
        from ..models.checkpoint_keys import describe_keys

        metadata["partita.checkpoint_keys"] = describe_keys(module)
    with contextlib.ExitStack() as undo:
        if vision:
            inputs = vision.example(flags.sequence_length)
            tower = undo.enter_context(
                vision.taking_images(module, flags.train_vision)
            )
            if not flags.train_vision:
                metadata["partita.vision_tower"] = tower
                loaded.notes.append(
                    f"'{tower}' is frozen; --train-vision trains it too"
                )
        elif flags.train_vision:
            raise InputError(
                "--train-vision needs chats with images, or --max-images"
            )
        elif flags.pack_samples:
            require_packable(task)
            from ..exporting.libraries.packed_model import packed

            shape = inputs["input_ids"].shape
            inputs = undo.enter_context(packed(module, *shape))
        export(
            module,
            # timm and transformers call the image argument differently.
            inputs.get("pixel_values", inputs),
            flags.output,
            input_names=list(inputs),
            dropout=not flags.no_dropout,
            dynamic_batch=not flags.batch and not vision,
            strict=not flags.no_strict,
            repeat_blocks=repeat_blocks,
            metadata=metadata,
            stored={n: place_of(t, flags.output) for n, t in places.items()},
        )
    return inputs, pretrained.loss_flags(module, task) if task else ""


def options_of(flags: str) -> dict[str, str]:
    """Turns the flags of a loss into keys and values."""
    words = flags.split()
    keys = (each.lstrip("-").replace("-", "_") for each in words[::2])
    return dict(zip(keys, words[1::2], strict=True))


def tokenize(flags: argparse.Namespace) -> data_folder.Summary:
    names = (field.name for field in dataclasses.fields(data_folder.Request))
    request = data_folder.Request(
        **{name: getattr(flags, name) for name in names if name in flags}
    )
    done = data_folder.write_data_folder(request)
    for where, text in done.shown:
        # The terminal's encoding may lack characters of the data.
        code = sys.stdout.encoding or "utf-8"
        shown = f"--- {where}\n{text}".encode(code, "backslashreplace")
        print(shown.decode(code))
    inputs = [
        array
        for arrays in done.arrays.values()
        for name, array in arrays.items()
        if name.endswith("input_ids")
    ]
    lengths = sorted({x["input_ids"].length for x in done.arrays.values()})
    truncated = done.lengths.too_long
    rows = "packed rows" if flags.pack_samples else "samples"
    positions = sum(array.rows * array.length for array in inputs)
    filled = done.tokens - done.dropped
    made = f"wrote     {flags.output}:" if flags.is_own_command else "rows     "
    print(
        f"{made} {done.rows()} {rows} of {' or '.join(map(str, lengths))} "
        f"tokens, {truncated} truncated"
    )
    if held_out := done.rows(held_out=True):
        advice = "; give the folder to --eval-data too" * flags.is_own_command
        print(f"held out  {held_out} {rows} in val{advice}")
    print(f"read      {done.samples} {done.kind} ({', '.join(done.layout)})")
    print(f"padding   {1 - filled / positions:.1%} of the positions")
    if truncated or flags.is_own_command:
        print(
            f"truncated {truncated / done.samples:.1%} of the samples, "
            f"{done.dropped / done.tokens:.1%} of the tokens; the longest has "
            f"{max(done.lengths.longest)}"
        )
    if done.labelled:
        print(f"labels    on {done.labelled / filled:.1%} of the tokens")
    if done.class_count:
        print(f"classes   {done.class_count}", *map(ascii, done.classes[:20]))
    if done.vocab_size and flags.is_own_command:
        print(f"export    with --vocab-size {done.vocab_size}")
    if isinstance(done.layout, Preference) and flags.is_own_command:
        print("compile   with --loss dpo")
    elif done.task and flags.is_own_command:
        print(f"compile   with {pretrained.LOSSES[done.task]}")
    for note in done.notes:
        print(f"note: {note}")
    return done
