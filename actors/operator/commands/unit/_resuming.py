"""Finds out whether a command has taken effect before its host was lost, so that another host can wait for it."""

from __future__ import annotations

from collections.abc import Iterable

from fleet.records import Desired
from fleet.troubles.report import some
from kernel.errors import Failed

from ..._state.units import finished_run
from ...call import Call
from ...fleet_mirror import FleetMirror

#: Seconds by which the clocks of two machines are expected to differ at most.
_SKEW_S = 1.0


async def catch_up_since(call: Call, sent_s_ago: float) -> float:
    """Bring the mirror up to date, and return the earliest time at which a machine may have seen the command."""
    sent_at = call.wall() - sent_s_ago - _SKEW_S
    await call.read(lambda store: None)
    await call.actor.events_taken()
    return sent_at


def require_effect(fleet: FleetMirror, units: Iterable[str], desired: Desired, sent_at: float) -> None:
    """Raise :class:`Failed` unless all these units, which the command had to change, have been changed."""
    if unchanged := [unit for unit in units if not _has_changed(fleet, unit, desired, sent_at)]:
        raise Failed(f"the host that got the command was lost before it had changed {some(unchanged)}; repeat it")


def _has_changed(fleet: FleetMirror, unit: str, desired: Desired, sent_at: float) -> bool:
    record = fleet.unit(unit)
    if record is None or record.desired is not desired:
        return False
    times = [state.since for state in fleet.states_of(unit).values() if state.run_id == record.run_id]
    if (end := finished_run(fleet, unit, record)) is not None:
        times.append(end.at)
    return all(time >= sent_at for time in times)
