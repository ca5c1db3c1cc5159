"""Tells for how long the work of a run counts. Pure.

``argosy_core/rules/container/work.py`` says what one look means. The times are kept in the notes of the run, so they
outlast restarts of its container and of the host process. All are in seconds since 1970.
"""

from __future__ import annotations

import math

from msgspec.structs import replace

from ..container.work import LOOK_S, PAUSE_S
from ..recovery import Notes
from ..unitfile.spec import UnitSpec
from .replacement import LOOP_RESTARTS, SERVED_DEADLINES


def silence_s(spec: UnitSpec) -> float:
    """Return the seconds that the check of a container takes to fail."""
    assert spec.container is not None
    return spec.container.health_interval * spec.container.health_retries + LOOK_S


def allowance_s(spec: UnitSpec, age_s: float, is_ready: bool, answers: bool) -> float:
    """Return the seconds for which work counts. Behind an open port, a check soon tells whether it has booted."""
    if is_ready:
        return PAUSE_S
    if answers:
        return max(PAUSE_S, min(age_s, silence_s(spec), spec.update.deadline))
    return spec.update.deadline


def keeps_failing(notes: Notes) -> bool:
    """Return whether a run has been restarted so often since its work began that this no longer counts."""
    return bool(notes.work_began) and notes.restarts >= notes.restarts_before_work + LOOP_RESTARTS


def end_of_doubt(notes: Notes, spec: UnitSpec) -> float:
    """Return the time from which only a certain migration counts."""
    return (notes.work_began or notes.began) + SERVED_DEADLINES * spec.update.deadline


def prolonged(notes: Notes, until: float, limit: float = math.inf) -> Notes:
    """Return the notes of a run that is at work at least until a time, or until the limit if that comes first."""
    if not notes.work_began:
        notes = replace(notes, work_began=notes.began, restarts_before_work=notes.restarts)
    return replace(notes, at_work_until=max(min(round(until, 3), limit), notes.at_work_until))


def shortened(notes: Notes, until: float) -> Notes:
    """Return the notes of a run that is at work at most until a time."""
    return replace(notes, at_work_until=min(math.floor(until * 1000) / 1000, notes.at_work_until))


def with_jobs(notes: Notes, spec: UnitSpec, now: float) -> Notes:
    """Return the notes of a run that has just been seen to do what are probably its jobs."""
    return replace(notes, may_backfill_until=min(round(now + PAUSE_S, 3), end_of_doubt(notes, spec)))
