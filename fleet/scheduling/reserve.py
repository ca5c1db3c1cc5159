"""Tells whether the other machines could take over the units of one that is lost.  Pure."""

from __future__ import annotations

from collections.abc import Collection, Generator, Iterable
from contextlib import ExitStack
from dataclasses import replace
from typing import NamedTuple

from ..storage import homes
from ..unitfile.spec import UnitSpec
from . import placement
from .host_ports import fixed_ports
from .placement import Candidate, Placements

#: The kinds of room that the units of a lost machine take: addresses, processors and memory.
_RESOURCES = 3


def stranded(machine: str, units: Collection[str], state: Placements) -> dict[str, str]:
    """Those of these units that would run nowhere without a machine, with the reason; ``state`` is restored.

    An instance that its own rules keep off the other machines, as ``MaxPerMachine=`` does, does not count if another of
    its template would run.  One that only lacks capacity counts.  The machine's other units compete for the room.
    """
    found: dict[str, str] = {}
    for _ in play_loss(machine, units, state, found):
        pass
    return found


def play_loss(
    machine: str, units: Collection[str], state: Placements, found: dict[str, str]
) -> Generator[None, None, None]:
    """Put the result of :func:`stranded` into ``found``, and yield after each unit.  Closing it restores ``state``."""
    present = [state.units[unit] for unit in sorted(state.on.get(machine, ())) if unit in state.units]
    moving = [spec for spec in present if not spec.is_global and not spec.is_job]
    moving.sort(key=lambda spec: (bool(spec.machine_of), -spec.priority, spec.name.full in units))
    refused: dict[str, str] = {}
    with ExitStack() as undo:
        undo.callback(state.set_machine, state.machines[machine])
        state.drop_machine(machine)
        for spec in moving:
            state.remove(spec.name.full, machine)
            undo.callback(state.place, spec.name.full, machine)
        for spec in moving:
            if spec.name.full not in state.where and (why := _move(spec, moving, state, undo)):
                refused[spec.name.full] = why
            yield
        refused = {unit: why for unit, why in refused.items() if unit in units}
        running = (unit for unit in units if state.where.get(unit) and unit in state.units)
        served = {_service(state.units[unit]) for unit in running} if refused else set()
        for unit, why in refused.items():
            if _service(state.units[unit]) not in served or _fits_larger(state.units[unit], state):
                found[unit] = why
            yield


class Evacuation(NamedTuple):
    """The most that the loss of any one of some machines moves to the others."""

    units: int
    cpus: float
    memory: int
    has_conflicts: bool  # some of the units have ``Conflicts=`` or ``Replaces=``

    @classmethod
    def of(cls, machines: Collection[str], state: Placements) -> Evacuation:
        """Take the maximum of each figure over at least one machine."""
        loads = [state.load(machine) for machine in machines]
        return cls(
            max(len(state.on.get(machine, ())) for machine in machines),
            max(load.cpus for load in loads),
            max(load.memory for load in loads),
            any(state.binding(machine) for machine in machines),
        )


def has_ample_room(spec: UnitSpec, evacuation: Evacuation, state: Placements) -> bool:
    """Return whether a unit is sure to find a machine, wherever the other units of its lost machine go.

    To use up the room on a machine that accepts the unit, those units must put a certain share of one of their
    resources there.  They have only one whole of each resource, so they cannot fill machines whose shares add up to
    more.  False proves nothing.  The answer also holds for the other instances with the same rules.
    """
    if spec.volumes or spec.machine_of or state.in_pod(spec):  # it depends on where others go
        return False
    is_exclusive = bool(evacuation.has_conflicts or spec.conflicts or spec.max_per_machine or fixed_ports(spec))
    shares = -1.0  # the lost machine may be among those that are counted
    for name, machine in state.machines.items():
        if spec.name.full in state.on.get(name, ()) or state.binding(name) or state.volumes.expected(name, state.now):
            continue
        if not placement.refusal(spec, machine, state):
            if is_exclusive:  # any single unit may close the machine, whichever resources it takes
                shares += min(1.0, _RESOURCES / evacuation.units)
            else:
                shares += _share_that_fills(spec, machine, evacuation, state)
            if shares > _RESOURCES:
                return True
    return False


def _share_that_fills(spec: UnitSpec, machine: Candidate, evacuation: Evacuation, state: Placements) -> float:
    """Return the smallest share of any of the moved resources after which a machine might refuse a unit."""
    cpus, memory = state.reserved(machine.id)
    shares = [1.0]
    if machine.addresses:
        shares.append((machine.addresses - state.load(machine.id).addresses) / evacuation.units)
    reserves = bool(spec.cpu or spec.memory)
    if reserves and machine.cpus and evacuation.cpus:
        shares.append((machine.cpus - cpus - spec.cpu) / evacuation.cpus)
    if reserves and machine.memory and evacuation.memory:
        shares.append((machine.memory - memory - spec.memory) / evacuation.memory)
    return max(min(shares), 1 / evacuation.units)  # it takes at least one unit


def _fits_larger(spec: UnitSpec, state: Placements) -> bool:
    """Whether some machine would take a unit if it had more addresses, processors and memory."""
    unlimited = (replace(machine, addresses=0, cpus=0.0, memory=0) for machine in state.machines.values())
    return any(not placement.refusal(spec, machine, state) for machine in unlimited)


def _service(spec: UnitSpec) -> str:
    return spec.name.template or spec.name.full


def _move(spec: UnitSpec, moving: list[UnitSpec], state: Placements, undo: ExitStack) -> str:
    """Place a unit, after its block volumes; returns why no machine takes it."""

    def users_of(volume: str) -> Iterable[str]:
        return (one.name.full for one in moving if volume in one.volumes)

    for volume in homes.block_volumes(spec, state):
        group = homes.group_of(volume, state, users_of)
        if not state.machines.keys() >= set(group.homes.values()) and (home := homes.choose(group, state)):
            for one, former in group.homes.items():
                copy = state.volumes.copies(one)[former]
                undo.enter_context(state.volumes.without({former: [one]}))
                state.volumes.set(one, home, copy)
                undo.callback(state.volumes.set, one, home, None)
    if spec.on_volume_loss == "start-empty":
        lost = [(home, one) for one in spec.movable_volumes for home in state.volumes.copies(one)]
        for home, volume in (pair for pair in lost if pair[0] not in state.machines):
            undo.enter_context(state.volumes.without({home: [volume]}))
    target, refusals = placement.choose(spec, state)
    if target := target or placement.preempt(spec, state).machine:
        state.place(spec.name.full, target)
        undo.callback(state.remove, spec.name.full, target)
        return ""
    shown = sorted(f"{state.machines[one].name}: {why}" for one, why in refusals.items())[:1]
    return homes.obstacle(spec, state) or "".join(shown) or "there is no other machine"
