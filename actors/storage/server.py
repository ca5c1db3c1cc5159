"""A machine's part in serving the storage.  Units run the daemons; this actor follows nothing until it is asked."""

from __future__ import annotations

import logging
from dataclasses import replace
from functools import partial

import msgspec

from argosy_core.rules.cluster.stalls import STALLS
from argosy_core.rules.records import ALIVE, key_of
from argosy_core.rules.storage.cluster import SERVER_SEED, Member, Phase, StorageCluster
from argosy_core.rules.storage.daemons import Daemon
from argosy_core.rules.storage.server_port import Fitness, Setup, StorageServers, Survey
from kernel.actor import Ref, handles
from kernel.defects import report_if_defect
from kernel.errors import Failed
from kernel.ports.protocols import Clock, Slots

from ..operator.command import Command
from ..store_client import RETRY_S, Mirror, StoreClient
from .access import follow_cluster, read_key
from .ceph_version import awaits_commit
from .link_watch import LinkWatch
from .server_requests import CLOCK, ERASE, EXAMINE, ROUND_TRIPS, TEND, DaemonEnded, DaemonFound, PrepareDaemon

logger = logging.getLogger("argosy.storage")

#: Seconds between two checks of the firewall and of the connection.
UPKEEP_S = 10.0
#: Seconds between two checks of a stalled member's disk.
_CHECK_S = 1.0


