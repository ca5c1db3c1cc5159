"""The indexes behind the scheduler's view: derived from the store, and kept up to date key by key."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from itertools import chain, islice

from brain.commands import Operation
from brain.store import Item
from fleet.apps.records import APPS
from fleet.cluster.geography import DISTANCES, GEOGRAPHY
from fleet.cluster.stalls import STALLS
from fleet.container.host_names import generate
from fleet.figures.estimates import Feed
from fleet.images.holders import HOLDERS
from fleet.reach.records import REACH
from fleet.records import (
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
    Move,
    Orders,
    StateRecord,
    UnitRecord,
    VolumeCopy,
    key_of,
    name_in,
    names_in,
)
from fleet.records._sides import name_on_side
from fleet.scheduling._ties import bound_addresses
from fleet.scheduling.availability import Availability
from fleet.scheduling.departures import Departures
from fleet.scheduling.dependencies import Graph, started_after
from fleet.scheduling.dependency_index import DependencyIndex
from fleet.scheduling.impairments import lacks_engine, lacks_storage
from fleet.scheduling.members import Members, keep
from fleet.scheduling.placement import Candidate
from fleet.scheduling.specs import Specs
from fleet.scheduling.start_order import Instance
from fleet.storage.volumes import REPLICATED, ReplicatedVolume
from fleet.unitfile import parser
from fleet.unitfile.host_ports import fixed_ports
from fleet.unitfile.spec import UnitSpec
from fleet.volumes.usage import asked_for

from ...replica.window import scan
from ...stored_geography import note_geography
from ...stored_units import StoredUnits, template_of, unit_record
from .handovers import Handovers
from .inventory import Items, Setbacks, candidate, note_addresses, note_platforms, orders, placements, volume_operations

#: Seconds between two searches for machines to avoid: those that were lost repeatedly, or on which a unit failed.
AVOIDED_POLL_S = 1.0
#: Instances that one pass checks for MaxUnavailable=, and the seconds for which unused results are kept up to date.
CHECKS_MAX = 500
CHECKS_KEPT_S = 600.0
#: What a large view reads gradually, in this order.
_GRADUAL = (UNITS, PLACES, STATES, MOVES)
_HOST_NAME = re.compile(rb'"host_name":"([^"]+)')


def _mark(units: set[str], unit: str, belongs: bool) -> None:
    if belongs:
        units.add(unit)
    else:
        units.discard(unit)


def _has_foreign_host_name(unit: str, state: Item | None) -> bool:
    reported = _HOST_NAME.findall(state.value) if state is not None else []
    return any(
        name != generate(unit).encode() and name != generate(name_on_side(unit, 1)).encode() for name in reported
    )


def _is_impaired(machine: Candidate) -> bool:
    return lacks_engine(machine) or lacks_storage(machine) or machine.lacks_tunnels or machine.is_quarantined


def _may_displace(before: UnitSpec, spec: UnitSpec) -> bool:
    """Whether a unit's new file may force others off its machine."""
    if before.conflicts != spec.conflicts or before.replaces != spec.replaces or before.volumes != spec.volumes:
        return True
    return fixed_ports(before) != fixed_ports(spec)


