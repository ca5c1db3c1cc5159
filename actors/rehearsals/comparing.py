"""Watches the live release in a clone, and then requires the same ports and answers of the new one."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from fleet.apps.rehearsals import comparison
from fleet.apps.rehearsals.comparison import START_S, WATCH_S, Subject
from fleet.apps.rehearsals.records import Outcome
from fleet.sessions import Observation

from ..operator.verbs import app_rehearsal
from ..operator.verbs.app_rehearsal import Service
from .trial import Trial
from .work import Ended, RunWork, lines

#: Seconds between two observations.
_PAUSE_S = 5.0
#: A difference counts if it is seen this often in a row; a busy machine may miss one answer.  A 5xx counts at once.
_MISSES_MAX = 3
#: The new release may take this many times as long to start as the live one, if that is more than ``START_S``.
_SLOWDOWN_MAX = 3


class _Difference(NamedTuple):
    service: str
    text: str
    is_server_error: bool


class Comparison:
    """The comparison in one clone."""

    def __init__(self, work: RunWork, trial: Trial, subjects: Sequence[Subject]) -> None:
        self._work = work
        self._trial = trial
        self._subjects = [subject for subject in subjects if subject.is_started and not subject.is_job]
        self._statuses: dict[str, Mapping[str, int]] = {}  # of the live release, by service and route
        self._seen: dict[str, Observation] = {}  # the newest, by service
        self._start_s = START_S

    async def observe_live(self) -> None:
        """Record how the live release answers.  If it does not work as in production, nothing can be proven."""
        if failure := await self._watch("the live release"):
            reason = f"the live release does not work in a sealed clone either: {failure.reason}"
            raise Ended(Outcome.INCONCLUSIVE, reason, failure.log)

    async def check_new(self) -> Ended | None:
        """Compare the new release; returns its failure, or completes the report."""
        work = self._work
        if not self._subjects:
            return None
        services = await work.do(app_rehearsal.SERVICES(self._trial.clone), list[Service])
        checked = {service.name for service in services if service.is_checked}
        checked.update(test.service for test in work.run.tests)
        self._subjects = [  # a service with a check of its own may close a port
            replace(subject, ports=()) if subject.name in checked else subject
            for subject in self._subjects
            if subject.name not in checked or subject.requests
        ]
        if failure := await self._watch("the new release"):
            return failure
        compared = lines(comparison.summary(subject, self._statuses[subject.name]) for subject in self._subjects)
        work.run = replace(work.run, report=replace(work.run.report, compared=compared))
        return None

    async def _watch(self, release: str) -> Ended | None:
        """Wait until all services behave as expected, and require them to go on doing so."""
        if not self._subjects:
            return None
        work, began = self._work, self._work.actor.now()
        await work.step(f"comparing {release}")
        while difference := await self._first_difference():
            if work.actor.now() - began > self._start_s:
                return await self._trial.blame(difference.service, f"after {self._start_s:.0f} s, {difference.text}")
            await work.step(f"waiting up to {self._start_s:.0f} s for {release}: {difference.text}")
            if failure := await self._pause():
                return failure
        self._start_s = max(self._start_s, _SLOWDOWN_MAX * (work.actor.now() - began))
        self._statuses = self._statuses or {name: seen.statuses for name, seen in self._seen.items()}
        await work.step(f"watching the ports and routes of {release} for {WATCH_S:g} s")
        end, misses = work.actor.now() + WATCH_S, 0
        while misses or work.actor.now() < end:
            if failure := await self._pause():
                return failure
            difference = await self._first_difference()
            misses = misses + 1 if difference else 0
            if difference and (difference.is_server_error or misses >= _MISSES_MAX):
                return await self._trial.blame(difference.service, difference.text)
        return None

    async def _pause(self) -> Ended | None:
        """Wait for the next observation; returns the failure of a service that has ended meanwhile."""
        await self._work.pause(_PAUSE_S)
        return await self._trial.settle()

    async def _first_difference(self) -> _Difference | None:
        """Observe all services.  A 5xx goes before any other difference."""
        found = []
        for subject in self._subjects:
            question = app_rehearsal.OBSERVE(self._trial.clone, subject.name, subject.requests)
            seen = self._seen[subject.name] = await self._work.do(question, Observation)
            if error := comparison.server_error(subject, seen):
                return _Difference(subject.name, error, is_server_error=True)
            texts = comparison.differences(subject, self._statuses.get(subject.name, {}), seen)
            found += [_Difference(subject.name, text, is_server_error=False) for text in texts]
        return next(iter(found), None)
