"""Tells whether the other machines could take over the units of one that is lost.  Pure."""

from __future__ import annotations

from collections.abc import Collection, Generator, Iterator
from typing import NamedTuple

from ..unitfile.host_ports import fixed_ports
from ..unitfile.spec import UnitSpec
from . import placement
from .footprints import service_of
from .placement import Candidate, Placements
from .preemption import unlimited
from .trial import Trial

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


def play_loss(machine: str, units: Collection[str], state: Placements, found: dict[str, str]) -> Generator[None]:
    """Put the result of :func:`stranded` into ``found``, and yield after each unit.  Closing it restores ``state``."""
    with Trial(state) as trial:
        yield from trial.lose([machine])
        yield from find_stranded(trial, units, found)


def find_stranded(trial: Trial, units: Collection[str], found: dict[str, str]) -> Iterator[None]:
    """Put those of these units that a trial has left without a machine into ``found``, and yield after each."""
    state = trial.state
    refused = {unit: why for unit, why in trial.refused.items() if unit in units}
    running = (unit for unit in units if state.where.get(unit) and unit in state.units)
    served = {service_of(state.units[unit]) for unit in running} if refused else set()
    for unit, why in refused.items():
        if service_of(state.units[unit]) not in served or _fits_larger(state.units[unit], state):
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
        if not machine.is_quarantined and not placement.refusal(spec, machine, state):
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
    return any(not placement.refusal(spec, unlimited(machine), state) for machine in state.machines.values())
