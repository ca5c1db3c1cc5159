"""Reads the logs of units across rotated files.

A unit's folder has ``log`` and its older parts ``log.1`` and so on (see ``../shim/log.py``), each line with a
timestamp; ``runs`` has the start time of each invocation. When the unit leaves, the files are appended to its kept log
(``kept_logs.py``). A position names the file by the time of its first line, so that a follower loses nothing when the
log is rotated or moved (an inode would not do: it may be reused).
"""

from __future__ import annotations

import math
import os
from bisect import bisect_right
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

from argosy_core.rules.workloads import LogLine, LogPage

from ..shim.log import LOG_FILES_KEPT, READ_BYTES, losses_of
from ..shim.losses import utc
from .log_search import Search

#: The position before the first line of every log.
START = "0:0"
#: Seconds by which a file's mtime may be behind the time of its last line: the kernel takes it from a coarser clock.
FILE_TIME_S = 1.0
#: Lines that one request returns at most, and bytes of their text for :func:`last` and for :func:`following`.
LINES_MAX = 100_000
LAST_BYTES_MAX = 4 * 1024 * 1024
BYTES_MAX = 1024 * 1024
#: Files that the kept log of one unit has at most.
KEPT_FILES_MAX = 32
#: An empty file in the folder of a unit whose output goes to the journal; it is as old as the unit's first start here.
JOURNAL_FILE = "journal"
#: The notice for a reader whose position is in a part of the log that is gone.
OVERTAKEN = "lines were rotated away before they could be read"
#: Suffix of a position whose reader has been told that lines are being dropped.
_TOLD = ":told"


def part_path(folder: Path, number: int) -> Path:
    """A file of a log; the newest has the number 0."""
    return folder / (f"log.{number}" if number else "log")


def parts(folder: Path) -> list[Path]:
    """The files of a log, oldest first."""
    return [path for number in reversed(range(KEPT_FILES_MAX)) if (path := part_path(folder, number)).exists()]


def last(
    folder: Path,
    lines: int,
    since: float = 0.0,
    kept: Path | None = None,
    search: Search | None = None,
    reads_both: bool = False,
) -> LogPage:
    """The last ``lines`` since a Unix time, within :data:`LAST_BYTES_MAX`.

    Without a ``search`` or ``reads_both``, they come from the ``kept`` log only if the unit has none in its ``folder``.
    """
    own = kept if kept is not None and not (folder / "log").exists() else folder
    runs = _Runs(folder, kept)
    dropping = _dropping(own)
    with _opened(folder, kept) as files:
        position = f"{files[-1].name}:{files[-1].end}" if files else START
        wanted = files if reads_both or search is not None else [part for part in files if part.folder == own]
        recent = [part for part in wanted if not part.is_before(since)]
        read = [part for part in recent if search is None or not 0 < search.until < part.time]
        parsed = (runs.line(raw) for part in reversed(read) for raw in part.backwards())
        backwards = (line for line in parsed if line is not None and line.time >= since)
        found, notices = newest(search.backwards(backwards) if search is not None else backwards, lines)
        if len(found) < lines and not notices and recent:
            notices = _rotated(recent[0], since)
    return LogPage(position + (_TOLD if dropping else ""), found, (*notices, *dropping))


def newest(backwards: Iterable[LogLine], count: int) -> tuple[list[LogLine], tuple[str, ...]]:
    """The last ``count`` lines in order, and a notice if fewer fit into one answer."""
    found: list[LogLine] = []
    size = 0
    for line in backwards if count else ():
        size += len(line.text.encode())
        if size > LAST_BYTES_MAX or len(found) == LINES_MAX:
            return found[::-1], (only_the_last(len(found)),)
        found.append(line)
        if len(found) == count:
            break
    return found[::-1], ()


def only_the_last(count: int) -> str:
    """The notice for more lines than fit into one answer."""
    return f"only the last {count} lines fit into one answer; --all prints every line"


def following(
    folder: Path, position: str, since: float = 0.0, kept: Path | None = None, until: float = math.inf
) -> LogPage:
    """Whole lines after a position and since a Unix time, out of :data:`BYTES_MAX` of the log.

    The position stays the same only at the end of the log, or before a line that is later than ``until``.
    """
    was_told = position.endswith(_TOLD)
    position = position.removesuffix(_TOLD)
    name, _, text = position.partition(":")
    runs = _Runs(folder, kept)
    lines: list[LogLine] = []
    notices: list[str] = []
    size = 0
    with _opened(folder, kept) as files:
        at = next((number for number, part in enumerate(files) if part.name == name), None)
        is_overtaken = at is None and name not in ("", "0")
        if is_overtaken:  # the kept log may be older than the file that is gone
            files = [part for part in files if part.folder == folder or part.time > _number(name)]
            if not files:
                return LogPage(START, [], (OVERTAKEN,))
        for number, part in enumerate(files[at or 0 :]):
            is_resumed = at is not None and number == 0
            if is_overtaken and number == 0:
                notices.append(OVERTAKEN)
            elif not is_resumed:
                notices += _rotated(part, since)
            offset = part.end if part.is_before(since) else int(_number(text)) if is_resumed else 0
            whole = part.read(offset, BYTES_MAX - size)
            data = _lines_until(whole, until)
            size += len(data)
            lines += [line for line in map(runs.line, data.split(b"\n")[:-1]) if line and line.time >= since]
            position = f"{part.name}:{offset + len(data)}"
            if size >= BYTES_MAX or len(data) < len(whole):
                return LogPage(position, lines, tuple(notices))
    dropping = _dropping(kept if kept is not None and not (folder / "log").exists() else folder)
    return LogPage(position + (_TOLD if dropping else ""), lines, (*notices, *(() if was_told else dropping)))


