"""Follows a move or a restore that the cluster carries out."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, NoReturn

import msgspec

from actors.operator.verbs import volume as volume_verbs
from kernel.errors import outcome_of
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

from ..session import FAILED, TIMED_OUT, UNREACHABLE, ClientSession, die, warn

if TYPE_CHECKING:
    from actors.operator.commands.volume_operations import OperationRow

#: Seconds between two questions, and to wait for one answer.
POLL_S, ANSWER_S = 0.25, 8.0
#: Seconds between two lines about a copy, where there is no terminal for a bar.
LINE_S = 30.0
#: The exit status after Ctrl-C, as a shell gives it.
INTERRUPTED = 130


def read(answer: object) -> OperationRow:
    """A host's answer about an operation."""
    from actors.operator.commands.volume_operations import OperationRow

    return msgspec.convert(answer, OperationRow)


def follow(session: ClientSession, row: OperationRow) -> OperationRow:
    """Wait until an operation is over and its units run, or until nothing has changed for the session's timeout.

    A note that appears while the data is copied is printed at once, because the operator can still cancel.
    """
    said: set[str] = set()
    try:
        with _display(row.volume) as display:
            deadline = time.monotonic() + session.timeout
            while row.id and not _is_finished(row):
                for note in sorted(set(row.notes) - said) if row.phase == "copying" else ():
                    warn(f"{note}; 'argosy volume cancel {row.volume}' keeps the present data")
                    said.add(note)
                display(row)
                time.sleep(POLL_S)
                newer = _ask(session, row, deadline)
                if (newer.phase, newer.done_bytes, newer.advanced) != (row.phase, row.done_bytes, row.advanced):
                    deadline = time.monotonic() + session.timeout
                row = newer
                if time.monotonic() >= deadline:
                    break
    except KeyboardInterrupt:
        _leave(row, "interrupted", INTERRUPTED)
    if not _is_over(row):
        _leave(row, f"no progress for {session.timeout:g} s", TIMED_OUT)
    return row


def _is_over(row: OperationRow) -> bool:
    return row.phase in ("done", "failed")


def _is_finished(row: OperationRow) -> bool:
    return _is_over(row) and not row.cleaning and (bool(row.failing) or not row.starting)


def _ask(session: ClientSession, row: OperationRow, deadline: float) -> OperationRow:
    """The operation's state; the host that answers may fail meanwhile, or the leader."""
    while True:
        try:
            return read(session.try_call(volume_verbs.OPERATION(id=row.id), min(ANSWER_S, session.timeout)))
        except (RemoteError, ClientTimeout, UnreachableError) as error:
            if isinstance(error, RemoteError) and outcome_of(error).http != 503:
                _leave(row, str(error), FAILED)
            if time.monotonic() >= deadline:
                _leave(row, f"the cluster does not answer ({error})", UNREACHABLE)
            time.sleep(POLL_S)


def _leave(row: OperationRow, why: str, status: int) -> NoReturn:
    ending = f", 'argosy volume cancel {row.volume}' ends it" if row.may_cancel else ""
    goes_on = f"the cluster goes on: 'argosy volume list' shows the progress{ending}"
    die(f"{why}; {row.volume}: {row.summary}" + ("" if _is_over(row) else f"; {goes_on}"), status)


def _doing(row: OperationRow) -> str:
    if not _is_over(row):
        return row.activity
    return "starting the units" if row.starting else "cleaning up"


@contextmanager
def _display(volume: str) -> Iterator[Callable[[OperationRow], None]]:
    """A bar in a terminal; otherwise a line for each phase, and now and then for a copy.  Both go to standard error."""
    if not sys.stderr.isatty():
        said, due = "", 0.0

        def say(row: OperationRow) -> None:
            nonlocal said, due
            if _doing(row) != said or (row.rate and time.monotonic() >= due):
                print(f"{volume}: {row.summary if _doing(row) == said else _doing(row)}", file=sys.stderr, flush=True)
                said, due = _doing(row), time.monotonic() + LINE_S

        yield say
        return
    from .screen import phases

    with phases() as draw:
        yield lambda row: draw(f"{volume}: {_doing(row)}", row.done_bytes, row.total_bytes)


@contextmanager
def sending(volume: str, total: int) -> Iterator[Callable[[int], None]]:
    """In a terminal, a bar for the bytes that this command has sent to a volume."""
    if not sys.stderr.isatty():
        yield lambda _: None
        return
    from .screen import phases

    with phases() as draw:
        yield lambda done: draw(f"{volume}: sending", min(done, total), total)
