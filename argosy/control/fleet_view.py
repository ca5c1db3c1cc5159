"""All machines and units as the rules of placement take them, for commands that explain or preview decisions.

A view is read in short turns, and then kept for the next command.  That command reads only the records that have
changed in the store, and those that the previous holder has changed in the view.
"""

from __future__ import annotations

import builtins
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager

from actors.leader.scheduling import inventory
from actors.pace import Pace, emptying
from actors.replica.messages import OVERLOADED, ReplicaError
from actors.replica.window import scan, scan_items
from actors.stored_geography import note_geography
from actors.stored_units import StoredUnits, template_of, unit_record
from argosy_core.rules.apps.records import APPS
from argosy_core.rules.cluster.geography import GEOGRAPHY
from argosy_core.rules.cluster.stalls import STALLS
from argosy_core.rules.figures.estimates import Feed
from argosy_core.rules.images.holders import HOLDERS
from argosy_core.rules.reach.records import REACH
from argosy_core.rules.records import (
    ALIVE,
    MACHINES,
    MOVES,
    ORDERS,
    PLACES,
    STATES,
    UNITS,
    VOLUMES,
    VolumeCopy,
    key_of,
    name_in,
    names_in,
)
from argosy_core.rules.scheduling.members import Members, keep
from argosy_core.rules.scheduling.placement import Candidate, Placements
from argosy_core.rules.scheduling.specs import Specs
from argosy_core.rules.storage.volumes import REPLICATED, ReplicatedVolume
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.volumes.usage import Volumes
from argosy_core.store.store import Item

from .call import Call
from .fleet_mirror import FleetMirror

#: With more units than this, commands take turns with their views; and the seconds for which one waits.
LARGE_UNITS = 10_000
WAIT_S = 60.0
POLL_S = 0.05
#: How often the units that have changed meanwhile are read again.
ROUNDS_MAX = 4
#: The records that reading a machine counts for.
MACHINE_RECORDS = 4
#: In a smaller cluster, a command waits so many seconds for the view of another before it reads its own.
_PATIENCE_S = 1.0
#: Seconds for which a view is kept after its last use.
_KEPT_S = 24 * 3600.0
#: A kept view is dropped once more records than this have changed.
_CHANGED_MAX = 250_000
#: The records that describe a machine.
_OF_MACHINES = (MACHINES, ALIVE, ORDERS, STALLS, REACH)
#: The other records that a view reads, apart from those of units.
_OTHERS = (MOVES, VOLUMES, REPLICATED, APPS, HOLDERS, GEOGRAPHY)


class _TrackedVolumes(Volumes):
    """Collects the volumes whose records are changed."""

    def __init__(self) -> None:
        super().__init__()
        self.touched: list[tuple[str, str]] = []  # pairs of a volume and a machine
        self.touched_replicated: list[str] = []

    def set_replicated(self, volume: str, record: ReplicatedVolume | None) -> None:
        self.touched_replicated.append(volume)
        super().set_replicated(volume, record)

    def set(self, volume: str, machine: str, copy: VolumeCopy | None) -> builtins.set[str]:
        self.touched.append((volume, machine))
        return super().set(volume, machine, copy)


