# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Connects the processes of a DDP script to process 0, which has the programs.

The *programs* are the executables compiled from the script's step. The *team*
is all processes of a script that uses DistributedDataParallel (DDP). Process 0
is its *leader*, and each other process is a *follower* with a connection to the
leader.

torch.distributed cannot carry their messages, because a follower may read the
weights while process 0 waits in one of the script's barriers. So the leader has
a thread for each follower. A follower sends these messages, and waits for the
reply to the first two:

    ("call", ...)    its inputs for a step, which runs once all have arrived
    ("fetch", keys)  a request for tensors, as the last step has left them
    ("end",)         its script has ended

On one host the connections are Unix sockets. On several hosts they use TCP, and
each process also starts a `partita join`, through which `partita train` starts
the programs' ranks on that process's host.
"""

import contextlib
import functools
import io
import multiprocessing
import os
import pickle
import secrets
import socket
import sys
import threading
from collections.abc import Callable
from multiprocessing.connection import Client, Connection, Listener
from typing import Any

import torch
from torch import distributed

from .. import copies
from ..errors import InputError, summary
from ..exporting.torch_internals import DisableTorchFunction
from ..training import ddp
from ..training.process import RunError
from . import programs
from .residence import LOCK

# When its script ends, process 0 goes on serving the followers for at most this
# long. The wait is limited because they might be waiting for process 0.
_SECONDS_TO_LINGER = 60


def _tensor_from(data: Any, dtype: torch.dtype, shape: Any) -> torch.Tensor:
    return torch.from_numpy(data).view(dtype).view(shape)


class _Pickler(pickle.Pickler):
    def reducer_override(self, thing: Any) -> Any:
        """Pickles only a tensor's elements, dtype and shape.

        PyTorch's own pickling would send a view's whole storage, and restore
        the tensor on the sender's device.
        """
        if not torch.is_tensor(thing):
            return NotImplemented
        data = thing.detach().cpu().contiguous().view(-1).view(torch.uint8)
        return _tensor_from, (data.numpy(), thing.dtype, tuple(thing.shape))


def _send(connection: Connection, message: Any) -> None:
    if isinstance(message, BaseException):
        kind = next(
            (x for x in (InputError, IndexError) if isinstance(message, x)),
            RunError,
        )
        message = kind(summary(message))
    stream = io.BytesIO()
    with DisableTorchFunction():
        _Pickler(stream, pickle.HIGHEST_PROTOCOL).dump(message)
    connection.send_bytes(stream.getbuffer())


def _without_delay(connection: Connection) -> Connection:
    with socket.socket(fileno=os.dup(connection.fileno())) as twin:
        if twin.family != socket.AF_UNIX:
            twin.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection


def _has_failed() -> bool:
    """True if the script has ended with an uncaught exception."""
    return hasattr(sys, "last_value")


class Leader:
    """The side of process 0, which serves the followers.

    Attributes:
        fetch: Answers a "fetch" message. The caller must set it.
        directory: On several hosts, the directory through which `partita train`
            reaches the others.
    """

    def __init__(
        self, connections: list[Connection], join: copies.Join | None
    ) -> None:
        self._connections, self._join = connections, join
        self.directory = join.await_others() if join else None
        if join and not self.directory:
            raise RunError(f"the hosts cannot be joined: {join.end(1)[1]}")
        self.fetch: Callable[[Any], Any]
        self._change = threading.Condition(LOCK)
        self._arrived: dict[int, Any] = {}
        self._gone: set[int] = set()
        self._has_ended = False
        for i in range(len(connections)):
            threading.Thread(target=self._serve, args=(i,), daemon=True).start()

    def _serve(self, index: int) -> None:
        connection = self._connections[index]
        with contextlib.suppress(EOFError, OSError):
            while (message := connection.recv())[0] != "end":
                with self._change, DisableTorchFunction():
                    if message[0] == "fetch":
                        _send(connection, self._fetched(message[1]))
                    elif self._has_ended:
                        _send(
                            connection,
                            RunError(
                                "process 0 has ended without taking this step"
                            ),
                        )
                    else:
                        self._arrived[index] = message[1]
                        self._change.notify_all()
        with self._change:
            self._gone.add(index)
            self._change.notify_all()

    def _fetched(self, keys: Any) -> Any:
        try:
            return self.fetch(keys)
        except Exception as error:
            return error

    def gather(self) -> list[Any]:
        """Waits for all followers' calls, which `reply` must then answer."""
        count = len(self._connections)
        with self._change:
            self._change.wait_for(
                lambda: self._gone or len(self._arrived) == count
            )
            if self._gone:
                error = RunError(
                    f"process {min(self._gone) + 1} has ended without taking this "
                    "step; all processes must call the step equally often"
                )
                self.reply(lambda _: error)
                raise error
            return [self._arrived[i] for i in range(count)]

    def reply(self, answer_for: Callable[[int], Any]) -> None:
        """Sends `answer_for(rank)` to each follower that waits for a step."""
        while self._arrived:
            index, _ = self._arrived.popitem()
            with contextlib.suppress(OSError):
                _send(self._connections[index], answer_for(index + 1))

    def end(self) -> None:
        with self._change:
            self._has_ended = True
            self.reply(
                lambda _: RunError(
                    "process 0 has ended without taking this step"
                )
            )
            patience = 0 if _has_failed() else _SECONDS_TO_LINGER
            self._change.wait_for(
                lambda: len(self._gone) == len(self._connections), patience
            )
            programs.end_all()
        if self._join:
            self._join.end(0)


