"""Copies the output of a container from the engine to the unit's log.

The log has the form and the rotation of the shim's.  It continues where it stopped,
also after a restart of the host process, without a gap and without repeating a line.
"""

from __future__ import annotations

import calendar
import os
import threading
import time
from collections import OrderedDict
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import msgspec

from ...shim.log import LOG_FILES_KEPT, open_log
from .client import QUERY_S_MAX, Engine, Missing, Refused, close_stream, interrupt_stream
from .log_lines import whole_lines
from .log_pace import Pace
lazy from .docker_api import BROKEN

#: Times of the last lines that are remembered, to find the position again.
COUNTED_MAX = 1000
_SECOND = 1_000_000
#: Microseconds by which a request starts earlier, because the engine gets the time as a float.
_SINCE_EARLIER = 1000
_ROTATED = b"argosy: lines were dropped: the engine rotated them away before they were read; LogOpt= sets its limits"


class LogStart(msgspec.Struct, frozen=True):
    """Where the output of a container begins in the unit's log."""

    id: str
    inode: int
    offset: int
    #: The time in microseconds up to which its output is that of earlier runs.
    after: int = 0


class _Behind(Exception):
    """A stream that follows a container may have skipped lines."""


class _Copied:
    """Tracks which lines are in the log: all up to some time, and a counted number for each later timestamp."""

    def __init__(self, is_complete: bool) -> None:
        self.counts: OrderedDict[int, int] = OrderedDict()  # by time in microseconds
        self._forgotten = 0
        #: Whether every line is counted. Any other is then new, even if the clock was set back before the first.
        self._is_complete = is_complete

    def add(self, moment: int) -> None:
        """Count a line."""
        if moment < self._forgotten - _SECOND:  # the clock was set back
            self.counts.clear()
            self._forgotten = 0
        self.counts[moment] = self.counts.get(moment, 0) + 1
        if len(self.counts) > COUNTED_MAX:
            self._is_complete = False
            self._forgotten = max(self._forgotten, self.counts.popitem(last=False)[0])

    @property
    def floor(self) -> int:
        """The time up to which all lines are in the log."""
        return 0 if self._is_complete else max(self._forgotten, min(self.counts, default=1) - 1)


