# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Exports and tokenises for `partita-torch train`, unless that is done already.

The run directory keeps each export and data folder under a digest of all that it
was made from.
"""

import argparse
import contextlib
import dataclasses
import hashlib
import json
import os
import shutil
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

from ..errors import InputError
from ..models import hub, pretrained
from ..staging import SCRATCH, scratch_in
from ..text.data_folder import Request, list_images
from ..text.records import Preference
from . import preparation

# Larger files of a model are known by their size and time.
_MAX_READ_BYTES = 64 << 20
_MADE = "made.json"
_SHAPE_FLAGS = ("sequence_length", "target_length", "task", "pack_samples")
# These count only with images, so that other runs keep their folders.
_IMAGE_FLAGS = ("max_images", "image_size")
_MODEL_FLAGS = (
    "num_labels",
    "vocab_size",
    "image_size",
    "no_dropout",
    "copy_weights",
    "seed",
)


def is_prepared(files: Sequence[Path]) -> bool:
    """True for a folder that a program reads itself, such as one of images."""
    endings = (".npy", ".jpg", ".jpeg", ".png")
    return len(files) == 1 and any(
        each.suffix.lower() in endings for each in files[0].rglob("*")
    )


class Project:
    """Makes the inputs of `partita train`, or finds them made."""

    def __init__(
        self, own: argparse.Namespace, folder: Path, name: str
    ) -> None:
        self._own, self._folder, self._name = own, folder, name
        self.has_preferences = bool(self._own.preferences)
        source = hub.find_file(self._own.model, "config.json")
        if not source:
            raise InputError(
                f"cannot find the model '{self._own.model}'; expected a Hugging "
                "Face Hub name or a folder with a config.json"
            )
        # The Hub's cache has a folder for each commit, which fills as files are needed.
        is_local = Path(self._own.model).is_dir()
        self._model_digest = (
            _digest_of_files(
                (each for each in source.parent.iterdir() if each.is_file()),
                _MAX_READ_BYTES,
            )
            if is_local
            else source.parent.name
        )

    def prepare(self, has_data: bool) -> tuple[list[str], dict[str, Any]]:
        """Returns the words that name the inputs, and what is known of them."""
        own = self._own
        words, facts = self.prepare_data() if has_data else ([], {})
        # With dropout, the policy would differ from the reference from the start.
        own.no_dropout |= self.has_preferences
        own.num_labels = own.num_labels or self._count_classes(facts)
        model, loss = self._export()
        facts["loss"] = loss | ({"loss": "dpo"} if self.has_preferences else {})
        return [os.path.join(".", model), *words], facts

    def prepare_data(self) -> tuple[list[str], dict[str, Any]]:
        """Does the same without the model."""
        own = self._own
        facts: dict[str, Any] = {}
        if is_prepared(own.data):
            words = [f"--data={own.data[0]}"]
            self.has_preferences = any(own.data[0].rglob("pairs.npy"))
            if own.validation_split:
                words.append(f"--validation-split={own.validation_split}")
        else:
            data, facts = self._tokenize(own.data)
            self.has_preferences = facts["preferences"]
            words = [f"--data={data}"]
            if own.validation_split:
                words.append(f"--eval-data={data}")
        if own.eval_data and is_prepared(own.eval_data):
            words.append(f"--eval-data={own.eval_data[0]}")
        elif own.eval_data:
            classes = facts.get("classes") or own.classes
            data, _ = self._tokenize(own.eval_data, classes=classes, show=0)
            words.append(f"--eval-data={data}")
        return words, facts

    def _count_classes(self, facts: Mapping[str, Any]) -> int | None:
        """Returns the size of a new head, if the model's own does not fit."""
        config = pretrained.find_config(self._own.model)
        has_head = (pretrained.task_of(config) or "").endswith("classification")
        count: int = facts.get("class_count", 0)
        return (
            count
            if count and not (has_head and config.num_labels >= count)
            else None
        )

    def _tokenize(
        self, files: list[Path], **others: Any
    ) -> tuple[Path, dict[str, Any]]:
        flags = argparse.Namespace(
            **vars(self._own) | others, files=files, is_own_command=False
        )
        names = [
            each.name
            for each in dataclasses.fields(Request)
            if each.name
            not in ("model", "files", "output", "chat_template", *_IMAGE_FLAGS)
        ]
        read = [*files, *filter(None, [flags.chat_template])]
        below = (
            x
            for each in read
            for x in (sorted(each.rglob("*")) if each.is_dir() else [each])
        )
        contents = [
            _digest_of_files([each]) for each in below if each.is_file()
        ]
        if flags.max_images:
            names += _IMAGE_FLAGS
            images = (
                x
                for row in list_images(flags, files)
                for x in row
                if isinstance(x, Path)
            )
            contents.append(_digest_of_files(images))

        def make(folder: Path) -> dict[str, Any]:
            flags.output = folder
            done = preparation.tokenize(flags)
            return {
                "rows": done.arrays["input_ids"].rows,
                "preferences": isinstance(done.layout, Preference),
                "classes": done.classes,
                "class_count": done.class_count,
            }

        return self._provide(
            "data", [contents, [getattr(flags, x) for x in names]], make
        )

    def _export(self) -> tuple[Path, dict[str, Any]]:
        flags = argparse.Namespace(**vars(self._own), batch=None, is_own_command=False)

        def make(folder: Path) -> dict[str, Any]:
            flags.output = folder / f"{self._name}.onnx"
            words = preparation.export_model(flags).split()
            keys = (each.lstrip("-").replace("-", "_") for each in words[::2])
            return dict(zip(keys, words[1::2], strict=True))

        inputs = [
            self._name,
            *(getattr(flags, x) for x in (*_SHAPE_FLAGS, *_MODEL_FLAGS)),
            *filter(None, [flags.max_images, flags.train_vision]),
        ]
        folder, loss = self._provide("model", inputs, make)
        return folder / f"{self._name}.onnx", loss

    def _provide(
        self, kind: str, inputs: object, make: Callable[[Path], dict[str, Any]]
    ) -> tuple[Path, dict[str, Any]]:
        """Returns the folder that `make` fills for `inputs`, and what it returned."""
        text = json.dumps([self._model_digest, inputs], sort_keys=True)
        folder = (
            self._folder
            / f"{kind}-{hashlib.sha256(text.encode()).hexdigest()[:12]}"
        )
        with contextlib.suppress(OSError, ValueError):
            facts = json.loads((folder / _MADE).read_bytes())
            print(f"cached    {folder}")
            return folder, facts
        _remove_unfinished(folder)
        # A failure removes the directories that this has made.
        with scratch_in(self._folder):
            folder.mkdir()
            # While it is empty, this file marks the folder as unfinished.
            (folder / _MADE).touch()
            try:
                facts = make(folder)
            except BaseException:
                _remove_unfinished(folder)
                raise
        (folder / _MADE).write_text(json.dumps(facts) + "\n")
        return folder, facts


def _remove_unfinished(folder: Path) -> None:
    """Removes what a killed or failed command has left, and nothing else."""
    if not os.path.lexists(folder):
        return
    is_own = folder.is_dir() and not folder.is_symlink()
    if is_own and not (folder / _MADE).is_file():
        is_own = all(x.name.startswith(SCRATCH) for x in folder.iterdir())
    if not is_own:
        raise InputError(
            f"'{folder}' is in the way, and has no {_MADE} that marks it as "
            "made by partita-torch; move it away, or give another --run-dir"
        )
    shutil.rmtree(folder)


def _digest_of_files(
    files: Iterable[Path], most_read: float = float("inf")
) -> str:
    digest = hashlib.sha256()
    for file in sorted(files):
        status = file.stat()
        digest.update(os.fsencode(file.suffix))
        if status.st_size > most_read:
            digest.update(f"{status.st_size} {int(status.st_mtime)}".encode())
            continue
        with file.open("rb") as content:
            digest.update(hashlib.file_digest(content, "sha256").digest())
    return digest.hexdigest()
