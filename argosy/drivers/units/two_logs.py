"""Reads the logs of a unit's two sides as one, in the order of their times.

A position joins those of both logs. One that names only the first log stands before all lines of the second.
"""

from __future__ import annotations

from collections.abc import Sequence
from heapq import merge
from pathlib import Path
from typing import NamedTuple

from argosy_core.rules.workloads import LogLine, LogPage

from . import logs
from .log_search import Search

_SEPARATOR = "+"


class Log(NamedTuple):
    """The folders of one side: that of its current log, and that of its earlier runs."""

    folder: Path
    kept: Path


def positions_in(position: str) -> tuple[str, str]:
    """Return the position in each log."""
    first, _, second = position.partition(_SEPARATOR)
    return first, second or logs.START


def last(sides: Sequence[Log], lines: int, since: float, search: Search | None) -> LogPage:
    """Return the last lines, as :func:`logs.last` does. Each release keeps one log, so those count too."""
    page = _joined([logs.last(side.folder, lines, since, side.kept, search, reads_both=True) for side in sides])
    found, notices = logs.newest(reversed(page.lines), lines)
    return LogPage(page.position, found, tuple(dict.fromkeys((*notices, *page.notices))))


def following(sides: Sequence[Log], position: str, since: float) -> LogPage:
    """Return the lines after a position, as :func:`logs.following` does.

    A page ends where the earlier of the two logs' pages ends, because that log may have more lines to come.
    """
    positions = positions_in(position)
    starts = list(zip(sides, positions, strict=True))
    pages = [logs.following(side.folder, start, since, side.kept) for side, start in starts]
    if all(page.lines for page in pages):
        until = min(max(line.time for line in page.lines) for page in pages)
        pages = [logs.following(side.folder, start, since, side.kept, until) for side, start in starts]
    elif any(page.position != start and not page.lines for page, start in zip(pages, positions, strict=True)):
        # One log is still skipping lines from before ``since``, so the other must wait for it.
        pages = [LogPage(start, []) if page.lines else page for page, start in zip(pages, positions, strict=True)]
    joined = _joined(pages)
    has_moved = positions_in(joined.position) != positions
    return joined if has_moved else joined._replace(position=position)


def _joined(pages: Sequence[LogPage]) -> LogPage:
    lines = list(merge(*(page.lines for page in pages), key=_time_of))
    notices = dict.fromkeys(notice for page in pages for notice in page.notices)
    return LogPage(_SEPARATOR.join(page.position for page in pages), lines, tuple(notices))


def _time_of(line: LogLine) -> float:
    return line.time