class Follower:
    """The side of any process other than 0, which sends requests."""

    def __init__(
        self, connection: Connection, join: copies.Join | None
    ) -> None:
        self._connection, self._join = connection, join
        self._is_waiting = False

    def ask(self, kind: str, content: Any) -> Any:
        """Sends a message and returns the reply. An error reply is raised."""
        try:
            # An interrupt has left the reply to the last message unread.
            if self._is_waiting:
                self._connection.recv_bytes()
            _send(self._connection, (kind, content))
            self._is_waiting = True
            reply = self._connection.recv()
            self._is_waiting = False
        except (EOFError, OSError):
            raise RunError(
                "process 0 has ended, and with it the programs of the compiled "
                "step; let all processes end after torch.distributed.barrier()"
            ) from None
        if isinstance(reply, BaseException):
            raise reply
        return reply

    def end(self) -> None:
        with LOCK, contextlib.suppress(OSError):
            _send(self._connection, ("end",))
            self._connection.close()
        # The ranks on this host would end with this process, so wait until the
        # leader ends the join.
        if self._join and not _has_failed():
            self._join.process.wait()


def _connect() -> Leader | Follower:
    rank, count = ddp.process_group()
    variables = ddp.variables_of_group()
    is_local = int(variables["LOCAL_WORLD_SIZE"]) == count
    # Prefer the variables that a job scheduler or torchrun has set. They say
    # more than the process group does, such as the GPUs of each process.
    is_started = "MASTER_ADDR" in os.environ and os.environ.get("RANK") == str(
        rank
    )
    host = (os.environ if is_started else variables)["MASTER_ADDR"]
    key = secrets.token_bytes(32)
    with contextlib.ExitStack() as undo:
        where: Any = (
            f"\0partita-{secrets.token_hex(8)}" if is_local else ("0.0.0.0", 0)
        )
        if rank == 0:
            listener = undo.enter_context(
                Listener(where, backlog=count, authkey=key)
            )
            where = where if is_local else (host, listener.address[1])
        invitation = [where, key]
        distributed.broadcast_object_list(invitation)
        join = (
            None
            if is_local
            else copies.Join(
                ["partita_torch.compile"], {}, {} if is_started else variables
            )
        )
        if rank:
            connection = _without_delay(
                Client(invitation[0], authkey=invitation[1])
            )
            connection.send(rank)
            return Follower(connection, join)
        others: dict[int, Connection] = {}
        while len(others) < count - 1:
            with contextlib.suppress(
                multiprocessing.AuthenticationError, EOFError, ConnectionError
            ):
                connection = _without_delay(listener.accept())
                others[connection.recv()] = connection
        return Leader([others[x] for x in sorted(others)], join)


@functools.cache
def own_place() -> Leader | Follower:
    """Returns this process's side of the team, connecting it on first use.

    The first call is a collective, so all processes must make it together.
    """
    member = _connect()

    def end_with_script() -> None:
        threading.main_thread().join()
        member.end()

    # A process that multiprocessing has forked skips atexit handlers, but does
    # wait for its threads.
    threading.Thread(target=end_with_script, name="partita").start()
    return member
