"""Serves the control links from another thread, while the event loop is busy.

The links of agents stay registered with the kernel.  To collect thousands of them for each call would take so much of
the interpreter's time that the loop could never catch up.
"""

from __future__ import annotations

import select
import time
from collections.abc import Iterable
from contextlib import AbstractContextManager, suppress

from .stream import Stream


class Attendant:
    """One other thread calls :meth:`attend`; the other methods run on the loop."""

    def __init__(self, lock: AbstractContextManager[object]) -> None:
        """``lock``: the one with which streams close their sockets."""
        self._lock = lock
        self._voters: dict[int, Stream] = {}  # by descriptor, as are the others
        self._agents: dict[int, Stream] = {}
        self._backed_up: dict[int, Stream] = {}  # agents with unsent bytes
        self._served_at: dict[int, float] = {}  # agents
        self._readable: select.epoll | None = None  # agents

    def add(self, stream: Stream, is_agent: bool) -> None:
        """A control link is open."""
        with self._lock:
            if stream.is_closed:
                return
            self._forget(stream.descriptor)  # the loss of its previous stream may not be reported yet
            if not is_agent:
                self._voters[stream.descriptor] = stream
                return
            if self._readable is None:
                self._readable = select.epoll()
            self._readable.register(stream.descriptor, select.EPOLLIN)
            self._agents[stream.descriptor] = stream

    def remove(self, stream: Stream) -> None:
        """A link has ended.  Any thread may call."""
        with self._lock:
            if stream in (self._voters.get(stream.descriptor), self._agents.get(stream.descriptor)):
                self._forget(stream.descriptor)

    def _forget(self, descriptor: int) -> None:
        if self._agents.pop(descriptor, None) is not None and self._readable is not None:
            with suppress(OSError):  # closing the socket has done that
                self._readable.unregister(descriptor)
        for known in (self._voters, self._backed_up, self._served_at):
            known.pop(descriptor, None)

    def close(self) -> None:
        """Release the kernel's list, once the other thread has ended."""
        if self._readable is not None:
            self._readable.close()
            self._readable = None

    def attend(self, seconds: float) -> None:
        """Serve the links for this time; no longer, however many have frames."""
        until = time.monotonic() + seconds
        while ready := self._ready(max(0.0, until - time.monotonic())):
            for stream in ready:
                self._serve(stream)
                if time.monotonic() >= until:
                    return

    def _ready(self, seconds: float) -> list[Stream]:
        """Voters come first, because their heartbeats cannot wait; then whoever has waited longest."""
        poll = select.poll()
        readable = self._readable
        with self._lock:
            for stream in (*self._voters.values(), *self._backed_up.values()):
                poll.register(stream.descriptor, select.POLLIN | (select.POLLOUT if stream.unsent_bytes else 0))
        if readable is not None:
            poll.register(readable, select.POLLIN)
        found = {descriptor for descriptor, _ in poll.poll(seconds * 1000)}
        if readable is not None and readable.fileno() in found:
            found.update(descriptor for descriptor, _ in readable.poll(0, len(self._agents) + 1))
        in_turn = sorted(found, key=lambda descriptor: self._served_at.get(descriptor, 0.0))
        return [*_among(self._voters, found), *_among(self._agents, in_turn)]

    def _serve(self, stream: Stream) -> None:
        with self._lock:
            if not stream.serve():
                self.remove(stream)
            elif self._agents.get(stream.descriptor) is stream:
                self._served_at[stream.descriptor] = time.monotonic()
                if stream.unsent_bytes:
                    self._backed_up[stream.descriptor] = stream
                else:
                    self._backed_up.pop(stream.descriptor, None)


def _among(streams: dict[int, Stream], descriptors: Iterable[int]) -> list[Stream]:
    return [stream for descriptor in descriptors if (stream := streams.get(descriptor)) is not None]
