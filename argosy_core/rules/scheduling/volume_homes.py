"""Chooses the next home of block volumes.  Their units move together, and no data is copied.  Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from itertools import chain
from typing import NamedTuple

from ..unitfile.spec import UnitSpec
from . import placement
from .criteria import Occasion, Outage
from .machine_condition import keeps_block_volumes
from .placement import Placements


class Group(NamedTuple):
    """Block volumes that must be on one machine, and the units that tie them, each after those that it follows."""

    homes: dict[str, str]  # by volume
    units: list[UnitSpec]


def block_volumes(spec: UnitSpec, state: Placements) -> list[str]:
    """The block volumes of a unit, or of the containers of a pod."""
    return [one for user in (spec, *state.in_pod(spec)) for one in user.volumes if state.volumes.kind(one) == "block"]


def group_of(volume: str, state: Placements, users_of: Callable[[str], Iterable[str]]) -> Group:
    """The group of a volume; ``users_of``: the units of a volume that need a machine."""
    todo = [volume]
    seen = {volume}
    units = dict[str, UnitSpec]()
    while todo:
        users = set(users_of(todo.pop()))
        for unit in sorted((users | state.pods_of(users)) - units.keys()):
            units[unit] = state.units[unit]
            more = set(block_volumes(units[unit], state)) - seen
            seen |= more
            todo += sorted(more)
    homes = {one: machine for one in sorted(seen) for machine in state.volumes.copies(one)}
    return Group(homes, sorted(units.values(), key=lambda spec: (bool(spec.machine_of), -spec.priority)))


def is_busy(group: Group, state: Placements) -> bool:
    """Whether an operation decides where one of the volumes is."""
    known = state.volumes
    return any(
        known.copies(volume)[home].target
        or any(not one.phase.is_over for one in known.operations(volume))
        or (home in state.machines and known.deletes_original(volume, home))
        for volume, home in group.homes.items()
    )


def can_stay(machine: str, state: Placements) -> bool:
    """Whether a machine remains a home."""
    known = state.machines.get(machine)
    return known is not None and keeps_block_volumes(known)


def choose(group: Group, state: Placements) -> str:
    """The machine that takes most of a group's units, and all that are placed now; empty if the group stays.

    A group leaves a good home only if more of its units can run then, so it never moves back and forth.
    """
    placed = {spec.name.full for spec in group.units if spec.name.full in state.where}
    good = sorted({home for home in group.homes.values() if can_stay(home, state)})
    is_settled = len(set(group.homes.values())) == 1 and bool(good)
    best = ""
    most = 0 if group.units else -1
    with _lifted(group, state):
        if is_settled:
            most = len(placed | _fitting(group, good[0], state))
        for machine in chain(good, _best_first(group, state)):
            if can_stay(machine, state):
                fitting = _fitting(group, machine, state)
                if len(fitting) > most and placed <= fitting:
                    best, most = machine, len(fitting)
            if most == len(group.units):
                break
        if not best and not good and not placed and group.units:
            best = placement.preempt(group.units[0], state).machine
    return best if can_stay(best, state) else ""


def _best_first(group: Group, state: Placements) -> Iterator[str]:
    """Yield the best machine for a lifted group. Only if the caller goes on are all machines ranked."""
    if not group.units:
        yield from list(state.by_load())
        return
    first = group.units[0]
    in_pod = {member.name.full for member in state.in_pod(first)}
    occasion = Occasion(
        Outage.SERVICE,
        architecture=state.architectures.get(min(group.homes.values(), default=""), ""),
        companions=tuple(spec for spec in group.units[1:] if spec.name.full not in in_pod and not spec.is_job),
    )
    yield placement.choose(first, state, occasion).machine
    yield from placement.ranked(first, state, occasion)


def obstacle(spec: UnitSpec, state: Placements) -> str:
    """Why no machine takes a unit although all its volumes would follow; empty if one does, or others hold it."""
    homes = {one: machine for one in block_volumes(spec, state) for machine in state.volumes.copies(one)}
    if not homes or state.volumes.fixed(spec):
        return ""
    with _lifted(Group(homes, [spec]), state):
        target, refusals = placement.choose(spec, state)
    shown = "; ".join(sorted(f"{state.machines[machine].name}: {why}" for machine, why in refusals.items())[:3])
    return "" if target or not shown else f"its volume {min(homes)} can move, but no machine takes the unit ({shown})"


@contextmanager
def _lifted(group: Group, state: Placements) -> Iterator[None]:
    """Pretend that the units are nowhere, and that all volumes which can follow them are new."""
    places = [(spec.name.full, machine) for spec in group.units for machine in state.where.get(spec.name.full, ())]
    hidden: dict[str, set[str]] = {}
    for volume in {*group.homes, *(one for spec in group.units for one in spec.movable_volumes)}:
        for machine in state.volumes.copies(volume):
            hidden.setdefault(machine, set()).add(volume)
    for unit, machine in places:
        state.remove(unit, machine)
    try:
        with state.volumes.without(hidden):
            yield
    finally:
        for unit, machine in places:
            state.place(unit, machine)


def _fitting(group: Group, machine: str, state: Placements) -> set[str]:
    """The units that a machine takes together.  Followers get a second turn, for they may follow each other."""
    taken: set[str] = set()
    for spec in [*group.units, *(spec for spec in group.units if spec.machine_of)]:
        if spec.name.full not in taken and not placement.refusal(spec, state.machines[machine], state):
            taken.add(spec.name.full)
            state.place(spec.name.full, machine)
    for unit in taken:
        state.remove(unit, machine)
    return taken
