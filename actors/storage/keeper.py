"""The leader's part in serving the storage: it places the daemons, watches them, and completes changes of members."""

from __future__ import annotations

import dataclasses
import logging
import math
from collections.abc import Iterator
from functools import partial

from msgspec.structs import replace

from argosy_core.rules.records import (
    ALIVE,
    MACHINES,
    ORDERS,
    PLACES,
    SECRETS,
    STATES,
    UNITS,
    UPDATES,
    Desired,
    MachineRecord,
    StateRecord,
    UpdateStatus,
    key_of,
    name_in,
)
from argosy_core.rules.records.updates import State
from argosy_core.rules.storage import distances, judgement, membership, notices, releases, spread
from argosy_core.rules.storage.cluster import CLIENT_KEY, CLUSTER, FAILURE, SERVER_SEED, Member, Phase, StorageCluster
from argosy_core.rules.storage.daemons import ROLE_KEY, STORAGE_UNITS, unit_file
from argosy_core.rules.storage.links import UNREACHED, Unreached, broken_link
from argosy_core.rules.storage.membership import Applicant
from argosy_core.rules.storage.server_port import StorageServers, Survey
from argosy_core.rules.storage.status import STATUS, Health, StorageStatus
from argosy_core.rules.unitfile import readings
from argosy_core.store import commands
from argosy_core.store.store import Item, Store
from kernel.actor import Ref
from kernel.defects import report_if_defect
from metrics.sample import Sample
from transport.handshake import AGENT
from transport.router import Router

from ..leader.leader_actor import LeaderActor, Round, Transaction
from ..leader.scheduling.inventory import orders
from ..ports import Ports
from ..replica.messages import Query
from ..stored_units import new_record, unit_record
from .access import READ_S, cluster_of, read_key, status_of
from .server_requests import Members

logger = logging.getLogger("argosy.storage")

#: Seconds between two surveys of a healthy storage, and of any other.
HEALTHY_S = 5.0
UNHEALTHY_S = 1.0
#: Seconds between two searches for a machine that can replace a member.
SEARCH_S = 10.0
#: Seconds between two comparisons of the monitors' clocks.
_CLOCKS_S = 20.0


