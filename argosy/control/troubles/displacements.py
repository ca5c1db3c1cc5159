"""Finds out which drain, reboot or operation on a volume has displaced a unit."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from actors.leader.scheduling.inventory import moves_of, volume_operations
from actors.pace import Pace
from argosy_core.rules.ingress.claims import family
from argosy_core.rules.records import MACHINES, MOVES, VOLUMES, key_of, name_in
from argosy_core.rules.troubles.excuses import WORK_S, Excuse
from argosy_core.rules.troubles.trouble import Kind, Trouble
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.volumes import operations

from ..fleet_mirror import FleetMirror
from .examiner import app_of

#: Seconds that services have to start again after an operation on their volumes.
RESTART_S = 120.0


class Origins:
    """Relates units to the machines that are out of service or lost."""

    def __init__(self, fleet: FleetMirror, pace: Pace) -> None:
        self._fleet = fleet
        self._pace = pace
        #: The names of those machines, by their ids.
        self._away: dict[str, str] = {}

    async def read(self, away: Collection[str]) -> None:
        """Look up the machines with these names."""
        for key in list(self._fleet.items(MACHINES)):
            machine = name_in(MACHINES, key)
            name = self._fleet.machine_name(machine)
            if name in away:
                self._away[machine] = name
            await self._pace.count()

    async def of(self, units: Iterable[str]) -> set[str]:
        """Return the names of the machines that one of the units is on, has just left, or cannot do without."""
        fleet = self._fleet
        machines: set[str] = set()
        for unit in units if self._away else ():
            spec = fleet.stored_units().spec(unit)
            if spec is not None:
                machines.update(machine for machine in self._away if self._needs(spec, machine))
            moves = moves_of(fleet.items(MOVES).get(key_of(MOVES, unit)))
            machines.update(move.source for move in moves if fleet.wall() < move.time + WORK_S)
            machines.update(fleet.machines_of(unit))
            await self._pace.count(len(self._away))
        return {self._away[machine] for machine in machines if machine in self._away}

    def _needs(self, spec: UnitSpec, machine: str) -> bool:
        fleet = self._fleet
        if spec.is_global or len(self._away) == len(fleet.items(MACHINES)):
            return True
        if spec.machine_id:
            return spec.machine_id == self._away[machine] or machine.startswith(spec.machine_id)
        return any(key_of(VOLUMES, machine, volume) in fleet.items(VOLUMES) for volume in spec.volumes)


def volume_excuses(fleet: FleetMirror, troubles: Iterable[Trouble]) -> dict[str, list[Excuse]]:
    """Return the excuses of operations on volumes, by application, or by the unit or template that belongs to none."""
    unplaced: dict[str, list[str]] = {}
    for trouble in troubles:
        spec = fleet.stored_units().spec(trouble.unit) if trouble.kind is Kind.UNIT_UNPLACED else None
        for volume in spec.volumes if spec is not None else ():
            unplaced.setdefault(volume, []).append(trouble.unit)
    excuses: dict[str, list[Excuse]] = {}
    for operation in volume_operations(fleet.items):
        if operation.phase.is_over:
            excuse = Excuse(operation.since, RESTART_S)
            units = set(operation.placed)
        else:
            excuse = Excuse(operation.since, WORK_S)
            units = {unit for volume in operation.volumes for unit in unplaced.get(volume, ())}
            if operations.holds(operation):
                units.update(operation.units)
        if fleet.wall() < excuse.until:
            for owner in {app_of(fleet, unit) or family(unit) for unit in units}:
                excuses.setdefault(owner, []).append(excuse)
    return excuses
