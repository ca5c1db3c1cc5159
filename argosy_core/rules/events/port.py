"""The port of a voter's archive of events."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple, Protocol

from msgspec import Struct

from kernel.errors import ArgosyError

from .rows import EventRow, Loss, Selection, Why


class ArchiveError(ArgosyError):
    """The archive cannot be read or written; the message names the file and the reason."""

    code = "archive"


class Head(NamedTuple):
    """The last revision that is recorded, and when it was the newest."""

    revision: int = 0
    time: float = 0.0


class Stretch(Struct):
    """The events of consecutive revisions, which were written between two times."""

    first: int
    last: int
    since: float
    until: float
    rows: list[EventRow] = []
    losses: list[Loss] = []

    def gap_after(self, head: Head) -> Loss | None:
        """The revisions between a head and this stretch."""
        if self.first <= head.revision + 1:
            return None
        return Loss(Why.GAP, head.revision + 1, self.first - 1, head.time, self.since)


class Found(NamedTuple):
    """Selected events in order, and the losses among them; ``more``: not all of them fitted."""

    rows: list[EventRow]
    more: bool
    losses: list[Loss]
    head: Head


class EventArchive(Protocol):
    """Events in bounded space on the disk.  ``call`` runs the other methods, which raise :class:`ArchiveError`."""

    def call[T](self, work: Callable[[], T], done: Callable[[T | None, BaseException | None], None]) -> None:
        """Do something off the actor's thread, one after another; ``done(value, error)`` on any thread."""

    def head(self) -> Head:
        """Where recording continues."""

    def add(self, stretch: Stretch) -> None:
        """Store events after the head, or in a gap.  Those that are stored already stay as they are."""

    def find(self, selection: Selection) -> Found:
        """One page of events."""

    def gaps(self) -> list[Loss]:
        """The revisions below the head that are not recorded, the newest first."""

    def copy(self, first: int, last: int) -> Stretch | None:
        """The newest recorded part of a range of revisions that fits into a message; None if there is none."""
