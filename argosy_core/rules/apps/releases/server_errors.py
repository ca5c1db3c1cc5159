"""Judges a release whose containers are all ready, while a route answers only with server errors.  Pure.

Many programs answer 503 while they boot or migrate, and Compose ends up serving them. So the release waits, and goes
live with the first success. It fails only after errors for a whole deadline, during which nothing else explains them.
Without visitors nothing is known, and it goes live as under Compose.

See docs/decisions/releases.md#the-guesses.
"""

from __future__ import annotations

import math
from collections.abc import Iterator

from ...causes import Cause
from ...deploy.replacement import calm_since
from ...graph import reachable
from ..records import AppRecord
from . import readiness
from .excuses import Excuses
from .turn import Facts, ReleaseFailure


def awaited(record: AppRecord, facts: Facts, excuses: Excuses) -> tuple[str, ...]:
    """Return the parts from which a release awaits a success. Raise :class:`ReleaseFailure` if one has had its time.

    A version that has been live before is not judged, because there is nothing better to return to.
    """
    if record.releases[-1].is_proven:
        return ()
    found = set()
    for lapse in facts.visits.lapses:
        for name in _replaced_behind(lapse.route, record, facts):
            own = (run.state for run in facts.seen[name].runs.values() if run.is_launched)
            ready_at = calm_since((*own, *excuses.possible_causes(name)), 0.0)
            if ready_at == math.inf or facts.now - lapse.last_s <= ready_at:
                continue
            deadline = facts.new.parts[name].policy.deadline
            since = max(facts.now - lapse.first_s, ready_at, excuses.migrations.quiet_since())
            if facts.now - since > deadline:
                raise ReleaseFailure(name, _about_errors(lapse.route, deadline), Cause.APPLICATION)
            found.add(name)
    return tuple(sorted(found))


def _replaced_behind(route: str, record: AppRecord, facts: Facts) -> Iterator[str]:
    """Yield the part to blame for a route: of the replaced ones that it needs, that with the longest deadline."""
    assert record.deployment is not None
    parts = facts.new.parts
    for name, part in parts.items():
        if (
            not part.units
            or part.is_job
            or name.endswith(".timer")
            or route not in readiness.forwarded(name, facts.new)
        ):
            continue
        way = (name, *sorted(reachable(name, lambda other: parts[other].after)))
        if replaced := [other for other in way if other in record.deployment.replaces]:
            yield max(replaced, key=lambda other: parts[other].policy.deadline)


def _about_errors(route: str, deadline: float) -> str:
    return (
        f"{route} has answered only with server errors for {deadline:g} s, which it did not before. "
        "If the start needs longer, give the service a health check with a start_period"
    )
