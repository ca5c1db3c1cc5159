"""This host's copy of what the store holds about updates, and the updater's queries on it."""

from __future__ import annotations

import fnmatch
import json
from collections.abc import Callable, Mapping
from functools import lru_cache

from argosy_core.rules.records import (
    ALIVE,
    MACHINES,
    ORDERS,
    PLACES,
    RELEASES,
    ROLLOUTS_OF_RELEASES,
    STATES,
    TRUST,
    UPDATE_POLICY,
    UPDATES,
    VOLUMES,
    MachineRecord,
    Orders,
    PlaceRecord,
    StateRecord,
    UpdateStatus,
    VolumeCopy,
    key_of,
    name_in,
    names_in,
)
from argosy_core.rules.records.updates import State
from argosy_core.rules.storage.cluster import CLUSTER, StorageCluster
from argosy_core.rules.storage.daemons import ROLE_KEY, STORAGE_UNITS
from argosy_core.rules.storage.judgement import reboot_blocker
from argosy_core.rules.storage.status import STATUS, StorageStatus
from argosy_core.rules.troubles.applications.units import Copy, of_state
from argosy_core.rules.unitfile import parser
from argosy_core.rules.updates import policy as update_policy
from argosy_core.rules.updates.fitness import UNITS_MAX
from argosy_core.rules.updates.policy import Policy
from argosy_core.store.store import Item

from ..machine import Identity
from ..store_client import Mirror
from .releases import Subscription


