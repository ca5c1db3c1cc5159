"""The pure rules of an *overlap*, in which a service's new run starts before its previous run stops.

1. A rollout or a restart stores the new run on the unit's other side, and puts it *on trial*. The machine runs both.
2. Visitors switch to the new run when it is ready, and return as soon as it is not.
3. When the new run has stayed ready for the time of its trial, the scheduler drops the previous one.

To roll back during the trial is to exchange the two runs, so that the previous container is not restarted. The unit's
record says all of this, so any leader and any machine can continue. ``argosy_core/rules/apps/order/start_first.py``
decides which services overlap. See docs/decisions/releases.md#a-unit-has-two-sides.
"""

from __future__ import annotations

from msgspec.structs import replace

from ..records import StateRecord, UnitRecord
from ..records.units import PreviousRun, Trial

#: The number in the endpoint record of a run that gets no requests, but may get them again.
_STANDING_BY = 1


# -- the unit's record -----------------------------------------------------------------------------


def started_first(before: UnitRecord, after: UnitRecord, is_kept: bool, trial_s: float) -> UnitRecord:
    """Return the record in which the run of ``after`` overlaps with the run that works, if there is one.

    ``is_kept`` tells whether the run of ``before`` is worth keeping. If it is not, it is replaced where it is.
    """
    if is_kept:
        return replace(after, side=1 - before.side, trial=trial_s, previous=_as_previous(before))
    return replace(after, trial=trial_s if before.previous is not None else None)


def stopped_first(after: UnitRecord) -> UnitRecord:
    """Return the record of a run that starts only when all earlier ones have stopped."""
    return replace(after, trial=None, previous=None)


def returned(record: UnitRecord, is_well: bool) -> UnitRecord:
    """Return the record in which the previous run is the wanted one again.

    Its trial is one health check. If the run that is given up works, it stays until that has passed.
    """
    run = record.previous
    assert run is not None
    given_up = _as_previous(record) if is_well else None
    wanted = replace(record, content=run.content, hash=run.hash, run=run.run)
    return replace(wanted, side=1 - record.side, trial=0.0, previous=given_up)


def advanced(record: UnitRecord, state: StateRecord) -> UnitRecord:
    """Return the record of a unit on trial after a report of its machine.

    A previous run that has ended is dropped too, so that a rollback starts it anew.
    """
    if state.run_id != record.run_id or state.side != record.side:
        return record
    if state.trial is Trial.PASSED:
        return stopped_first(record)
    if state.beside is not None and state.beside.is_over:
        return replace(record, previous=None)
    return record


def unblocked(record: UnitRecord) -> UnitRecord:
    """Return the record in which the previous run stops at once, because the wanted one may be waiting for it."""
    return replace(record, previous=record.previous and replace(record.previous, must_stop=True))


def _as_previous(record: UnitRecord) -> PreviousRun:
    return PreviousRun(record.content, record.hash, record.run)


# -- the unit's state ------------------------------------------------------------------------------


def combined(wanted: StateRecord, other: StateRecord, is_other_kept: bool) -> StateRecord:
    """Return the one state of a unit with two runs, in which only one of them gets traffic.

    ``is_other_kept`` is false once the other run is being stopped. A run that has crashed during its trial must pass
    that before it gets visitors, or they would follow it through a crash loop.
    """
    is_trusted = _is_ready(wanted) and (not wanted.restarts or wanted.trial is Trial.PASSED)
    if is_other_kept and (_is_ready(other) or other.gets_requests) and not is_trusted:
        wanted = _standing_by(wanted)
    elif _is_ready(wanted) or not is_other_kept or _has_traffic(wanted):
        other = _standing_by(other)
    return replace(wanted, beside=other, writes=tuple(dict.fromkeys((*wanted.writes, *other.writes))))


def in_front(state: StateRecord) -> StateRecord:
    """Return the run that serves a unit's traffic, or else the wanted one."""
    other = state.beside
    return other if other is not None and _has_traffic(other) and not _has_traffic(state) else state


def _is_ready(state: StateRecord) -> bool:
    return state.active == "active" and state.health != "failing"


def _has_traffic(state: StateRecord) -> bool:
    return state.endpoint is not None and not state.endpoint.withdrawal


def _standing_by(state: StateRecord) -> StateRecord:
    """Return the state of a run that finishes its requests, and gets no new ones."""
    if state.endpoint is None or state.endpoint.withdrawal:
        return state
    return replace(state, endpoint=replace(state.endpoint, withdrawal=_STANDING_BY))
