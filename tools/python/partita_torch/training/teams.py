# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Turns the calls of train() in all copies of a script into one run."""

import contextlib
import os
import signal
import threading
from collections.abc import Callable, Iterator
from typing import Any

from torch.utils.data import DataLoader

from .. import copies
from ..digests import digest_of
from ..errors import InputError, summary
from ..options import TrainOptions
from ..workers import fields
from ..workers.guard import STOP_SIGNALS
from ..workers.loaders import SeededLoader
from ..workers.seeding import SeededDataset, keeping_globals
from . import ddp, handover
from .handover import Inbox, Objects
from .process import Terminated

Result = dict[str, Any]
# If the copies differ in their data, the error of `partita join` quotes this.
_SAME_DATA = "data that begin with"


class Team:
    """Is the copies of a script, which may be this one alone."""

    def __init__(self, started: tuple[int, int], options: TrainOptions) -> None:
        """`started` has the rank and the count that the scheduler has set."""
        group = ddp.process_group()
        self.has_group = group[1] > 1
        self.rank, self.size = group if self.has_group else started
        self._options = options
        if options.hosts and (self.rank or self.has_group):
            copies.refuse_hosts(self.rank, self.size)
        if options.hosts:
            self.size = 1
        is_spawned = self.has_group and (
            group != started or "MASTER_ADDR" not in os.environ
        )
        self._variables = ddp.variables_of_group() if is_spawned else {}

    def run(
        self, work: Callable[[], Result], objects: Objects, data: Any
    ) -> Result:
        """Only copy 0 calls `work`. All return its result, or raise its error."""
        if self.size == 1:
            with copies.working():
                return work()
        same = [
            *copies.texts_of(self._options.flags),
            *_describe(objects, data),
        ]
        # Copies that have samples of their own would train on those of copy 0.
        if self._options.is_strict:
            same.append(f"{_SAME_DATA} #{_digest_of_start(data)[:8]}")
        with Inbox.create() as inbox:
            join = copies.Join(
                same, self._options, self._variables | inbox.variables
            )
            try:
                if self.rank:
                    result, code = _follow(join, inbox, objects), 0
                else:
                    result = self._lead(join, work, objects)
                    code = _exit_code_of(result)
            except BaseException:
                join.process.kill()
                join.end(1)
                raise
            code, error = join.end(code)
        if _SAME_DATA in error:
            error += (
                ". Only the data of copy 0 are read, so each copy needs the whole "
                "data set, and random data need a seed; strict=False goes on"
            )
        # A copy that is lost has stopped the run as a signal would.
        if error and not isinstance(result, dict | Exception):
            raise RuntimeError(error)
        if isinstance(result, BaseException):
            raise result
        if not isinstance(result, dict):
            raise Terminated if code > 128 else RuntimeError("copy 0 has ended")
        return result

    def _lead(
        self, join: copies.Join, work: Callable[[], Result], objects: Objects
    ) -> Result | BaseException | None:
        result: Result | BaseException
        with _handling(_pass_on(join)):
            if not (directory := join.await_others()):
                return None
            try:
                with (
                    _handling(_terminate),
                    copies.working(directory),
                    ddp.without_collectives()
                    if self.has_group
                    else contextlib.nullcontext(),
                ):
                    result = work()
            except BaseException as error:
                result = error
            handover.send(directory, self.size, objects, _portable(result))
        return result


def _follow(join: copies.Join, inbox: Inbox, objects: Objects) -> Any:
    with _handling(_pass_on(join), (*STOP_SIGNALS, signal.SIGINT)):
        result = inbox.receive(join.process, objects)
    return Terminated() if result == Terminated.__name__ else result


def _portable(result: Result | BaseException) -> object:
    """Not every exception can be pickled, so the others get a plain one."""
    if isinstance(result, Terminated):
        return Terminated.__name__
    if isinstance(result, KeyboardInterrupt):
        return KeyboardInterrupt()
    if isinstance(result, BaseException):
        kind = InputError if isinstance(result, InputError) else RuntimeError
        return kind(f"in copy 0: {summary(result)}")
    return result


def _exit_code_of(result: object) -> int:
    if isinstance(result, Terminated | KeyboardInterrupt):
        return 128 + signal.SIGTERM
    return 0 if isinstance(result, dict) else 1


def _pass_on(join: copies.Join) -> Callable[[int], None]:
    return lambda _: join.process.send_signal(signal.SIGTERM)


def _terminate(number: int) -> None:
    """While the run trains, SIGTERM has another handler, which lets it save."""
    if number == signal.SIGTERM:
        raise Terminated
    os.kill(os.getpid(), signal.SIGTERM)


@contextlib.contextmanager
def _handling(
    handle: Callable[[int], None], numbers: tuple[int, ...] = STOP_SIGNALS
) -> Iterator[None]:
    with contextlib.ExitStack() as undo:
        # Only the main thread may handle signals.
        is_main = threading.current_thread() is threading.main_thread()
        for each in numbers if is_main else ():
            # As under nohup.
            if signal.getsignal(each) == signal.SIG_IGN:
                continue
            before = signal.signal(each, lambda number, _: handle(number))
            undo.callback(signal.signal, each, before or signal.SIG_DFL)
        yield


def _describe(objects: Objects, data: Any) -> Iterator[str]:
    """Yields what the copies must share beside their options."""
    module = objects.code["module"]
    names = [name for name, _ in module.named_parameters()]
    yield f"the module {type(module).__name__} #{digest_of(names)[:8]}"
    for each in objects.others:
        rates = [x.get("lr") for x in getattr(each, "param_groups", ())]
        yield f"a {type(each).__name__} {rates or ''}"[:100].strip()
    is_loader = isinstance(data, DataLoader)
    samples = data.dataset if is_loader else data
    with contextlib.suppress(TypeError):
        yield f"{len(samples)} samples"
    if is_loader and data.batch_size:
        yield f"batches of {data.batch_size}"


def _digest_of_start(data: Any) -> str:
    if ddp.replicas_of(data) > 1:
        data = data.dataset
    # Copy 0 reports what is wrong with the data.
    with contextlib.suppress(Exception), keeping_globals():
        is_loader = isinstance(data, DataLoader)
        first = (
            SeededLoader(data).batch(0, 0)
            if is_loader
            else SeededDataset(data)[0]
        )
        return digest_of(x.tobytes() for x in fields.arrays_of(first).values())
    return ""
