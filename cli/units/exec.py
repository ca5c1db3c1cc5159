"""A command inside a unit, with this terminal as its own."""

from __future__ import annotations

import contextlib
import os
import select
import shutil
import signal
import sys
import termios
import threading
import time
import tty
from collections.abc import Iterator

from actors.operator.verbs import unit as unit_verbs
from actors.operator.verbs.unit import ExchangeArguments
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

from ..output.terminal import terminal_of
from ..session import FAILED, UNREACHABLE, ClientSession, die

#: Seconds that the host holds a request for output.
WAIT_S = 5.0
#: Seconds before input that the command did not accept is sent again.
AGAIN_S = 0.05
#: Seconds that a request for input may delay the exit.
STOP_S = 5.0
_READ_BYTES = 64 * 1024


def run(session: ClientSession, unit: str, machine: str, argv: list[str], with_terminal: bool) -> int:
    """Run a command in a unit until it exits; returns its exit status."""
    size = _size() if with_terminal else None
    opened = session.call(unit_verbs.ENTER(unit=unit, machine=machine, argv=argv, size=size))
    about = ExchangeArguments(opened["unit"], opened["session"], machine=opened["machine"])
    with _raw(with_terminal):
        sender = _Sender(session.twin(), about, with_terminal)
        sender.start()
        try:
            return _receive(session, about)
        finally:
            sender.stop()


def _size() -> tuple[int, int]:
    columns, rows = shutil.get_terminal_size()
    return rows, columns


@contextlib.contextmanager
def _raw(wanted: bool) -> Iterator[None]:
    """Put the terminal into raw mode, so that the command gets every key, Ctrl-C too."""
    if not wanted or not sys.stdin.isatty():
        yield
        return
    before = termios.tcgetattr(0)
    tty.setraw(0, termios.TCSADRAIN)  # what was typed ahead stays
    try:
        yield
    finally:
        termios.tcsetattr(0, termios.TCSADRAIN, before)


def _receive(session: ClientSession, about: ExchangeArguments) -> int:
    while True:
        try:
            news = session.try_call(
                unit_verbs.EXCHANGE(about.unit, about.session, machine=about.machine, wait=WAIT_S), WAIT_S + 10.0
            )
        except RemoteError as error:
            die(f"the session was lost: {error}", FAILED)
        except (ClientTimeout, UnreachableError) as error:
            die(f"the session was lost: {error}", UNREACHABLE)
        for stream, data in news["output"]:
            out = sys.stderr if stream == "stderr" else sys.stdout
            bytes_out = (terminal_of(out) or out).buffer  # the command has the terminal as its own
            bytes_out.write(data)
            bytes_out.flush()
        if news["code"] is not None:
            if news["error"]:
                print(f"argosy: {about.unit}: {news['error']}", file=sys.stderr)
            return int(news["code"])


class _Sender(threading.Thread):
    """Forwards input and window sizes, over a connection of its own."""

    def __init__(self, session: ClientSession, about: ExchangeArguments, with_terminal: bool) -> None:
        super().__init__(name="input", daemon=True)
        self._session = session
        self._about = about
        self._resized, self._resize = os.pipe()
        self._ended, self._end = os.pipe()
        if with_terminal:
            signal.signal(signal.SIGWINCH, lambda *_: os.write(self._resize, b"."))

    def stop(self) -> None:
        """End the thread: OpenSSL frees its state when the process exits, and crashes a thread that still uses it."""
        os.close(self._end)
        self.join(STOP_S)

    def run(self) -> None:
        """Forward until the input or the session ends."""
        try:
            while True:
                ready, _, _ = select.select([0, self._resized, self._ended], [], [])
                if self._ended in ready:
                    return
                if self._resized in ready:
                    os.read(self._resized, 64)
                    self._send(size=_size())
                if 0 in ready:
                    data = os.read(0, _READ_BYTES)
                    self._send(data=data) if data else self._send(is_over=True)
                    if not data:
                        return
        except (OSError, RemoteError, ClientTimeout, UnreachableError):
            return  # the receiving thread reports how the session ended

    def _send(self, data: bytes = b"", is_over: bool = False, size: tuple[int, int] | None = None) -> None:
        about = self._about
        arguments = ExchangeArguments(about.unit, about.session, data, is_over, size, machine=about.machine)
        while True:
            try:
                self._session.try_call(unit_verbs.EXCHANGE.of(arguments), 10.0)
                return
            except RemoteError as error:
                if error.code != "input_busy":
                    raise
            time.sleep(AGAIN_S)
