"""A session whose streams are those of a socket, which a thread provides."""

from __future__ import annotations

import asyncio
import socket
import threading
from collections.abc import Callable
from contextlib import suppress

from argosy_core.rules.sessions import PIECE_BYTES

from ...machine.allocator import reuse_large_buffers
from ...units.sessions import STDOUT, UnitSession

#: Runs in a thread, and passes a connected socket to its argument.  An exception fails the session.
Provider = Callable[[Callable[[socket.socket], None]], None]


class SocketSession(UnitSession):
    """Ends when the socket has no more output and the provider has returned."""

    input_bytes_max = 2 * PIECE_BYTES
    output_bytes_max = PIECE_BYTES

    def __init__(self, loop: asyncio.AbstractEventLoop, provider: Provider, on_news: Callable[[], None]) -> None:
        super().__init__(on_news)
        reuse_large_buffers()
        self._loop = loop
        self._socket: socket.socket | None = None
        self._is_closed = self._is_input_closed = self._has_returned = False
        threading.Thread(target=self._provide, args=(provider,), name="socket session", daemon=True).start()

    def _provide(self, provider: Provider) -> None:
        def hand_over(connected: socket.socket) -> None:
            self._loop.call_soon_threadsafe(self._opened, connected)

        error = ""
        try:
            provider(hand_over)
        except Exception as failure:
            error = str(failure) or type(failure).__name__
        self._loop.call_soon_threadsafe(self._returned, error)

    def _opened(self, connected: socket.socket) -> None:
        if self._is_closed:
            connected.close()
            return
        connected.setblocking(False)
        self._socket = connected
        self._resume_reading()
        self._flush_input()

    def _returned(self, error: str) -> None:
        self._has_returned = True
        if error or self._is_closed:
            self.close()
            self.ended(int(bool(error)), error)

    def _resume_reading(self) -> None:
        if self._socket is not None:
            self._loop.add_reader(self._socket.fileno(), self._read, self._socket)

    def _read(self, source: socket.socket) -> None:
        while not self._is_full:
            try:
                data = source.recv(PIECE_BYTES)
            except BlockingIOError:
                return
            except OSError:  # the other end was closed with unread input
                data = b""
            if not data:
                self.close()
                if self._has_returned:
                    self.ended(0)
                return
            self._add_output(STDOUT, data)
        self._loop.remove_reader(source.fileno())

    def _flush_input(self) -> None:
        if self._socket is None:
            return
        rest = memoryview(self._backlog)
        try:
            while rest:
                rest = rest[self._socket.send(rest) :]
        except BlockingIOError:
            self._backlog = bytes(rest)
            self._loop.add_writer(self._socket.fileno(), self._flush_input)
            return
        except OSError:
            pass  # the other end is closed, and the reader reports that
        self._backlog = b""
        self._loop.remove_writer(self._socket.fileno())
        if self._is_input_closed:
            with suppress(OSError):
                self._socket.shutdown(socket.SHUT_WR)

    def end_input(self) -> None:
        self._is_input_closed = True
        self._flush_input()

    def resize(self, rows: int, columns: int) -> None:
        """It has no terminal."""

    def hang_up(self) -> None:
        """Do nothing: the socket ends with its container."""

    def close(self) -> None:
        self._is_closed = True
        if self._socket is not None:
            self._loop.remove_reader(self._socket.fileno())
            self._loop.remove_writer(self._socket.fileno())
            self._socket.close()
            self._socket = None
