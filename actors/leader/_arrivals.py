"""Follows a service that has left a live machine until it works again, and sends it back if it does not.

The unit's last move says what remains to be done, so a new leader goes on with it.
"""

from __future__ import annotations

from fleet.records import MOVES, Desired, Move, PlaceRecord
from fleet.records.units import Sequel
from fleet.updates.second_test import BROKEN_S, STEADY_S, Arrival, Condition, arrival_of

from .decisions import Pass
from .view import View


def follow_moves(turn: Pass) -> None:
    """Advance the moves that have a sequel. The rules of placement act on what is stored then."""
    view = turn.view
    open_moves = view.placements.ties.open_moves
    for unit in turn.units if open_moves else ():
        if unit in open_moves and unit in view.specs:
            sequel = _next_sequel(view, unit, open_moves[unit])
            if sequel is open_moves[unit].sequel:
                turn.waiting.add(unit)
            else:
                turn.steps.add([view.unchanged(MOVES, unit)], view.amended(unit, sequel), is_independent=True)


def _next_sequel(view: View, unit: str, move: Move) -> Sequel:
    wanted = view.units[unit]
    if wanted.desired is Desired.INACTIVE or not view.is_known(move.home):
        return Sequel.NONE
    found = describe_arrival(view, unit)
    is_steady = all(abs(view.now - state.since) >= STEADY_S for state in view.states(unit).values())
    if found.condition is Condition.HEALTHY and is_steady:
        return Sequel.NONE
    if move.sequel is Sequel.DATA:
        is_reported = found.machine == move.home and unit in view.placements.ties.loose_data
        return Sequel.NONE if is_reported else Sequel.DATA
    if wanted.desired is not Desired.LAUNCHED or move.run != wanted.run_id or found.machine == move.home:
        return Sequel.NONE
    if found.condition is Condition.BROKEN and view.now >= move.time + BROKEN_S:
        return Sequel.RETURN
    return move.sequel


def describe_arrival(view: View, unit: str) -> Arrival:
    """Describe how a service is doing that has left its machine, or its relief."""
    limit_s = view.specs[unit].update.deadline
    machine = view.machine_of_relief(unit) or min(view.placed.get(unit, ()), default="")
    item = view.places.get((machine, unit)) if machine in view.alive else None
    if item is None:
        return Arrival(unit, "", Condition.WAITING, "no live machine has taken it", limit_s)
    place = PlaceRecord.load(item.value)
    if place.hold:
        return Arrival(unit, machine, Condition.WAITING, place.hold, limit_s)
    return arrival_of(unit, machine, view.units[unit], view.states(unit).get(machine), limit_s)


def arrivals_from(view: View, machine: str, since: float) -> list[Arrival]:
    """Describe the services that worked on a machine, and have yet to prove that they work on their next ones.

    A service that was stopped before ``since``, and has found no machine, is not moving.
    """
    units = {unit for unit in view.by_machine.get(machine, ()) if view.machine_of_relief(unit) not in ("", machine)}
    for unit, move in view.placements.ties.open_moves.items():
        if move.home == machine and move.sequel is not Sequel.DATA and (move.time >= since or view.placed.get(unit)):
            units.add(unit)
    return [describe_arrival(view, unit) for unit in sorted(units) if unit in view.specs]
