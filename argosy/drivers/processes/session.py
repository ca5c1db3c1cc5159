"""An operator's session with a process, over a terminal or named pipes.

The command gets its streams as paths, so that a shim or systemd only has to open them.
"""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import os
import signal
import struct
import termios
from collections.abc import Callable
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from argosy_core.rules.unitfile.execution import Setup

from ..units.sessions import READ_BYTES, STDERR, STDOUT, UnitSession

#: Seconds between a hang-up and SIGKILL, for a command that ignores the hang-up.
_HANG_UP_S = 1.0
#: Reads with which the pipes are drained after the command has exited.
_LAST_READS_MAX = 16


class ProcessSession(UnitSession):
    """The session of a command that a shim or systemd runs; :meth:`attached` connects the two."""

    needs_shim = True

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        folder: Path,
        name: str,
        size: tuple[int, int] | None,
        on_news: Callable[[], None],
        end: Callable[[int], None],
    ) -> None:
        """``size``: rows and columns of a terminal, None for pipes.  ``end(signal)`` ends the command."""
        super().__init__(on_news)
        self._loop = loop
        self._end = end
        self._closed = False
        self._readers: dict[int, str] = {}  # descriptors that are read
        self._is_input_closed = False
        self._paths: list[str] = []
        self._streams: dict[str, Any] = {}
        self._command_ends: list[int] = []  # held open until the command has opened them
        self._input = -1
        try:
            self._open_streams(folder / name, size)
        except OSError:
            self._close_streams()
            raise
        for handle in {self._input, *self._readers}:
            os.set_blocking(handle, False)
        self._resume_reading()

    def _open_streams(self, path: Path, size: tuple[int, int] | None) -> None:
        if size is None:
            self._open_pipes(path)
            return
        self._input, terminal = os.openpty()
        self._command_ends = [terminal]
        self._readers[self._input] = STDOUT
        self._streams = {"tty": os.ttyname(terminal)}
        self.resize(*size)

    def _open_pipes(self, path: Path) -> None:
        names = [f"{path}.{stream}" for stream in ("stdin", STDOUT, STDERR)]
        for name in names:
            os.mkfifo(name, 0o600)
            self._paths.append(name)
        flags = os.O_NONBLOCK | os.O_CLOEXEC
        for name, stream in zip(names[1:], (STDOUT, STDERR), strict=True):
            self._readers[os.open(name, os.O_RDONLY | flags)] = stream
            self._command_ends.append(os.open(name, os.O_WRONLY | flags))  # until the command has it: no end of file
        self._command_ends.append(os.open(names[0], os.O_RDONLY | flags))
        self._input = os.open(names[0], os.O_WRONLY | flags)
        self._streams = {"stdin": names[0], STDOUT: ("fifo", names[1]), STDERR: ("fifo", names[2])}

    def attached(self, setup: Setup) -> Setup:
        """The set-up of the command with this session as its standard streams."""
        return replace(setup, **self._streams)

    def begun(self) -> None:
        """The command has opened its ends of the streams: close ours, and remove their names."""
        for handle in self._command_ends:
            os.close(handle)
        for path in self._paths:
            Path(path).unlink(missing_ok=True)
        self._command_ends = []
        self._paths = []
        if not self._closed and self._input >= 0:
            self._flush_input()

    def ended(self, code: int, error: str = "") -> None:
        """The command ended: read the rest of its output, then report the status."""
        if self.code is not None or self._closed:
            return
        for handle in list(self._readers):
            with contextlib.suppress(BlockingIOError):
                for _ in range(_LAST_READS_MAX):
                    if not self._read(handle):
                        break
        super().ended(code, error)
        self._close_streams()

    def write(self, data: bytes) -> None:
        if not self._closed and not self._is_input_closed:
            super().write(data)

    def _flush_input(self) -> None:
        try:
            while self._backlog:
                self._backlog = self._backlog[os.write(self._input, self._backlog) :]
        except BlockingIOError:
            self._loop.add_writer(self._input, self._flush_input)
            return
        except OSError:
            self._backlog = b""
        self._loop.remove_writer(self._input)
        # Not before the command has the pipe: opening one without a writer blocks for ever.
        if self._is_input_closed and not self._command_ends and self._input not in self._readers and self._input >= 0:
            os.close(self._input)
            self._input = -1

    def end_input(self) -> None:
        if self._closed or self._is_input_closed:
            return
        if self._input in self._readers:
            self._backlog += b"\x04"
        self._is_input_closed = True
        self._flush_input()

    def resize(self, rows: int, columns: int) -> None:
        if not self._closed and (self._input in self._readers or not self._readers):
            fcntl.ioctl(self._input, termios.TIOCSWINSZ, struct.pack("4H", rows, columns, 0, 0))

    def _resume_reading(self) -> None:
        if not self._closed and self.code is None:
            for handle in self._readers:
                self._loop.add_reader(handle, self._on_readable, handle)

    def _on_readable(self, handle: int) -> None:
        try:
            more = not self._is_full and self._read(handle)
        except BlockingIOError:
            return  # it was read already
        if not more:
            self._loop.remove_reader(handle)

    def _read(self, handle: int) -> bool:
        """Read once; returns False at the end of the stream, and raises ``BlockingIOError`` if it is empty."""
        try:
            data = os.read(handle, READ_BYTES)
        except BlockingIOError:
            raise
        except OSError:  # a terminal whose other end is closed
            return False
        if data:
            self._add_output(self._readers[handle], data)
        return bool(data)

    def close(self) -> None:
        self.hang_up()
        self._close_streams()

    def hang_up(self) -> None:
        if not self._closed and self.code is None:
            self._end(signal.SIGHUP)
            self._loop.call_later(_HANG_UP_S, self._end, int(signal.SIGKILL))

    def _close_streams(self) -> None:
        if self._closed:
            return
        self._closed = True
        for handle in {self._input, *self._readers} - {-1}:
            self._loop.remove_reader(handle)
            self._loop.remove_writer(handle)
            os.close(handle)
        self.begun()
