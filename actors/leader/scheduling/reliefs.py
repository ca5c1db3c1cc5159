"""Moves a service by starting it on its next machine first, and stopping the old instance when the new one works.

For that time the unit has two placements. The new one is on trial, and says which one it relieves, so a new leader goes
on with it.

A release or a restart ends a relief, and the move begins again afterwards. Otherwise four containers could run. A drain
keeps a failing relief, because its state and its log explain the failure, and it may recover.
"""

from __future__ import annotations

from typing import cast

from argosy_core.rules.apps.order import start_first
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.deploy.arrivals import Condition
from argosy_core.rules.records import MOVES, Desired, PlaceRecord
from argosy_core.rules.records.units import Relief
from argosy_core.rules.scheduling.relief import has_failed
from argosy_core.rules.unitfile.spec import UnitSpec

from .arrivals import describe_arrival
from .decisions import Pass, Reason
from .inventory import FAILED_THERE, LOST, moves_of
from .view import View

#: Seconds after a failed relief for which only a drain tries another.
_AGAIN_S = 600.0


def starts_first(view: View, spec: UnitSpec, machine: str) -> bool:
    """Return whether a move of a unit starts its new instance first. That follows the rules of a release."""
    unit = spec.name.full
    item = view.kept(APPS, spec.application) if spec.application else None
    if item is None or not start_first.is_concerned(spec):
        return False
    state = view.states(unit).get(machine)
    if state is None or not view.is_worth_keeping(unit):
        return False  # Nobody would miss it.
    if spec.machine_of or view.dependencies.followers({unit}) - {unit}:
        return False  # Its companions can be on only one of the two machines.
    if PlaceRecord.load(view.places[machine, unit].value).on_partition != "keep":
        return False
    if start_first.obstacle(spec, [], shares_data=False):
        return False
    record = AppRecord.load(item.value)
    content = view.units[unit].content
    if record.window is not None:
        return False
    return not start_first.choice_obstacle(spec.application, spec, content, record.starts_first)


def recent_failure(view: View, unit: str) -> str:
    """Return why the last relief of a unit has failed, if that is too recent to try again."""
    recent = (move for move in reversed(moves_of(view.kept(MOVES, unit))) if view.now - move.time < _AGAIN_S)
    return next((f"it has tried another machine, and {move.why}" for move in recent if move.is_failure), "")


def describe_relief(view: View, unit: str) -> str:
    """Return what the old instance of a unit is waiting for."""
    why = describe_arrival(view, unit).reason if view.machine_of_relief(unit) else ""
    return "it serves until its instance on the next machine works" + (f" ({why})" if why else "")


def drop_failed_relief(turn: Pass, unit: str) -> None:
    """Remove a relief that has ended for good, so that the unit starts afresh when its old instance has to stop."""
    target = turn.view.machine_of_relief(unit)
    state = turn.view.states(unit).get(target)
    if state is not None and state.is_over:
        turn.remove(unit, target)


def follow_reliefs(turn: Pass) -> None:
    """End each relief whose instance works, or is no longer wanted."""
    view = turn.view
    for unit in turn.units:
        target = view.machine_of_relief(unit)
        if target and unit in view.specs:
            _follow(turn, unit, target)


def _follow(turn: Pass, unit: str, target: str) -> None:
    view = turn.view
    place = PlaceRecord.load(view.places[target, unit].value)
    relief = place.relief
    assert relief is not None
    if target not in view.machines.alive:
        if relief.source in view.machines.alive:  # Otherwise, the failover replaces both.
            turn.delete_place(unit, target)
    elif relief.source not in view.machines.alive:
        turn.delete_place(unit, relief.source, *view.moved(unit, relief.source, target, LOST, "machine-lost"))
    elif not _is_wanted(view, unit, place, relief):
        turn.remove(unit, target)
    elif (arrival := describe_arrival(view, unit)).condition is Condition.HEALTHY:
        turn.leave(unit, relief.source, relief.why, cast(Reason, relief.cause))
    elif not _serves_drain(view, unit, relief) and has_failed(arrival, view.now - relief.since):
        why = f"{FAILED_THERE}: {arrival.reason}"
        turn.remove(unit, target, *view.moved(unit, target, relief.source, why, "failed"))
    else:
        turn.waiting.add(unit)  # A drain keeps a failing instance, so that its cause can be seen and repaired.


def _serves_drain(view: View, unit: str, relief: Relief) -> bool:
    """Return whether a drain judges a relief. An updater's drain also judges those that have begun before it."""
    clearance = view.order(relief.source).clearance
    return relief.cause == "drain" or (clearance is not None and unit in clearance.services)


def _is_wanted(view: View, unit: str, place: PlaceRecord, relief: Relief) -> bool:
    """A release or a restart takes precedence, and a drain that is repeated tries again."""
    wanted = view.units[unit]
    if wanted.desired is not Desired.LAUNCHED or wanted.run_id != place.run_id:
        return False
    drain = view.order(relief.source).drain
    if relief.cause != "drain":
        return True
    is_repeated = drain is not None and drain.since > relief.since
    return drain is not None and not (is_repeated and has_failed(describe_arrival(view, unit), view.now - relief.since))
