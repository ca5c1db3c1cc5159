"""An operator's session with a command inside a container, over the engine's exec stream."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import threading
import time
from collections.abc import Callable, Iterator
from functools import partial
from itertools import chain
from typing import Any

from argosy_core.rules.sessions import Execute

from ...machine.processes import has_ended, visible_start
from ...units.sessions import READ_BYTES, STDERR, STDOUT, UnitSession
from ..engine.client import Engine

#: Seconds until input is offered again to an engine whose socket was full.
_RETRY_S_MIN = 0.001
_RETRY_S = 0.05
#: Seconds that the engine has to report the exit status of a command.
_STATUS_S_MAX = 5.0
#: So many seconds after a command's exit, Docker silently drops the output that is not in its buffer of so many bytes.
_LINGER_S = 2.0
_ENGINE_BYTES = 10**6
#: Seconds between two looks for that exit while output waits, and the most bytes that are read ahead after it.
_EXIT_S = 0.2
_REST_BYTES_MAX = 8 * 2**20
_CUT_OFF = "the engine has cut off the command's output"


class ContainerSession(UnitSession):
    """The session of a command that the engine runs inside a container."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        engine: Engine,
        container: str,
        argv: list[str],
        environment: dict[str, str],
        size: tuple[int, int] | None,
        on_news: Callable[[], None],
        kill: Callable[[str], None],
        options: Execute = Execute(),
    ) -> None:
        """``kill(id)`` is called in a thread, and kills the command with this exec id."""
        super().__init__(on_news)
        self._kill = kill
        self._options = options
        self._loop = loop
        self._engine = engine
        self._size = size
        self._exec_id = ""
        # the command's process, once it was seen on this machine
        self._pid = 0
        self._start = ""
        self._socket: socket.socket | None = None
        self._stream: Any = None
        self._has_space = threading.Event()
        self._has_space.set()
        self._closed = False
        self._retry: asyncio.TimerHandle | None = None
        self._pause = _RETRY_S_MIN
        self._is_input_closed = False
        self._container = container
        self._argv = argv
        self._environment = environment
        threading.Thread(target=self._run, name="exec session", daemon=True).start()

    # -- in its thread ------------------------------------------------------------------------------

    def _run(self) -> None:
        code = 126
        error = ""
        try:
            self._connect()
            if self._stream is None:  # it is detached
                code = 0
                return
            if self._closed:  # the operator was gone before the engine had answered
                self._kill(self._exec_id)
                return
            self._on_loop(self._opened)
            self._receive(self._stream._sock)
            code = self._status()
        except Exception as failure:
            code, error = self._code_of(str(failure)), str(failure)
        finally:
            self._on_loop(lambda: super(ContainerSession, self).ended(code, error))
            if self._stream is not None:
                self._stream._response.close()  # with its connection

    def _connect(self) -> None:
        self._exec_id, self._stream = self._engine.enter(
            self._container, self._argv, self._environment, self._size is not None, self._options
        )

    def _code_of(self, error: str) -> int:
        """The exit status that stands for an error."""
        return 126

    def _inspect(self) -> tuple[bool, int, int]:
        return self._engine.entered(self._exec_id)

    def _resize(self, rows: int, columns: int) -> None:
        self._engine.resize(self._exec_id, rows, columns)

    def _status(self) -> int:
        """The stream may end a moment before the engine knows how the command did."""
        deadline = time.monotonic() + _STATUS_S_MAX
        pause = _RETRY_S_MIN
        while True:
            runs, _, code = self._inspect()
            if not runs or self._closed:
                return int(code)
            if time.monotonic() > deadline:
                raise OSError("Docker closed the command's output although the command is still running")
            time.sleep(pause := min(2 * pause, _RETRY_S))

    def _on_loop(self, work: Callable[[], None]) -> None:
        self._loop.call_soon_threadsafe(work)

    def _receive(self, stream: socket.socket) -> None:
        """Pass output on as it is fetched; once the command has exited, take the rest before the engine drops it."""
        pieces = self._pieces(stream)
        for piece in pieces:
            self._on_loop(partial(self._on_output, *piece))
            if (exited := self._wait_for_space()) is not None:
                break
            if self._closed:
                return
        else:
            return
        rest, late = _read_ahead(pieces, exited + _LINGER_S)
        for piece in chain(rest, pieces):
            self._has_space.wait()
            if self._closed:
                return
            self._on_loop(partial(self._on_output, *piece))
        if late >= _ENGINE_BYTES:
            raise OSError("the end of the command's output may be missing, because it was read too slowly")

    def _wait_for_space(self) -> float | None:
        """Returns None; or, if the command exits first, about when it did."""
        seen = time.monotonic()
        while not self._has_space.is_set() and not self._closed:
            if self._has_exited():
                return seen
            seen = time.monotonic()
            self._has_space.wait(_EXIT_S)
        return None

    def _has_exited(self) -> bool:
        if self._start:
            return has_ended(self._pid, self._start)
        runs, self._pid, _ = self._inspect()
        self._start = visible_start(self._pid, self._container)
        return not runs

    def _pieces(self, stream: socket.socket) -> Iterator[tuple[str, bytes]]:
        """Split the engine's frames into standard output and standard error."""
        stream.settimeout(None)
        while True:
            kind = STDOUT
            size = READ_BYTES
            if self._size is None:
                header = _read_exactly(stream, 8)
                if header is None:
                    return
                kind = STDERR if header[0] == 2 else STDOUT
                size = int.from_bytes(header[4:])
            while size:
                data = stream.recv(min(size, READ_BYTES))
                if not data and self._size is None:
                    raise OSError(_CUT_OFF)
                if not data:
                    return
                size = size - len(data) if self._size is None else 0
                yield kind, data

    # -- on the loop's thread -------------------------------------------------------------------------

    def _on_output(self, kind: str, data: bytes) -> None:
        self._add_output(kind, data)
        if self._is_full and not self._closed:
            self._has_space.clear()

    def _opened(self) -> None:
        self._socket = self._stream._sock
        if self._closed:
            self._disconnect()
            return
        if self._size is not None:
            self.resize(*self._size)
        self._flush_input()

    def _resume_reading(self) -> None:
        self._has_space.set()

    def _flush_input(self) -> None:
        """Send as much input as the socket accepts, and the rest a little later."""
        if self._socket is None or self._closed or self.code is not None:
            return
        waiting = len(self._backlog)
        try:
            while self._backlog:  # the socket stays blocking, because the receiving thread waits on it
                self._backlog = self._backlog[self._socket.send(self._backlog, socket.MSG_DONTWAIT) :]
            if self._is_input_closed:
                self._socket.shutdown(socket.SHUT_WR)
        except BlockingIOError:
            if self._retry is None:
                self._pause = _RETRY_S_MIN if len(self._backlog) < waiting else min(2 * self._pause, _RETRY_S)
                self._retry = self._loop.call_later(self._pause, self._retry_input)
        except OSError:
            self._backlog = b""  # the stream is closed

    def _retry_input(self) -> None:
        self._retry = None
        self._flush_input()

    def end_input(self) -> None:
        if self._size is not None:
            self.write(b"\x04")
        else:
            self._is_input_closed = True
            self._flush_input()

    def resize(self, rows: int, columns: int) -> None:
        if self._exec_id and self._size is not None:
            self._loop.run_in_executor(None, self._resize, rows, columns)

    def hang_up(self) -> None:
        """Do nothing: the command ends with its container."""

    def close(self) -> None:
        """The engine cannot stop a command, so its process is killed."""
        if self._closed:
            return
        self._closed = True
        self._has_space.set()
        if self.code is None and self._exec_id:
            self._loop.run_in_executor(None, self._kill, self._exec_id)
        self._disconnect()

    def _disconnect(self) -> None:
        if self._socket is not None:
            with contextlib.suppress(OSError):
                self._socket.shutdown(socket.SHUT_RDWR)


def _read_ahead(pieces: Iterator[tuple[str, bytes]], deadline: float) -> tuple[list[tuple[str, bytes]], int]:
    """The next pieces, and how many of their bytes came after a deadline."""
    found = []
    size = 0
    late = 0
    for kind, data in pieces:
        found.append((kind, data))
        size += len(data)
        late += len(data) if time.monotonic() > deadline else 0
        if size >= _REST_BYTES_MAX:
            break
    return found, late


def _read_exactly(stream: socket.socket, size: int) -> bytes | None:
    data = b""
    while len(data) < size:
        more = stream.recv(size - len(data))
        if data and not more:
            raise OSError(_CUT_OFF)
        if not more:
            return None
        data += more
    return data