class UpdateMirror:
    """Mirrors releases, policy, leases, and this machine's orders and units."""

    def __init__(self, identity: Identity, follow: Callable[[bytes], Mirror]) -> None:
        """``follow`` mirrors the keys with a prefix."""
        self._identity = identity
        self._follow = follow
        self._storage: dict[bytes, Mirror] = {}  # only on its members
        self._orders = key_of(ORDERS, identity.id)
        self._placements = key_of(PLACES, identity.id, "")
        self._states = key_of(STATES, identity.id, "")
        prefixes = (RELEASES, ROLLOUTS_OF_RELEASES, TRUST, UPDATE_POLICY, UPDATES, ALIVE)
        self._record = key_of(MACHINES, identity.id)
        own = (self._record, self._orders, self._placements, self._states)
        self._mirrors = {prefix: follow(prefix) for prefix in (*prefixes, *own)}
        self._volumes = follow(key_of(VOLUMES, identity.id, ""))

    @property
    def is_ready(self) -> bool:
        """Whether every prefix has been read."""
        return all(mirror.ready for mirror in self._mirrors.values())

    def items(self, prefix: bytes) -> Mapping[bytes, Item]:
        """What is stored below one of the prefixes."""
        return self._mirrors[prefix].items

    def orders(self) -> tuple[Orders, int]:
        """This machine's orders, from operators or the updater, and their revision."""
        item = self.items(self._orders).get(self._orders)
        return (Orders.load(item.value), item.mod) if item is not None else (Orders(), 0)

    def subscription(self) -> Subscription:
        """The channel and the lock group of this machine."""
        return Subscription.of(self.orders()[0].merged(self._identity.metadata))

    def policy(self) -> Policy:
        """The cluster's rules for updates."""
        item = self.items(UPDATE_POLICY).get(UPDATE_POLICY)
        return update_policy.policy(json.loads(item.value)) if item is not None else Policy()

    def alive(self) -> set[str]:
        """Ids of the machines that hold their lease."""
        return {name_in(ALIVE, key) for key in self.items(ALIVE)}

    def status(self) -> UpdateStatus | None:
        """The update status that this machine last published."""
        item = self.items(UPDATES).get(key_of(UPDATES, self._identity.id))
        return UpdateStatus.load(item.value) if item is not None else None

    @property
    def has_volumes(self) -> bool:
        """Whether units keep data on this machine."""
        return bool(self._volumes.items)

    def units_left(self) -> tuple[str, ...]:
        """Units that are placed on this machine, still have a state on it, or whose data is being moved from it."""
        placed = {names_in(PLACES, key)[1] for key in self.items(self._placements)}
        copies = (VolumeCopy.load(item.value) for item in self._volumes.items.values())
        placed.update(unit for copy in copies if copy.target for unit in copy.units)
        placed.update(names_in(STATES, key)[1] for key in self.items(self._states))
        return tuple(sorted(placed - STORAGE_UNITS.keys()))

    def running_files(self) -> dict[str, str]:
        """The file of each running unit that a drain would stop."""
        files = {}
        for key, item in self.items(self._placements).items():
            unit = names_in(PLACES, key)[1]
            state = self.items(self._states).get(self._states + unit.encode())
            if unit not in STORAGE_UNITS and state is not None and StateRecord.load(state.value).active == "active":
                files[unit] = PlaceRecord.load(item.value).content
        return files

    def condition(self) -> tuple[tuple[str, ...], bool, dict[str, bool]]:
        """This machine's problems, whether its engine answers, and whether each started unit works.

        Jobs are left out. So is a unit that has ended well, since it may be one that a timer starts.
        """
        units = {}
        for key, item in self.items(self._placements).items():
            place = PlaceRecord.load(item.value)
            unit = names_in(PLACES, key)[1]
            if not place.launched or place.is_done or _is_job(unit, place.content):
                continue
            reported = self.items(self._states).get(self._states + unit.encode())
            state = StateRecord.load(reported.value) if reported is not None else None
            if state is None or not state.is_well(place.run_id):
                units[unit] = False
            elif not state.is_over:
                units[unit] = True
        if (stored := self.items(self._record).get(self._record)) is None:
            return (), False, units
        record = MachineRecord.load(stored.value)
        return record.problems, bool(record.engine_version), units

    def troubled_units(self, now: float) -> set[str]:
        """The units about which an alert would be raised. One in a restart loop looks healthy at some moments."""
        states = ((names_in(STATES, key)[1], item) for key, item in self.items(self._states).items())
        return {unit for unit, item in states if of_state(Copy(unit, ""), StateRecord.load(item.value), now)}

    def blocking_storage(self) -> str:
        """Why the replicated storage cannot do without this machine now, however many slots the lock has."""
        if ROLE_KEY not in self.orders()[0].metadata:
            return ""
        self._storage = self._storage or {key: self._follow(key) for key in (CLUSTER, STATUS)}
        stored, seen = (mirror.items.get(key) for key, mirror in self._storage.items())
        if stored is None or seen is None:
            return "the state of the storage is not known yet"
        cluster = StorageCluster.load(stored.value)
        here = self._identity.id
        for other in (one for one in cluster.members if one.machine != here):
            item = self.items(UPDATES).get(key_of(UPDATES, other.machine))
            state = UpdateStatus.load(item.value).state if item is not None else State.IDLE
            if state in (State.REBOOTING, State.TRIAL) or (state == State.DRAINING and other.machine < here):
                return f"{other.name}, which also keeps copies of the storage, is being updated"
        return reboot_blocker(cluster, StorageStatus.load(seen.value), here, self.alive())

    def blocking_unit(self, patterns: tuple[str, ...]) -> str:
        """Why this machine may not reboot, if a unit with such a name runs on it."""
        for key, item in self.items(self._states).items():
            unit = names_in(STATES, key)[1]
            is_named = any(fnmatch.fnmatchcase(unit, pattern) for pattern in patterns)
            if is_named and StateRecord.load(item.value).active not in ("inactive", "failed"):
                return f"{unit} runs here"
        return ""


@lru_cache(maxsize=UNITS_MAX)
def _is_job(unit: str, content: str) -> bool:
    try:
        return "oneshot" in content and parser.load_shared(unit, content).is_expected_to_end(has_timer=False)
    except ValueError:  # A host with another version of Argosy has accepted the file.
        return False


def updates_of(channel: str, items: Mapping[bytes, Item]) -> dict[str, UpdateStatus]:
    """The update status of each machine in a channel, by id."""
    updates = {name_in(UPDATES, key): UpdateStatus.load(item.value) for key, item in items.items()}
    return {machine: status for machine, status in updates.items() if status.channel == channel}
