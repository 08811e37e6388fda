# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""`partita-torch train --own-data`: each site tokenises its own files.

`partita train --prepare` runs this module on every host.
"""

import argparse
import contextlib
import io
import json
import os
import shlex
import sys
from pathlib import Path

from ..errors import InputError
from .project import Project

_FILES = ("data", "eval_data")
_MISSING = (
    "--own-data tokenises at each site; install partita[hub] for its python3"
)


def words_for(own: argparse.Namespace, run: Path, resumes: bool) -> list[str]:
    """Returns the flags that have each host prepare its samples, and read them."""
    if own.label_column and not (own.classes or own.num_labels):
        raise InputError(
            "--own-data: sites must number their classes alike; give --classes, or --num-labels for labels that are numbers"
        )
    if own.classes:
        own.num_labels = own.num_labels or len(own.classes)
    # The path is relative, because sites have other users and homes.
    folder = Path(run.resolve().name, "inputs")
    flags: dict[str, object] = dict(vars(own), passed=[], show=0, folder=folder)
    flags["resumes"] = resumes
    for key in _FILES:
        flags[key] = [
            (str(x), os.path.relpath(x)) for x in vars(own)[key] or ()
        ]
    script = (
        f"python={shlex.quote(sys.executable)}; "
        '[ -x "$python" ] || python=python3; '
        f"export PYTHONPATH={shlex.quote(os.environ.get('PYTHONPATH', ''))}; "
        f'"$python" -c "import partita_torch" 2>/dev/null || {{ echo "{_MISSING}"; exit 1; }}; '
        f'"$python" -m {__name__} {shlex.quote(json.dumps(flags, default=str))}'
    )
    words = [f"--prepare={script}", f"--data={folder / 'own-data'}"]
    if own.eval_data or own.validation_split:
        words.append(f"--eval-data={folder / 'own-eval-data'}")
    return words


def _find(paths: list[str]) -> Path:
    for path in map(Path, paths):
        if path.exists():
            return path
    raise InputError(f"'{paths[-1]}' does not exist in {Path.cwd()}")


def _prepare(own: argparse.Namespace) -> None:
    for key in _FILES:
        setattr(own, key, [*map(_find, getattr(own, key))])
    own.chat_template = own.chat_template and Path(own.chat_template)
    folder = Path(own.folder)
    # A command without this key comes from the config file of a stored run.
    project = Project(own, folder, "", resumes=vars(own).get("resumes", True))
    words, _ = project.prepare_data()
    if project.has_preferences and not own.preferences:
        raise InputError("the samples are preferences; give --loss dpo")
    folder.mkdir(parents=True, exist_ok=True)
    for word in words:
        flag, _, path = word.removeprefix("--").partition("=")
        if flag == "validation-split":
            raise InputError(
                "--own-data splits only text; give --eval-data for a prepared folder"
            )
        link = folder / f"own-{flag}"
        if link.exists() and not link.is_symlink():
            raise InputError(
                f"'{link}' is in the way of the link to this site's samples; "
                "move it away, or give another --run-dir"
            )
        link.unlink(missing_ok=True)
        link.symlink_to(Path(path).resolve())


if __name__ == "__main__":
    try:
        # The summary may quote samples, which are to stay here.
        with contextlib.redirect_stdout(io.StringIO()):
            _prepare(argparse.Namespace(**json.loads(sys.argv[1])))
    except InputError as error:
        sys.exit(str(error))
