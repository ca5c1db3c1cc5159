"""The command that lists what is wrong with the cluster now."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable

import msgspec
from msgspec.structs import replace

from actors.leader.scheduling.scheduler import Obstacles, Unplaced
from actors.leader.volumes import storage_ledger
from actors.lock_manager import LockStatus
from actors.operator.arguments import Arguments
from actors.operator.verbs.lock_status import GroupStatus
from actors.operator.verbs.monitoring import trouble as trouble_verbs
from actors.operator.verbs.monitoring.trouble import LIMIT_MAX, TroublesArguments
from actors.pace import Pace
from actors.replica.messages import ReplicaStatus
from actors.standby import late_writes
from actors.storage.access import status_of
from argosy_core.rules.cluster.standby import heirs
from argosy_core.rules.notify.heartbeat import troubles_of
from argosy_core.rules.records import LOCKS, MACHINES, UnitRecord, key_of, name_in
from argosy_core.rules.retirement.records import RETIREMENT, Retirement
from argosy_core.rules.retirement.troubles import of_retirement
from argosy_core.rules.scheduling.obstacles import Obstacle
from argosy_core.rules.storage.status import STATUS
from argosy_core.rules.troubles.applications import units
from argosy_core.rules.troubles.applications.held_applications import is_held
from argosy_core.rules.troubles.data import old_copies, storage
from argosy_core.rules.troubles.infrastructure import machines
from argosy_core.rules.troubles.trouble import TEXT_CHARS_MAX, Incident, Kind, Trouble, Troubles, urgency
from argosy_core.rules.unitfile import parser
from argosy_core.rules.volumes.kept import RECLAIMED, Reclaimed
from kernel.defects import report_if_defect
from kernel.errors import ArgosyError, BadRequest

from ...call import Call
from ...conditions import conditions
from ...troubles.circumstances import with_circumstances
from ...troubles.crowding import low_memory
from ...troubles.equipment import uses_docker
from ...troubles.failed_updates import failed_updates
from ...troubles.held_applications import held_applications
from ...troubles.incidents import find_incidents
from ...troubles.index import TroubleIndex
from ...troubles.ingress import IngressTroubles
from ...troubles.losses import with_lost_volumes
from ...troubles.relapses import with_relapses
from ...troubles.system_releases import of_rollouts
from ...troubles.unpatched import UnpatchedMachines, postponed_reboots
from . import heartbeat

#: Seconds to wait for the leader's answer, for the index, and for another actor of this host.
LEADER_S = 4.0
INDEX_S = 1.5
ACTOR_S = 1.0
#: Troubles that are put into words in one turn, and machines whose disks are looked at.
TURN_TROUBLES = 100
TURN_MACHINES = 500
_OF_INGRESS = (Kind.ROUTE_DOWN, Kind.CERTIFICATE)
_OF_PACKAGES = (Kind.UPDATES_FAILING, Kind.UPDATES_OVERDUE)
_OF_UPDATES = (*_OF_PACKAGES, Kind.ROLLOUT_HALTED)


async def list_troubles(call: Call, args: TroublesArguments) -> Troubles:
    """The troubles as the leader sees them, which knows the scheduler's reasons; else as this host does."""
    if not 1 <= args.limit <= LIMIT_MAX:
        raise BadRequest(f"limit: expected a number from 1 to {LIMIT_MAX}, which applies to each kind of problem")
    leader = (await call.status()).leader
    if leader and leader != call.host.machine:
        try:
            return msgspec.convert(await call.on(leader, trouble_verbs.LIST_HERE.of(args), LEADER_S), Troubles)
        except Exception as error:
            report_if_defect(error)
    return await list_here(call, args)


async def list_here(call: Call, args: TroublesArguments) -> Troubles:
    """The troubles as this host sees them."""
    survey = _Survey(call, tuple(dict.fromkeys(args.kinds or Kind)), min(args.limit, LIMIT_MAX))
    await survey.run(await call.status())
    return survey.answer(args.with_held)


async def low_disks(call: Call, known: Iterable[Trouble]) -> tuple[list[Trouble], list[str]]:
    """The disks that are nearly full, unless they are ``known`` to be full; and the machines without figures."""
    fleet = call.fleet
    found = []
    unseen = []
    board = fleet.figures
    full = {one.name for one in known if one.kind is Kind.DISK_FULL}
    for number, key in enumerate(list(fleet.items(MACHINES)), 1):
        figures = board.machine(machine := name_in(MACHINES, key))
        disk = max(figures.disks, key=lambda one: one.used, default=None) if figures is not None else None
        if disk is None:
            unseen.append(machine)
        elif disk.used >= machines.NEARLY_FULL and (name := fleet.machine_name(machine)) not in full:
            found.append(machines.disk_low(machine, name, disk))
        if number % TURN_MACHINES == 0:
            await call.actor.sleep(0)
    return found, unseen


