"""Shows the last lines of the containers that a release waits for, which tell a migration from a hang."""

from __future__ import annotations

import math
import time
from collections.abc import Iterable

import click

from actors.operator.verbs import unit as unit_verbs
from actors.operator.verbs.apps.app import AwaitedStart, ServiceRow
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

from ..output import show
from ..session import ClientSession

#: The most lines that are shown of a container at a time, and the seconds until its next ones.
_LINES = 5
_PAUSE_S = 30.0
_ANSWER_S = 3.0
#: A log is read by side only up to some time. This many seconds after the start, no release is still waiting.
_SPAN_S = 365 * 86400.0


class StartLogs:
    """Follows the starts of one release. No line is shown twice."""

    def __init__(self, session: ClientSession) -> None:
        self._session = session
        self._due_at: dict[str, float] = {}
        self._shown_until: dict[str, float] = {}

    def show(self, rows: Iterable[ServiceRow]) -> None:
        """Print the new lines of the awaited containers whose turn it is."""
        for start in (row.awaited for row in rows if row.awaited is not None):
            if time.monotonic() >= self._due_at.get(start.unit, -math.inf):
                self._due_at[start.unit] = time.monotonic() + _PAUSE_S
                self._print(start)

    def _print(self, start: AwaitedStart) -> None:
        query = unit_verbs.LOGS.query(
            [start.unit], lines=_LINES, since=start.since - 1, until=start.since + _SPAN_S, side=start.side
        )
        try:
            streams = self._session.try_fetch(query, _ANSWER_S).streams
        except RemoteError, ClientTimeout, UnreachableError:
            return
        shown_until = self._shown_until.get(start.unit, -math.inf)
        for line in (line for stream in streams for line in stream.lines if line.time > shown_until):
            click.echo(f"  {start.unit}: {show.cell(line.text)}", err=True)
            self._shown_until[start.unit] = line.time
