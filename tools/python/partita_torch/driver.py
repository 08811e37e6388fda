# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Runs the partita command, with options from Python."""

import dataclasses
import json
import os
import re
import shutil
import subprocess
import sys
import sysconfig
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, NoReturn

from .errors import InputError


def find_partita() -> str:
    # A notebook's kernel often lacks its own environment on the PATH.
    folders = [sysconfig.get_path("scripts"), os.environ.get("PATH", "")]
    found = shutil.which("partita", path=os.pathsep.join(folders))
    if not found:
        raise InputError("the command partita is not on the PATH; install it")
    return found


def command_line(words: list[Any], options: Mapping[str, Any]) -> list[str]:
    """The options go to the command's input, as a config file."""
    own = ["--config", options["config"]] if "config" in options else []
    words = [find_partita(), *words, *own, "--config", "/dev/stdin"]
    return [str(word) for word in words]


def config_text(options: Mapping[str, Any]) -> str:
    def plain(value: Any) -> Any:
        return value.tolist() if hasattr(value, "tolist") else str(value)

    values = {key: each for key, each in options.items() if key != "config"}
    return json.dumps(values, default=plain, ensure_ascii=False, indent=1)


class ErrorReport:
    """Collects the errors of the commands that get `variables` in this block.

    Attributes:
        text: After the block, their messages, without anything else they print.
    """

    def __enter__(self) -> "ErrorReport":
        self._file = tempfile.NamedTemporaryFile(prefix="partita-errors-")
        self.variables = {"PARTITA_ERROR_REPORT": self._file.name}
        return self

    def __exit__(self, *_: object) -> None:
        with self._file as file:
            messages = file.read().decode(errors="replace").split("\0")
        # Several ranks and their launcher may report the same error.
        self.text = _without_place("\n".join(dict.fromkeys(messages)).strip())


def _without_place(message: str) -> str:
    """A keyword has no place in a config file that the user could look up."""
    return re.sub(r"^/dev/stdin[\d:]* ", "", message)


def run(
    words: Sequence[object],
    folder: Path | None = None,
    *,
    text: str | None = None,
    variables: Mapping[str, str] | None = None,
    shows_notes: bool = False,
) -> tuple[str, str]:
    """Runs partita or one of its programs in `folder`, with `text` as input.

    Returns its output, and why it has failed, which is "" if it has not.
    """
    done, fault = execute(words, folder, text, variables, shows_notes)
    return done.stdout, fault


def execute(
    words: Sequence[object],
    folder: Path | None = None,
    text: str | None = None,
    variables: Mapping[str, str] | None = None,
    shows_notes: bool = False,
) -> tuple["subprocess.CompletedProcess[str]", str]:
    """As `run`, but returns the exit code and the notes with the output."""
    with ErrorReport() as errors:
        done = subprocess.run(
            list(map(str, words)),
            cwd=folder,
            env={**os.environ, **(variables or {}), **errors.variables},
            input=text,
            stdout=subprocess.PIPE,
            stderr=None if shows_notes else subprocess.PIPE,
            encoding="utf-8",
            errors="replace",
            check=False,
        )
    if not done.returncode:
        return done, ""
    said = (done.stderr or "").strip()
    return done, errors.text or said or f"exit code {done.returncode}"


@dataclasses.dataclass
class Resolved:
    """What `partita train` makes of keywords and of their config file.

    Attributes:
        values: Each option that was given, by a key such as "run_dir". A
            switch is True or absent, but "strict" may be False. A whole
            number is an int, a repeatable option a list, and all else text,
            as are 0.1 and a list of hosts. As options, they mean the same
            again.
        groups: The group of every option. "optimizer" and "schedule" have
            those that an optimizer or a scheduler object replaces.
        mathematical: The options that change what is computed, and not only
            where, how fast or for how long, or what is written.
        copies: What `find_copies` returns.
    """

    values: dict[str, Any]
    groups: dict[str, str]
    mathematical: set[str]
    copies: tuple[int, int] = (0, 1)


