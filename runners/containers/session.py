"""An operator's session with a command inside a container, over the engine's exec stream."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import threading
import time
from collections.abc import Callable
from typing import Any

from ..units.sessions import READ_BYTES, STDERR, STDOUT, UnitSession
from .engine import Engine

#: Seconds until input is offered again to an engine that took no more.
_AGAIN_S = 0.05
#: Seconds that the engine has to know how a command ended.
_STATUS_S_MAX = 5.0


class ContainerSession(UnitSession):
    """Of a command that the engine runs inside a container, over the engine's own stream."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        engine: Engine,
        container: str,
        argv: list[str],
        environment: dict[str, str],
        size: tuple[int, int] | None,
        on_news: Callable[[], None],
        expel: Callable[[str], None],
    ) -> None:
        """``expel(id)``, in a thread, ends what the engine runs under this id."""
        super().__init__(on_news)
        self._expel = expel
        self._loop = loop
        self._engine = engine
        self._size = size
        self._made = ""
        self._socket: socket.socket | None = None
        self._stream: Any = None
        self._room = threading.Event()
        self._room.set()
        self._closed = False
        self._again: asyncio.TimerHandle | None = None
        self._input_over = False
        self._container, self._argv, self._environment = container, argv, environment
        threading.Thread(target=self._work, name="exec session", daemon=True).start()

    # -- in its thread ------------------------------------------------------------------------------

    def _work(self) -> None:
        code, error = 126, ""
        try:
            self._made, self._stream = self._engine.enter(
                self._container, self._argv, self._environment, self._size is not None
            )
            if self._closed:  # the operator was gone before the engine had answered
                self._expel(self._made)
                return
            self._say(self._opened)
            self._receive(self._stream._sock)
            code = self._status()
        except Exception as failure:
            error = str(failure)
        finally:
            self._say(lambda: super(ContainerSession, self).ended(code, error))
            if self._stream is not None:
                self._stream._response.close()  # with its connection

    def _status(self) -> int:
        """The stream may end a moment before the engine knows how the command did."""
        deadline = time.monotonic() + _STATUS_S_MAX
        while True:
            runs, _, code = self._engine.entered(self._made)
            if not runs or self._closed or time.monotonic() > deadline:
                return int(code)
            time.sleep(_AGAIN_S)

    def _say(self, work: Callable[[], None]) -> None:
        self._loop.call_soon_threadsafe(work)

    def _receive(self, stream: socket.socket) -> None:
        """Split the engine's frames into standard output and standard error."""
        stream.settimeout(None)
        while True:
            kind, size = STDOUT, READ_BYTES
            if self._size is None:
                header = _exactly(stream, 8)
                if header is None:
                    return
                kind, size = (STDERR if header[0] == 2 else STDOUT), int.from_bytes(header[4:])
            while size:
                data = stream.recv(min(size, READ_BYTES))
                if not data:
                    return
                size = size - len(data) if self._size is None else 0
                self._say(lambda kind=kind, data=data: self._hear(kind, data))  # type: ignore[misc]
                self._room.wait()
                if self._closed:
                    return

    # -- on the loop's thread -------------------------------------------------------------------------

    def _hear(self, kind: str, data: bytes) -> None:
        self._take(kind, data)
        if self._is_full:
            self._room.clear()

    def _opened(self) -> None:
        self._socket = self._stream._sock
        if self._closed:
            self._cut()
            return
        if self._size is not None:
            self.resize(*self._size)
        self._push()

    def _go_on(self) -> None:
        self._room.set()

    def _push(self) -> None:
        """As much as the engine takes now; the rest a little later."""
        if self._socket is None or self._closed or self.code is not None:
            return
        try:
            while self._backlog:  # the thread that receives waits in the same socket: its mode stays
                self._backlog = self._backlog[self._socket.send(self._backlog, socket.MSG_DONTWAIT) :]
            if self._input_over:
                self._socket.shutdown(socket.SHUT_WR)
        except BlockingIOError:
            if self._again is None:
                self._again = self._loop.call_later(_AGAIN_S, self._push_again)
        except OSError:
            self._backlog = b""  # it is over

    def _push_again(self) -> None:
        self._again = None
        self._push()

    def end_input(self) -> None:
        if self._size is not None:
            self.write(b"\x04")
        else:
            self._input_over = True
            self._push()

    def resize(self, rows: int, columns: int) -> None:
        made = self._made
        if made and self._size is not None:
            self._loop.run_in_executor(None, self._engine.resize, made, rows, columns)

    def hang_up(self) -> None:
        """It ends with its container."""

    def close(self) -> None:
        """The engine cannot end a command, so its process is killed."""
        if self._closed:
            return
        self._closed = True
        self._room.set()
        if self.code is None and self._made:
            self._loop.run_in_executor(None, self._expel, self._made)
        self._cut()

    def _cut(self) -> None:
        if self._socket is not None:
            with contextlib.suppress(OSError):
                self._socket.shutdown(socket.SHUT_RDWR)


def _exactly(stream: socket.socket, size: int) -> bytes | None:
    data = b""
    while len(data) < size:
        more = stream.recv(size - len(data))
        if not more:
            return None
        data += more
    return data
