"""Checks services that have no health check, by comparing the new release with the live one in a clone.

The live release is observed first. The new release must then listen on the same ports, and answer the requests for its
routes in the same way.

Requests go only to the clone and follow no redirect, because even a GET may change data. The live release is watched
equally long, so that no image is blamed for a service that restarts inside the seal anyway. The routes of unchanged
services count too, because a proxy's answer is often the only sign of a broken backend.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from actors.operator.verbs.apps import rehearsal
from actors.operator.verbs.apps.rehearsal import Service
from argosy_core.rules.apps.rehearsals import comparison
from argosy_core.rules.apps.rehearsals.comparison import START_S, WATCH_S, Subject
from argosy_core.rules.apps.rehearsals.records import Outcome
from argosy_core.rules.sessions import Observation

from .trial import Trial
from .work import Ended, EndedByUnit, RunWork, lines

#: The seconds between two observations.
_PAUSE_S = 5.0
#: How often in a row a difference must be seen to count, since a busy machine may miss an answer. An HTTP 5xx status
#: counts at once.
_MISSES_MAX = 3
#: The new release may take this many times as long to start as the live one did, if that is more than ``START_S``.
_SLOWDOWN_MAX = 3


class _Difference(NamedTuple):
    """One way in which a service does not behave as expected, with a description for the report."""

    service: str
    text: str
    is_server_error: bool


class Comparison:
    """Compares the behavior of the live and the new release in one clone.

    Call :meth:`observe_live` before the new release is deployed to the clone, and :meth:`check_new` afterwards.
    """

    def __init__(self, work: RunWork, trial: Trial, subjects: Sequence[Subject]) -> None:
        self._work = work
        self._trial = trial
        self._subjects = [subject for subject in subjects if subject.is_started and not subject.is_job]
        # The HTTP statuses of the live release, by service and route.
        self._statuses: dict[str, Mapping[str, int]] = {}
        # The latest observation of each service.
        self._observations: dict[str, Observation] = {}
        # The seconds that a release gets to start behaving as expected.
        self._start_s = START_S

    async def observe_live(self) -> None:
        """Record how the live release answers in the clone, as the baseline for the new one.

        If the live release does not work there, the comparison can prove nothing, so the run ends as inconclusive.
        """
        failure = await self._watch("the live release")
        if failure:
            reason = f"the live release does not work in a sealed clone either: {failure.reason}"
            raise EndedByUnit(Outcome.INCONCLUSIVE, reason, failure.log)

    async def check_new(self) -> Ended | None:
        """Compare the new release with the baseline. Return its failure, or add the result to the run's report."""
        work = self._work
        if not self._subjects:
            return None
        services = await work.do(rehearsal.SERVICES(self._trial.clone), list[Service])
        checked = {service.name for service in services if service.is_checked}
        checked.update(test.service for test in work.run.tests)
        # A service that has a health check or a test may close a port, so only its routes are compared.
        self._subjects = [
            replace(subject, ports=()) if subject.is_among(checked) else subject
            for subject in self._subjects
            if not subject.is_among(checked) or subject.requests
        ]
        failure = await self._watch("the new release")
        if failure:
            return failure
        compared = lines(comparison.summary(subject, self._statuses[subject.name]) for subject in self._subjects)
        work.run = replace(work.run, report=replace(work.run.report, compared=compared))
        return None

    async def _watch(self, release: str) -> Ended | None:
        """Wait until all services behave as expected, and then check that they keep doing so for ``WATCH_S``.

        Return the failure, or None if there is none. The first call, for the live release, records the baseline.
        ``release`` names the release in progress messages.
        """
        if not self._subjects:
            return None
        work = self._work
        began = work.actor.now()
        await work.step(f"comparing {release}")
        while True:
            difference = await self._first_difference()
            if not difference:
                break
            if work.actor.now() - began > self._start_s:
                return await self._trial.blame(difference.service, f"after {self._start_s:.0f} s, {difference.text}")
            await work.step(f"waiting up to {self._start_s:.0f} s for {release}: {difference.text}")
            failure = await self._pause()
            if failure:
                return failure
        self._start_s = max(self._start_s, _SLOWDOWN_MAX * (work.actor.now() - began))
        if not self._statuses:
            self._statuses = {name: observation.statuses for name, observation in self._observations.items()}

        await work.step(f"watching the ports and routes of {release} for {WATCH_S:g} s")
        end = work.actor.now() + WATCH_S
        misses = 0
        while misses or work.actor.now() < end:
            failure = await self._pause()
            if failure:
                return failure
            difference = await self._first_difference()
            misses = misses + 1 if difference else 0
            if difference and (difference.is_server_error or misses >= _MISSES_MAX):
                return await self._trial.blame(difference.service, difference.text)
        return None

    async def _pause(self) -> Ended | None:
        """Wait until the next observation is due. Return a failure if a service has stopped working in the meantime."""
        await self._work.pause(_PAUSE_S)
        return await self._trial.settle()

    async def _first_difference(self) -> _Difference | None:
        """Observe the services, and return the first difference from the expected behavior, or None.

        An HTTP 5xx status takes precedence over any other difference.
        """
        differences = []
        for subject in self._subjects:
            command = rehearsal.OBSERVE(self._trial.clone, subject.name, subject.requests)
            observation = await self._work.do(command, Observation)
            self._observations[subject.name] = observation
            error = comparison.server_error(subject, observation)
            if error:
                return _Difference(subject.name, error, is_server_error=True)
            texts = comparison.differences(subject, self._statuses.get(subject.name, {}), observation)
            differences += [_Difference(subject.name, text, is_server_error=False) for text in texts]
        return differences[0] if differences else None
