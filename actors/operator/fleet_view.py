"""All machines and units as the rules of placement take them, for commands that explain or preview decisions.

A view is read in short turns, and freed in short turns.  What changes meanwhile is read again.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager

from brain.store import Item
from fleet.apps.records import APPS
from fleet.records import MACHINES, MOVES, PLACES, STATES, UNITS, VOLUMES, VolumeCopy, key_of, name_in, names_in
from fleet.scheduling.members import keep
from fleet.scheduling.placement import Placements
from fleet.scheduling.specs import Specs
from fleet.storage.volumes import REPLICATED, ReplicatedVolume
from fleet.unitfile import parser
from fleet.unitfile.spec import UnitSpec

from ..leader import inventory
from ..pace import Pace, emptying
from ..replica.messages import OVERLOADED, ReplicaError
from ..replica.window import scan, scan_items
from ..stored_units import template_of, unit_record
from .call import Call
from .fleet_mirror import FleetMirror

#: With more units than this, commands take turns with their views; and the seconds for which one waits.
LARGE_UNITS, WAIT_S, POLL_S = 10_000, 60.0, 0.05
#: How often the units that have changed meanwhile are read again.
ROUNDS_MAX = 4
#: The records that reading a machine counts for.
MACHINE_RECORDS = 4


class FleetView:
    """Its holder may change ``state``."""

    def __init__(self, fleet: FleetMirror, pace: Pace) -> None:
        self._fleet, self._pace = fleet, pace
        self._specs = Specs()
        self.state = Placements(units=self._specs, now=fleet.wall())
        self.with_volumes: set[str] = set()  # units
        self.changed: set[str] = set()  # units that must be read again
        self._leaving: dict[str, set[str]] = {}  # the machines of each such unit

    async def read(self) -> None:
        """Fill the view."""
        fleet, state = self._fleet, self.state
        await self._read_machines()
        state.prepare(state.machines)  # from now on each unit updates what the rules would compute from all
        for key, item in scan_items(fleet.items(UNITS)):
            await self._read_unit(name_in(UNITS, key), item)
        for machine in state.machines:
            if len(state.on.get(machine, ())) != fleet.count_placed(machine):  # it has units that were destroyed
                self.changed.update(fleet.units_on(machine) - state.on.get(machine, set()))
                await self._pace.count(fleet.count_placed(machine))
        for _ in range(ROUNDS_MAX):
            units, self.changed = self.changed, set()
            while units:
                unit = units.pop()
                for machine in list(state.where.get(unit, ())):
                    state.remove(unit, machine)
                for machine in self._leaving.pop(unit, ()):
                    keep(state.leaving, machine, unit, False)
                await self._read_unit(unit, fleet.items(UNITS).get(key_of(UNITS, unit)))
        for key, item in scan_items(fleet.items(VOLUMES)):
            machine, volume = names_in(VOLUMES, key)
            state.volumes.set(volume, machine, VolumeCopy.load(item.value))
            await self._pace.count()
        for key, item in fleet.items(REPLICATED).items():
            state.volumes.set_replicated(name_in(REPLICATED, key), ReplicatedVolume.load(item.value))
        state.volumes.set_operations(inventory.volume_operations(fleet.items))
        for key, item in fleet.items(APPS).items():
            inventory.note_platforms(state, key, item)

    async def _read_machines(self) -> None:
        fleet, state, setbacks = self._fleet, self.state, inventory.Setbacks({})
        for key, item in scan_items(fleet.items(MOVES)):
            setbacks.update(key, item)
            await self._pace.count()
        state.failed_on, unsteady = setbacks.failed_on(state.now), setbacks.flapping(state.now)
        for key in scan(fleet.items(MACHINES)):
            machine = name_in(MACHINES, key)
            if key in fleet.items(MACHINES) and fleet.is_alive(machine):
                state.set_machine(inventory.candidate(fleet.items, machine, machine in unsteady))
            await self._pace.count(MACHINE_RECORDS)

    async def _read_unit(self, unit: str, item: Item | None) -> None:
        fleet, state = self._fleet, self.state
        spec = _shared_spec(unit, item) if item is not None else None
        is_parsed = spec is None and item is not None
        if is_parsed and unit in fleet.stored_units():
            spec = fleet.stored_units().spec(unit)
        state.set_spec(unit, spec)
        has_volumes = spec is not None and (spec.volumes or spec.volume_storage)
        (self.with_volumes.add if has_volumes else self.with_volumes.discard)(unit)
        placed, homes = fleet.machines_of(unit), fleet.homes_of(unit)
        for machine in placed:
            if machine in state.machines:
                state.place(unit, machine)
        for machine in set(homes).difference(placed):
            if machine in state.machines:
                keep(state.leaving, machine, unit, True)
                self._leaving.setdefault(unit, set()).add(machine)
        await (self._pace.spend(len(item.value)) if is_parsed and item is not None else self._pace.count(len(homes)))

    def freeing(self) -> Iterator[None]:
        """The steps that free it."""
        return emptying([self._specs.shared, self.state.where, *self.state.on.values()])


def _shared_spec(unit: str, item: Item) -> UnitSpec | None:
    """The spec that an instance shares with the others of its template; None if it needs its own."""
    template = template_of(unit)
    if not template.endswith(".service"):
        return None
    spec = parser.of_instances(template, unit_record(item.value).content)
    return spec if spec is not None and not spec.volumes and not spec.related else None


class _Views:
    """Tells the views that are in use what has changed."""

    def __init__(self, fleet: FleetMirror) -> None:
        self.open: list[FleetView] = []
        self.reading: list[FleetView] = []

    def changed(self, prefix: bytes, key: bytes) -> None:
        for view in self.reading:
            if prefix == UNITS:
                view.changed.add(name_in(UNITS, key))
            elif prefix in (PLACES, STATES):
                view.changed.add(names_in(prefix, key)[1])

    def reset(self) -> None:
        """A view goes on with the records that it has begun to read."""


@asynccontextmanager
async def view_of(call: Call) -> AsyncIterator[FleetView]:
    """A view of the fleet, which is empty after the block."""
    fleet, deadline = call.fleet, call.actor.now() + WAIT_S
    views = fleet.index(_Views)
    while views.open and len(fleet.items(UNITS)) > LARGE_UNITS:
        if call.actor.now() >= deadline:
            raise ReplicaError(OVERLOADED, "other commands are reading all units on this host; try again")
        await call.actor.sleep(POLL_S)
    view = FleetView(fleet, Pace(call.actor))
    views.open.append(view)
    views.reading.append(view)
    try:
        try:
            await view.read()
        finally:
            views.reading.remove(view)
        yield view
    finally:
        views.open.remove(view)
        fleet.in_steps(view.freeing())
