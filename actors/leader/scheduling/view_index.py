"""Keeps the indexes behind the scheduler's view in step with the store, key by key.

Each subject has an index of its own, most of them in ``indexes/``. :class:`ViewIndex` passes each change to the
indexes that depend on it, in this cycle:

1. :meth:`ViewIndex.update` is called for each key that has changed, and returns the units that a pass must examine.
   If a placement has changed, or the state of a unit that is not placed there, the pair of machine and unit is only
   marked as *stale*, so that several changes of one pair are applied together.
2. :meth:`ViewIndex.begin` starts a pass. It *settles* the stale pairs, which means that it reads them from the store.
3. The pass enters its decisions in the view before they are written, so that each decision counts the earlier ones;
   see ``view.py``. That makes their pairs stale, so step 2 takes back any decision that was not stored.

The stale pairs are also settled before a machine changes, and before a unit's spec is replaced.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from itertools import chain, islice

from argosy_core.rules.apps.records import APPS
from argosy_core.rules.cluster.geography import DISTANCES, GEOGRAPHY
from argosy_core.rules.cluster.stalls import STALLS
from argosy_core.rules.figures.estimates import Feed
from argosy_core.rules.images.holders import HOLDERS
from argosy_core.rules.reach.records import REACH
from argosy_core.rules.records import (
    ALIVE,
    DONE,
    MACHINES,
    MOVES,
    ORDERS,
    PLACES,
    REACTED,
    STATES,
    UNITS,
    VOLUME_OPERATIONS,
    VOLUMES,
    Desired,
    Orders,
    UnitRecord,
    VolumeCopy,
    key_of,
    name_in,
    names_in,
)
from argosy_core.rules.scheduling.departures import Departures
from argosy_core.rules.scheduling.members import Members, keep
from argosy_core.rules.scheduling.ordering.dependency_index import DependencyIndex
from argosy_core.rules.scheduling.specs import Specs
from argosy_core.rules.storage.volumes import REPLICATED, ReplicatedVolume
from argosy_core.rules.unitfile.host_ports import fixed_ports
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.store.store import Item

from ...replica.window import scan
from ...stored_geography import note_geography
from ...stored_units import StoredUnits, unit_record
from .handovers import Handovers
from .indexes.machines import MachineIndex
from .indexes.passes import AvailabilityChecks, PassNotes
from .indexes.places import PlaceIndex, ReportIndex
from .indexes.units import KindIndex, TimerIndex, VolumeUserIndex
from .inventory import Items, Setbacks, note_addresses, note_platforms, orders, placements, volume_operations

#: Seconds between two searches for machines to avoid: those that were lost repeatedly, or on which a unit failed.
AVOIDED_POLL_S = 1.0
#: What a large view reads gradually, in this order.
_GRADUAL = (UNITS, PLACES, STATES, MOVES)


def _may_displace(before: UnitSpec, spec: UnitSpec) -> bool:
    """Whether a unit's new file may force others off its machine."""
    if before.conflicts != spec.conflicts or before.replaces != spec.replaces or before.volumes != spec.volumes:
        return True
    return fixed_ports(before) != fixed_ports(spec)