class Tail:
    """Follows the output of one container.

    One line of output is one line there, with the engine's time, so that the log itself says how far it was read:
    the engine is asked again for the last lines that were copied, and they are skipped.  If it has none of them
    any more, it has rotated its own log past them.
    """

    def __init__(
        self, engine: Engine, folder: Path, container: str, previous: LogStart | None, since: float = 0.0
    ) -> None:
        """``since`` is the time at which a kept container was started again, in seconds since 1970."""
        after = int(since * _SECOND)
        if previous is not None and (previous.id, previous.after) != (container, after):
            previous = None
        self._engine = engine
        self._container = container
        self._lock = threading.RLock()
        self._epoch = 0  # a read that began in an earlier one writes nothing more
        self._closed = False
        self._stream: Any = None
        self.readable = True
        #: Whether the container has exited, so that a read also copies a last line without an end.
        self.has_ended = False
        self.frames = 0  # that the engine has sent; it grows while a read makes progress
        self._copied = _Copied(is_complete=previous is None)
        self._second: tuple[bytes, int] = (b"", 0)
        if previous is not None:
            for line in _lines_since(folder / "log", previous.inode, previous.offset):
                self._count_logged(line)
        self._log = open_log(str(folder))
        self.begun = previous or LogStart(container, os.fstat(self._log.fd).st_ino, self._log.size, after)

    def _count_logged(self, line: bytes) -> None:
        stamp, _, text = line.partition(b" ")
        if not text.startswith(b"argosy: "):
            with suppress(ValueError):
                self._copied.add(int(stamp.replace(b".", b"")))

    def start_over(self) -> None:
        """Forget which lines were copied, because the engine's log is empty.  No read may be running."""
        with self._lock:
            self._copied = _Copied(is_complete=True)

    def note(self, text: str) -> None:
        """Add a line of Argosy's own."""
        self._append(time.time_ns() // 1000, b"argosy: " + text.encode())

    def _append(self, moment: int, line: bytes) -> None:
        with self._lock:
            if not self._closed:
                self._log.append(b"%d.%06d %s\n" % (*divmod(moment, _SECOND), line))

    def read(self, follow: bool) -> bool:
        """Copy new output; with ``follow`` until the container ends.  Blocks.  False if it was interrupted."""
        epoch = self._epoch
        while True:
            try:
                return self._copy(follow, epoch)
            except _Behind:  # without following, the engine skips none of the files that it has
                if not self._copy(False, epoch):
                    return False

    def _copy(self, follow: bool, epoch: int) -> bool:
        with self._lock:
            if epoch != self._epoch:
                return False
            floor = max(self._copied.floor, self.begun.after)
            copied = dict(self._copied.counts)
        options = {"since": (floor - _SINCE_EARLIER) / _SECOND} if floor else {}
        try:
            frames = self._engine.call(
                QUERY_S_MAX,
                lambda client: client.logs(self._container, stream=True, follow=follow, timestamps=True, **options),
            )
        except Refused as error:
            self.readable = isinstance(error, Missing) or error.status == 409
            return not self.readable
        try:
            with self._lock:
                if epoch != self._epoch or self._closed:
                    return False
                self._stream = frames
            for moment, line, follows_gap in self._new_lines(frames, floor, copied, Pace() if follow else None):
                with self._lock:
                    if epoch != self._epoch:
                        return False
                    if follows_gap:
                        self._append(moment, _ROTATED)
                    self._append(moment, line)
                    self._copied.add(moment)
        except (*BROKEN, ValueError):
            return False
        finally:
            with self._lock:
                if self._stream is frames:
                    self._stream = None
            close_stream(frames)
        return True

    def _new_lines(
        self, frames: Iterable[bytes], floor: int, copied: dict[int, int], pace: Pace | None
    ) -> Iterator[tuple[int, bytes, bool]]:
        """Time and text of the lines that are not in the log, and whether lines before each are gone."""
        has_gap = bool(copied)
        for stamp, line in whole_lines(frames, self.has_ended):
            self.frames += 1
            moment = self._seconds(stamp[:19]) * _SECOND + int(stamp[20:].rstrip(b"Z")[:6].ljust(6, b"0"))
            size = len(stamp) + len(line)
            is_suspect = pace is not None and pace.may_have_skipped(moment, size, time.time_ns() // 1000)
            if copied.get(moment):
                copied[moment] -= 1
            elif moment > floor:
                if is_suspect:
                    raise _Behind
                yield moment, line, has_gap
            has_gap = False

    def _seconds(self, text: bytes) -> int:
        if self._second[0] != text:
            moment = time.strptime(text.decode("ascii", "replace"), "%Y-%m-%dT%H:%M:%S")
            self._second = (text, calendar.timegm(moment))
        return self._second[1]

    def stop(self) -> None:
        """Interrupt a running :meth:`read`."""
        with self._lock:
            self._epoch += 1
            stream = self._stream
        if stream is not None:
            interrupt_stream(stream)

    def close(self) -> None:
        """Write nothing more."""
        with self._lock:
            if self._closed:
                return
            self._closed = True
            os.close(self._log.fd)
        self.stop()


def write_note(folder: Path, text: str) -> None:
    """Add a line of Argosy's own while there is no container."""
    log = open_log(str(folder))
    log.write([b"argosy: " + line.encode() for line in text.splitlines()])
    os.close(log.fd)


def _lines_since(path: Path, inode: int, offset: int) -> Iterator[bytes]:
    """Lines of a log from a position on, across rotated files."""
    files = [path.with_name(f"{path.name}.{n}") for n in range(LOG_FILES_KEPT, 0, -1)] + [path]
    found = [file for file in files if file.exists()]
    at = [number for number, file in enumerate(found) if file.stat().st_ino == inode]
    for number, file in enumerate(found[at[0] if at else 0 :]):
        with file.open("rb") as f:
            f.seek(offset if at and number == 0 else 0)
            yield from f
