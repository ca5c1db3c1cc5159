"""Follows a move or a restore that the cluster carries out."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from shlex import quote

import msgspec

from actors.operator.verb import Query
from actors.operator.verbs import volume as volume_verbs
from actors.operator.verbs.volume import OperationRow

from ..following import INTERRUPTED as _INTERRUPTED
from ..following import Advice, Follower, Pulse
from ..session import ClientSession, warn
lazy from ..apps.interruptions import stated
lazy from .screen import phases

#: Seconds between two questions, and to wait for one answer.
POLL_S = 0.25
ANSWER_S = 8.0
#: Seconds between two lines about a copy, where there is no terminal for a bar.
LINE_S = 30.0
#: The exit status after Ctrl-C, as a shell gives it.
INTERRUPTED = _INTERRUPTED


def read(answer: object) -> OperationRow:
    """A host's answer about an operation."""
    return msgspec.convert(answer, OperationRow)


def follow(session: ClientSession, row: OperationRow) -> OperationRow:
    """Wait until an operation is over and its units run, or until nothing has changed for the session's timeout.

    A note that appears while the data is copied is printed at once, because the operator can still cancel.
    """
    if not row.id:
        return row
    with stated(session), _display(row.volume) as display:
        return _VolumeFollower(session, row, display).follow(row)


class _VolumeFollower(Follower[OperationRow]):
    """Follows an operation for as long as its machine is seen at work."""

    def __init__(self, session: ClientSession, row: OperationRow, display: Callable[[OperationRow], None]) -> None:
        super().__init__(session)
        self.pause_s = POLL_S
        self._row = row
        self._display = display
        self._said: set[str] = set()
        self._advanced = time.monotonic()

    def question(self) -> Query[OperationRow]:
        return volume_verbs.OPERATION.query(id=self._row.id)

    def observe(self, row: OperationRow) -> Pulse:
        before = self._row
        self._row = row
        if _is_finished(row):
            return Pulse.FINISHED
        for note in sorted(set(row.notes) - self._said) if row.phase == "copying" else ():
            warn(f"{note}; 'argosy volume cancel {row.volume}' keeps the present data")
            self._said.add(note)
        for note in sorted(set(row.notes) - self._said) if row.empties and row.phase == "switching" else ():
            warn(note)
            self._said.add(note)
        self._display(row)
        if (row.phase, row.done_bytes, row.advanced) != (before.phase, before.done_bytes, before.advanced):
            self._advanced = time.monotonic()
            return Pulse.ACTIVE
        if not _is_over(row):
            return Pulse.STALLED
        # The data is in place, so the caller reports that, and names the units that are slow to start.
        return Pulse.FINISHED if time.monotonic() >= self._advanced + self.patience_s else Pulse.ACTIVE

    def advice(self) -> Advice:
        row = self._row
        volume = quote(self._row.volume)
        return Advice(
            f"{row.volume} ({row.summary})",
            watch="argosy volume list",
            cancel=f"argosy volume cancel {volume}" if row.may_cancel and not _is_over(row) else "",
            undo=f"argosy volume restore {volume} --snapshot {row.kept_as}" if row.kept_as else "",
        )


def _is_over(row: OperationRow) -> bool:
    return row.phase in ("done", "failed")


def _is_finished(row: OperationRow) -> bool:
    return _is_over(row) and not row.cleaning and (bool(row.failing) or not row.starting)


def _doing(row: OperationRow) -> str:
    if not _is_over(row):
        return row.activity
    return "starting the units" if row.starting else "cleaning up"


@contextmanager
def _display(volume: str) -> Iterator[Callable[[OperationRow], None]]:
    """A bar in a terminal; otherwise a line for each phase, and now and then for a copy.  Both go to standard error."""
    if not sys.stderr.isatty():
        said = ""
        due = 0.0

        def say(row: OperationRow) -> None:
            nonlocal said, due
            if _doing(row) != said or (row.rate and time.monotonic() >= due):
                print(f"{volume}: {row.summary if _doing(row) == said else _doing(row)}", file=sys.stderr, flush=True)
                said, due = _doing(row), time.monotonic() + LINE_S

        yield say
        return
    with phases() as draw:
        yield lambda row: draw(f"{volume}: {_doing(row)}", row.done_bytes, row.total_bytes)


@contextmanager
def sending(volume: str, total: int) -> Iterator[Callable[[int], None]]:
    """In a terminal, a bar for the bytes that this command has sent to a volume."""
    if not sys.stderr.isatty():
        yield lambda _: None
        return
    with phases() as draw:
        yield lambda done: draw(f"{volume}: sending", min(done, total), total)