class ViewIndex:
    """The stored records, decoded and indexed.  Every voter keeps one, so it holds only names and shared objects."""

    def __init__(
        self, items: Items, spec_of: Callable[[str, UnitRecord], UnitSpec | None], now: float, gradually: bool = False
    ) -> None:
        """``gradually``: the records of units are left to :meth:`read_more`."""
        self._items = items
        self._spec_of = spec_of
        self.now = now  # seconds since 1970
        self.stored = StoredUnits(items(UNITS))
        #: The keys that :meth:`read_more` has yet to apply. It is None once the view is complete.
        self._unread: Iterator[bytes] | None = None
        #: No file is parsed until all aliases are known, because they decide which units a file names.
        self._knows_aliases = not gradually
        if gradually:
            self._unread = chain.from_iterable([scan(items(prefix)) for prefix in _GRADUAL])
            items = self._items_of_machines

        #: The record of each unit. Some indexes share this dictionary, so it is never replaced.
        self.units: dict[str, UnitRecord] = {} if gradually else {u: one.record for u, one in self.stored.items()}
        #: The parsed files of those units, except for timers and files that cannot be read.
        self.specs = Specs()
        for unit, wanted in self.units.items():
            if (spec := self._parse(unit, wanted)) is not None:
                self.specs[unit] = spec

        #: The input of the placement rules: the live machines, and what is on them or is assumed to be.
        self.placements = placements(items, {}, now)
        self.placements.units = self.specs
        self.placements.prepare(self.placements.machines)
        self.measurements = Feed(self.placements)
        self._setbacks = Setbacks(items(MOVES))
        self.placements.ties.open_moves = self._setbacks.open_moves
        #: When the machines to avoid were last derived from the setbacks, which expire without a change in the store.
        self._avoided_polled_at = now

        self.places = PlaceIndex(self._items, self.placements)
        self.reports = ReportIndex()
        self.handovers = Handovers(self._items)
        self._load_places(items)

        self.machines = MachineIndex(self._items, self.placements, self._setbacks.flapping(now))
        self.departures = Departures(self.placements)
        for machine in self.machines.alive:
            self._note_departure(machine)

        self.dependencies = DependencyIndex(self.specs, self.stored.all_instances)
        self.kinds = KindIndex()
        self.volume_users = VolumeUserIndex()
        self.timers = TimerIndex(self.stored, self.units)
        #: By template, the units that are wanted and on no live machine. Those without a template have the empty key.
        self.missing: Members = {}
        self._load_units()

        self.checks = AvailabilityChecks(self.units)
        self.this_pass = PassNotes()

    def _items_of_machines(self, prefix: bytes) -> Mapping[bytes, Item]:
        return {} if prefix in _GRADUAL else self._items(prefix)

    def _parse(self, unit: str, wanted: UnitRecord) -> UnitSpec | None:
        spec: UnitSpec | None = self._spec_of(unit, wanted)
        return spec if spec is None else self.stored.by_own_names(spec)

    def read_more(self, keys: int) -> bool:
        """Read some of the remaining keys; returns whether the view is complete."""
        if not self._knows_aliases:  # the meaning of any file may depend on them
            self._knows_aliases = self.stored.read_more(keys)
        if self._knows_aliases and self._unread is not None:
            some = list(islice(self._unread, keys))
            for key in some:
                self.update(key)
            self._settle_stale()
            if len(some) < keys:
                self._unread = None
        return self._unread is None

    def _load_places(self, items: Items) -> None:
        for key in items(PLACES):
            machine, unit = names_in(PLACES, key)
            self.handovers.update(key)
            self.places.load_placement(machine, unit)
        for key, item in items(STATES).items():
            machine, unit = names_in(STATES, key)
            self.handovers.note_record(STATES, machine, unit, item)
            self.reports.note_host_name(machine, unit, item)
            self.places.load_state(machine, unit)

    def _load_units(self) -> None:
        for unit in self.units:
            spec = self.specs.shared.get(unit)
            self.dependencies.update(unit)
            self.kinds.update(unit, spec)
            self.volume_users.note(unit, spec, True)
            self.timers.update(unit)
            self._note_missing(unit)

    # -- upkeep -------------------------------------------------------------------------------

    def begin(self, now: float) -> None:
        """Start another pass: drop what was assumed in the last one and is not stored."""
        self.now = self.placements.now = now
        self.machines.begin(now)
        self._settle_stale()
        assumed_data = self.this_pass.assumed_data
        self.this_pass = PassNotes()
        for machine, volume in assumed_data:
            self._update_volume(machine, volume)
        self.checks.begin()
        if abs(now - self._avoided_polled_at) >= AVOIDED_POLL_S:
            self._avoided_polled_at = now
            self.checks.drop_unused(now)
            self.placements.failed_on = self._setbacks.failed_on(now)
            self.machines.set_flapping(self._setbacks.flapping(now))

    def update(self, key: bytes) -> set[str]:
        """Apply a change of a key.  Returns the units to examine again."""
        if key.startswith(STATES):
            pair = names_in(STATES, key)
            state = self._items(STATES).get(key)
            self.handovers.note_record(STATES, pair[0], pair[1], state)
            self.placements.ties.note_state(pair[0], pair[1], state.value if state is not None else None)
            self.reports.note_host_name(pair[0], pair[1], state)
            if state is not None:
                self.reports.note_health(pair[1], state)
            if pair in self.places:  # no other index depends on the state of a unit where it is placed
                self.reports.decoded.pop(pair[1], None)
                self.checks.note(pair[1])
            else:
                self.places.stale[pair] = None
            return {pair[1]}
        self.handovers.update(key)
        if key.startswith(PLACES):
            pair = names_in(PLACES, key)
            place = self._items(PLACES).get(key)
            self.placements.ties.note_place(pair[0], pair[1], place.value if place is not None else None)
            self.places.stale[pair] = None
            self.places.outdated.discard(pair[1])
            return {pair[1]}
        if key.startswith(UNITS):
            return self._update_unit(name_in(UNITS, key), self._items(UNITS).get(key))
        if key.startswith(VOLUMES):
            return self._update_volume(*names_in(VOLUMES, key))
        if key.startswith(REPLICATED):
            return self._update_replicated(name_in(REPLICATED, key), self._items(REPLICATED).get(key))
        if key.startswith(VOLUME_OPERATIONS):
            self.placements.volumes.set_operations(volume_operations(self._items))
            return set()
        if key.startswith(MACHINES):
            note_addresses(self.placements, self._items, name_in(MACHINES, key))
        if key.startswith((MACHINES, ALIVE, ORDERS, STALLS, REACH)):
            return self._update_machine(key.rpartition(b"/")[2].decode())
        if key.startswith(HOLDERS):
            holders = self._items(HOLDERS).get(key)
            self.placements.images.update(name_in(HOLDERS, key), holders.value if holders is not None else None)
        elif key == DISTANCES:
            note_geography(self.placements.geography, key, self._items(GEOGRAPHY).get(key))
        elif key.startswith(APPS):
            note_platforms(self.placements, key, self._items(APPS).get(key))
        elif key.startswith(MOVES):
            self._setbacks.update(key, self._items(MOVES).get(key))
            self._avoided_polled_at = 0.0
        elif key.startswith(DONE):
            self.checks.note(name_in(DONE, key))
        return {key.rpartition(b"/")[2].decode()} if key.startswith((MOVES, DONE, REACTED)) else set()

    def _update_unit(self, unit: str, item: Item | None) -> set[str]:
        has_same_names = self.stored.update(unit, item)
        if not self._knows_aliases:
            return set()  # no unit has been read yet
        known = self.units.get(unit)
        record = unit_record(item.value) if item is not None else None
        if known is not None and known != record and unit in self.places.placed:
            self.places.outdated.add(unit)
        if record is None:
            self.units.pop(unit, None)
            self.reports.forget(unit)
            self.dependencies.forget_waits([unit])
            spec = None
        else:
            self.units[unit] = record
            is_parsed = has_same_names and known is not None and known.hash == record.hash
            spec = self.specs.shared.get(unit) if is_parsed else self._parse(unit, record)
        self.checks.note(unit)
        touched = self._set_spec(unit, spec) | self.timers.update(unit)
        if not has_same_names:  # the rules of any unit may name others now
            for other in sorted(self.kinds.related):
                touched |= self._set_spec(other, self._parse(other, self.units[other]))
            for timer in sorted(self.timers.targets):
                touched |= self.timers.update(timer)
        return touched

    def _set_spec(self, unit: str, spec: UnitSpec | None) -> set[str]:
        """Returns the units to examine again."""
        before = self.specs.shared.get(unit)
        touched = {unit}
        if before is not spec:
            if before is not None:
                self._settle_stale()
                keep(self.missing, before.name.template, unit, False)
            self.placements.set_spec(unit, spec)
            self.kinds.update(unit, spec)
            self.volume_users.note(unit, before, False)
            self.volume_users.note(unit, spec, True)
            touched |= self.dependencies.update(unit)
            if spec is not None and before is not None and _may_displace(before, spec):
                for machine in self.placements.where.get(unit, ()):
                    touched |= self.places.by_machine.get(machine, set())
        self._note_missing(unit)
        return touched

    def _note_missing(self, unit: str) -> None:
        spec = self.specs.shared.get(unit)
        record = self.units.get(unit)
        if spec is not None and record is not None:
            is_missing = unit not in self.placements.where and record.desired is not Desired.INACTIVE
            keep(self.missing, spec.name.template, unit, is_missing)

    def _update_machine(self, machine: str) -> set[str]:
        self._settle_stale()
        was_alive = machine in self.machines.alive
        self.machines.update(machine)
        units = set(self.places.by_machine.get(machine, ()))
        if was_alive != (machine in self.machines.alive):
            for unit in units:
                self._settle(machine, unit)
            if was_alive:
                self.placements.forget(machine)
        self._note_departure(machine)
        return units | self.kinds.globals

    def _note_departure(self, machine: str) -> None:
        order = orders(self._items(ORDERS).get(key_of(ORDERS, machine))) if machine in self.machines.alive else Orders()
        self.departures.update(machine, order, self.places.by_machine.get(machine, ()))

    def _settle_stale(self) -> None:
        stale = self.places.stale
        self.places.stale = {}
        for machine, unit in stale:
            self._settle(machine, unit)

    def _settle(self, machine: str, unit: str) -> None:
        """Apply the stored placement and state of a unit on a machine to each index that depends on them."""
        self.reports.decoded.pop(unit, None)
        self.checks.note(unit)
        self.places.settle(machine, unit, machine in self.machines.alive, unit in self.units)
        self._note_missing(unit)

    def _update_volume(self, machine: str, volume: str) -> set[str]:
        item = self._items(VOLUMES).get(key_of(VOLUMES, machine, volume))
        units = self.placements.volumes.set(volume, machine, VolumeCopy.load(item.value) if item is not None else None)
        return units | self.placements.pods_of(units)

    def _update_replicated(self, volume: str, item: Item | None) -> set[str]:
        self.placements.volumes.set_replicated(volume, ReplicatedVolume.load(item.value) if item is not None else None)
        return set(self.volume_users.by_volume.get(volume, ()))
