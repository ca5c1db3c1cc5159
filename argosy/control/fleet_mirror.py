"""This host's mirror of the stored units and machines, and the queries that commands run on it."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any, Protocol, cast

from actors.figures.collector import COLLECTOR
from actors.fleet_indexes import FleetIndexes
from actors.leader.scheduling.inventory import orders, placements
from actors.replica.messages import NO_LEADER, TIMED_OUT, ReplicaError
from actors.replica.state import Replica
from actors.replica.window import Window, scan
from actors.store_client import PER_UNIT, Mirror, ReplicaMirror, StoreClient
from actors.stored_units import StoredUnits, template_of, unit_record
from actors.stored_verdicts import verdict_on
from argosy_core.rules.apps.clones.records import CLONES
from argosy_core.rules.apps.records import APPS, RELEASES
from argosy_core.rules.apps.rehearsals.records import REHEARSALS
from argosy_core.rules.cluster.geography import GEOGRAPHY
from argosy_core.rules.cluster.leases import LEASE_S
from argosy_core.rules.cluster.machine_names import ambiguity, matching
from argosy_core.rules.cluster.stalls import STALLS
from argosy_core.rules.deploy.restart import RESTARTS
from argosy_core.rules.figures.board import Board
from argosy_core.rules.images.holders import HOLDERS
from argosy_core.rules.ingress.floating import INGRESS_UNITS
from argosy_core.rules.machine_verdict import MachineVerdict
from argosy_core.rules.reach.records import REACH
from argosy_core.rules.records import (
    ALIVE,
    DONE,
    LOCKS,
    MACHINES,
    MOVES,
    ORDERS,
    PLACES,
    ROLLOUTS,
    SECRETS,
    STATES,
    TIMERS,
    UNITS,
    UPDATES,
    VOLUME_OPERATIONS,
    VOLUMES,
    MachineRecord,
    Orders,
    PlaceRecord,
    Record,
    StateRecord,
    UnitRecord,
    key_of,
    name_in,
    names_in,
)
from argosy_core.rules.retirement.records import RETIREMENT
from argosy_core.rules.scheduling.placement import Placements
from argosy_core.rules.scheduling.site_brake import BRAKE_RELEASE
from argosy_core.rules.standby.takeover import TAKEOVER
from argosy_core.rules.steering.records import PROBES
from argosy_core.rules.storage.cluster import CLUSTER
from argosy_core.rules.storage.daemons import STORAGE_UNITS
from argosy_core.rules.storage.snapshots import SNAPSHOTS
from argosy_core.rules.storage.status import STATUS
from argosy_core.rules.storage.volumes import CLIENTS, REPLICATED, USAGE
from argosy_core.rules.unitfile import names
from argosy_core.rules.updates.rounds import ROUND
from argosy_core.rules.version import VERSION, Feature, is_older, lacking, require
from argosy_core.store.keyspace import count_between
from argosy_core.store.store import Item, prefix_end
from kernel.actor import Timer
from kernel.defects import report_if_defect
from kernel.errors import BadRequest, Missing
from kernel.mailbox import Promise
from kernel.ports.protocols import Clock

#: Seconds between checks of the conditions that commands wait for; a change triggers one sooner.
CHECK_WAITS_S = 0.25
#: What a voter mirrors.
MIRRORED = (
    UNITS,
    PLACES,
    STATES,
    MACHINES,
    ALIVE,
    TIMERS,
    MOVES,
    ORDERS,
    ROLLOUTS,
    RESTARTS,
    DONE,
    UPDATES,
    LOCKS,
    VOLUMES,
    VOLUME_OPERATIONS,
    REHEARSALS,
    RELEASES,
    CLONES,
    REPLICATED,
    CLUSTER,
    SNAPSHOTS,
    STATUS,
    CLIENTS,
    USAGE,
    APPS,
    ROUND,
    RETIREMENT,
    TAKEOVER,
    STALLS,
    PROBES,
    REACH,
    HOLDERS,
    BRAKE_RELEASE,
    GEOGRAPHY,
    SECRETS,
)
#: Decoded placements and states that are kept, and other records; all of a kind are dropped when there are more.
OF_UNITS_MAX = 10_000
RECORDS_MAX = 50_000
#: Seconds to collect changes before the conditions that commands wait for are checked again; and so many times
#: what the last check took, which grows with the number of units that a command waits for.
CHECK_S = 0.01
CHECK_REST = 10.0
#: Seconds that a command waits for the mirrors of a host that has just started.
MIRRORS_WAIT_S = 2.0


@dataclass(frozen=True, slots=True)
class _Wait:
    """A command waits until ``condition`` returns something other than None."""

    condition: Callable[[], Any]
    promise: Promise
    deadline: float
    why_not: Callable[[], str]


class Index(Protocol):
    """Something that is derived from the mirrors, and follows their changes."""

    def changed(self, prefix: bytes, key: bytes) -> None:
        """A key was written or deleted."""

    def reset(self) -> None:
        """A mirror was read again."""


def _instances_key(template: str) -> bytes:
    return key_of(UNITS, template.partition("@")[0] + "@")


class FleetMirror:
    """Follows the fleet's records in the store, and decodes them on demand.  Callers must not change them."""

    def __init__(self, actor: StoreClient, machine: str, clock: Clock) -> None:
        self.here = machine  # the id of this host's machine
        self._actor = actor
        self._clock = clock
        self._mirrors: dict[bytes, Mirror | ReplicaMirror] = {}
        self._indexed = FleetIndexes(actor, self._plan_check)
        self._records: dict[bytes, tuple[int, Any]] = {}  # by key: revision and decoded value
        self._of_units: dict[bytes, tuple[int, Any]] = {}  # the same, for the prefixes with a key for each unit
        self._machines: dict[str, MachineRecord] | None = None  # until one changes
        self._older: dict[str, list[MachineRecord]] = {}  # likewise, by the version that they lack
        self._indexes: dict[object, Index] = {}
        self._waits: list[_Wait] = []
        self._is_check_due = False
        self._check_s = CHECK_S
        self._polls: Timer | None = None  # while a command waits
        self._leaderless_since: float | None = None
        self._has_known_leader = False

    def follow(self, prefix: bytes, keys: bytes = b"") -> None:
        """Mirror the keys with a prefix, or only those of them that begin with ``keys``."""
        reset = partial(self._on_reset, prefix)
        changed = partial(self._on_change, prefix)
        self._mirrors[prefix] = self._actor.mirror_fleet(keys or prefix, reset, changed)

    def _on_reset(self, prefix: bytes, items: Mapping[bytes, Item]) -> None:
        if prefix == MACHINES:
            self._forget_machines()
        for index in self._indexes.values():
            index.reset()
        self._indexed.read(prefix, items)

    def _on_change(self, prefix: bytes, key: bytes, item: Item | None, before: Item | None) -> None:
        self._indexed.update(key, item, before)
        if prefix == MACHINES:
            self._forget_machines()
        if before is not None:
            (self._of_units if prefix in PER_UNIT else self._records).pop(key, None)
        for index in self._indexes.values():
            index.changed(prefix, key)
        self._plan_check()

    def _forget_machines(self) -> None:
        self._machines = None
        self._older = {}

    def index[X: Index](self, kind: Callable[[FleetMirror], X]) -> X:
        """The index of a class; it is made when it is first asked for."""
        if kind not in self._indexes:
            self._indexes[kind] = kind(self)
        return cast("X", self._indexes[kind])

    def in_steps(self, steps: Iterator[None]) -> None:
        """Do work that nobody waits for, one step in each turn."""
        for _ in steps:
            self._actor.after(0, partial(self.in_steps, steps))
            return

    @property
    def is_indexed(self) -> bool:
        """Whether the records of a unit can be found without reading those of all units."""
        return not self._indexed.is_reading

    # -- waiting for a change ---------------------------------------------------------------

    def until(self, condition: Callable[[], Any], timeout: float, why_not: Callable[[], str]) -> Promise:
        """The value of ``condition`` as soon as it is not None; its exception is passed to the waiter.

        ``why_not`` gives the text of the error after ``timeout`` seconds.
        """
        promise = Promise()
        self._waits.append(_Wait(condition, promise, self._actor.now() + timeout, why_not))
        self.check_waits()
        return promise

    def _plan_check(self) -> None:
        if self._waits and not self._is_check_due:
            self._is_check_due = True
            self._actor.after(self._check_s, self.check_waits)

    def check_waits(self) -> None:
        """Answer the commands whose condition holds, or whose time has run out."""
        self._is_check_due = False
        # a command that is answered may wait for its next condition at once
        waits = self._waits
        self._waits = []
        now = self._actor.now()
        began = self._clock.monotonic()
        for wait in waits:
            try:
                value = wait.condition()
            except Exception as error:
                report_if_defect(error)
                wait.promise.fail(error)
                continue
            if value is not None:
                wait.promise.reply(value)
            elif now >= wait.deadline:
                wait.promise.fail(ReplicaError(TIMED_OUT, wait.why_not()))
            else:
                self._waits.append(wait)
        self._check_s = max(CHECK_S, CHECK_REST * (self._clock.monotonic() - began))
        if self._waits and self._polls is None:
            self._polls = self._actor.every(CHECK_WAITS_S, self.check_waits)
        elif not self._waits and self._polls is not None:
            self._polls.cancel()
            self._polls = None

    def wall(self) -> float:
        """The Unix time."""
        return self._clock.wall()

    def log_time(self) -> float:
        """The log's time in seconds, by which reboot locks are dated.  It does not follow a jump of the clock."""
        replica = self._actor.raft_ref.view
        return replica.log_time_ms() / 1000 if isinstance(replica, Replica) else self.wall()

    @property
    def figures(self) -> Board:
        """The current figures of machines and units; empty on a host that gets no reports."""
        ref = self._actor.system.find(COLLECTOR)
        return ref.view if ref is not None and ref.view is not None else Board(self._actor.now)

    # -- how current the mirrors are ----------------------------------------------------------

    def set_leader(self, leader: str) -> None:
        """Note which machine leads; empty if none is known."""
        if leader:
            self._leaderless_since = None
            self._has_known_leader = True
        elif self._leaderless_since is None:
            self._leaderless_since = self._actor.now()

    @property
    def _leaderless_s(self) -> float:
        return round(self._actor.now() - self._leaderless_since, 1) if self._leaderless_since is not None else 0.0

    @property
    def last_seen_s(self) -> float:
        """Age of the mirrors: seconds since this host knew a leader, even before its start; 0 while it knows one."""
        if self.is_outdated and not self._has_known_leader:
            replica = self._actor.raft_ref.view
            if isinstance(replica, Replica) and replica.complete_at:
                return max(self._leaderless_s, round(self.wall() - replica.complete_at, 1))
        return self._leaderless_s

    @property
    def is_outdated(self) -> bool:
        """Whether a machine may have lost its lease without this host hearing of it."""
        return self._leaderless_s > LEASE_S

    def is_ready(self, prefix: bytes) -> bool:
        """Whether the mirror of a prefix has been read."""
        return prefix in self._mirrors and self._mirrors[prefix].ready

    async def wait_until_ready(self) -> None:
        """Wait until every mirror has been read; an unread one looks like an empty fleet."""

        def all_ready() -> bool | None:
            return (not self._indexed.is_reading and all(mirror.ready for mirror in self._mirrors.values())) or None

        if all_ready():
            return
        why_not = "this host has not read the units and machines since it started, which takes a quorum; try again"
        if not self.is_indexed:
            why_not = "this host is still reading the units; try again"
        elif self.is_outdated:  # It is not worth waiting for.
            raise ReplicaError(NO_LEADER, f"no leader has been known here for {self.last_seen_s:.0f} s, and {why_not}")
        try:
            await self.until(all_ready, MIRRORS_WAIT_S, lambda: why_not)
        except ReplicaError:  # unlike a timeout, this tells the caller that nothing was done
            raise ReplicaError(NO_LEADER, why_not) from None

    def revision(self, prefix: bytes) -> int:
        """The revision up to which the mirror of a prefix is known to be complete."""
        return self._mirrors[prefix].revision

    async def catch_up(self, prefix: bytes, revision: int) -> None:
        """Wait until a change that was just committed shows in this host's listings."""
        await self.until(
            lambda: True if self.revision(prefix) >= revision else None,
            6.0,
            lambda: "the change is stored, but this host has not received it yet",
        )

    # -- records ------------------------------------------------------------------------------

    def follows(self, prefix: bytes) -> bool:
        """Whether the mirror of a prefix gets all events; it does not while it is read again."""
        return prefix in self._mirrors and self._mirrors[prefix].follows

    def items(self, prefix: bytes) -> Mapping[bytes, Item]:
        """The mirror of a prefix; empty if this host does not follow it."""
        return self._mirrors[prefix].items if prefix in self._mirrors else {}

    def _record[R: Record](self, kind: type[R], key: bytes, item: Item) -> R:
        """A value, decoded once for each of its versions."""
        kept, most = (self._of_units, OF_UNITS_MAX) if key.startswith(PER_UNIT) else (self._records, RECORDS_MAX)
        known = kept.get(key)
        if known is None or known[0] != item.mod:
            if len(kept) >= most:
                kept.clear()
            known = kept[key] = (item.mod, kind.load(item.value))
        record: R = known[1]
        return record

    def find[R: Record](self, kind: type[R], prefix: bytes, name: str) -> R | None:
        """The record of a name below a prefix."""
        key = key_of(prefix, name)
        item = self.items(prefix).get(key)
        return self._record(kind, key, item) if item is not None else None

    def unit(self, name: str) -> UnitRecord | None:
        """One unit as it was submitted."""
        item = self.items(UNITS).get(key_of(UNITS, name))
        return unit_record(item.value) if item is not None else None

    def stored_units(self) -> StoredUnits:
        """All units with their revisions and aliases; use the result at once, because it follows the store."""
        return self._indexed.stored

    def unit_name(self, text: str) -> str:
        """The full name of a unit that an operator names, perhaps by an alias or without its suffix."""
        return self.stored_units().canonical(names.parse_name_or_path(text).full)

    def known_unit(self, text: str) -> str:
        """Like :meth:`unit_name`, for a unit that must exist or still run somewhere."""
        unit = self.unit_name(text)
        if self.unit(unit) is None and not self.states_of(unit):
            raise Missing(f"unknown unit {unit}")
        return unit

    def instances(self, template: str) -> Iterator[str]:
        """The stored instances of a template in order, which may be read over several turns."""
        for key in scan(self.items(UNITS), _instances_key(template)):
            unit = name_in(UNITS, key)
            if template_of(unit) == template:
                yield unit

    def count_instances(self, template: str) -> int:
        """About how many instances a template has, without reading them."""
        items = self.items(UNITS)
        first = _instances_key(template)
        return count_between(items.store.live, first, prefix_end(first)) if isinstance(items, Window) else 0

    def _records_of[R: Record](self, kind: type[R], prefix: bytes, unit: str, on: str) -> dict[str, R]:
        items = self.items(prefix)
        found = {}
        for machine in (on,) if on else self._indexed.by_unit[prefix].machines(unit):
            key = key_of(prefix, machine, unit)
            item = items.get(key)
            if item is not None:
                found[machine] = self._record(kind, key, item)
        return found

    def states_of(self, unit: str, on: str = "") -> dict[str, StateRecord]:
        """The state of one unit, by machine; ``on``: only on that machine."""
        return self._records_of(StateRecord, STATES, unit, on)

    def has_state(self, unit: str) -> bool:
        """Whether a unit has a state on any machine."""
        return bool(self._indexed.by_unit[STATES].machines(unit))

    def machines_of(self, unit: str) -> list[str]:
        """The machines that one unit is placed on."""
        return list(self._indexed.by_unit[PLACES].machines(unit))

    def placements_of(self, unit: str, on: str = "") -> dict[str, PlaceRecord]:
        """The placements of one unit, by machine; ``on``: only on that machine.  A lost ingress does not count."""
        found = self._records_of(PlaceRecord, PLACES, unit, on)
        if unit in INGRESS_UNITS:
            return {machine: place for machine, place in found.items() if self.is_alive(machine)}
        return found

    def homes_of(self, unit: str) -> list[str]:
        """The machines on which a unit is placed, or is still stopping."""
        return [machine for index in self._indexed.by_unit.values() for machine in index.machines(unit)]

    def count_placed(self, machine: str) -> int:
        """The number of units that are placed on a machine.  A lost ingress does not count."""
        placed = self._indexed.by_unit[PLACES]
        lost = [] if self.is_alive(machine) else [unit for unit in INGRESS_UNITS if machine in placed.machines(unit)]
        return placed.count(machine) - len(lost)

    def has_units(self, machine: str) -> bool:
        """Whether any unit is placed on a machine, or still stopping there; the storage's daemons do not count."""
        return any(
            index.count(machine) > sum(machine in index.machines(unit) for unit in STORAGE_UNITS)
            for index in self._indexed.by_unit.values()
        )

    def units_on(self, machine: str) -> set[str]:
        """Units that are placed on a machine, or still stopping there."""
        units: set[str] = set()
        for prefix in (PLACES, STATES):
            units.update([names_in(prefix, key)[1] for key in scan(self.items(prefix), key_of(prefix, machine, ""))])
        return units

    def placements(self) -> Placements:
        """The live machines and their units, read in one turn; commands use ``fleet_view.view_of``."""
        stored = self.stored_units()
        return placements(self.items, {unit: stored.spec(unit) for unit in stored}, self.wall())

    def machines(self) -> dict[str, MachineRecord]:
        """Every machine that ever registered, by id."""
        if self._machines is None:
            items = self.items(MACHINES).items()
            self._machines = {name_in(MACHINES, key): self._record(MachineRecord, key, item) for key, item in items}
        return self._machines.copy()

    def _older_than(self, version: str) -> list[MachineRecord]:
        if version not in self._older:
            self._older[version] = [
                machine for machine in self.machines().values() if is_older(machine.argosy, version)
            ]
        return self._older[version]

    def has_systemd(self) -> bool:
        """Whether systemd runs the units on all machines."""
        return all(machine.supervisor == "systemd" for machine in self.machines().values())

    def require(self, feature: Feature, *concerned: str) -> None:
        """Refuse a command while a feature is off.  ``concerned``: the ids of the machines that would do the work."""
        require(feature, self._older_than(feature), [self.machine_name(machine) for machine in concerned])

    def lacking(self, feature: Feature) -> list[str]:
        """The names of the machines that keep a feature off."""
        return lacking(feature, self._older_than(feature))

    def outdated_machines(self) -> list[MachineRecord]:
        """The machines that have an earlier version than this host."""
        return list(self._older_than(VERSION))

    def machine_name(self, machine: str) -> str:
        """The name of a machine, or its id if it has none."""
        record = self.find(MachineRecord, MACHINES, machine)
        return record.name if record is not None else machine

    def verdict(self, machine: str, record: MachineRecord) -> MachineVerdict:
        """Return what a machine can still do, provided that it holds its lease."""
        return verdict_on(machine, record, lambda prefix, key: self.items(prefix).get(key))

    def is_stalled(self, machine: str) -> bool:
        """Whether a machine is up but does not renew its lease, so that the stored states of its units may be wrong."""
        return key_of(STALLS, machine) in self.items(STALLS)

    def has_stalled_copy(self, unit: str) -> bool:
        """Whether a unit has a state on such a machine."""
        return bool(self.items(STALLS)) and any(map(self.is_stalled, self.states_of(unit)))

    def is_alive(self, machine: str) -> bool:
        """Whether a machine holds its lease."""
        return key_of(ALIVE, machine) in self.items(ALIVE)

    def orders(self, machine: str) -> Orders:
        """The drain, reboot and metadata that operators and its updater have requested for a machine."""
        return orders(self.items(ORDERS).get(key_of(ORDERS, machine)))

    def find_machine(self, text: str, members: Mapping[str, str] | None = None) -> str:
        """A machine's id from its name, its id or a unique prefix of its id.

        ``members`` has the names of further candidates by their ids, which need not have registered.
        """
        if not text:
            raise BadRequest("the name of the machine is empty; 'argosy machine list' shows the names")
        known = self.machines()
        if text in known:
            return text
        found = matching(text, {**(members or {}), **{machine: record.name for machine, record in known.items()}})
        if len(found) == 1:
            return found[0]
        if found:
            raise BadRequest(ambiguity(text, found))
        raise Missing(f"unknown machine {text!r}; 'argosy machine list' shows them")