def _lines_until(data: bytes, until: float) -> bytes:
    """Return the lines before the first that is later than a Unix time."""
    if until == math.inf:
        return data
    end = 0
    for raw in data.split(b"\n")[:-1]:
        if _number(raw.partition(b" ")[0].decode("ascii", "replace")) > until:
            break
        end += len(raw) + 1
    return data[:end]


def _number(text: str) -> float:
    """A number of a position; 0 if it is invalid."""
    return float(text) if text.isascii() and text.replace(".", "", 1).isdigit() and len(text) < 32 else 0.0


def _rotated(part: _Part, since: float) -> tuple[str, ...]:
    """A notice if lines that were asked for came before this file, and are gone."""
    if part.is_oldest and since < part.time and losses_of(str(part.folder)).rotated:
        return (f"lines before {utc(part.time)} were rotated away",)
    return ()


def _dropping(folder: Path) -> tuple[str, ...]:
    """A notice of dropped lines whose marker is not in the log yet."""
    losses = losses_of(str(folder))
    return (losses.marker(),) if losses.dropped else ()


@dataclass(slots=True)
class _Part:
    """An open file of a log, as it was when it was opened."""

    file: BinaryIO
    folder: Path
    name: str  # the time of its first line
    end: int  # of its last whole line
    changed: float
    is_oldest: bool = False  # in its folder

    @property
    def time(self) -> float:
        """The time of its first line."""
        return _number(self.name)

    def is_before(self, since: float) -> bool:
        """Whether all its lines are older than a Unix time."""
        return self.changed < since - FILE_TIME_S

    def read(self, offset: int, size: int) -> bytes:
        """``size`` bytes from an offset on, and the rest of their last line."""
        self.file.seek(min(offset, self.end))
        data = self.file.read(max(min(size, self.end - offset), 0))
        return data + self.file.readline() if data and not data.endswith(b"\n") else data

    def backwards(self) -> Iterator[bytes]:
        """Its lines, the last one first."""
        end = self.end
        rest = b""
        while end > 0:
            start = max(end - READ_BYTES, 0)
            rest, *whole = (os.pread(self.file.fileno(), end - start, start) + rest).split(b"\n")
            yield from reversed(whole)
            end = start
        yield rest


@contextmanager
def _opened(folder: Path, kept: Path | None) -> Iterator[list[_Part]]:
    """The files that have lines, oldest first.

    They are opened in the order in which they move, so none is missed when the log is rotated or kept meanwhile.
    """
    found: dict[int, _Part] = {}  # by inode
    with ExitStack() as stack:
        for directory, count in [(folder, LOG_FILES_KEPT + 1), *([(kept, KEPT_FILES_MAX)] if kept else [])]:
            for number in range(count):
                try:
                    file = stack.enter_context(part_path(directory, number).open("rb"))
                except FileNotFoundError:
                    continue
                status = os.fstat(file.fileno())
                if end := _end_of_last_line(file, status.st_size):
                    name = os.pread(file.fileno(), 32, 0).partition(b" ")[0].decode("ascii", "replace")
                    found.setdefault(status.st_ino, _Part(file, directory, name, end, status.st_mtime))
        for oldest in {part.folder: part for part in found.values()}.values():
            oldest.is_oldest = True
        yield list(reversed(found.values()))


def _end_of_last_line(file: BinaryIO, size: int) -> int:
    for end in range(size, 0, -READ_BYTES):
        start = max(end - READ_BYTES, 0)
        if (at := os.pread(file.fileno(), end - start, start).rfind(b"\n")) >= 0:
            return start + at + 1
    return 0


def rows_of_runs(*folders: Path | None) -> list[str]:
    """The lines of the ``runs`` files in these folders."""
    rows: list[str] = []
    for folder in filter(None, folders):
        with suppress(OSError, ValueError):
            rows += (folder / "runs").read_text().splitlines()
    return rows


class _Runs:
    """Tells which invocation of the unit wrote a line."""

    def __init__(self, folder: Path, kept: Path | None) -> None:
        rows = [row.partition(" ") for row in rows_of_runs(kept, folder)]
        self._times = [_number(stamp) for stamp, _, _ in rows]
        self._names = [name for _, _, name in rows]

    def line(self, raw: bytes) -> LogLine | None:
        """Parse a line; None if it has no time."""
        stamp, _, text = raw.partition(b" ")
        try:
            time = float(stamp)
        except ValueError:
            return None
        at = bisect_right(self._times, time)
        return LogLine(time, text.decode("utf-8", "replace"), self._names[at - 1] if at else "")
