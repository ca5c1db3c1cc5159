"""Chooses the units to evict for one of higher priority. Only reservations count here, never estimates."""

from __future__ import annotations

import dataclasses
from collections.abc import Collection
from itertools import islice
from typing import Final, NamedTuple

from msgspec.structs import replace

from ..network import attachments
from ..unitfile.spec import UnitSpec
from .footprints import service_of
from .machine_condition import condition_refusal
from .placement_rules import ingress_refusal, platform_refusal, refusal, room_refusal, rules_refusal
from .placement_state import Candidate, Placements
from .ranking import Ranking

#: A unit may evict others whose ``Priority=`` is lower by at least this much.
PREEMPT_BY: Final = 10
#: The number of machines on which victims that can move are sought, and the number that is tried for each victim.
_SEARCHED_MAX: Final = 32


class Eviction(NamedTuple):
    """A machine on which room can be made for a unit, or an empty string, and the units that must leave it.

    There are no victims if enough units are already leaving the machine.
    """

    machine: str
    victims: list[str]


def preempt(spec: UnitSpec, state: Placements, spares_others: bool = False) -> Eviction:
    """Find a machine that will have room for a unit once units of lower priority have been evicted from it.

    Only machines that lack nothing but room are considered. One whose victims can all run elsewhere is preferred, then
    the one whose victims have the lowest priority, and then the one with the fewest victims. With ``spares_others``,
    the victims are only clones: any other victim could go on to preempt a third unit.
    """
    whole = _with_members(spec, state)
    options: list[tuple[int, int, Eviction]] = []
    for machine, candidate in state.machines.items():
        if not room_refusal(whole, candidate, state) or not _lacks_only_room(spec, candidate, state):
            continue
        if not room_refusal(whole, candidate, state, state.leaving.get(machine, ())):
            return Eviction(machine, [])  # Enough units are already leaving.
        victims = _victims(whole, candidate, state, _evictable(spec, machine, state, spares_others))
        if victims:
            options.append(_option(machine, victims, state))
    options.sort()

    harmless: list[tuple[int, int, Eviction]] = []
    refuges: dict[str, set[str]] = {}
    for option in options[:_SEARCHED_MAX]:
        if harmless and min(harmless) <= option:
            break
        machine = option[2].machine
        evictable = _evictable(spec, machine, state, spares_others)
        movable = [unit for unit in evictable if _can_leave(unit, machine, state, refuges)]
        victims = _victims(whole, state.machines[machine], state, movable)
        if victims:
            harmless.append(_option(machine, victims, state))
    return min(harmless or options)[2] if options else Eviction("", [])


def eviction_priority(spec: UnitSpec) -> int:
    """Return a unit's priority for evictions.

    A clone's container with the default ``Priority=0`` gets a lower one, so that ordinary units can evict it.
    """
    if spec.priority:
        return spec.priority
    return -PREEMPT_BY if _is_of_clone(spec) else 0


def _is_of_clone(spec: UnitSpec) -> bool:
    return spec.container is not None and spec.container.is_sealed


def unlimited(machine: Candidate) -> Candidate:
    """Return the same machine with any number of addresses and processors, and any amount of memory."""
    return dataclasses.replace(machine, addresses=0, cpus=0.0, memory=0)


def _with_members(spec: UnitSpec, state: Placements) -> UnitSpec:
    """Return a pod with the reservations of its containers, and any other unit as it is."""
    for member in state.in_pod(spec):
        spec = replace(spec, cpu=spec.cpu + member.cpu, memory=spec.memory + member.memory)
    return spec


def _lacks_only_room(spec: UnitSpec, machine: Candidate, state: Placements) -> bool:
    if machine.draining:
        return False
    if state.in_pod(spec) and not room_refusal(spec, machine, state):
        return not refusal(spec, unlimited(machine), state)
    return not (
        condition_refusal(spec, machine, state)
        or rules_refusal(spec, machine, state)
        or attachments.refusal(spec, machine.network)
        or platform_refusal(spec, machine, state)
        or ingress_refusal(spec, machine, state)
    )


def _option(machine: str, victims: list[str], state: Placements) -> tuple[int, int, Eviction]:
    return max([eviction_priority(state.units[unit]) for unit in victims]), len(victims), Eviction(machine, victims)


def _evictable(spec: UnitSpec, machine: str, state: Placements, spares_others: bool) -> list[str]:
    """Return the units on a machine that a unit may evict, the least important first."""
    highest = eviction_priority(spec) - PREEMPT_BY
    found: list[tuple[int, str]] = []
    for unit in state.on.get(machine, ()):
        other = state.rules(unit)
        if other is None or other.is_global or eviction_priority(other) > highest:
            continue
        if not spares_others or _is_of_clone(other):
            found.append((eviction_priority(other), unit))
    return [unit for _, unit in sorted(found)]


def _can_leave(unit: str, machine: str, state: Placements, refuges: dict[str, set[str]]) -> bool:
    """Return whether another machine would take a unit. ``refuges`` caches such machines for each service."""
    spec = state.units[unit]
    if state.volumes.fixed(spec):
        return False
    service = service_of(spec)
    if service not in refuges:
        free = replace(spec, volumes=())
        others = [other for other in islice(Ranking(free, state).best_first(), _SEARCHED_MAX) if other != machine]
        refuges[service] = {other for other in others if not refusal(free, state.machines[other], state)}
    return bool(refuges[service] - {machine})


def _victims(spec: UnitSpec, machine: Candidate, state: Placements, evictable: Collection[str]) -> list[str]:
    """Return the first of the evictable units that make enough room for a unit, or none if all would not.

    A container's address is no reservation, so only a clone is evicted for the sake of its address.
    """
    chosen: list[str] = []
    for unit in evictable:
        chosen.append(unit)
        if not room_refusal(spec, machine, state, chosen):
            break
    else:
        return []
    for unit in list(chosen):  # Spare each victim without which the others free enough room.
        rest = [victim for victim in chosen if victim != unit]
        if not room_refusal(spec, machine, state, rest):
            chosen = rest
    with_addresses = dataclasses.replace(machine, addresses=0)
    for unit in chosen if machine.addresses else ():
        rest = [victim for victim in chosen if victim != unit]
        if not _is_of_clone(state.units[unit]) and not room_refusal(spec, with_addresses, state, rest):
            return []
    return chosen
