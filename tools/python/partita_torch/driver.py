# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Runs the partita command, with options from Python."""

import ctypes
import difflib
import functools
import select
import json
import itertools
import os
import re
import shutil
import signal
import subprocess
import sys
import sysconfig
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import IO, Any, NoReturn

from .errors import InputError


def find_partita() -> str:
    # A notebook's kernel often lacks its own environment on the PATH.
    folders = [sysconfig.get_path("scripts"), os.environ.get("PATH", "")]
    found = shutil.which("partita", path=os.pathsep.join(folders))
    if not found:
        raise InputError("the command partita is not on the PATH; install it")
    return found


def _command(words: list[Any], options: Mapping[str, Any]) -> list[str]:
    """The options go to the command's input, as a config file."""
    own = ["--config", options["config"]] if "config" in options else []
    words = [find_partita(), *words, *own, "--config", "/dev/stdin"]
    return [str(word) for word in words]


def _config(options: Mapping[str, Any]) -> str:
    def plain(value: Any) -> Any:
        return value.tolist() if hasattr(value, "tolist") else str(value)

    values = {key: each for key, each in options.items() if key != "config"}
    return json.dumps(values, default=plain, ensure_ascii=False, indent=1)


def error_in(output: str) -> str:
    """Returns a message without the command's name, its usage and its config."""
    text = output.partition("error: ")[2] or output.removeprefix("partita: ")
    return re.sub(
        r"(?s)^/dev/stdin[\d:]* |\nusage: partita .*", "", text
    ).strip()


def list_options() -> dict[str, str]:
    """The flags of `partita train`, each with the name of its value or ""."""
    listing = subprocess.check_output(
        [find_partita(), "train", "--list-options"], text=True
    )
    rows = (line.split("\t") for line in listing.splitlines())
    return {row[0]: row[1] for row in rows}


def detect_gpus(options: Mapping[str, Any]) -> list[int]:
    """The compute capability of each GPU that a run with these options finds."""
    listed = options.get("hosts") or ""
    names = listed if isinstance(listed, list) else listed.split(",")
    # Hosts that are asked one by one try no connection to each other.
    if len(names) > 1:
        each = [detect_gpus({**options, "hosts": name}) for name in names]
        return [*itertools.chain(*each)] if all(each) else []
    words = [find_partita(), "machines", "--detect"]
    for key in ("hosts", "ssh", "remote_dir", "host_timeout"):
        if value := options.get(key):
            text = ",".join(value) if isinstance(value, list) else value
            words.append(f"--{key.replace('_', '-')}={text}")
    result = subprocess.run(words, capture_output=True, text=True, check=False)
    if result.returncode:
        raise InputError(error_in(result.stderr))
    found = re.findall(r"(?m)^# (.*?): .*, sm_(\d+), ", result.stdout)
    hosts = set(re.findall(r"(?m)^# (.*?): \d+ cores", result.stdout))
    # One program runs on all hosts.
    is_everywhere = hosts == {host for host, _ in found}
    return [int(number) for _, number in found if is_everywhere]


def check_options(options: Mapping[str, Any], evaluates: bool) -> None:
    """Raises what `partita train` would object to before it reads a model."""
    known = [name.lstrip("-").replace("-", "_") for name in list_options()]
    for key in options:
        if key not in known:
            close = difflib.get_close_matches(key, known, n=1)
            raise TypeError(
                f"train() has no option '{key}'; "
                + (
                    f"did you mean '{close[0]}'?"
                    if close
                    else "see partita train --help"
                )
            )
    held_out = ["--eval-data", "data.py:val"] if evaluates else []
    check_words(["--data", "data.py:train", *held_out], options)


def check_words(words: list[Any], options: Mapping[str, Any]) -> None:
    """Does the same for words of the command line, which win over `options`."""
    missing = "/dev/null/model.onnx"
    result = subprocess.run(
        _command(["train", missing, *words], options),
        input=_config(options),
        capture_output=True,
        encoding="utf-8",
        check=False,
    )
    if missing not in result.stderr:
        raise InputError(error_in(result.stderr))