def _is_scheduled(unit: str, record: UnitRecord) -> bool:
    """Whether the scheduler gives a reason if it cannot place a unit."""
    try:
        return not parser.load_shared(unit, record.content).is_global
    except ValueError:
        return False


def _no_quorum(call: Call, status: ReplicaStatus) -> Trouble:
    here = status.name_of(call.host.machine)
    since = call.wall() - call.fleet.last_seen_s
    if call.host.machine in heirs(status.voters, status.learners):
        return machines.no_only_voter(call.host.cluster, here, status.name_of(status.voters[0]), since)
    return machines.no_quorum(call.host.cluster, here, since)


class _Survey:
    """Collects the troubles of some kinds, and notes what could not be checked."""

    def __init__(self, call: Call, kinds: Collection[Kind], limit: int) -> None:
        self._call = call
        self._kinds = kinds
        self._limit = limit
        self._index = call.fleet.index(TroubleIndex)
        self._found: list[Trouble] = []
        self._incidents: list[Incident] = []
        self._omitted = Counter[Kind]()
        self._unchecked: dict[Kind, str] = {}

    async def run(self, status: ReplicaStatus) -> None:
        call = self._call
        fleet = self._call.fleet
        here = status.name_of(call.host.machine)
        if not status.leader and fleet.is_outdated:
            self._found.append(_no_quorum(call, status))
            self._skip(set(Kind) - {Kind.NO_QUORUM}, f"{here} knows no leader, and shows what it saw last")
        elif not status.leader:
            self._skip(self._kinds, "a leader is being elected")
        if full := machines.of_store(call.host.cluster, status.bytes, status.bytes_live, status.quota_bytes):
            self._found.append(full)
        try:
            await fleet.wait_until_ready()
        except ArgosyError:
            self._skip(set(Kind) - {Kind.NO_QUORUM}, f"{here} has not read the store since it started")
            return
        await self._read_index(status)
        await self._add_reasons(status.leader == call.host.machine)
        self._found = with_relapses(fleet, await with_lost_volumes(call, self._found), call.wall())
        if Kind.VOLUME_FULL in self._kinds:
            await self._check_reclaimed()
        if Kind.LATE_WRITES in self._kinds:
            await self._check_late_writes()
        ledger = storage_ledger.of_items(fleet.items).ledger
        seen = status_of(fleet.items(STATUS).get(STATUS))
        self._found += storage.of_storage(
            call.host.cluster,
            ledger,
            seen,
            lambda machine: key_of(MACHINES, machine) in fleet.items(MACHINES),
            lambda: uses_docker(fleet),
        )
        self._found += failed_updates(call.host.cluster, fleet)
        retirement = fleet.find(Retirement, RETIREMENT, "")
        if retirement is not None and key_of(MACHINES, retirement.machine) in fleet.items(MACHINES):
            self._found += of_retirement(retirement, call.wall())
        if any(kind in self._kinds for kind in _OF_UPDATES):
            await self._check_updates()
        if Kind.DISK_LOW in self._kinds:
            self._found += (await low_disks(call, self._found))[0]
        if Kind.MEMORY_LOW in self._kinds:
            self._found += await low_memory(call)
        if Kind.LOCK_OVERDUE in self._kinds and fleet.items(LOCKS):
            await self._check_locks()
        if any(kind in self._kinds for kind in _OF_INGRESS):
            try:
                is_complete = self._unchecked.keys().isdisjoint(_OF_INGRESS)
                self._found += await fleet.index(IngressTroubles).find(call, self._index.examiner, is_complete)
            except Exception as error:
                report_if_defect(error)
                self._skip(_OF_INGRESS, f"the records of the ingress could not be read: {error}")
        if Kind.ROUTE_DOWN in self._kinds:
            self._found += await held_applications(call, self._index.examiner)
        if Kind.HEARTBEAT in self._kinds:
            await self._check_heartbeat()
        self._found = await with_circumstances(call, self._index.examiner, self._found)
        self._incidents = await find_incidents(call, self._found)

    async def _read_index(self, status: ReplicaStatus) -> None:
        call = self._call
        index = self._index
        members = filter(call.fleet.is_alive, {*status.voters, *status.learners})
        index.tell(await conditions(call, {}, members))
        if not await index.catch_up(call.actor, INDEX_S):
            self._skip(set(Kind) - {Kind.NO_QUORUM, Kind.STORE_FULL}, "not all units have been examined yet")
        entries = []
        for kind in self._kinds:
            entries += index.ledger.oldest(kind, self._limit)
            self._omitted[kind] = max(0, index.ledger.count(kind) - self._limit)
        for number, entry in enumerate(entries, 1):
            if trouble := index.describe(entry):
                self._found.append(trouble)
            elif entry.keys:  # others than the ones that were looked at may still have it
                self._skip([entry.kind], "units are changing right now")
            if number % TURN_TROUBLES == 0:
                await call.actor.sleep(0)

    async def _add_reasons(self, is_leader: bool) -> None:
        """Say why the scheduler has not placed units, and leave out those that it has not tried yet."""
        waiting = {one.unit: at for at, one in enumerate(self._found) if one.kind is Kind.UNIT_UNPLACED}
        scheduler = self._call.actor.system.find("scheduler")
        if not waiting or not is_leader or scheduler is None:
            return
        try:
            reasons: dict[str, str] = await self._call.ask(scheduler, Unplaced(tuple(waiting)), ACTOR_S)
            obstacles: dict[str, Obstacle | None] = {}
            refused = tuple(reasons)
            for first in range(0, len(refused), TURN_TROUBLES):
                obstacles |= await self._call.ask(scheduler, Obstacles(refused[first : first + TURN_TROUBLES]), ACTOR_S)
        except Exception as error:  # it is being restarted; the units have no machine all the same
            report_if_defect(error)
            return
        pace = Pace(self._call.actor)
        untried = set[str]()
        for unit, at in waiting.items():
            if unit in reasons:
                self._found[at] = units.refused(self._found[at], reasons[unit], obstacles.get(unit))
            elif not self._found[at].machine and (record := self._call.fleet.unit(unit)) is not None:
                untried.update([self._found[at].id] if _is_scheduled(unit, record) else [])
                await pace.spend(len(record.content))
        if untried:
            self._found = [trouble for trouble in self._found if trouble.id not in untried]
            self._skip([Kind.UNIT_UNPLACED], "units are being placed")

    async def _check_reclaimed(self) -> None:
        try:
            item = await self._call.read(lambda store: store.live.get(RECLAIMED), linearizable=False)
        except ArgosyError as error:
            self._skip([Kind.VOLUME_FULL], f"the store could not be read: {error}")
            return
        if item is not None:
            self._found += old_copies.of_reclaimed(Reclaimed.load(item.value), self._call.wall())

    async def _check_late_writes(self) -> None:
        try:
            self._found += await self._call.read(late_writes.troubles, linearizable=False)
        except ArgosyError as error:
            self._skip([Kind.LATE_WRITES], f"the store could not be read: {error}")

    async def _check_updates(self) -> None:
        unpatched = self._call.fleet.index(UnpatchedMachines)
        try:
            self._found += await unpatched.find(self._call)
            self._found += await postponed_reboots(self._call)
            self._found += await of_rollouts(self._call)
        except ArgosyError as error:
            self._skip(_OF_UPDATES, f"the store could not be read: {error}")
        if unpatched.is_searching:
            self._skip(_OF_PACKAGES, "a machine is looking for updates")

    async def _check_heartbeat(self) -> None:
        try:
            self._found += troubles_of(await heartbeat.show_here(self._call, Arguments()), self._call.host.cluster)
        except Exception as error:
            report_if_defect(error)
            self._skip([Kind.HEARTBEAT], f"the state of the heartbeat is not known: {error}")

    async def _check_locks(self) -> None:
        try:
            manager = self._call.actor.system.find("lock-manager")
            groups: list[GroupStatus] = await self._call.ask(manager, LockStatus(""), ACTOR_S) if manager else []
        except Exception as error:
            report_if_defect(error)
            self._skip([Kind.LOCK_OVERDUE], f"the lock manager has not answered: {error}")
            return
        now = self._call.wall()
        self._found += [
            machines.lock_overdue(group.group, holder.machine, holder.reason, now - holder.since_s)
            for group in groups
            for holder in group.holders
            if holder.overdue
        ]

    def _skip(self, kinds: Collection[Kind], why: str) -> None:
        self._unchecked = {kind: why for kind in self._kinds if kind in kinds} | self._unchecked

    def answer(self, with_held: bool) -> Troubles:
        listed = []
        counts = Counter[Kind]()
        omitted = self._omitted.copy()
        for trouble in sorted((one for one in self._found if one.kind in self._kinds), key=urgency):
            if is_held(trouble) and trouble.is_planned and not with_held:
                continue
            counts[trouble.kind] += 1
            if counts[trouble.kind] > self._limit:
                omitted[trouble.kind] += 1
            else:
                summary = trouble.summary[:TEXT_CHARS_MAX]
                reason = trouble.reason[:TEXT_CHARS_MAX]
                listed.append(replace(trouble, summary=summary, reason=reason))
        return Troubles(listed, dict(+omitted), self._unchecked, self._incidents)