class Places:
    """The placements by machine and unit, without those that the current pass has removed."""

    def __init__(self, items: Items, placed: Members) -> None:
        self._items = items
        self._placed = placed

    def __contains__(self, pair: tuple[str, str]) -> bool:
        return pair[0] in self._placed.get(pair[1], ())

    def __getitem__(self, pair: tuple[str, str]) -> Item:
        return self._items(PLACES)[key_of(PLACES, pair[0], pair[1])]

    def get(self, pair: tuple[str, str]) -> Item | None:
        """The placement of a unit on a machine, if it has one."""
        return self._items(PLACES).get(key_of(PLACES, pair[0], pair[1])) if pair in self else None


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
        self._unread: Iterator[bytes] | None = None
        self._knows_aliases = not gradually
        if gradually:
            self._unread = chain.from_iterable([scan(items(prefix)) for prefix in _GRADUAL])
            items = self._items_of_machines
        self.units: dict[str, UnitRecord] = {} if gradually else {u: one.record for u, one in self.stored.items()}
        self.specs = Specs()
        for unit, wanted in self.units.items():
            if (spec := self._parse(unit, wanted)) is not None:
                self.specs[unit] = spec
        #: the machines that each unit is placed on
        self.placed: Members = {}
        self.places = Places(self._items, self.placed)
        #: machines with a state of a unit that is not placed there: its old copy is still ending
        self.holders: Members = {}
        #: units that are placed on a machine, or still ending there, whether it is alive or not
        self.by_machine: Members = {}
        #: placed units that were changed or destroyed after their placements were written
        self.outdated: set[str] = set()
        self._states: dict[str, dict[str, StateRecord]] = {}  # by unit and machine, decoded when asked for
        self.handovers = Handovers(self._items)
        #: The machines on which a unit reports a host name that was not generated for it.
        self.foreign_host_names: Members = {}
        #: The units that failed their checks in their last reports. A lost machine's reports are deleted.
        self.ailing: set[str] = set()
        #: the units that this pass has found waiting for the storage of another
        self.successors: set[str] = set()
        self._index_places(items)
        self._moves: dict[str, tuple[list[Move], Operation]] = {}  # of this pass, with the steps that store them
        #: (machine, unit) of placements and states that changed, or were assumed to, since they were last applied
        self._stale: dict[tuple[str, str], None] = {}
        self._assumed_data: dict[tuple[str, str], VolumeCopy] = {}  # by machine and volume
        self.placements = placements(items, {}, now)
        self.placements.units = self.specs
        self.placements.prepare(self.placements.machines)
        self.measurements = Feed(self.placements)
        self.alive = {m: items(ALIVE)[key_of(ALIVE, m)] for m in self.placements.machines}
        #: machines of the cluster that have no lease, and live ones that are drained
        self.lost = {name_in(MACHINES, key) for key in items(MACHINES)} - self.alive.keys()
        self.draining = {m for m, known in self.placements.machines.items() if known.draining}
        self.shutting_down = {m for m, known in self.placements.machines.items() if known.shuts_down}
        #: live machines without their engine or the storage, or in quarantine
        self.impaired = {m for m, known in self.placements.machines.items() if _is_impaired(known)}
        self.departures = Departures(self.placements)
        for machine in self.alive:
            self._note_departure(machine)
        #: by live machine, when this view learned of its lease; and the machines that the next pass adds
        self._seen_since: dict[str, float] = {}
        self._arrived = set(self.alive)
        #: by template (empty: none), units that are wanted and on no live machine
        self.missing: Members = {}
        self._setbacks = Setbacks(items(MOVES))
        self.placements.ties.open_moves = self._setbacks.open_moves
        self._flapping = self._setbacks.flapping(now)
        self._availability: dict[str, Availability] = {}  # by template, of those whose instances are to move
        self._checks_left = CHECKS_MAX
        #: whether a decision of this pass waits for :meth:`unavailable`
        self.is_checking = False
        #: units with rules about others, that follow others, that run everywhere, and whose ends matter
        self.related: set[str] = set()
        self.followers: set[str] = set()
        self.globals: set[str] = set()
        self.watched: set[str] = set()
        self.one_offs: set[str] = set()  # the containers of ``app run``
        self._targets: dict[str, str] = {}  # the service that each timer starts
        self.timers_of = Counter[str]()  # the number of timers that start a service
        #: the units of each volume, and those with VolumeStorage=
        self.volume_users: Members = {}
        self.asking: set[str] = set()
        self.dependencies = DependencyIndex(self.specs, self.stored.all_instances)
        for unit in self.units:
            self.dependencies.update(unit)
            self._classify(unit, self.specs.shared.get(unit))
            self._note_volumes(unit, self.specs.shared.get(unit), True)
            self._note_target(unit)
            self._note_missing(unit)
        #: found once in a pass, by service: the instance that its clients wait for, and whether one of them is stopping
        self.awaited: dict[str, Instance | None] = {}
        self.has_stopping_client: dict[str, bool] = {}
        self._avoided_polled_at = now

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

    def _index_places(self, items: Items) -> None:
        for key in items(PLACES):
            machine, unit = names_in(PLACES, key)
            self.handovers.update(key)
            keep(self.placed, unit, machine, True)
            keep(self.by_machine, machine, unit, True)
        for key, item in items(STATES).items():
            machine, unit = names_in(STATES, key)
            self.handovers.note_record(STATES, machine, unit, item)
            keep(self.foreign_host_names, unit, machine, _has_foreign_host_name(unit, item))
            keep(self.by_machine, machine, unit, True)
            if (machine, unit) not in self.places:
                keep(self.holders, unit, machine, True)

    # -- upkeep -------------------------------------------------------------------------------

    def begin(self, now: float) -> None:
        """Start another pass: drop what was assumed in the last one and is not stored."""
        self.now = self.placements.now = now
        while self._arrived:
            self._seen_since[self._arrived.pop()] = now
        self._settle_stale()
        assumed_data = self._assumed_data
        self._assumed_data = {}
        for machine, volume in assumed_data:
            self._update_volume(machine, volume)
        self._moves = {}
        self.awaited = {}
        self.has_stopping_client = {}
        self.successors = set()
        self._checks_left = CHECKS_MAX
        self.is_checking = False
        if abs(now - self._avoided_polled_at) >= AVOIDED_POLL_S:
            self._avoided_polled_at = now
            self._availability = {
                of: one for of, one in self._availability.items() if now - one.used_at < CHECKS_KEPT_S
            }
            self.placements.failed_on = self._setbacks.failed_on(now)
            before = self._flapping
            self._flapping = self._setbacks.flapping(now)
            for machine in before ^ self._flapping:
                if (known := self.placements.machines.get(machine)) is not None:
                    self.placements.set_machine(replace(known, flapping=machine in self._flapping))

    def update(self, key: bytes) -> set[str]:
        """Apply a change of a key.  Returns the units to examine again."""
        if key.startswith(STATES):
            pair = names_in(STATES, key)
            state = self._items(STATES).get(key)
            self.handovers.note_record(STATES, pair[0], pair[1], state)
            self.placements.ties.note_state(pair[0], pair[1], state.value if state is not None else None)
            keep(self.foreign_host_names, pair[1], pair[0], _has_foreign_host_name(pair[1], state))
            if state is not None:
                is_ailing = b'"health":"failing"' in state.value and b'"starting":true' not in state.value
                (self.ailing.add if is_ailing else self.ailing.discard)(pair[1])
            if pair in self.places:  # no other index depends on the state of a unit where it is placed
                self._states.pop(pair[1], None)
                self._check_again(pair[1])
            else:
                self._stale[pair] = None
            return {pair[1]}
        self.handovers.update(key)
        if key.startswith(PLACES):
            pair = names_in(PLACES, key)
            place = self._items(PLACES).get(key)
            self.placements.ties.note_place(pair[0], pair[1], place.value if place is not None else None)
            self._stale[pair] = None
            self.outdated.discard(pair[1])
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
            self._check_again(name_in(DONE, key))
        return {key.rpartition(b"/")[2].decode()} if key.startswith((MOVES, DONE, REACTED)) else set()

    def _update_unit(self, unit: str, item: Item | None) -> set[str]:
        has_same_names = self.stored.update(unit, item)
        if not self._knows_aliases:
            return set()  # no unit has been read yet
        known = self.units.get(unit)
        record = unit_record(item.value) if item is not None else None
        if known is not None and known != record and unit in self.placed:
            self.outdated.add(unit)
        if record is None:
            self.units.pop(unit, None)
            self.ailing.discard(unit)
            self._states.pop(unit, None)
            self.dependencies.forget_waits([unit])
            spec = None
        else:
            self.units[unit] = record
            is_parsed = has_same_names and known is not None and known.hash == record.hash
            spec = self.specs.shared.get(unit) if is_parsed else self._parse(unit, record)
        self._check_again(unit)
        touched = self._set_spec(unit, spec) | self._note_target(unit)
        if not has_same_names:  # the rules of any unit may name others now
            for other in sorted(self.related):
                touched |= self._set_spec(other, self._parse(other, self.units[other]))
            for timer in sorted(self._targets):
                touched |= self._note_target(timer)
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
            self._classify(unit, spec)
            self._note_volumes(unit, before, False)
            self._note_volumes(unit, spec, True)
            touched |= self.dependencies.update(unit)
            if spec is not None and before is not None and _may_displace(before, spec):
                for machine in self.placements.where.get(unit, ()):
                    touched |= self.by_machine.get(machine, set())
        self._note_missing(unit)
        return touched

    def _classify(self, unit: str, spec: UnitSpec | None) -> None:
        _mark(self.related, unit, spec is not None and bool(spec.related))
        _mark(self.followers, unit, spec is not None and bool(spec.machine_of))
        _mark(self.one_offs, unit, spec is not None and bool(spec.one_off))
        _mark(self.globals, unit, spec is not None and spec.is_global)
        may_end = spec is not None and (spec.is_job or spec.may_complete)
        _mark(self.watched, unit, may_end or (spec is not None and bool(spec.reschedule or bound_addresses(spec))))

    def _note_volumes(self, unit: str, spec: UnitSpec | None, is_user: bool) -> None:
        if spec is not None and (spec.volumes or spec.volume_storage):
            _mark(self.asking, unit, is_user and bool(spec.volume_storage))
            for volume in {*spec.volumes, *asked_for(spec)}:
                keep(self.volume_users, volume, unit, is_user)

    def _note_missing(self, unit: str) -> None:
        spec = self.specs.shared.get(unit)
        record = self.units.get(unit)
        if spec is not None and record is not None:
            is_missing = unit not in self.placements.where and record.desired is not Desired.INACTIVE
            keep(self.missing, spec.name.template, unit, is_missing)

    def _note_target(self, unit: str) -> set[str]:
        """Note which service a timer starts; returns the services whose number of timers changed."""
        if not unit.endswith(".timer"):
            return set()
        before = self._targets.pop(unit, "")
        now = ""
        if unit in self.units:
            try:
                now = self.stored.canonical(parser.load_timer(unit, self.units[unit].content).unit)
            except ValueError:  # checked at submit; another version may have accepted it
                pass
        if now:
            self._targets[unit] = now
            self.timers_of[now] += 1
        if before:
            self.timers_of[before] -= 1
            if not self.timers_of[before]:
                del self.timers_of[before]
        return {before, now} - {""}

    @property
    def graph(self) -> Graph:
        """All dependencies, computed from all units.  A pass uses :attr:`dependencies` instead."""
        related = {unit: self.specs[unit] for unit in self.related}
        named = {other for spec in related.values() for others in spec.related.values() for other in others}
        for service in {service for spec in related.values() for service in started_after(spec) if "@." in service}:
            named.update(self.stored.all_instances(service))
        return Graph({unit: self.specs[unit] for unit in sorted(named.union(related)) if unit in self.specs})

    @property
    def involved(self) -> set[str]:
        """Units that depend on others, or that others depend on; computed from all units."""
        return self.graph.involved

    def _update_machine(self, machine: str) -> set[str]:
        self._settle_stale()
        item = self._items(ALIVE).get(key_of(ALIVE, machine))
        was_alive = machine in self.alive
        self.lost.discard(machine)
        self.draining.discard(machine)
        self.shutting_down.discard(machine)
        self.impaired.discard(machine)
        if item is not None and key_of(MACHINES, machine) in self._items(MACHINES):
            if not was_alive or self.alive[machine].lease != item.lease:
                self._arrived.add(machine)
            self.alive[machine] = item
            self.placements.set_machine(self.candidate(machine))
            if self.placements.machines[machine].draining:
                self.draining.add(machine)
            if self.placements.machines[machine].shuts_down:
                self.shutting_down.add(machine)
            if _is_impaired(self.placements.machines[machine]):
                self.impaired.add(machine)
            if not was_alive:
                self.placements.prepare([machine])
        else:
            self.alive.pop(machine, None)
            self._seen_since.pop(machine, None)
            self._arrived.discard(machine)
            self.placements.drop_machine(machine)
            if self.is_known(machine):
                self.lost.add(machine)
        units = set(self.by_machine.get(machine, ()))
        if was_alive != (machine in self.alive):
            for unit in units:
                self._settle(machine, unit)
            if was_alive:
                self.placements.forget(machine)
        self._note_departure(machine)
        return units | self.globals

    def _note_departure(self, machine: str) -> None:
        order = orders(self._items(ORDERS).get(key_of(ORDERS, machine))) if machine in self.alive else Orders()
        self.departures.update(machine, order, self.by_machine.get(machine, ()))

    def _settle_stale(self) -> None:
        stale = self._stale
        self._stale = {}
        for machine, unit in stale:
            self._settle(machine, unit)

    def _settle(self, machine: str, unit: str) -> None:
        """Apply the stored placement and state of a unit on a machine."""
        name = f"{machine}/{unit}".encode()
        is_placed = PLACES + name in self._items(PLACES)
        is_ending = not is_placed and STATES + name in self._items(STATES)
        is_alive = machine in self.alive
        self._states.pop(unit, None)
        self._check_again(unit)
        keep(self.by_machine, machine, unit, is_placed or is_ending)
        keep(self.placed, unit, machine, is_placed)
        keep(self.holders, unit, machine, is_ending)
        keep(self.placements.leaving, machine, unit, is_ending and is_alive)
        if is_placed and is_alive:
            self.placements.place(unit, machine)
        else:
            self.placements.remove(unit, machine)
        if unit not in self.placed:
            self.outdated.discard(unit)
        elif unit not in self.units:
            self.outdated.add(unit)
        self._note_missing(unit)

    def _update_volume(self, machine: str, volume: str) -> set[str]:
        item = self._items(VOLUMES).get(key_of(VOLUMES, machine, volume))
        units = self.placements.volumes.set(volume, machine, VolumeCopy.load(item.value) if item is not None else None)
        return units | self.placements.pods_of(units)

    def _update_replicated(self, volume: str, item: Item | None) -> set[str]:
        self.placements.volumes.set_replicated(volume, ReplicatedVolume.load(item.value) if item is not None else None)
        return set(self.volume_users.get(volume, ()))

    def candidate(self, machine: str) -> Candidate:
        """What the rules of placement need to know about a machine of the cluster, alive or not."""
        return candidate(self._items, machine, machine in self._flapping)

    def is_known(self, machine: str) -> bool:
        """Whether a machine belongs to the cluster, alive or not."""
        return key_of(MACHINES, machine) in self._items(MACHINES)

    def _check_again(self, unit: str) -> None:
        """Whether a unit is well may have changed."""
        known = self._availability.get(template_of(unit)) if self._availability else None
        if known is not None:
            known.note(unit, unit in self.units)
