"""Finds out whether a command has taken effect before its host was lost, so that another host can wait for it."""

from __future__ import annotations

from collections.abc import Iterable

from argosy_core.rules.records import Desired
from argosy_core.rules.troubles.report import some
from kernel.errors import Failed

from ...call import Call
from ...fleet_mirror import FleetMirror
from ...state.app_records import unit_states
from ...state.units import finished_run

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
    _refuse([unit for unit in units if not _has_changed(fleet, unit, desired, sent_at)])


def require_restarted(fleet: FleetMirror, units: list[str], sent_at: float) -> None:
    """Raise :class:`Failed` unless these units, for which nobody waits any more, have started again and are healthy."""
    require_effect(fleet, units, Desired.LAUNCHED, sent_at)
    seen = unit_states(fleet).seen("", units).values()
    _refuse([unit for one in seen for unit in one.runs if not one.is_up(unit)])


def _refuse(units: list[str]) -> None:
    if units:
        raise Failed(
            f"the host that got the command was lost, and nothing shows its effect on {some(units)}; "
            "check with 'argosy unit list' before you repeat it"
        )


def _has_changed(fleet: FleetMirror, unit: str, desired: Desired, sent_at: float) -> bool:
    record = fleet.unit(unit)
    if record is None or record.desired is not desired:
        return False
    states = fleet.states_of(unit).values()
    times = [state.since for state in states if state.run_id == record.run_id]
    if (end := finished_run(fleet, unit, record)) is not None:
        times.append(end.at)
    return bool(states or times) and all(time >= sent_at for time in times)
