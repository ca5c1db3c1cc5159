"""Follows a service that has left a live machine until it works again, and sends it back if it does not.

The unit's last move says what remains to be done, so a new leader goes on with it.
"""

from __future__ import annotations

import math
from collections.abc import Container

from argosy_core.rules.deploy import health
from argosy_core.rules.deploy.arrivals import BROKEN_S, STEADY_S, Arrival, Condition, arrival_of
from argosy_core.rules.deploy.replacement import Replacement, calm_since
from argosy_core.rules.ingress.pauses import PAUSES
from argosy_core.rules.records import MOVES, UNITS, Desired, Move, PlaceRecord, key_of, name_in
from argosy_core.rules.records.units import Sequel
from argosy_core.rules.scheduling.placement import lasting_refusal
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.volumes import databases

from ...replica.window import scan
from .decisions import Pass
from .movable import take_back
from .routes_needing import clients_of, routed_clients, routed_units, service_name
from .view import View

#: Seconds for which the other services of an application must have been ready before a moved one is blamed for a crash.
#: Its version has worked with theirs, so it needs less patience than a release.
_CALM_S = 10.0


def follow_moves(turn: Pass) -> None:
    """Advance the moves that have a sequel. The rules of placement act on what is stored then."""
    view = turn.view
    open_moves = view.placements.ties.open_moves
    for unit in turn.units if open_moves else ():
        if unit in open_moves and unit in view.specs:
            sequel = _next_sequel(view, unit, open_moves[unit])
            if sequel is open_moves[unit].sequel:
                turn.waiting.add(unit)
                if sequel is Sequel.RETURN:
                    take_back(turn, view.specs[unit], open_moves[unit].home, describe_arrival(view, unit))
            else:
                turn.steps.add([view.unchanged(MOVES, unit)], view.amended(unit, sequel), is_independent=True)


def _next_sequel(view: View, unit: str, move: Move) -> Sequel:
    wanted = view.units[unit]
    if wanted.desired is Desired.INACTIVE or not view.machines.is_known(move.home):
        return Sequel.NONE
    found = describe_arrival(view, unit)
    if found.condition is Condition.HEALTHY:
        return Sequel.NONE
    if move.sequel is Sequel.DATA:
        is_reported = found.machine == move.home and unit in view.placements.ties.loose_data
        return Sequel.NONE if is_reported else Sequel.DATA
    if wanted.desired is not Desired.LAUNCHED or move.run != wanted.run_id or found.machine == move.home:
        return Sequel.NONE
    order = view.departures.orders.get(move.home)
    if order is not None and order.drain is None and order.clearance is not None and unit in order.clearance.services:
        return move.sequel  # An update's drain was called off. If the unit returned now, nobody would blame the update.
    if found.is_hopeless or (found.condition is Condition.BROKEN and view.now >= move.time + BROKEN_S):
        return Sequel.RETURN
    if found.condition is Condition.STARTING and not found.is_ready and _has_had_its_time(view, found):
        return Sequel.RETURN
    return move.sequel


def describe_arrival(view: View, unit: str) -> Arrival:
    """Describe how a service is doing that has left its machine, or its relief."""
    spec = view.specs[unit]
    limit_s = spec.update.deadline
    machine = view.machine_of_relief(unit) or min(view.places.placed.get(unit, ()), default="")
    if view.job_end(unit) is not None:
        return Arrival(unit, machine, Condition.HEALTHY, "it has completed", limit_s)
    item = view.places.get((machine, unit)) if machine in view.machines.alive else None
    if item is None:
        if machine in view.machines.lost and not _has_refuge(view, spec):
            return Arrival(
                unit, "", Condition.BROKEN, "its machine is lost, and no other takes it", limit_s, is_hopeless=True
            )
        return Arrival(unit, "", Condition.WAITING, "no live machine has taken it", limit_s)
    place = PlaceRecord.load(item.value)
    if place.hold:
        return Arrival(unit, machine, Condition.WAITING, place.hold, limit_s)
    state = view.states(unit).get(machine)
    move = view.placements.ties.open_moves.get(unit)
    since = place.relief.since if place.relief is not None else move.time if move is not None else 0.0
    is_looping = state is not None and state.restarts >= health.LOOP_RESTARTS
    is_urgent = bool(spec.application) and (is_looping or view.kept(PAUSES, unit) is not None)
    is_down = place.relief is None and not view.is_well(unit)
    calm = _calm_since(view, spec) if is_urgent and is_down else math.inf
    replacement = Replacement(since, max(spec.update.monitor, STEADY_S), limit_s, monitored_from=since, calm_since=calm)
    return arrival_of(unit, machine, view.units[unit], state, limit_s, replacement, view.now, spec.is_checked)


