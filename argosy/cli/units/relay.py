"""Carries the streams of a session between this process and a unit."""

from __future__ import annotations

import errno
import os
import select
import selectors
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from typing import NamedTuple

from msgspec.structs import replace

from actors.operator.verbs import unit as unit_verbs
from actors.operator.verbs.unit import ExchangeArguments
from argosy.drivers.machine.allocator import reuse_large_buffers
from argosy_core.rules.sessions import PIECE_BYTES
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

from ..session import ClientSession

#: Seconds that the host holds a request for output, and between two signs of life.
WAIT_S = 5.0
#: Seconds before input that the command did not accept is sent again.
AGAIN_S = 0.05
#: Seconds that a request for input may delay the exit.
STOP_S = 5.0
#: The errors by which a session is lost.
LOSSES = (RemoteError, ClientTimeout, UnreachableError)


class Outcome(NamedTuple):
    """The exit status of a session, and why its command could not be run."""

    code: int
    error: str


class Relay:
    """Receives on the caller's thread, and sends on another, over a connection of its own."""

    def __init__(self, session: ClientSession, about: ExchangeArguments, source: int | None) -> None:
        """``source``: the descriptor of the input, if there is any."""
        self._session = session
        self._sending = session.twin()
        self._about = about
        self._source = source
        self._size: tuple[int, int] | None = None
        self._failure: Exception | None = None
        self._is_over = False
        self._woken, self._wake = os.pipe()

    def resize(self, size: tuple[int, int]) -> None:
        """Pass on a new size of the terminal; for a signal handler."""
        if not self._is_over:
            self._size = size
            os.write(self._wake, b".")

    def run(self, write: Callable[[str, bytes], object]) -> Outcome:
        """Pass the output to ``write(stream, data)`` until the session ends.  Any exception ends it, too."""
        reuse_large_buffers()
        first = self._first_input()
        sender = threading.Thread(target=self._send_all, args=(first,), name="input", daemon=True)
        sender.start()
        try:
            return self._receive(write)
        except BaseException:
            self._session.close()  # an answer may be half read
            with suppress(*LOSSES):
                self._session.try_call(unit_verbs.EXCHANGE.of(replace(self._about, closes=True)), STOP_S)
            raise
        finally:
            self._is_over = True
            os.close(self._wake)
            sender.join(STOP_S)  # OpenSSL frees its state at the exit, and crashes a thread that still uses it
            os.close(self._woken)

    def _first_input(self) -> bytes:
        """What standard input has already.  If it has ended, a short command needs no second connection."""
        if self._source != 0 or not select.select([0], [], [], 0)[0]:
            return b""
        if not (data := _read(0)):
            self._source = None
        return data

    def _receive(self, write: Callable[[str, bytes], object]) -> Outcome:
        request = replace(self._about, wait=WAIT_S, is_over=self._source is None)
        while True:
            failure = self._failure
            news = self._session.try_fetch(unit_verbs.EXCHANGE.query_of(request), WAIT_S + 10.0)
            request = replace(request, is_over=False)
            for stream, data in news.output:
                write(stream, data)
            if news.code is not None:
                return Outcome(news.code, news.error)
            if failure is not None:  # the command would wait for the lost input for ever
                raise failure

    def _send_all(self, first: bytes) -> None:
        """Signs of life keep the session while its output waits for a slow reader, such as a pager."""
        poll = selectors.SelectSelector() if self._source == 0 else selectors.PollSelector()  # macOS polls no terminal
        poll.register(self._woken, selectors.EVENT_READ)
        try:
            if first:
                self._send(replace(self._about, data=first))
            if self._source is not None:
                poll.register(self._source, selectors.EVENT_READ)
            while not self._is_over:
                ready = [key.fd for key, _ in poll.select(WAIT_S)]
                if not ready or (self._woken in ready and os.read(self._woken, 64)):
                    with suppress(*LOSSES):
                        self._send(replace(self._about, size=self._size))
                elif self._source is not None and self._source in ready and not self._is_over:
                    data = _read(self._source)
                    self._send(replace(self._about, data=data, is_over=not data))
                    if not data:
                        poll.unregister(self._source)
        except (OSError, *LOSSES) as error:
            self._failure = error
        finally:
            self._sending.close()

    def _send(self, arguments: ExchangeArguments) -> None:
        while not self._is_over:
            try:
                self._sending.try_call(unit_verbs.EXCHANGE.of(arguments), 10.0)
                return
            except RemoteError as error:
                if error.code != "input_busy":
                    raise
            time.sleep(AGAIN_S)


def _read(source: int) -> bytes:
    """What a readable descriptor has now.  ``nohup`` leaves one that cannot be read, which counts as empty."""
    try:
        return os.read(source, PIECE_BYTES)
    except OSError as error:
        if error.errno != errno.EBADF:
            raise
        return b""
