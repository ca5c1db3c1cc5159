"""Tells whether units that have been started or restarted make progress, so that their command keeps waiting."""

from __future__ import annotations

from collections.abc import Iterable

from argosy_core.rules.deploy.health import Run

from ...fleet_mirror import FleetMirror
from ...state.app_records import unit_states


def is_any_under_way(fleet: FleetMirror, units: Iterable[str]) -> bool:
    """Return whether one of these units is starting, is being monitored, or waits for the end of its old instance."""
    return any(map(_is_under_way, _runs(fleet, units).values()))


def is_any_in_time(fleet: FleetMirror, units: Iterable[str], waited_s: float) -> bool:
    """Return the same for starts that the leader does not limit. Only work on data or a stop outlasts the deadline."""
    for unit, run in _runs(fleet, units).items():
        spec = fleet.stored_units().spec(unit)
        is_in_time = spec is not None and waited_s < spec.update.deadline
        if _is_under_way(run) and (is_in_time or run.state.is_at_work or run.state.awaits_stop):
            return True
    return False


def _runs(fleet: FleetMirror, units: Iterable[str]) -> dict[str, Run]:
    return {unit: run for seen in unit_states(fleet).seen("", units).values() for unit, run in seen.runs.items()}


def _is_under_way(run: Run) -> bool:
    """A unit that has crashed, fails its check, has no machine or waits for another unit makes no progress."""
    if run.state.well or run.state.awaits_stop or run.state.is_at_work:
        return True
    return run.state.is_pending and run.is_placed and not (run.is_held or run.state.unplaced)
