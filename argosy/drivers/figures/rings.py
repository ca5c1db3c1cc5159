"""Keeps one row a minute of each series for a day, in a file of fixed size that is allocated when it is created.

The slot of a minute is its number modulo the length of the ring, and holds that number: old and damaged slots are
recognized by it.  Nothing is synced, so a power cut costs the last minutes.
"""

from __future__ import annotations

import math
import os
import struct
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from urllib.parse import quote, unquote

from argosy_core.rules.figures.series import KEPT_S, MINUTE_S, Row

#: Values in a row.
WIDTH = 7
_SLOT = struct.Struct(f"<I{WIDTH}f")
#: A day, and the minutes by which its first step may begin earlier.
SLOTS = KEPT_S // MINUTE_S + 96
FILE_BYTES = SLOTS * _SLOT.size
#: The most series of a machine; the one that was written longest ago gives way.
SERIES_MAX = 2000
#: The most rows that wait in memory for a disk that cannot be written; the oldest give way.
WAITING_MAX = 100_000
#: Free bytes that new files leave to the Raft log and to units.
RESERVE_BYTES = 32 * 1024**2


def pack(minute: int, row: Row) -> bytes:
    """The stored form of a row."""
    values = [math.nan if value is None else value for value in row]
    return _SLOT.pack(minute, *values, *[math.nan] * (WIDTH - len(values)))


def unpack(slot: bytes) -> Row:
    """The reverse of :func:`pack`, padded with None."""
    return _row(_SLOT.unpack(slot))


def _row(fields: tuple[float, ...]) -> Row:
    return [value if 0 <= value <= 2**60 else None for value in fields[1:]]


class Rings:
    """The series in one directory.  It blocks, and is for one thread."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._written: dict[str, int] = {}  # the last minute of each series that has a file
        self._waiting: dict[str, dict[int, bytes]] = {}  # by series and minute, the oldest first
        with suppress(OSError):
            for entry in os.scandir(folder):
                self._written[unquote(entry.name)] = int(entry.stat().st_mtime // MINUTE_S)

    def names(self) -> set[str]:
        """The series that may have rows."""
        return self._written.keys() | self._waiting.keys()

    def written_in(self, minute: int) -> dict[str, Row]:
        """The rows of a minute after which nothing was written."""
        found = {name: self.read(name, minute, minute + 1) for name, last in self._written.items() if last >= minute}
        return {name: rows[minute] for name, rows in found.items() if rows}

    def write(self, minute: int, rows: Mapping[str, Row]) -> None:
        """Store the rows of a minute, and those that could not be stored before."""
        for name, row in rows.items():
            self._waiting.setdefault(name, {})[minute] = pack(minute, row)
        for name in [name for name, last in self._written.items() if last < minute - SLOTS and name not in rows]:
            self._remove(name)
        for name in list(self._waiting):
            with suppress(OSError):
                self._store(name, minute)
                del self._waiting[name]
        self._trim(minute)

    def read(self, name: str, first: int, end: int) -> dict[int, Row]:
        """The rows of the minutes from ``first`` up to ``end``."""
        data = b""
        if name in self._written:
            with suppress(OSError), open(self._path(name), "rb") as file:
                data = file.read(FILE_BYTES)
        first = max(first, 1)  # a slot that was never written has the minute 0
        slots = _SLOT.iter_unpack(data[: len(data) - len(data) % _SLOT.size])
        rows = {
            slot[0]: _row(slot) for at, slot in enumerate(slots) if first <= slot[0] < end and slot[0] % SLOTS == at
        }
        waiting = self._waiting.get(name, {})
        return rows | {minute: unpack(slot) for minute, slot in waiting.items() if first <= minute < end}

    def _path(self, name: str) -> Path:
        return self._folder / quote(name, safe="@:")

    def _store(self, name: str, now: int) -> None:
        try:
            descriptor = os.open(self._path(name), os.O_WRONLY | os.O_CLOEXEC)
        except FileNotFoundError:
            descriptor = self._create(name, now)
        try:
            self._written[name] = now
            for minute, slot in self._waiting[name].items():
                os.pwrite(descriptor, slot, minute % SLOTS * _SLOT.size)
        finally:
            os.close(descriptor)

    def _create(self, name: str, now: int) -> int:
        self._folder.mkdir(exist_ok=True)
        usage = os.statvfs(self._folder)
        if usage.f_blocks and usage.f_bavail * usage.f_frsize < min(RESERVE_BYTES, usage.f_blocks * usage.f_frsize / 4):
            raise OSError("the disk is nearly full")
        if len(self._written) >= SERIES_MAX:
            oldest = min(self._written, key=self._written.__getitem__)
            if self._written[oldest] >= now - 1:
                raise OSError("all series are in use")
            self._remove(oldest)
        descriptor = os.open(self._path(name), os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            os.posix_fallocate(descriptor, 0, FILE_BYTES)
        except OSError:
            os.close(descriptor)
            self._remove(name)
            raise
        return descriptor

    def _remove(self, name: str) -> None:
        self._written.pop(name, None)
        with suppress(OSError):
            self._path(name).unlink()

    def _trim(self, now: int) -> None:
        """Each waiting series keeps an equal number of minutes."""
        first = now - min(SLOTS, WAITING_MAX // max(1, len(self._waiting)))
        for name, slots in list(self._waiting.items()):
            for minute in [minute for minute in slots if not first < minute <= now]:
                del slots[minute]
            if not slots:
                del self._waiting[name]
