"""Notes which run has failed a release, and copies its last lines into the store before they are rotated away."""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Collection

import msgspec
from msgspec.structs import replace

from argosy_core.rules.apps.records import APPS, AppRecord, Contents
from argosy_core.rules.apps.releases import failure_logs
from argosy_core.rules.apps.releases.failure_logs import (
    FAILURE_LOGS,
    LINE_CHARS_MAX,
    MACHINES_MAX,
    FailureLog,
    KeptLines,
)
from argosy_core.rules.ingress.claims import family
from argosy_core.rules.records import StateRecord, key_of
from argosy_core.store import commands
from kernel.defects import report_if_defect

from ...operator.verbs.apps import app as app_verbs
from ..leader_actor import LeaderActor

logger = logging.getLogger("argosy.releases")

#: The states that are remembered of each unit.
_STATES_KEPT = 8
#: Seconds before each attempt to copy a log. The first lets the last lines reach their file.
_PAUSES_S = (1.0, 10.0, 60.0)
#: Seconds that the machines have to deliver the lines.
_READ_S = 20.0


class RecentStates:
    """The last states of the units that are being deployed. A rollout may revert a unit before its release looks."""

    def __init__(self) -> None:
        #: The encoded states, by application and unit.
        self._states: dict[str, dict[str, deque[bytes]]] = {}

    def follow(self, applications: Collection[str]) -> None:
        """From now on, remember the states of exactly these applications."""
        self._states = {name: self._states.get(name, {}) for name in applications}

    def note(self, unit: str, state: bytes) -> None:
        """Remember a new state, if the unit's name begins with that of a followed application."""
        application = unit
        while self._states and "-" in application:
            application = application.rpartition("-")[0]
            if application in self._states:
                self._states[application].setdefault(unit, deque(maxlen=_STATES_KEPT)).append(state)

    def with_log_span(
        self, name: str, record: AppRecord, new: Contents, current: Collection[StateRecord], now: float
    ) -> AppRecord:
        """Return the record of a release that has just failed, with the span of its culprit's last run."""
        *earlier, release = record.releases
        part = new.parts.get(release.culprit) or new.parts.get(family(release.culprit))
        states = [*map(StateRecord.load, self._states.get(name, {}).get(release.culprit, ())), *current]
        own = [state for state in states if part is not None and state.hash == part.hash]
        failed = [state for state in own if state.active == "failed" or state.sub == "auto-restart"]
        span = failure_logs.span_of(release, failed or own, now)
        return replace(record, releases=(*earlier, replace(release, log_span=span)))


async def keep_log(actor: LeaderActor, name: str, began: float) -> None:
    """Store the log of the failed release that began at that time. Without a copy, the machines are asked for it."""
    for pause_s in _PAUSES_S:
        await actor.sleep(pause_s)
        try:
            if await _copy(actor, name, began):
                return
        except Exception as error:  # There is no quorum, or the application has been removed.
            report_if_defect(error)
            logger.debug("the log of the failed release of %s was not kept: %s", name, error)


async def _copy(actor: LeaderActor, name: str, began: float) -> bool:
    """Make one attempt, and return whether no other is needed."""
    control = actor.system.find("control")
    if control is None:
        return False
    answer = await actor.ask(control, app_verbs.FAILURE_LOG(name), _READ_S)
    key = key_of(APPS, name)
    item = actor.items(APPS).get(key)
    if item is None or AppRecord.load(item.value).releases[-1].began != began:
        return True
    streams = [
        replace(stream, lines=[(time, text[:LINE_CHARS_MAX], run) for time, text, run in stream.lines])
        for stream in msgspec.convert(answer, list[KeptLines])
        if stream.lines
    ]
    if not streams:
        return False
    write = commands.put(key_of(FAILURE_LOGS, name), FailureLog(began, streams[:MACHINES_MAX]).dump())
    await actor.change(commands.txn([commands.created_at(key, item.create)], [write]))
    return True
