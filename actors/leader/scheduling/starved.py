"""Moves a service that keeps being killed for lack of memory to a larger machine.

Each move leads to a machine with more memory, so even a service with a leak moves only a few times.
"""

from __future__ import annotations

from collections.abc import Set as AbstractSet

from argosy_core.rules.deploy.health import is_starved
from argosy_core.rules.records import Desired, StateRecord
from argosy_core.rules.scheduling.footprints import limit_of
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.store.store import Item

from .decisions import Pass
from .inventory import FAILED_THERE
from .new_jobs import is_service
from .relocation import relocate

_RESULT = "oom-kill"
#: The number of runs in a row that must have ended so.
_KILLS_MIN = 2
#: How many times as much memory the next machine must have. Servers of one type differ slightly.
_GROWTH_MIN = 1.2


def keeps_being_killed(item: Item | None) -> bool:
    """Return whether a stored state is that of a unit which is down after repeated kills. Most are not even decoded."""
    if item is None or _RESULT.encode() not in item.value:
        return False
    state = StateRecord.load(item.value)
    results = [run.result for run in state.runs[-_KILLS_MIN:]]
    return state.sub == "auto-restart" and results == [_RESULT] * _KILLS_MIN


def leave_starved(turn: Pass, killed: AbstractSet[str]) -> None:
    """Examine the services among ``killed``. One that has to stay is examined again after its next kill."""
    view = turn.view
    for machine, unit, _ in view.places_of(turn.units) if killed else ():
        spec = view.specs.get(unit) if unit in killed and machine in view.machines.alive else None
        if spec is None or not is_service(view, unit):
            continue
        wanted = view.units[unit]
        state = view.states(unit).get(machine)
        if state is None or wanted.desired is not Desired.LAUNCHED:
            continue
        is_meant_to_yield = is_starved(unit, wanted, state)
        if not is_meant_to_yield:
            _move_up(turn, spec, machine)


def _move_up(turn: Pass, spec: UnitSpec, machine: str) -> None:
    placements = turn.view.placements
    size = placements.machines[machine].memory
    if not size or 0 < limit_of(spec) < size:
        return  # Its own limit would have it killed on any machine.
    placements.failed_on.setdefault(spec.name.full, set()).add(machine)
    needed = _GROWTH_MIN * size
    relocate(turn, spec, machine, lambda target: target.memory >= needed, f"{FAILED_THERE}: {_RESULT}", "failed")