class FleetView:
    """Its holder may change ``state`` through the methods of ``Placements`` and ``Volumes``."""

    def __init__(self, fleet: FleetMirror, pace: Pace) -> None:
        self._fleet = fleet
        self._pace = pace
        self._specs = Specs()
        self._volumes = _TrackedVolumes()
        self.state = Placements(units=self._specs, volumes=self._volumes)
        self._measurements = Feed(self.state)
        self.with_volumes: set[str] = set()  # units
        self.changed: set[str] = set()  # units that must be read again
        self._changed_machines: set[str] = set()
        self._changed_volumes: set[str] = set()
        self._changed_keys: dict[bytes, bytes] = {}  # the prefix of each other key that must be read again
        self._leaving: dict[str, set[str]] = {}  # the machines of each such unit
        self._machines: dict[str, Candidate] = {}  # the live ones, as they are stored
        self._flapping: set[str] = set()
        self._setbacks = inventory.Setbacks({})
        self.state.ties.open_moves = self._setbacks.open_moves
        self._copies: Members = {}  # by volume, the machines that have a record of it
        self._platforms: dict[str, dict[str, tuple[str, ...]]] = {}
        self._aliases = dict(fleet.stored_units().aliases)
        self._is_read = False

    def _note(self, prefix: bytes, key: bytes) -> None:
        if prefix == UNITS:
            self.changed.add(name_in(UNITS, key))
        elif prefix in (PLACES, STATES):
            self.changed.add(names_in(prefix, key)[1])
        elif prefix in _OF_MACHINES:
            self._changed_machines.add(name_in(prefix, key))
        elif prefix in _OTHERS:
            self._changed_keys[key] = prefix

    async def read(self) -> None:
        """Fill the view, or bring it up to date."""
        fleet = self._fleet
        state = self.state
        self._forget_holder()
        if not self._is_read:
            self._changed_machines.update(name_in(MACHINES, key) for key in scan(fleet.items(MACHINES)))
            for prefix in _OTHERS:
                for key in scan(fleet.items(prefix)):
                    await self._read_key(prefix, key)
        await self._read_changed_keys()
        await self._read_machines()
        for _ in self._measurements.steps(fleet.figures.estimates):
            await self._pace.rows()
        if not self._is_read:
            await self._read_all_units()
        for _ in range(ROUNDS_MAX):
            await self._read_changed_units()
        await self._read_changed_keys()
        self._is_read = True
        state.volumes.set_operations(inventory.volume_operations(fleet.items))
        state.failed_on = self._setbacks.failed_on(state.now)
        self._platforms = dict(state.image_platforms)
        self._volumes.touched.clear()
        self._volumes.touched_replicated.clear()
        state.touched = set()

    def _forget_holder(self) -> None:
        """Mark what the previous holder has changed, so that it is read again."""
        state = self.state
        self.changed |= state.touched or set()
        state.touched = None
        state.image_platforms = self._platforms
        state.now = self._fleet.wall()
        for volume, machine in self._volumes.touched:
            self._changed_keys[key_of(VOLUMES, machine, volume)] = VOLUMES
        for volume in self._volumes.touched_replicated:
            self._changed_keys[key_of(REPLICATED, volume)] = REPLICATED

    async def _read_changed_keys(self) -> None:
        changed = self._changed_keys
        self._changed_keys = {}
        for key, prefix in changed.items():
            await self._read_key(prefix, key)
        while self._changed_volumes:
            volume = self._changed_volumes.pop()
            self._read_volume(volume)
            await self._pace.count(len(self._copies.get(volume, ())))

    async def _read_key(self, prefix: bytes, key: bytes) -> None:
        item = self._fleet.items(prefix).get(key)
        if prefix == MOVES:
            self._setbacks.update(key, item)
        elif prefix == HOLDERS:
            self.state.images.update(name_in(HOLDERS, key), item.value if item is not None else None)
        elif prefix == GEOGRAPHY:
            note_geography(self.state.geography, key, item)
        elif prefix == APPS:
            inventory.note_platforms(self.state, key, item)
        elif prefix == REPLICATED:
            record = ReplicatedVolume.load(item.value) if item is not None else None
            self._volumes.set_replicated(name_in(REPLICATED, key), record)
        else:
            machine, volume = names_in(VOLUMES, key)
            keep(self._copies, volume, machine, item is not None)
            self._changed_volumes.add(volume)
            self._volumes.set(volume, machine, None)
        await self._pace.count()

    def _read_volume(self, volume: str) -> None:
        """Read all copies of a volume again, because their order matters."""
        for machine in list(self._volumes.copies(volume)):
            self._volumes.set(volume, machine, None)
        for machine in sorted(self._copies.get(volume, ())):
            if (item := self._fleet.items(VOLUMES).get(key_of(VOLUMES, machine, volume))) is not None:
                self._volumes.set(volume, machine, VolumeCopy.load(item.value))

    async def _read_machines(self) -> None:
        fleet = self._fleet
        state = self.state
        flapping = self._setbacks.flapping(state.now)
        changed = self._changed_machines | (flapping ^ self._flapping)
        self._changed_machines = set()
        self._flapping = flapping
        for machine in changed:
            inventory.note_addresses(state, fleet.items, machine)
            was_alive = self._machines.pop(machine, None) is not None
            if key_of(MACHINES, machine) in fleet.items(MACHINES) and fleet.is_alive(machine):
                self._machines[machine] = inventory.candidate(fleet.items, machine, machine in flapping)
            if self._is_read and was_alive != (machine in self._machines):
                self.changed.update(fleet.units_on(machine), state.on.get(machine, ()))
                await self._pace.count(fleet.count_placed(machine))
            await self._pace.count(MACHINE_RECORDS)
        if changed:
            self._machines = dict(sorted(self._machines.items()))
        for machine in state.machines.keys() - self._machines.keys():
            state.drop_machine(machine)
        for machine, candidate in self._machines.items():
            if state.machines.get(machine) is not candidate:
                state.set_machine(candidate)
        state.machines = self._machines.copy()

    async def _read_all_units(self) -> None:
        """Read the states in their own order: those of a machine are deflated together."""
        fleet = self._fleet
        state = self.state
        state.prepare(state.machines)  # from now on each unit updates what the rules would compute from all
        for key, item in scan_items(fleet.items(UNITS)):
            await self._read_unit(name_in(UNITS, key), item)
        for key, item in scan_items(fleet.items(STATES)):
            self._note_state(key, item)
            await self._pace.count()
        for machine in state.machines:
            if len(state.on.get(machine, ())) != fleet.count_placed(machine):  # it has units that were destroyed
                self.changed.update(fleet.units_on(machine) - state.on.get(machine, set()))
                await self._pace.count(fleet.count_placed(machine))

    async def _read_changed_units(self) -> None:
        state = self.state
        units = self.changed
        self.changed = set()
        while units:
            unit = units.pop()
            for machine in list(state.where.get(unit, ())):
                state.remove(unit, machine)
            for machine in self._leaving.pop(unit, ()):
                keep(state.leaving, machine, unit, False)
            await self._read_unit(unit, self._fleet.items(UNITS).get(key_of(UNITS, unit)))
            state.ties.loose_data.pop(unit, None)
            for machine in sorted(set(self._fleet.homes_of(unit))):
                key = key_of(STATES, machine, unit)
                self._note_state(key, self._fleet.items(STATES).get(key))

    def _note_state(self, key: bytes, item: Item | None) -> None:
        machine, unit = names_in(STATES, key)
        spec = self.state.rules(unit)
        if item is not None and spec is not None and (spec.application or spec.files):
            self.state.ties.note_state(machine, unit, item.value)

    async def _read_unit(self, unit: str, item: Item | None) -> None:
        fleet = self._fleet
        state = self.state
        spec = _shared_spec(fleet.stored_units(), unit, item) if item is not None else None
        is_parsed = spec is None and item is not None
        if is_parsed and unit in fleet.stored_units():
            spec = fleet.stored_units().spec(unit)
        state.set_spec(unit, spec)
        has_volumes = spec is not None and (spec.volumes or spec.volume_storage)
        (self.with_volumes.add if has_volumes else self.with_volumes.discard)(unit)
        placed = fleet.machines_of(unit)
        homes = fleet.homes_of(unit)
        state.ties.placed_data.pop(unit, None)
        for machine in placed:
            place = fleet.items(PLACES).get(key_of(PLACES, machine, unit))
            state.ties.note_place(machine, unit, place.value if place is not None else None)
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


