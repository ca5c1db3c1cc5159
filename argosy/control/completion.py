"""Distinguishes units that have completed from units that are down."""

from __future__ import annotations

from collections.abc import Container
from functools import cached_property

from argosy_core.rules.records import Desired, StateRecord, UnitRecord
from argosy_core.rules.unitfile import parser

from .fleet_mirror import FleetMirror
from .state.units import finished_run


class Completion:
    """Decides which units have completed; it caches, so make one for each listing."""

    def __init__(self, fleet: FleetMirror, timed: Container[str] | None = None) -> None:
        """``timed``: the services that timers start, if the caller keeps track of them."""
        self._fleet = fleet
        self._known_timed = timed

    def is_completed(self, unit: str, record: UnitRecord, state: StateRecord | None) -> bool:
        """Whether a started unit has exited cleanly and was meant to: a oneshot, a timer's service, or a skipped one.

        Any other service that exits with status 0 is down.
        """
        if record.desired is not Desired.LAUNCHED:
            return False
        if state is None or not state.is_over:
            return self.has_ended_elsewhere(unit, record, state) and _is_oneshot(unit, record)
        if not state.is_well(record.run_id):
            return False
        if state.result == "exec-condition" or not state.last_exit:
            return True
        return _is_oneshot(unit, record) or unit in (self._timed if self._known_timed is None else self._known_timed)

    def has_ended_elsewhere(self, unit: str, record: UnitRecord, state: StateRecord | None) -> bool:
        """Whether only the cluster's record shows a clean exit, because the unit has moved since."""
        is_unstarted = state is None or not (state.is_busy or state.is_over)
        return is_unstarted and finished_run(self._fleet, unit, record) is not None

    @cached_property
    def _timed(self) -> set[str]:
        return timed_services(self._fleet)


def timed_services(fleet: FleetMirror) -> set[str]:
    """Return the services that timers start."""
    stored = fleet.stored_units()
    found = set()
    for timer in stored.timers:
        try:
            found.add(stored.canonical(parser.load_timer(timer, stored[timer].record.content).unit))
        except ValueError:
            continue
    return found


def _is_oneshot(unit: str, record: UnitRecord) -> bool:
    try:
        return parser.load_shared(unit, record.content).type == "oneshot"
    except ValueError:
        return False
