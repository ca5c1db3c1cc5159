"""Follows the services that a machine has taken back in a round of security updates, and settles its turn."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from msgspec.structs import replace

from argosy_core.rules.deploy.arrivals import Arrival, Condition
from argosy_core.rules.records import BY_UPDATER, Desired, Orders
from argosy_core.rules.records.clearances import Clearance, Doubt
from argosy_core.rules.scheduling.placement_rules import refusal
from argosy_core.rules.updates.doubts import Finding, after_return

from ..scheduling.arrivals import describe_arrival
from ..scheduling.view import View


def is_changed(view: View, machine: str, number: int) -> bool:
    """Return whether a machine has been updated or rebooted in the round with this number."""
    turn = view.order(machine).turn
    return turn is not None and turn.round == number and turn.has_changed_machine


def with_failed_turn(order: Orders, reason: str, suspects: Collection[str]) -> Orders:
    """Return a machine's orders with a failure that halts the round, and without its drain."""
    assert order.turn is not None
    return replace(without_drain(order), turn=replace(order.turn, failure=reason, suspects=tuple(sorted(suspects))))


def without_drain(order: Orders) -> Orders:
    """Return a machine's orders without its updater's drain and request."""
    is_updaters = order.drain is not None and order.drain.by == BY_UPDATER
    return replace(order, request=None, drain=None if is_updaters else order.drain)


def with_patience(arrival: Arrival) -> Arrival:
    """Give a service its whole deadline where a failure would excuse the update. It may need several starts."""
    return arrival._replace(condition=Condition.STARTING) if arrival.condition is Condition.BROKEN else arrival


def returns_to(view: View, machine: str, clearance: Clearance) -> list[Arrival]:
    """Describe the services that were stopped, and have yet to show whether they work on their old machine."""
    found = []
    for unit, doubt in clearance.doubts.items():
        if doubt.is_returning and not doubt.still_runs:
            arrival = with_patience(describe_arrival(view, unit))
            found.append(arrival if arrival.machine == machine else arrival._replace(condition=Condition.WAITING))
    return found


def settle(view: View, machine: str, order: Orders, passed: Sequence[str], failed: Sequence[Arrival]) -> Orders:
    """Return a machine's orders after some of its services have passed or failed on their return."""
    clearance = order.clearance
    turn = order.turn
    assert clearance is not None and turn is not None
    running = [unit for unit, doubt in clearance.doubts.items() if doubt.still_runs and doubt.is_returning]
    # No witness would accept a service that is still recalled.
    working = {*passed, *running}.difference(view.placements.recalled)
    started = {arrival.unit for arrival in failed if arrival.condition is not Condition.WAITING}
    doubts = dict(clearance.doubts)
    for unit in sorted(working.union(arrival.unit for arrival in failed)):
        doubt = doubts.pop(unit)
        has_started_unchanged = unit in started and not turn.has_changed_machine
        finding = after_return(doubt, works=unit in working, has_started_unchanged=has_started_unchanged)
        if finding is Finding.EXCUSED:
            turn = replace(turn, excused=(*turn.excused, unit))
        elif finding is Finding.STUCK:
            doubts[unit] = replace(doubt, is_stuck=True)
        elif finding is Finding.UNTRIED and (witness := _witness(view, unit, machine, turn.round)):
            doubts[unit] = replace(doubt, witness=witness)
        elif finding is not Finding.HARMLESS:
            return convict(order, doubt)
    if doubts and all(doubt.is_stuck for doubt in doubts.values()):
        turn = replace(turn, is_canceled=True, skipped=doubts[min(doubts)].reason)
        doubts = {}
    return replace(order, turn=turn, clearance=replace(clearance, doubts=doubts))


def convict(order: Orders, doubt: Doubt) -> Orders:
    """Return a machine's orders with a failure that blames the update."""
    assert order.clearance is not None
    order = replace(order, clearance=replace(order.clearance, doubts={}))
    return with_failed_turn(order, f"it has taken its services back, because {doubt.reason}", doubt.suspects)


def open_doubts(view: View, order: Orders) -> Mapping[str, Doubt]:
    """Return the doubts that still matter: the turn goes on, and nobody has stopped or changed the service."""
    clearance = order.clearance
    turn = order.turn
    if clearance is None or turn is None or turn.round != clearance.request.round or turn.is_canceled or turn.is_over:
        return {}
    return {unit: doubt for unit, doubt in clearance.doubts.items() if is_wanted(view, unit, doubt.file_hash)}


def is_wanted(view: View, unit: str, file_hash: str) -> bool:
    """A service that somebody has stopped or changed says nothing about its machine."""
    return unit in view.specs and view.units[unit].desired is Desired.LAUNCHED and view.units[unit].hash == file_hash


def _witness(view: View, unit: str, home: str, number: int) -> str:
    """Return an unchanged machine that would take a service, or an empty string."""
    state = view.placements
    for machine, candidate in sorted(state.machines.items()):
        is_unchanged = machine != home and not is_changed(view, machine, number)
        if is_unchanged and not candidate.is_quarantined and not refusal(view.specs[unit], candidate, state):
            return machine
    return ""
