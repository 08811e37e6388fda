# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Gives the objects of every copy of a script what those of copy 0 have."""

import contextlib
import dataclasses
import os
import pickle
import select
import subprocess
import tempfile
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import IO, Any

import torch

from .. import copies
from ..devices import pickling
from ..errors import InputError
from ..exporting.snapshot import Snapshot
from ..exporting.tracing.writes import named_state

_INBOX = "PARTITA_INBOX"


@dataclasses.dataclass
class Objects:
    """Are what a call of train() changes."""

    # This has the module, the step and the loss, which may reach more modules.
    code: Mapping[str, Any]
    # These are the optimizers and the schedulers.
    others: list[Any]

    def tensors(self) -> dict[str, torch.Tensor]:
        found: dict[int, tuple[str, torch.Tensor]] = {}
        for path, module in Snapshot(self.code).modules.items():
            for name, each in named_state(module).items():
                found.setdefault(id(each), (f"{path}.{name}", each))
        return dict(found.values())

    def with_state(self) -> list[Any]:
        return [x for x in self.others if hasattr(x, "load_state_dict")]


def send(directory: str, size: int, objects: Objects, result: object) -> None:
    """`result` is what train() returns, or the exception that it raises."""
    tensors = {
        name: x.detach()
        for name, x in objects.tensors().items()
        if not torch.nn.parameter.is_lazy(x)
    }
    states = [x.state_dict() for x in objects.with_state()]

    def send_to(rank: int) -> None:
        session = copies.start_session(directory, rank, f'cat >"${_INBOX}"')
        # `partita join` reports a copy that has ended.
        with contextlib.suppress(BrokenPipeError), session:
            stream: Any = session.stdin
            # One tensor at a time needs no second copy of the module.
            for item in (len(tensors), *tensors.items(), states, result):
                pickling.dump(item, stream, for_workers=False)

    with ThreadPoolExecutor(max_workers=8) as pool:
        list(pool.map(send_to, range(1, size)))


class Inbox:
    """Is a named pipe, through which another copy gets what `send` sends."""

    def __init__(self, path: str) -> None:
        self.variables = {_INBOX: path}
        os.mkfifo(path)
        self._pipe = os.open(path, os.O_RDONLY | os.O_NONBLOCK)

    @staticmethod
    @contextlib.contextmanager
    def create() -> Iterator["Inbox"]:
        with tempfile.TemporaryDirectory(prefix="partita-") as folder:
            inbox = Inbox(os.path.join(folder, "inbox"))
            try:
                yield inbox
            finally:
                os.close(inbox._pipe)

    def receive(self, join: subprocess.Popen[str], objects: Objects) -> Any:
        """Returns the result, or None if the job ends without one."""
        while True:
            has_ended = join.poll() is not None
            if select.select([self._pipe], [], [], 0.1)[0]:
                break
            if has_ended:
                return None
        os.set_blocking(self._pipe, True)
        with (
            open(self._pipe, "rb", closefd=False) as stream,
            contextlib.suppress(EOFError, pickle.UnpicklingError),
        ):
            return _load(stream, objects)
        return None


def _load(stream: IO[bytes], objects: Objects) -> Any:
    own = objects.tensors()
    for _ in range(pickle.load(stream)):
        name, value = pickle.load(stream)
        # Only copy 0 may have a module, such as one that it evaluates.
        if (tensor := own.get(name)) is None:
            continue
        if torch.nn.parameter.is_lazy(tensor):
            tensor.materialize(value.shape)
        if tensor.shape != value.shape:
            raise InputError(
                f"{name} has the shape {[*tensor.shape]} here, and "
                f"{[*value.shape]} in copy 0; give all copies the same module"
            )
        with torch.no_grad():
            tensor.copy_(value)
    states = pickle.load(stream)
    for each, state in zip(objects.with_state(), states, strict=True):
        each.load_state_dict(state)
    return pickle.load(stream)
