"""The actor that mounts replicated volumes on a machine, and unmounts those that are unused or broken.

It keeps nothing that it cannot find again: the port knows the attachments, and the store their clients.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Awaitable, Callable
from functools import partial

from argosy_core.rules.problem_codes import ProblemCode
from argosy_core.rules.records import AGENTS, ALIVE, MACHINES, PLACES, MachineRecord, key_of, name_in
from argosy_core.rules.storage.cluster import StorageCluster
from argosy_core.rules.storage.doubts import CUT_OFF, DOUBTS, host_doubt
from argosy_core.rules.storage.status import STATUS, Health
from argosy_core.rules.storage.volumes import CLIENTS, REPLICATED, Client, Clients, ReplicatedVolume
from argosy_core.store.store import Item
from kernel.actor import Ref, handles
from kernel.defects import report_if_defect
from kernel.errors import Missing
from kernel.ports.replicated import Attachment, Connection, Replicated, StorageError, StorageTimeout, Stored, lineage

from ..local.supervisors import supervisors_of
from ..store_client import Mirror, StoreClient
from . import chores, reach, takeover
from .access import follow_cluster, read_key, status_of
from .link import POLL_S, Link
from .messages import (
    Connect,
    Hold,
    KillStranded,
    MountAbility,
    MountBroke,
    Release,
    Repair,
    Settle,
    UsersOf,
    VolumeUsers,
    WriteOut,
)

logger = logging.getLogger("argosy.storage")

#: Seconds between two looks at the attachments, at a volume's usage, and at this machine's access to the storage.
LOOK_S = 2.0
MEASURE_S = 5.0
PROBE_S = 10.0
TRIM_S = 6 * 3600.0
#: Seconds after which a volume that has returned to a snapshot copies its data, so that its units start first; and
#: between two looks for former images that can be deleted.
CONSOLIDATE_AFTER_S = 60.0
CONSOLIDATE_S = 600.0
#: Seconds for which a snapshot that an earlier host process has mounted waits for its holder.
ADOPT_S = 60.0
#: Seconds for which the deletion of a volume is left to the first member that is alive and reaches the storage.
DELETE_AFTER_S = 600.0
#: Probes in a row without an answer, while the storage's status is good, after which the machine counts as cut off.
#: This needs no witness; with one, :mod:`actors.storage.reach` finds it out sooner.
SILENCES_MAX = 3
_UNKNOWN = VolumeUsers({}, is_complete=False)


class Mounter(StoreClient):
    """Idle until storage is enabled.  An agent that is no member connects only when it has a volume."""

    def __init__(self, machine: str, is_voter: bool, port: Replicated, raft_ref: Ref) -> None:
        super().__init__(raft_ref)
        self._link = Link(self, machine, port)
        self._port = port
        self._is_voter = is_voter
        self._cluster: StorageCluster | None = None
        self._key = ""
        self._followed: dict[bytes, Mirror] = {}  # while it is connected
        self._users = _UNKNOWN
        self._holds: dict[Stored, set[Hold]] = {}
        self._attached: dict[Stored, Attachment] | None = None  # None: they must be listed
        self._sizes: dict[Stored, int] = {}  # to which mounted volumes have grown
        self._refused: dict[Stored, tuple[int, str]] = {}  # the sizes to which they have failed to grow, and why
        self._due: dict[tuple[str, Stored | None], float] = {}  # by chore; infinite while it runs
        self._failures: dict[tuple[str, Stored | None], str] = {}
        self._deleted_at: dict[Stored, float] = {}  # when each volume was first seen to be marked for deletion
        self._problem = self._missing = ""
        self._silences = 0
        self._reach = reach.Reach(self._link, self._announce_ability)
        self._began = 0.0
        self._is_looking = self._is_outdated = self._is_ticking = self._is_cluster_read = False

    def on_start(self) -> None:
        """Wait for the storage."""
        self._began = self.now()
        self.system.subscribe(VolumeUsers, self.actor_ref, replay=True)
        follow_cluster(self, self._on_cluster)

    # -- the connection -------------------------------------------------------------------------

    def _on_cluster(self, cluster: StorageCluster | None) -> None:
        self._is_cluster_read = True
        before = self._cluster
        self._cluster = cluster if cluster is not None and cluster.is_ready else None
        if before is not None and (self._cluster is None or self._cluster.fsid != before.fsid):
            self._key = ""
            self._missing = ""
            self._silences = 0
            self._reach.is_cut_off = False
            self._port.configure(None)
            self._announce_ability()
            while self._followed:
                self.drop_mirror(self._followed.popitem()[1])
        if cluster is not None and cluster.is_external:
            self._key = ""  # 'storage connect' may have changed it
        self._configure()
        if self._cluster is not None and not self._is_ticking:
            self._is_ticking = True
            self.every(LOOK_S, self._wake)
        self._wake()

    def _configure(self) -> None:
        if (cluster := self._cluster) is not None and self._key:
            monitors = cluster.monitors_for(self._link.machine)
            self._port.configure(
                Connection(cluster.fsid, monitors, cluster.user, self._key, cluster.pool, cluster.file_system)
            )

    async def _connect(self) -> None:
        while not self._is_cluster_read:  # the host has just started
            await self.sleep(POLL_S)
        while not self._key:
            if (cluster := self._cluster) is None:
                raise StorageError("replicated storage is not ready; see 'argosy storage status'")
            key = await read_key(self)
            if cluster is self._cluster and not self._key:
                self._key = key
                self._configure()
                for prefix in () if self._followed else (REPLICATED, CLIENTS, ALIVE, DOUBTS):
                    self._followed[prefix] = self.mirror(prefix, lambda _: self._wake(), lambda *_: self._wake())

    async def _probe(self) -> None:
        """Tell the scheduler whether this machine can mount.  If the storage serves nobody, a move does not help."""
        link = self._link
        missing = await link.call(self._port.missing)
        is_answered = missing or not self._key or await chores.is_answered(link)
        if is_answered or (self._silences + 1 >= SILENCES_MAX and await self._reach.progress.is_writing()):
            self._silences = 0
        elif self._silences < SILENCES_MAX:
            serves = status_of(await link.store.get(STATUS)).health not in (Health.BLOCKED, Health.UNKNOWN)
            self._silences = self._silences + 1 if serves else 0
        self._missing = missing
        self._announce_ability()

    def _announce_ability(self) -> None:
        is_cut_off = self._reach.is_cut_off or self._silences >= SILENCES_MAX
        self._problem = self._missing or (CUT_OFF if is_cut_off else "")
        problem = f"{ProblemCode.STORAGE_UNREACHABLE}: {CUT_OFF}" if is_cut_off else ""
        self.system.problems.report("storage-access", problem)
        self.system.publish(MountAbility(self._problem))

    # -- requests -------------------------------------------------------------------------------

    @handles(Connect)
    async def _on_connect(self, message: Connect) -> None:
        await self._connect()

    @handles(Hold)
    async def _on_hold(self, message: Hold) -> str:
        link = self._link
        await self._connect()
        item = await link.store.get(key_of(REPLICATED, message.volume))
        if item is None:
            raise Missing(f"there is no replicated volume {message.volume}")
        stored = ReplicatedVolume.load(item.value).stored._replace(snapshot=message.snapshot)
        async with link.lock(stored):
            try:
                path = await self._mount(message.volume, stored)
            finally:
                self._attached = None
            if message.holder:
                self._holds.setdefault(stored, set()).add(message)
        self._wake()
        return path

    async def _mount(self, volume: str, stored: Stored) -> str:
        link = self._link
        found = await self._working(volume, stored)
        if found is not None and found.is_mounted:  # a bulk copy may have been cut short
            return await link.call(self._port.mount, stored) if found.is_relaxed else self._port.path(stored)
        if not stored.snapshot:
            self._due.setdefault(("consolidate", stored), self.now() + CONSOLIDATE_AFTER_S)
            return await takeover.take_over(link, volume, stored)
        await link.call(self._port.attach, stored)
        return await link.call(self._port.mount, stored)

    @handles(Release)
    async def _on_release(self, message: Release) -> None:
        hold = Hold(message.volume, message.holder, message.snapshot)
        for stored in [stored for stored, holds in self._holds.items() if hold in holds]:
            self._holds[stored].discard(hold)
            await self._settle(message.volume, stored)

    @handles(Settle)
    async def _on_settle(self, message: Settle) -> bool:
        await self._connect()
        await self._settle(message.volume, message.stored)
        return await self._link.attachment(message.stored) is None

    @handles(Repair)
    async def _on_repair(self, message: Repair) -> str:
        await self._connect()
        async with self._link.lock(message.stored):
            try:
                found = await self._working(message.volume, message.stored)
                if found is not None and found.is_mounted:
                    raise StorageError(f"{message.volume} is mounted and works; to check it anyway, stop its units")
                return await takeover.repair(self._link, message.volume, message.stored, message.snapshot)
            finally:
                self._attached = None

    @handles(UsersOf)
    def _on_users_of(self, message: UsersOf) -> list[str] | None:
        units = {unit for volume in message.volumes for unit in self._users.units.get(volume, ())}
        return sorted(units) if self._users.is_complete else None

    @handles(WriteOut)
    async def _on_write_out(self, _: WriteOut) -> None:
        """It needs no quorum: the other machines may be shutting down too."""
        link = self._link
        for found in await link.call(self._port.attachments) if self._cluster is not None else ():
            async with link.lock(stored := found.volume):
                if not self._holds.get(stored) and await link.attachment(stored) == found:
                    try:
                        await link.call(self._port.detach, stored)
                    except StorageError as error:
                        logger.warning("%s", error)
                        continue
                    self._on_detached(stored)
                    self._begin("forget", stored, partial(link.forget, stored, [found.client]))
                    logger.info("%s is written out and unmounted", stored.label)

    @handles(KillStranded)
    async def _on_kill_stranded(self, _: KillStranded) -> set[str] | None:
        if not self._key or not await self._reach.is_silent():
            return None
        logger.warning("the storage has not answered for %g s, so the shutdown does not wait for it", reach.SILENT_S)
        volumes = {unit: volume for volume, units in self._users.units.items() for unit in units}
        for unit, volume in volumes.items():
            for manager in supervisors_of(self.system, unit):
                manager.offer(MountBroke(volume, CUT_OFF))
        return set(volumes)

    @handles(VolumeUsers)
    def _on_users(self, message: VolumeUsers) -> None:
        self._users = message
        self._wake()

    # -- attachments ----------------------------------------------------------------------------

    def _is_used(self, volume: str, stored: Stored) -> bool:
        if self._holds.get(stored):
            return True
        if stored.snapshot:
            return stored not in self._holds and self.now() < self._began + ADOPT_S
        return volume in self._users.units or not self._users.is_complete

    async def _working(self, volume: str, stored: Stored) -> Attachment | None:
        """A volume's attachment.  A broken one is removed, after its units were killed."""
        link = self._link
        found = await link.attachment(stored)
        if found is None or not (problem := await self._fault(volume, found)):
            return found
        if self._users is _UNKNOWN:
            raise StorageError(f"its mount is broken ({problem}), and the units that use it are not known yet")
        logger.warning("the mount of %s is broken: %s", stored.label, problem)
        for unit in () if stored.snapshot else self._users.units.get(volume, ()):
            for manager in supervisors_of(self.system, unit):
                if not await self.ask(manager, MountBroke(volume, problem), LOOK_S):
                    raise StorageError(f"its mount is broken ({problem}), and {unit} cannot be stopped yet")
        if problem == CUT_OFF:  # the next machine must not wait for an unmount that waits for the storage
            await link.abandon(stored, found.client)
        await link.call(self._port.detach, stored, force=True)
        self._on_detached(stored)
        await link.abandon(stored, found.client)
        await chores.expel(link, stored, [found.client])  # until then, the kernel keeps processes waiting
        return None

    async def _fault(self, volume: str, found: Attachment) -> str:
        link = self._link
        stored = found.volume
        if found.problem or stored.snapshot or not found.is_mounted:
            return found.problem
        if Client(link.machine, found.client) not in (await link.clients(stored))[0]:
            return "another machine has fenced its client"
        if self._problem != CUT_OFF or self._reach.progress.can_write(stored):  # Its units can stop in order.
            return ""
        return CUT_OFF if await self._is_given_up(volume, stored) else ""

    async def _is_given_up(self, volume: str, stored: Stored) -> bool:
        """Whether the scheduler has taken a block volume, or a user of a shared one, off this machine."""
        link = self._link
        if stored.kind == "block":
            return await link.home_guard(volume) is None
        keys = [key_of(PLACES, link.machine, unit) for unit in self._users.units.get(volume, ())]
        return not keys or None in [await link.store.get(key) for key in keys]

    async def _settle(self, volume: str, stored: Stored) -> None:
        """Remove an attachment if it is broken or unused.  Unsynced data is given up only with a broken one."""
        link = self._link
        async with link.lock(stored):
            found = await self._working(volume, stored)
            if found is not None and not self._is_used(volume, stored):
                began = self.now()
                try:
                    await link.call(self._port.detach, stored)
                except StorageError:
                    if not stored.snapshot:
                        raise
                    await link.call(self._port.detach, stored, force=True)
                self._on_detached(stored)
                await link.forget(stored, [found.client])
                logger.info("%s is written out and unmounted after %.1f s", stored.label, self.now() - began)

    def _on_detached(self, stored: Stored) -> None:
        self._holds.pop(stored, None)
        self._sizes.pop(stored, None)
        self._refused.pop(stored, None)
        self._attached = None

    async def _grow(self, record: ReplicatedVolume) -> None:
        stored = record.stored
        try:
            await self._link.call(self._port.grow, stored, record.size)
        except StorageError as error:
            if stored.kind == "block" and not isinstance(error, StorageTimeout):
                self._refused[stored] = record.size, str(error)
            raise
        self._sizes[stored] = record.size
        self._refused.pop(stored, None)
        await self._measure(stored)

    async def _measure(self, stored: Stored) -> None:
        await chores.measure(self._link, stored, self._refused.get(stored, (0, "")))

    # -- finding work; the mirrors only say where to look -----------------------------------------

    def _wake(self) -> None:
        self._is_outdated = True
        if self._cluster is not None and not self._is_looking:
            self._is_looking = True
            self.start_task(self._look())

    async def _look(self) -> None:
        while self._is_outdated and (cluster := self._cluster) is not None:
            self._is_outdated = False
            self._due = {chore: at for chore, at in self._due.items() if at > self.now()}
            self._begin("probe", None, self._probe, PROBE_S)
            is_caretaker = self._is_voter or cluster.member(self._link.machine) is not None
            attached = await self._attachments()
            if not self._key and (is_caretaker or attached or self._users.units):
                self._begin("connect", None, self._connect)
            if self._followed and all(mirror.follows for mirror in self._followed.values()):
                self._find_chores(attached, is_caretaker and not self._problem)
            await self.sleep(POLL_S)  # collects further changes
        self._is_looking = False

    async def _attachments(self) -> dict[Stored, Attachment]:
        if self._attached == {}:
            return {}
        found = self._attached = {}  # a mount meanwhile discards this list
        try:
            found.update((one.volume, one) for one in await self._link.call(self._port.attachments))
        except (StorageError, OSError) as error:
            logger.warning("the mounted volumes cannot be listed: %s", error)
            self._attached = None
        return found

    def _find_chores(self, attached: dict[Stored, Attachment], is_caretaker: bool) -> None:
        link = self._link
        others = dict(attached)
        has_doubt = host_doubt(link.machine) in self._followed[DOUBTS].items
        if attached or has_doubt or self._reach.is_cut_off:
            self._begin("reach", None, partial(self._reach.check, has_doubt), reach.REACH_S)
        if is_caretaker and reach.newest_doubt(link.machine, self._followed[DOUBTS]):
            self._begin("test", None, partial(reach.testify, link, self._followed[DOUBTS]))
        deleted_at = self._deleted_at
        self._deleted_at = {}
        for key, item in self._followed[REPLICATED].items.items():
            volume = name_in(REPLICATED, key)
            record = ReplicatedVolume.load(item.value)
            stored, found = record.stored, others.pop(record.stored, None)
            clients = _clients(self._followed[CLIENTS].items.get(key_of(CLIENTS, record.name)))
            if found is not None:
                self._tend(volume, record, found, Client(link.machine, found.client) in clients)
            if record.is_deleted:
                self._deleted_at[stored] = deleted_at.get(stored, self.now())
            if record.is_deleted and is_caretaker:
                self._begin("delete", stored, partial(self._delete, volume, self._deleted_at[stored]))
            elif any(self._is_left_over(one, stored, found, is_caretaker) for one in clients):
                self._begin("fence", stored, partial(chores.fence_leftovers, link, stored))
        for stored, found in others.items():
            if found.problem or (stored.snapshot and not self._is_used("", stored)):
                self._begin("unmount", stored, partial(self._settle, "", stored))

    async def _delete(self, volume: str, since: float) -> None:
        """One machine deletes a volume, because concurrent removals make librbd leave parts of the image behind."""
        if self.now() >= since + DELETE_AFTER_S or await self._is_first_able_member():
            await chores.delete(self._link, volume)

    async def _is_first_able_member(self) -> bool:
        agents_defer = False
        for member in self._cluster.members if self._cluster is not None else ():
            if member.machine == self._link.machine:
                break
            if agents_defer and await self._link.store.get(key_of(AGENTS, member.machine)):
                continue
            if await self._link.is_alive(member.machine):
                # An agent may not read the records of other machines, so it takes them to be able.
                item = await self._link.store.get(key_of(MACHINES, member.machine)) if self._is_voter else None
                if item is None or not MachineRecord.load(item.value).cannot_mount:
                    return False
                agents_defer = True
        return True

    def _tend(self, volume: str, record: ReplicatedVolume, found: Attachment, is_recorded: bool) -> None:
        link = self._link
        stored = record.stored
        if found.problem or self._problem or not is_recorded or not self._is_used(volume, stored):
            self._begin("unmount", stored, partial(self._settle, volume, stored))
        elif found.is_mounted:
            if self._sizes.get(stored) != record.size:
                self._begin("grow", stored, partial(self._grow, record))
            self._begin("measure", stored, partial(self._measure, stored), MEASURE_S)
            self._begin("write back", stored, partial(link.call, self._port.keep_writing_back, stored), MEASURE_S)
            if lineage(stored.name)[1]:
                self._begin("consolidate", stored, partial(link.call, self._port.consolidate, stored), CONSOLIDATE_S)
            if self.now() > self._began + TRIM_S:
                self._begin("trim", stored, partial(link.call, self._port.trim, stored), TRIM_S)

    def _is_left_over(self, client: Client, stored: Stored, found: Attachment | None, is_caretaker: bool) -> bool:
        if client.machine == self._link.machine:
            return found is None or found.client != client.address
        is_lost = key_of(ALIVE, client.machine) not in self._followed[ALIVE].items
        return is_lost and (stored.kind == "shared" or not client.machine) and (is_caretaker or found is not None)

    def _begin(self, verb: str, stored: Stored | None, work: Callable[[], Awaitable[None]], rest_s: float = 0) -> None:
        """Begin a chore, unless it is running or resting.  One that fails is found again."""
        chore = verb, stored

        async def run() -> None:
            try:
                await work()
            except Exception as error:  # the storage or the store does not answer
                report_if_defect(error)
                if self._failures.get(chore) != str(error):
                    logger.warning("cannot %s %s: %s", verb, stored.label if stored else "the storage", error)
                self._failures[chore] = str(error)
                self._due[chore] = self.now() + max(rest_s, LOOK_S / 2)
            else:
                self._failures.pop(chore, None)
                self._due[chore] = self.now() + rest_s

        if chore not in self._due:
            self._due[chore] = math.inf
            self.start_task(run())


def _clients(item: Item | None) -> tuple[Client, ...]:
    return Clients.load(item.value).entries if item is not None else ()