class StorageKeeper(LeaderActor):
    """Writes the storage's record, status and units, and the metadata of its members."""

    PREFIXES = (CLUSTER,)
    WHILE_BUSY = (STATUS, MACHINES, ALIVE, ORDERS, UNITS, PLACES, STATES, UNREACHED)
    OBSERVE_S = 0.5

    def __init__(self, machine: str, servers: StorageServers, ports: Ports, raft_ref: Ref, router: Router) -> None:
        super().__init__(ports, raft_ref)
        self._servers = servers
        self._members = Members(self, router, ports.clock, machine)
        self.on_lead()

    def on_lead(self) -> None:
        """Forget all observations."""
        self._survey: Survey | None = None
        self._unsurveyed: StorageStatus | None = None  # of the operator's Ceph, or of one that does not answer
        self._erased: set[Member] = set()
        self._replacement: Applicant | None = None
        self._clocks: dict[str, float] | None = None
        self._observed_at = self._changed_at = self._searched_at = self._compared_at = -math.inf

    def on_change(self, key: bytes, item: Item | None, before: Item | None) -> None:
        """Only the storage's own units and machines matter."""
        if key == CLUSTER:
            self.on_lead()
        elif key.startswith((UNITS, PLACES, STATES)):
            if key.rpartition(b"/")[2].decode() not in STORAGE_UNITS:
                return
        elif (cluster := self._cluster) is None or cluster.member(key.rpartition(b"/")[2].decode()) is None:
            return
        self._changed_at = self.now()
        self.wake()

    @property
    def is_busy(self) -> bool:
        """Whether storage is enabled."""
        return CLUSTER in self.items(CLUSTER)

    @property
    def _cluster(self) -> StorageCluster | None:
        return cluster_of(self._item(CLUSTER))

    def _item(self, prefix: bytes, *names: str) -> Item | None:
        return self.items(prefix).get(key_of(prefix, *names))

    def metrics(self) -> Iterator[Sample]:
        """What ``storage status`` shows; only on the leader."""
        if not (self.may_decide and self.is_mirrored) or (cluster := self._cluster) is None or not cluster.is_ready:
            return
        status = status_of(self._item(STATUS))
        for health in Health:
            yield Sample("argosy_storage_state", int(status.health is health), (health.value,))
        if status.health is not Health.UNKNOWN:
            yield Sample("argosy_storage_copies", status.copies)
            yield Sample("argosy_storage_repaired_ratio", status.repaired_percent / 100)
            yield Sample("argosy_storage_size_bytes", status.size)
            yield Sample("argosy_storage_used_bytes", status.used)

    # -- observing ---------------------------------------------------------------------------------

    async def observe(self) -> None:
        """Survey the servers, erase members that have left, and look for their replacements."""
        cluster = self._cluster
        began = self.now()
        pause = HEALTHY_S if status_of(self._item(STATUS)).is_complete else UNHEALTHY_S
        if cluster is None or not self.is_mirrored:
            return
        if cluster.members and began > self._compared_at + _CLOCKS_S:
            self._compared_at = began
            self.start_task(self._compare_clocks(cluster))
        if self._changed_at < self._observed_at > began - pause and not membership.is_changing(cluster):
            return
        survey, unsurveyed = await self._look(cluster)
        if cluster != self._cluster:
            return
        self._survey = survey
        self._unsurveyed = unsurveyed
        self._observed_at = began
        self.wake()
        try:
            await self._erase(cluster, survey)
            await self._find_replacement(cluster)
        except Exception as error:  # it is repeated
            report_if_defect(error)
            logger.warning("the members of the storage were not changed: %s", error)

    async def _compare_clocks(self, cluster: StorageCluster) -> None:
        monitors = [one for one in cluster.members if one.is_monitor and self._item(ALIVE, one.machine)]
        self._clocks = await self._members.clocks(monitors)

    async def _is_settled(self, cluster: StorageCluster) -> bool:
        """Whether every member is there, and will keep its system."""

        def has_trial(store: Store) -> bool:
            return any(_may_roll_back(store, one.machine) for one in cluster.members)

        is_complete = all(self._item(ALIVE, one.machine) for one in cluster.members)
        return is_complete and not await self.ask(self.raft_ref, Query(has_trial), READ_S)

    async def _look(self, cluster: StorageCluster) -> tuple[Survey | None, StorageStatus | None]:
        if cluster.phase is Phase.REMOVING:
            return None, StorageStatus(reason="the storage is being removed")
        try:
            if cluster.is_external:
                return None, await self.outcome(partial(self._servers.survey_external, cluster, await read_key(self)))
            ends = self._broken_link(cluster)  # Each would take the other's disk to be stuck.
            able = [one for one in cluster.members if self._item(ALIVE, one.machine) and one not in ends]
            return await self._members.tend(able, await self._is_settled(cluster)), None
        except Exception as error:  # the status names it
            report_if_defect(error)
            return None, judgement.unanswered(cluster, self._problems(cluster), str(error))

    async def _erase(self, cluster: StorageCluster, survey: Survey | None) -> None:
        """A machine that is lost keeps its files, but no daemon will use them."""
        for member in cluster.members:
            runs = any(self._item(kind, member.machine, unit) for kind in (PLACES, STATES) for unit in STORAGE_UNITS)
            is_alive = self._item(ALIVE, member.machine) is not None
            if membership.is_forgotten(cluster, member, survey) and not (is_alive and runs):
                if is_alive:
                    await self._members.erase(cluster, member)
                self._erased.add(member)
                self.wake()

    async def _find_replacement(self, cluster: StorageCluster) -> None:
        """Agents are left to the operator: a member can read all volumes."""
        if not cluster.vacancies or membership.is_changing(cluster) or self.now() < self._searched_at + SEARCH_S:
            return
        self._searched_at = self.now()
        for key, item in list(self.items(MACHINES).items()):
            machine = name_in(MACHINES, key)
            record = MachineRecord.load(item.value)
            is_free = cluster.member(machine) is None and orders(self._item(ORDERS, machine)).drain is None
            if record.role != AGENT and is_free and self._item(ALIVE, machine):
                applicant = await self._suitable(cluster, machine, record)
                if applicant is not None and cluster == self._cluster:
                    self._replacement = applicant
                    self.wake()
                    return

    async def _suitable(self, cluster: StorageCluster, machine: str, record: MachineRecord) -> Applicant | None:
        """Examine a machine, and return it if it can take the copies of a member that was removed."""
        domain = spread.domain_of(cluster.spread, orders(self._item(ORDERS, machine)).merged(record.metadata))
        if spread.shortage(cluster) and domain in spread.domains(cluster.members):
            return None
        size = membership.smallest_disk(cluster)
        applicant = dataclasses.replace(await self._members.examine(machine, record, ""), domain=domain)
        status = status_of(self._item(STATUS))
        if membership.objections(cluster, applicant, size) or any(releases.objections(status, [applicant])):
            return None
        alive = [member for member in cluster.members if self._item(ALIVE, member.machine)]
        applicant = await self._members.with_distances(applicant, alive)
        return None if distances.objection(cluster, membership.admit(cluster, [applicant], size, 0.0)) else applicant

    def _problems(self, cluster: StorageCluster) -> dict[str, str]:
        """What the store says is wrong with members, by machine."""
        found = {one.machine: judgement.LOST for one in cluster.members if not self._item(ALIVE, one.machine)}
        for member in cluster.members:
            for unit in reversed(STORAGE_UNITS):
                item = self._item(STATES, member.machine, unit)
                if item is not None and (state := StateRecord.load(item.value)).active != "active":
                    found.setdefault(member.machine, state.problem or judgement.not_serving(unit))
        for member, other in self._broken_link(cluster).items():
            found.setdefault(member.machine, f"its link to {other.name} is broken")
        return found

    def _broken_link(self, cluster: StorageCluster) -> dict[Member, Member]:
        alive = [one for one in cluster.members if one.phase is Phase.READY and self._item(ALIVE, one.machine)]
        reports = {name_in(UNREACHED, key): Unreached.load(item.value) for key, item in self.items(UNREACHED).items()}
        return broken_link(alive, reports)

    # -- deciding ----------------------------------------------------------------------------------

    async def reconcile(self) -> Round:
        """The units and the metadata follow the record before that changes again."""
        item = self._item(CLUSTER)
        if item is None:
            return Round()
        cluster = StorageCluster.load(item.value)
        guards = [commands.modified_at(CLUSTER, item.mod)]
        if placing := [*self._roles(cluster), *self._units(cluster)]:
            return Round([(guards + own, changes) for own, changes in placing])
        if cluster.phase is Phase.REMOVING and not cluster.members:
            keys = [CLUSTER, STATUS, key_of(SECRETS, CLIENT_KEY), key_of(SECRETS, SERVER_SEED)]
            keys += [key_of(UNITS, unit) for unit in STORAGE_UNITS]
            note = [commands.put(FAILURE, cluster.failure.encode())] if cluster.failure else []
            return Round([(guards, [*map(commands.delete, keys), *note])])
        status = self._status(cluster)
        records = {STATUS: status.dump(), CLUSTER: self._next(cluster, status).dump()}
        changes = [commands.put(k, value) for k, value in records.items() if not self._holds(k, value)]
        return Round([(guards, changes)] if changes else [])

    def _holds(self, key: bytes, value: bytes) -> bool:
        return (item := self._item(key)) is not None and item.value == value

    def _status(self, cluster: StorageCluster) -> StorageStatus:
        stored = status_of(self._item(STATUS))
        known = self._survey or stored
        found = notices.current(cluster, self._survey, self._clocks, stored.notices, self._ports.clock.wall())
        return replace(self._health(cluster, stored), notices=found, ceph=known.ceph, has_aes256k=known.has_aes256k)

    def _health(self, cluster: StorageCluster, stored: StorageStatus) -> StorageStatus:
        """Bad news counts at once; good news only from a survey that began after the last change."""
        problems = self._problems(cluster)
        if self._survey is None:
            return self._unsurveyed or judgement.feared(judgement.doubted(cluster, stored, problems), problems)
        status = judgement.status_of(cluster, self._survey, problems)
        if self._observed_at > self._changed_at:
            return status
        return stored if status.is_complete else judgement.feared(status, problems)

    def _next(self, cluster: StorageCluster, status: StorageStatus) -> StorageCluster:
        now = self._ports.clock.wall()
        if erased := [one.machine for one in cluster.members if one in self._erased]:
            return membership.without(cluster, erased)
        if self._replacement is not None:
            return membership.admit(cluster, [self._replacement], membership.smallest_disk(cluster), now)
        known = [one.machine for one in cluster.members if self._item(MACHINES, one.machine)]
        return membership.advance(cluster, self._survey, status, known, now)

    def _roles(self, cluster: StorageCluster) -> Iterator[Transaction]:
        for member in cluster.members:
            item = self._item(ORDERS, member.machine)
            role = membership.role_of(member)
            known = orders(item)
            machine = self._item(MACHINES, member.machine)
            if machine is not None and known.metadata.get(ROLE_KEY, "") != role:
                others = {name: value for name, value in known.metadata.items() if name != ROLE_KEY}
                changed = replace(known, metadata=others | ({ROLE_KEY: role} if role else {}))
                yield _overwrite(key_of(ORDERS, member.machine), item, changed.dump())

    def _units(self, cluster: StorageCluster) -> Iterator[Transaction]:
        """A stored file is kept: a new one would restart the daemons of all machines at once."""
        for unit, daemon in STORAGE_UNITS.items() if cluster.members else ():
            item = self._item(UNITS, unit)
            record = unit_record(item.value) if item else new_record(readings.to_store(unit, unit_file(daemon)))
            if record.desired is not Desired.LAUNCHED:
                yield _overwrite(key_of(UNITS, unit), item, replace(record, desired=Desired.LAUNCHED).dump())


def _overwrite(key: bytes, item: Item | None, value: bytes) -> Transaction:
    return [commands.modified_at(key, item.mod if item is not None else 0)], [commands.put(key, value)]


def _may_roll_back(store: Store, machine: str) -> bool:
    """Whether a machine is in an update that it has not committed."""
    item = store.live.get(key_of(UPDATES, machine))
    return item is not None and UpdateStatus.load(item.value).state in (State.DRAINING, State.REBOOTING, State.TRIAL)
