"""Follows a takeover: first through the restart of the standby's host, and then until the sites answer."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import ExitStack

from actors.operator.verb import Query
from actors.operator.verbs.backups.standby import STANDING, TAKEOVER_STATUS, Lookup, Standing
from argosy_core.rules.standby.takeover import Progress, Row

from ..following import Advice, Follower, Pulse, deadline_of, going_on
from ..output import show
from ..session import FAILED, ClientSession, die, warn
from .front_pages import await_sites
from .report import row_line

#: Seconds between two questions.
_POLL_S = 0.2
#: Seconds without news after which a takeover counts as stalled. A database may replay its log for minutes.
_QUIET_S = 600.0
ADVICE = Advice("the takeover", watch="argosy cluster takeover")


class _TakeoverFollower[T](Follower[T]):
    def __init__(self, session: ClientSession) -> None:
        super().__init__(session)
        self.pause_s = _POLL_S
        self.deadline = deadline_of(session)

    def advice(self) -> Advice:
        return ADVICE


class _Restart(_TakeoverFollower[Standing]):
    """Ends when the host has carried out its order, or dropped it."""

    def question(self) -> Query[Standing]:
        return STANDING.query()

    def observe(self, answer: Standing) -> Pulse:
        return Pulse.STALLED if answer.is_ordered else Pulse.FINISHED


class _Applications(_TakeoverFollower[Lookup]):
    def __init__(self, session: ClientSession, bars: ExitStack) -> None:
        super().__init__(session)
        self._bars = bars
        self._advance: Callable[[int], None] | None = None
        self._done_bytes = 0
        self._shown: set[str] = set()
        self._last: Progress | None = None
        self._changed_at = time.monotonic()

    def question(self) -> Query[Lookup]:
        return TAKEOVER_STATUS.query()

    def observe(self, answer: Lookup) -> Pulse:
        progress = answer.progress
        if progress is None:
            die("this cluster has no record of a takeover; 'argosy doctor' says what is left to do", FAILED)
        if progress.ended_at:
            return Pulse.FINISHED
        if progress != self._last:
            self._last, self._changed_at = progress, time.monotonic()
            lines = [*map(row_line, progress.rows), *filter(None, [progress.activity])]
            for line in lines:
                if line not in self._shown:
                    warn(show.cell(line))
            self._shown = set(lines)
            self._show_bytes(progress.rows)
        return Pulse.ACTIVE if time.monotonic() < self._changed_at + _QUIET_S else Pulse.STALLED

    def _show_bytes(self, rows: tuple[Row, ...]) -> None:
        if total := sum(row.total_bytes for row in rows):
            self._advance = self._advance or self._bars.enter_context(show.progress("restoring", total))
            done = max(self._done_bytes, sum(row.done_bytes for row in rows))
            self._advance(done - self._done_bytes)
            self._done_bytes = done


def follow_restart(session: ClientSession) -> Standing:
    """Return the host's standing once it has no order left, or exit."""
    return _Restart(session).follow()


def follow_applications(session: ClientSession) -> Progress:
    """Return the takeover once it has ended and its sites have been asked, or exit."""
    with ExitStack() as bars:
        progress = _Applications(session, bars).follow().progress
    assert progress is not None
    with going_on(ADVICE):
        return await_sites(session, progress)