def _ask(words: Sequence[str], options: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the JSON of `partita train --print-options`."""
    result = subprocess.run(
        command_line(["train", "--print-options", *words], options),
        input=config_text(options).encode(),
        capture_output=True,
        check=False,
    )
    if not result.stdout:
        said = result.stderr.decode(errors="replace").partition("\n")[0]
        raise InputError(
            f"{find_partita()} cannot check the options, and may be of another "
            f"version than partita_torch: {said}"
        )
    answer: dict[str, Any] = json.loads(result.stdout)
    return answer


def _raise_fault(answer: Mapping[str, Any], kind: str) -> None:
    if kind in answer:
        raise InputError(_without_place(answer[kind]))


def _key_of(flag: str) -> str:
    return flag.lstrip("-").replace("-", "_")


def _resolved_in(answer: Mapping[str, Any]) -> Resolved:
    options = {_key_of(each["name"]): each for each in answer["options"]}
    return Resolved(
        {
            key: each["value"]
            for key, each in options.items()
            if "value" in each and key != "config"
            # Unlike the command, the Python call is strict by default.
            if each["value"] is not False or key == "strict"
        },
        {key: each["group"] for key, each in options.items()},
        {key for key, each in options.items() if each["mathematical"]},
        _copies_in(answer),
    )


def list_options() -> dict[str, str]:
    """The flags of `partita train`, each with the name of its value or ""."""
    return {each["name"]: each["takes"] for each in _ask([], {})["options"]}


def help_on(topic: str) -> str:
    """Returns what `partita train --help TOPIC` prints."""
    return subprocess.check_output(
        [find_partita(), "train", f"--help={topic}"], text=True, errors="replace"
    )


def find_copies() -> tuple[int, int]:
    """Returns the rank and the count of the copies that a scheduler has started."""
    return _copies_in(_ask([], {}))


def _copies_in(answer: Mapping[str, Any]) -> tuple[int, int]:
    found = answer.get("copies", {})
    return found.get("rank", 0), found.get("size", 1)


def resolve(
    options: Mapping[str, Any], evaluates: bool, caller: str = "train"
) -> Resolved:
    """Merges the keywords of `train` with their config file, and checks them.

    A keyword that is None is not given. `evaluates` says whether the call has
    data to evaluate on, apart from a `validation_split`.

    Raises:
        TypeError: A keyword is no option.
        InputError: `partita train` would object before it reads a model.
    """
    options = {key: each for key, each in options.items() if each is not None}
    answer = _ask([], options)
    resolved = _resolved_in(answer)
    for key in options:
        if key not in resolved.groups:
            meant = _ask(["--" + key.replace("_", "-")], {}).get("meant")
            hint = f"did you mean '{_key_of(meant or '')}'?"
            raise TypeError(
                f"{caller}() has no option '{key}'; "
                + (hint if meant else "see partita train --help")
            )
    _raise_fault(answer, "error")
    # The command splits only files, so it gets the two parts of a Dataset.
    others = dict(resolved.values)
    is_split = float(others.pop("validation_split", 0)) > 0
    held_out = ["--eval-data=data.py:val"] if evaluates or is_split else []
    check_words(["--data=data.py:train", *held_out], others)
    return resolved


def read_words(
    words: Sequence[str], options: Mapping[str, Any]
) -> tuple[dict[str, Any], list[dict[str, Any]]]:
    """Merges words of the command line with `options`, over which they win.

    Each option is checked alone, since the caller has yet to add its defaults.

    Returns:
        The values, as `Resolved` has them, and the entries of the config file
        whose keys are in $PARTITA_CALLER_KEYS.
    """
    answer = _ask(words, options)
    _raise_fault(answer, "error")
    return _resolved_in(answer).values, answer["caller"]


def check_words(words: Sequence[str], options: Mapping[str, Any]) -> None:
    """Raises what `partita train` would object to before it reads a model."""
    answer = _ask(words, options)
    _raise_fault(answer, "error")
    _raise_fault(answer, "conflict")


def ask_for_gpus(
    words: Sequence[str], options: Mapping[str, Any], variables: Mapping[str, str]
) -> dict[str, Any]:
    """Returns the JSON of `partita train --print-gpus`."""
    return _foresee(["--print-gpus", *words], options, variables)


def ask_for_network(
    options: Mapping[str, Any], variables: Mapping[str, str]
) -> dict[str, Any]:
    """Returns the JSON of `partita train --print-network`."""
    return _foresee(["--print-network"], options, variables)


def _foresee(
    words: Sequence[str], options: Mapping[str, Any], variables: Mapping[str, str]
) -> dict[str, Any]:
    line = command_line(["train", *words], options)
    output, fault = run(line, text=config_text(options), variables=variables)
    if fault:
        raise InputError(fault)
    answer: dict[str, Any] = json.loads(output)
    return answer


def become_training(
    words: list[Any], options: Mapping[str, Any], variables: Mapping[str, str]
) -> NoReturn:
    """Replaces this process by `partita train`, which so gets the terminal, the
    signals and the memory that PyTorch has taken."""
    reader, writer = os.pipe()
    os.write(writer, config_text(options).encode())
    os.close(writer)
    os.set_inheritable(reader, True)
    *line, _ = command_line(["train", *words], options)
    sys.stdout.flush()
    sys.stderr.flush()
    os.execve(line[0], [*line, f"/dev/fd/{reader}"], os.environ | variables)


def export_state(model: Path, weights: Path, state: Path) -> None:
    """Writes trained weights as a state dict, with adapters merged."""
    words = ["export", model, "--weights", weights, "--format", "torch"]
    if fault := run([find_partita(), *words, "-o", state])[1]:
        raise RuntimeError(fault)