class StorageServer(StoreClient):
    """Prepares the daemons, and tells the monitors of each failure that Argosy notices before they do."""

    def __init__(
        self, machine: str, servers: StorageServers, clock: Clock, raft_ref: Ref, slots: Slots | None = None
    ) -> None:
        super().__init__(raft_ref)
        self._machine = machine
        self._servers = servers
        self._clock = clock
        self._slots = slots  # None once the running system is known to be allowed to serve
        self._follows = False
        self._cluster: StorageCluster | None = None
        self._seeds: dict[str, str] = {}  # by fsid; a daemon restarts without a quorum
        self._leases: dict[Member, tuple[Mirror, Mirror]] = {}  # of the other members, and their stalls
        self._lost: set[Member] = set()
        self._checked: set[Member] = set()  # stalled ones whose disks are being watched
        self._links: LinkWatch | None = None

    def on_start(self) -> None:
        """Go on after a restart of this actor."""
        if self.system.find(f"units/{Daemon.DISK.unit}") is not None:
            self._follow()

    def _follow(self) -> None:
        if not self._follows:
            self._follows = True
            follow_cluster(self, self._on_cluster)
            self.every(UPKEEP_S, self._keep_up)

    def _on_cluster(self, cluster: StorageCluster | None) -> None:
        self._cluster = cluster
        members = cluster.members if cluster is not None and self._serves else ()
        others = [one for one in members if one.machine != self._machine and one.phase is Phase.READY]
        for member in [one for one in self._leases if one not in others]:
            for mirror in self._leases.pop(member):
                self.drop_mirror(mirror)
            self._lost.discard(member)
        for member in (one for one in others if one not in self._leases):
            changed = partial(self._on_lease, member)
            alive = self.mirror(key_of(ALIVE, member.machine), changed, changed, is_single=True)
            self._leases[member] = alive, self.mirror(key_of(STALLS, member.machine), changed, changed, is_single=True)
        if self._links is None and others:
            self._links = LinkWatch(self, self._machine, self._servers, self._setup, self._is_alive)
        elif self._links is not None and not self._serves:
            self._links.stop()
            self._links = None
        self.start_task(self._keep_up())

    def _is_alive(self, member: Member) -> bool:
        """Return whether another member holds its lease.  It is taken to do so until that is known."""
        mirrors = self._leases.get(member)
        return mirrors is None or not mirrors[0].ready or bool(mirrors[0].items)

    @property
    def _serves(self) -> bool:
        member = self._cluster.member(self._machine) if self._cluster is not None else None
        return member is not None and member.phase is not Phase.REMOVING

    async def _setup(self) -> Setup:
        self._follow()
        cluster = self._cluster
        if cluster is None or (member := cluster.member(self._machine)) is None:
            raise Failed("this machine is not known to be a member of the storage")
        if cluster.fsid not in self._seeds:
            self._seeds = {cluster.fsid: await read_key(self, SERVER_SEED)}
        return Setup(cluster, member, self._seeds[cluster.fsid])

    async def _keep_up(self) -> None:
        try:
            if self._serves:
                await self.outcome(partial(self._servers.keep_up, await self._setup()))
        except Exception as error:  # it is repeated
            report_if_defect(error)
            logger.warning("the storage's firewall and configuration were not checked: %s", error)

    # -- failures ----------------------------------------------------------------------------------

    def _on_lease(self, member: Member, *_: object) -> None:
        alive, stall = self._leases[member]
        if not alive.ready:
            return
        if not alive.items:
            self._lose(member)
        elif not stall.items:
            self._lost.discard(member)
        elif member not in self._checked:
            self._checked.add(member)
            self.start_task(self._check_disk(member))

    async def _check_disk(self, member: Member) -> None:
        """A stalled host keeps its lease.  If the cause is the storage's disk, all writes would wait for that."""
        while member in self._leases and self._leases[member][1].items and member not in self._lost:
            try:
                writes = await self.outcome(partial(self._servers.check_disk, await self._setup(), member))
            except Exception as error:  # it is repeated
                report_if_defect(error)
                logger.info("the storage's disk on %s was not checked: %s", member.name, error)
            else:
                if not writes and member in self._leases and self._leases[member][1].items:
                    self._lose(member)
            await self.sleep(_CHECK_S)
        self._checked.discard(member)

    def _lose(self, member: Member) -> None:
        if member not in self._lost:
            self._lost.add(member)
            self.start_task(self._report_loss(member))

    async def _report_loss(self, member: Member) -> None:
        while member in self._lost:
            try:
                await self.outcome(partial(self._servers.report_loss, await self._setup(), member))
            except Exception as error:  # the monitors may be electing
                report_if_defect(error)
                logger.info("the storage's monitors do not know yet that %s is lost: %s", member.name, error)
            else:
                logger.info("told the storage's monitors that %s is lost", member.name)
                return
            await self.sleep(RETRY_S)

    @handles(DaemonEnded)
    async def _on_ended(self, message: DaemonEnded) -> None:
        """Never late and never repeated: by then the daemon could be running again."""
        try:
            if self._cluster is not None and self._cluster.is_ready and self._cluster.fsid in self._seeds:
                await self.outcome(partial(self._servers.report_exit, await self._setup(), message.daemon))
        except Failed as error:
            logger.info("the storage's monitors were not told of the end of %s: %s", message.daemon.unit, error)

    # -- requests ----------------------------------------------------------------------------------

    @handles(DaemonFound)
    def _on_found(self, _: DaemonFound) -> None:
        self._follow()

    @handles(PrepareDaemon)
    async def _on_prepare(self, message: PrepareDaemon) -> dict[str, str]:
        setup = await self._setup()
        if not self._serves or not (setup.member.is_monitor or message.daemon is Daemon.DISK):
            raise Failed("the storage has no such daemon on this machine")
        await self._check_system()
        variables: dict[str, str] = await self.outcome(partial(self._servers.prepare, setup, message.daemon))
        return variables

    async def _check_system(self) -> None:
        slots = self._slots
        if slots is None:
            return
        record = await self.outcome(partial(slots.call, slots.record))
        if await awaits_commit(self, self._servers, record, slots.running):
            raise Failed("this system may have a newer Ceph, which starts once the system has passed its trial")
        self._slots = None

    @handles(Command)
    async def _on_command(self, command: Command) -> bytes:
        self._follow()
        if command.verb == CLOCK:
            return repr(self._clock.wall()).encode()
        if command.verb == EXAMINE:
            fitness: Fitness = await self.outcome(partial(self._servers.examine, str(command.args["device"])))
            return fitness.dump()
        if command.verb == ROUND_TRIPS:
            addresses = msgspec.convert(command.args["addresses"], list[str])
            return msgspec.json.encode(await self.outcome(partial(self._servers.round_trips, addresses)))
        setup = await self._setup()
        if command.verb == TEND:
            setup = replace(setup, is_settled=bool(command.args.get("is_settled")))
            survey: Survey = await self.outcome(partial(self._servers.tend, setup))
            return survey.dump()
        is_meant = command.args == {"fsid": setup.cluster.fsid, "number": setup.member.number}
        if command.verb != ERASE or not is_meant or self._serves:
            raise Failed(f"{command.verb} does not apply to this machine's storage")
        await self.outcome(partial(self._servers.erase, setup.cluster.fsid, setup.member))
        return b""
