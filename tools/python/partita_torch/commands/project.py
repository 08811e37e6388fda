# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Exports and tokenises for `partita-torch train`, unless that is done already.

The run directory keeps each export and data folder under a digest of all that it
was made from.

Without --sequence-length, the samples are first tokenised for rows of the usual
length. If some are too long, that attempt leaves only their lengths in its
folder, and the next one has longer rows.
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
from ..models.stored_adapter import has_adapter_on_hub
from ..privacy import close_to_others
from ..staging import SCRATCH, scratch_in
from ..text.data_folder import Request, list_images
from ..text.lengths import Shape, TooLong, TwoShapes, choose_short_shape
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
# A data folder's digest has these fields of a Request by other means.
_APART = ("model", "files", "output", "chat_template", "no_strict", "shapes")


def is_prepared(files: Sequence[Path]) -> bool:
    """True for a folder that a program reads itself, such as one of images."""
    endings = (".npy", ".jpg", ".jpeg", ".png")
    return len(files) == 1 and any(
        each.suffix.lower() in endings for each in files[0].rglob("*")
    )


class Project:
    """Makes the inputs of `partita train`, or finds them made."""

    def __init__(
        self,
        own: argparse.Namespace,
        folder: Path,
        name: str,
        *,
        resumes: bool = False,
        chooses_length: bool = False,
        takes_two_shapes: bool = False,
        cache: Any = None,
    ) -> None:
        """With `chooses_length`, the lengths in `own` grow as samples need."""
        self._own, self._folder, self._name = own, folder, name
        self._resumes, self._takes_two_shapes = resumes, takes_two_shapes
        self._cache = cache
        self._usual = (
            (own.sequence_length, own.target_length) if chooses_length else None
        )
        self._shapes: TwoShapes | None = None
        # These are the lengths of the training samples, as TooLong has them.
        self._counts: list[list[int]] = []
        self.has_preferences = bool(self._own.preferences)
        source = hub.require_config(self._own.model)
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
        own.vocab_size = own.vocab_size or facts.get("vocab_size")
        model, loss = self._export(self._name)
        facts["loss"] = loss | ({"loss": "dpo"} if self.has_preferences else {})
        if self._shapes:
            _, name, short = self._shapes
            other, _ = self._export(
                name,
                sequence_length=short.sequence,
                target_length=short.target or None,
            )
            words.append(f"--entry=file={os.path.relpath(other, model.parent)}")
        return [os.path.join(".", model), *words], facts

    def prepare_data(self) -> tuple[list[str], dict[str, Any]]:
        """Does the same without the model."""
        own, self._shapes = self._own, None
        if self._usual:
            own.sequence_length, own.target_length = self._usual
        may_grow = bool(self._usual)
        while True:
            try:
                return self._prepare_files(may_grow)
            except TooLong as error:
                may_grow = may_grow and self._lengthen(error.needed)
                if not may_grow and not own.truncate:
                    raise

    def _lengthen(self, needed: Shape) -> bool:
        """Returns False if the rows are as long as they may be."""
        own = self._own
        target = own.target_length or own.sequence_length
        before = Shape(own.sequence_length, target if needed.target else 0)
        after = Shape(*map(max, before, needed))
        # A target length that the user has given stays.
        if self._usual and self._usual[1]:
            after = after._replace(target=before.target)
        if after == before:
            return False
        own.sequence_length = after.sequence
        own.target_length = after.target or own.target_length
        # Packed rows have no padding to save, and images fix much of a row.
        if self._takes_two_shapes and not (own.pack_samples or own.max_images):
            short = choose_short_shape(self._counts, after)
            name = self._name
            self._shapes = short and TwoShapes(name, f"{name}-short", short)
        return True

    def _prepare_files(
        self, may_grow: bool
    ) -> tuple[list[str], dict[str, Any]]:
        own = self._own
        facts: dict[str, Any] = {}
        if is_prepared(own.data):
            words = [f"--data={own.data[0]}"]
            self.has_preferences = any(own.data[0].rglob("pairs.npy"))
            if own.validation_split:
                words.append(f"--validation-split={own.validation_split}")
        else:
            try:
                data, facts = self._tokenize(own.data, may_grow)
            except TooLong as error:
                self._counts = error.counts
                raise
            self._counts = facts.get("counts", [])
            self.has_preferences = facts["preferences"]
            words = [f"--data={data}"]
            # A program looks for shapes first, and for subsets inside of these.
            if own.validation_split and self._shapes:
                words = [f"--data={data}/train", f"--eval-data={data}/val"]
            elif own.validation_split:
                words.append(f"--eval-data={data}")
        if own.eval_data and is_prepared(own.eval_data):
            words.append(f"--eval-data={own.eval_data[0]}")
        elif own.eval_data:
            classes = facts.get("classes") or own.classes
            data, held_out = self._tokenize(
                own.eval_data, may_grow, classes=classes, show=0
            )
            words.append(f"--eval-data={data}")
            if size := held_out.get("vocab_size"):
                facts["vocab_size"] = size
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
        self, files: list[Path], may_grow: bool, **others: Any
    ) -> tuple[Path, dict[str, Any]]:
        """With `may_grow`, raises TooLong even under --truncate."""
        flags = argparse.Namespace(
            **vars(self._own) | others, files=files, is_own_command=False
        )
        names = [
            each.name
            for each in dataclasses.fields(Request)
            if each.name not in (*_APART, *_IMAGE_FLAGS)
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

        inputs = [contents, [getattr(flags, x) for x in names]]
        flags.shapes = self._shapes
        flags.truncate = None if may_grow else flags.truncate

        def make(folder: Path) -> dict[str, Any]:
            flags.output = folder
            try:
                done = preparation.tokenize(flags)
            except TooLong as error:
                if not may_grow:
                    raise
                return {"too_long": [str(error), error.needed, error.counts]}
            return {
                "rows": done.rows(),
                "preferences": isinstance(done.layout, Preference),
                "classes": done.classes,
                "class_count": done.class_count,
                "counts": done.lengths.counts(),
                "vocab_size": done.vocab_size,
            }

        rules = [flags.no_strict, flags.truncate, flags.shapes]
        folder, facts = self._provide("data", inputs, make, rules)
        if "too_long" in facts:
            raise TooLong(*facts["too_long"])
        return folder, facts

    def _export(self, name: str, **others: Any) -> tuple[Path, dict[str, Any]]:
        flags = argparse.Namespace(
            **vars(self._own) | others, batch=None, is_own_command=False
        )

        def make(folder: Path) -> dict[str, Any]:
            # A start that finds its export in the run needs no PyTorch.
            from ..exporting.cache.store import keeping_translations

            flags.output = folder / f"{name}.onnx"
            with keeping_translations(self._cache):
                return preparation.options_of(preparation.export_model(flags))

        inputs = [
            name,
            *(getattr(flags, x) for x in (*_SHAPE_FLAGS, *_MODEL_FLAGS)),
            *filter(None, [flags.max_images, flags.train_vision]),
        ]
        rules = ["merged"] if has_adapter_on_hub(flags.model) else []
        # Earlier exports lack the order of colours, for example.
        processor = hub.find_file(flags.model, "preprocessor_config.json")
        if processor and not flags.max_images:
            rules.append("measured")
        folder, loss = self._provide("model", inputs, make, rules)
        return folder / f"{name}.onnx", loss

    def _folder_for(self, kind: str, inputs: object) -> Path:
        text = json.dumps([self._model_digest, inputs], sort_keys=True)
        digest = hashlib.sha256(text.encode()).hexdigest()
        return self._folder / f"{kind}-{digest[:12]}"

    def _provide(
        self,
        kind: str,
        inputs: object,
        make: Callable[[Path], dict[str, Any]],
        rules: Sequence[object] = (),
    ) -> tuple[Path, dict[str, Any]]:
        """Returns the folder that `make` fills for `inputs`, and what it returned.

        Earlier releases had no `rules`, and cut long samples, for example. Such
        a folder serves the run that has begun with it, and no new one.
        """
        released = self._folder_for(kind, inputs)
        folder = self._folder_for(kind, [inputs, rules]) if rules else released
        if self._resumes and released.exists() and not folder.exists():
            folder = released
        with contextlib.suppress(OSError, ValueError):
            facts = json.loads((folder / _MADE).read_bytes())
            if "too_long" not in facts:
                print(f"cached    {folder}")
            return folder, facts
        _remove_unfinished(folder)
        is_new = not self._folder.exists()
        # A failure removes the directories that this has made.
        with scratch_in(self._folder):
            if is_new:
                close_to_others(self._folder)
            folder.mkdir(mode=0o700)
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