def _has_refuge(view: View, spec: UnitSpec) -> bool:
    """Return whether any live machine could take a unit, sooner or later."""
    state = view.placements
    accepting = (machine for machine in state.machines.values() if not machine.draining)
    return any(not lasting_refusal(spec, machine, state.volumes) for machine in accepting)


def _calm_since(view: View, spec: UnitSpec) -> float:
    """Return since when no other service of its application can be the cause if a unit fails."""
    unit = spec.name.full
    clients = routed_clients(view, unit)
    others = []
    for key in scan(view.items(UNITS), key_of(UNITS, f"{spec.application}-")):
        other = name_in(UNITS, key)
        known = view.specs.shared.get(other)
        if (
            known is None
            or known.name.prefix == spec.name.prefix
            or not known.is_service
            or known.application != spec.application
        ):
            continue
        if view.units[other].desired is Desired.LAUNCHED and service_name(view, other) not in clients:
            states = [state for machine, state in view.states(other).items() if (machine, other) in view.places]
            target = health.of_state(other, view.units[other], states[0] if states else None).state
            if target.may_listen or view.kept(PAUSES, other) is not None:
                others.append(target)
    return calm_since(others, _CALM_S)


def starting_client(view: View, spec: UnitSpec, relieved: Container[str]) -> str:
    """Return a service that may need a unit and whose new instance has yet to work, or an empty string.

    ``relieved`` has the units whose reliefs are not stored yet.
    """
    for client in sorted(_possible_clients(view, spec)):
        if client in relieved or view.units[client].trial is not None:
            return client
        move = view.placements.ties.open_moves.get(client)
        if view.machine_of_relief(client) or (move is not None and move.sequel is not Sequel.DATA):
            arrival = describe_arrival(view, client)
            if arrival.is_hopeless or _is_starting(view, arrival):
                return client
    return ""


def _is_starting(view: View, arrival: Arrival) -> bool:
    """One that keeps crashing or never gets ready is not waited for, since it may need another unit to move."""
    state = view.states(arrival.unit).get(arrival.machine)
    is_restarting = state is not None and state.sub == "auto-restart"
    if not (arrival.condition is Condition.STARTING or is_restarting):
        return False
    return arrival.restarts < health.LOOP_RESTARTS and not _has_had_its_time(view, arrival)


def _has_had_its_time(view: View, arrival: Arrival) -> bool:
    state = view.states(arrival.unit).get(arrival.machine)
    return state is not None and view.now - state.since > arrival.limit_s


def _possible_clients(view: View, spec: UnitSpec) -> set[str]:
    """Return the services that depend on a unit. Any routed service of its application may use a known database."""
    found = set(clients_of(view, spec.name.full))
    if spec.application and databases.written(spec):
        found.update(routed_units(view, spec.application))
    return {unit for unit in found if unit != spec.name.full and view.specs.shared[unit].is_service}


def arrivals_from(view: View, machine: str, since: float) -> list[Arrival]:
    """Describe the services that worked on a machine, and have yet to prove that they work on their next ones.

    A service that was stopped before ``since``, and has found no machine, is not moving.
    """
    units = {
        unit for unit in view.places.by_machine.get(machine, ()) if view.machine_of_relief(unit) not in ("", machine)
    }
    for unit, move in view.placements.ties.open_moves.items():
        if (
            move.home == machine
            and move.sequel is not Sequel.DATA
            and (move.time >= since or view.places.placed.get(unit))
        ):
            units.add(unit)
    arrivals = (describe_arrival(view, unit) for unit in sorted(units) if unit in view.specs)
    return [arrival._replace(is_relief=(machine, arrival.unit) in view.places) for arrival in arrivals]