def _lines_of(
    pipe: IO[str], meanwhile: Callable[[], None] | None
) -> Iterator[str]:
    unread = b""
    while True:
        if meanwhile and not select.select([pipe], [], [], 0.02)[0]:
            meanwhile()
        elif received := os.read(pipe.fileno(), 1 << 16):
            *lines, unread = re.split(rb"\r\n?|\n", unread + received)
            yield from (line.decode(errors="replace") + "\n" for line in lines)
        else:
            yield unread.decode(errors="replace")
            return


def _stopping_with_parent() -> Callable[[], object]:
    """A run that waits for this process must not outlive it."""
    set_death_signal = 1
    return functools.partial(
        ctypes.CDLL(None).prctl, set_death_signal, int(signal.SIGTERM)
    )


def run_training(
    words: list[Any],
    options: Mapping[str, Any],
    meanwhile: Callable[[], None] | None = None,
) -> None:
    """Shows the output of `partita train`, and passes an interruption on to it.

    `meanwhile` is called often while the run prints nothing.

    Raises:
        KeyboardInterrupt: The run has stopped, and has saved what it could.
        RuntimeError: The run has failed.
    """
    # Workers have to find the modules that the pickled data set comes from.
    libraries = (sys.prefix, sys.base_prefix)
    own = [os.path.abspath(x) for x in sys.path if not x.startswith(libraries)]
    # PYTHONPATH comes before the libraries, unlike what a script has appended.
    first = itertools.takewhile(
        lambda x: x != sysconfig.get_path("purelib"), sys.path
    )
    variables = {
        "PARTITA_APPENDED_PATH": os.pathsep.join(
            sorted({*own} - {*map(os.path.abspath, first)})
        ),
        "PARTITA_PYTHON": sys.executable,
        "PYTHONPATH": os.pathsep.join(own),
    }
    # Only this process gets a terminal's Ctrl-C, so that it counts once.
    with subprocess.Popen(
        _command(["train", *words], options),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        encoding="utf-8",
        errors="replace",
        env=variables | os.environ | {"PYTHONPATH": variables["PYTHONPATH"]},
        start_new_session=True,
        preexec_fn=_stopping_with_parent() if meanwhile else None,
    ) as process:
        assert process.stdin and process.stdout
        process.stdin.write(_config(options))
        process.stdin.close()
        errors = ""
        while process.returncode is None:
            try:
                for line in _lines_of(process.stdout, meanwhile):
                    print(line, end="", flush=True)
                    errors += line if errors or "error: " in line else ""
                process.wait()
            except KeyboardInterrupt:
                process.send_signal(signal.SIGINT)
    if process.returncode == 128 + signal.SIGINT:
        raise KeyboardInterrupt
    if process.returncode:
        raise RuntimeError(
            error_in(errors) or f"partita train ended with {process.returncode}"
        )


def become_training(words: list[Any], options: Mapping[str, Any]) -> NoReturn:
    """Replaces this process by `partita train`, which so gets the terminal, the
    signals and the memory that PyTorch has taken."""
    reader, writer = os.pipe()
    os.write(writer, _config(options).encode())
    os.close(writer)
    os.set_inheritable(reader, True)
    *line, _ = _command(["train", *words], options)
    sys.stdout.flush()
    sys.stderr.flush()
    os.execv(line[0], [*line, f"/dev/fd/{reader}"])


def export_state(model: Path, weights: Path, state: Path) -> None:
    """Writes trained weights as a state dict, with adapters merged."""
    words = [
        "export",
        model,
        "--weights",
        weights,
        "--format",
        "torch",
        "-o",
        state,
    ]
    result = subprocess.run(
        [find_partita(), *map(str, words)],
        capture_output=True,
        text=True,
        check=False,
    )
    if result.returncode:
        raise RuntimeError(error_in(result.stderr))
