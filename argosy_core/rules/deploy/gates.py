"""Gates: a service gets its new file only after the jobs that it requires have completed with theirs.

``unit apply`` names those jobs in the record of the service's rollout.  Pure, as ``rollout.py`` is.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import NamedTuple

from msgspec.structs import replace

from ..causes import Cause
from ..records import RolloutPhase, RolloutRecord
from ..records.rollouts import RolloutFailure, failure_in
from ..unitfile.spec import UnitSpec
from . import rollout
from .census import Target

_REQUIRES = ("Requires", "Requisite", "BindsTo", "StartRequires")


class Job(NamedTuple):
    """A job's state, and its last rollout or that of its template."""

    state: Target
    rollout: RolloutRecord | None


def required_jobs(spec: UnitSpec, find: Callable[[str], UnitSpec | None]) -> list[str]:
    """The jobs that a unit requires, also through other units; ``find`` gives the units that count."""
    found: dict[str, UnitSpec] = {spec.name.full: spec}
    queue = [spec]
    for one in queue:  # it grows during the loop
        for unit in (unit for key in _REQUIRES for unit in one.related.get(key, ())):
            if unit not in found and (other := find(unit)) is not None:
                found[unit] = other
                queue.append(other)
    return sorted(one.name.full for one in queue[1:] if one.type == "oneshot" and not one.is_global)


def step(record: RolloutRecord, jobs: Mapping[str, Job], now: float) -> RolloutRecord:
    """The record of a rollout that waits for jobs: without them once all have completed, or returning if one fails.

    ``jobs``: those that exist.  As in systemd, a dependency on a unit that does not exist is ignored.
    """
    waiting = []
    for unit, (state, last) in sorted(jobs.items()):
        digest = record.jobs[unit]
        is_coming = last is not None and last.new == digest and not last.phase.is_over and not last.cause
        if state.version != digest and not is_coming:
            if last is not None and last.cause:
                failure = failure_in(last)
                return _not_begun(record, failure.cause, str(failure))
            return _not_begun(record, Cause.COMMAND, f"{unit} got another file")
        if state.version == digest and state.failed and (last is None or last.phase is not RolloutPhase.PAUSED):
            return _not_begun(record, state.cause, f"{unit}: {state.reason}")
        if state.version != digest or not state.well:
            waiting.append(unit)
    if waiting:
        return replace(record, reason=f"waiting for {', '.join(waiting[:5])}")
    return replace(record, jobs={}, launches=(), reason="", fetched=round(now, 3))


def _not_begun(record: RolloutRecord, cause: Cause, why: str) -> RolloutRecord:
    reason = f"not begun, because {why}"
    return rollout.back(record, reason, RolloutFailure(cause, reason))