def _shared_spec(stored: StoredUnits, unit: str, item: Item) -> UnitSpec | None:
    """The spec that an instance shares with the others of its template; None if it needs its own."""
    template = template_of(unit)
    if not template.endswith(".service"):
        return None
    spec = parser.of_instances(template, unit_record(item.value).content)
    return stored.by_own_names(spec) if spec is not None and not spec.volumes else None


class _Views:
    """Lends views to commands, keeps one between them, and tells all of them what has changed."""

    def __init__(self, fleet: FleetMirror) -> None:
        self._fleet = fleet
        self.open: list[FleetView] = []
        self._outdated: list[FleetView] = []  # the open ones that have missed changes
        self._kept: FleetView | None = None
        self._used_at = 0.0

    def changed(self, prefix: bytes, key: bytes) -> None:
        for view in self.open:
            view._note(prefix, key)
        if self._kept is not None:
            self._kept._note(prefix, key)
            backlog = len(self._kept.changed) + len(self._kept._changed_keys)
            if backlog > _CHANGED_MAX or self._fleet.wall() - self._used_at > _KEPT_S:
                self._keep(None)

    def reset(self) -> None:
        """An open view goes on with the records that it has begun to read, but is not used again."""
        self._outdated = list(self.open)
        self._keep(None)

    def _keep(self, view: FleetView | None) -> None:
        if self._kept is not None:
            self._fleet.in_steps(self._kept.freeing())
        self._kept = view

    def lend(self, pace: Pace) -> FleetView:
        if self._kept is not None and self._kept._aliases != self._fleet.stored_units().aliases:
            self._keep(None)  # the dependencies of any unit may mean others now
        view = self._kept or FleetView(self._fleet, pace)
        view._pace = pace
        self._kept = None
        self.open.append(view)
        return view

    def take_back(self, view: FleetView, is_complete: bool) -> None:
        self.open.remove(view)
        if view in self._outdated:
            self._outdated.remove(view)
            is_complete = False
        if is_complete:
            self._keep(view)
            self._used_at = self._fleet.wall()
        else:
            self._fleet.in_steps(view.freeing())


@asynccontextmanager
async def view_of(call: Call) -> AsyncIterator[FleetView]:
    """A view of the fleet, which must not be used after the block."""
    fleet = call.fleet
    began = call.actor.now()
    views = fleet.index(_Views)
    while views.open:
        waited = call.actor.now() - began
        if waited >= _PATIENCE_S and len(fleet.items(UNITS)) <= LARGE_UNITS:
            break
        if waited >= WAIT_S:
            raise ReplicaError(OVERLOADED, "other commands are reading all units on this host; try again")
        await call.actor.sleep(POLL_S)
    view = views.lend(Pace(call.actor))
    is_complete = False
    try:
        await view.read()
        is_complete = True
        yield view
    finally:
        views.take_back(view, is_complete)
