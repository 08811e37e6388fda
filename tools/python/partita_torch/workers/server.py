# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Gives the ranks of a host their samples, and has each made only once.

A rank connects for each pass over a data set, and sends lines of JSON:

    {"describe": D}                  is answered with the probe of data set D
    {"identify": D}                  is answered with the digests of its blocks
    {"want": [N...], "of": D, "readers": [R...]}
                                     orders samples that R ranks of the host read
    {"take": 1}                      is answered with the slots of the oldest order
    {"release": 1}                   gives back the oldest order that was taken
"""

from __future__ import annotations

import collections
import dataclasses
import functools
import json
import os
import selectors
import socket
import struct
from collections.abc import Sequence
from typing import Any

from .blocks import digest_blocks
from .loading import Samples
from .pool import Order, Pool


@dataclasses.dataclass(eq=False)
class _Shared(Order):
    # So many ranks have yet to ask for the sample, and so many hold it.
    expected: int = 0
    holders: int = 0


@dataclasses.dataclass(eq=False)
class _Client:
    socket: socket.socket
    unread: bytes = b""
    wanted: collections.deque[list[_Shared]] = dataclasses.field(
        default_factory=collections.deque
    )
    taken: collections.deque[list[_Shared]] = dataclasses.field(
        default_factory=collections.deque
    )
    is_waiting: bool = False
    # The data set that it reads together with other ranks, if any.
    shares: int | None = None


class Server:
    def __init__(
        self,
        listener: socket.socket,
        memory: int,
        slot_bytes: int,
        datasets: Sequence[Samples],
        descriptions: Sequence[dict[str, Any]],
    ) -> None:
        self.listener = listener
        self.datasets, self.descriptions = datasets, descriptions
        self.selector = selectors.DefaultSelector()
        self.pool = Pool(
            datasets, memory, slot_bytes, self.selector, self._close_sockets
        )
        self.clients: list[_Client] = []
        self.samples: dict[tuple[int, int], _Shared] = {}

    def run(self, workers: int, lifeline: int) -> None:
        """Serves until the program closes its end of `lifeline`."""
        self.selector.register(
            self.listener, selectors.EVENT_READ, self._accept
        )
        self.selector.register(lifeline, selectors.EVENT_READ)
        try:
            for _ in range(workers):
                self.pool.add_worker()
            while True:
                for key, _ in self.selector.select():
                    if key.fd == lifeline:
                        return
                    key.data()
                self.pool.dispatch()
                for client in self.clients:
                    self._answer_if_done(client)
        finally:
            self.pool.end()

    def _close_sockets(self) -> None:
        """Lets ranks notice the server's death, which a worker would hide."""
        self.listener.close()
        for client in self.clients:
            client.socket.close()

    def _accept(self) -> None:
        connection, _ = self.listener.accept()
        # An abstract socket has no permissions that keep other users out.
        peer = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12)
        if struct.unpack("iII", peer)[1] != os.geteuid():
            connection.close()
            return
        client = _Client(connection)
        self.clients.append(client)
        hear = functools.partial(self._hear, client)
        self.selector.register(connection, selectors.EVENT_READ, hear)

    def _hear(self, client: _Client) -> None:
        try:
            received = client.socket.recv(1 << 20)
        except ConnectionError:
            received = b""
        if not received:
            self._forget(client)
            return
        *lines, client.unread = (client.unread + received).split(b"\n")
        for message in map(json.loads, lines):
            if "describe" in message:
                self._send(client, self.descriptions[message["describe"]], True)
            elif "identify" in message:
                self._send(
                    client, digest_blocks(self.datasets[message["identify"]])
                )
            elif "want" in message:
                self._want(
                    client, message["of"], message["want"], message["readers"]
                )
            elif "take" in message:
                client.is_waiting = True
            else:
                self._release(client.taken.popleft())

    def _send(
        self, client: _Client, message: object, memory: bool = False
    ) -> None:
        text = json.dumps(message).encode() + b"\n"
        try:
            if memory:
                socket.send_fds(client.socket, [b" "], [self.pool.memory])
            client.socket.sendall(text)
        except ConnectionError:
            # The selector reports the end of the connection next.
            pass

    def _want(
        self,
        client: _Client,
        dataset: int,
        numbers: list[int],
        readers: list[int],
    ) -> None:
        wanted = []
        new: list[Order] = []
        for i, number in enumerate(numbers):
            sample = self.samples.get((dataset, number))
            if sample is None:
                sample = self.samples[dataset, number] = _Shared(
                    dataset, number
                )
                new.append(sample)
            # A rank that only looks at a sample counts as no reader.
            if readers:
                sample.expected = (sample.expected or readers[i]) - 1
            sample.holders += 1
            wanted.append(sample)
        if readers:
            client.shares = dataset
        client.wanted.append(wanted)
        self.pool.order(new)

    def _answer_if_done(self, client: _Client) -> None:
        if not client.is_waiting or not all(
            x.is_done for x in client.wanted[0]
        ):
            return
        client.is_waiting = False
        samples = client.wanted.popleft()
        client.taken.append(samples)
        if failed := next((x for x in samples if x.error), None):
            answer = {
                "sample": failed.number,
                "error": failed.error,
                "is_unseen_shape": failed.is_unseen_shape,
            }
            self._send(client, answer)
        else:
            self._send(client, {"slots": [x.slot for x in samples]})

    def _release(self, samples: list[_Shared]) -> None:
        for sample in samples:
            sample.holders -= 1
            self._drop_if_unused(sample)

    def _drop_if_unused(self, sample: _Shared) -> None:
        if sample.holders == sample.expected == 0:
            del self.samples[sample.dataset, sample.number]
            self.pool.drop(sample)

    def _forget(self, client: _Client) -> None:
        self.selector.unregister(client.socket)
        client.socket.close()
        self.clients.remove(client)
        for samples in (*client.taken, *client.wanted):
            self._release(samples)
        # All ranks end a pass together, so nobody asks for the rest.
        for sample in list(self.samples.values()):
            if sample.dataset == client.shares:
                sample.expected = 0
                self._drop_if_unused(sample)
