"""Grows replicated volumes, takes the snapshots that releases wait for, and deletes expired ones; on the leader."""

from __future__ import annotations

import logging
from collections.abc import Iterable
from typing import ClassVar

from msgspec.structs import replace

from brain import commands
from brain.store import Item
from fleet.apps import release
from fleet.apps.records import APPS, AppRecord, Phase
from fleet.records import ALIVE, MACHINES, VOLUME_OPERATIONS, VolumeOperation, key_of, name_in
from fleet.sizes import format_size
from fleet.storage import snapshots
from fleet.storage.cluster import CLUSTER
from fleet.storage.ledger import Ledger
from fleet.storage.snapshots import SNAPSHOTS, Snapshots
from fleet.storage.volumes import CLIENTS, REPLICATED, USAGE, ReplicatedVolume
from kernel.actor import Ref
from transport.router import Router

from ..leader import storage_ledger
from ..leader.inventory import volume_operations
from ..leader.leader_actor import LeaderActor, Round, Transaction
from ..ports import Ports
from ..volume_worker import Workers

logger = logging.getLogger("argosy.storage")

#: Seconds after a failure, and between two listings of a volume's snapshots.
RETRY_S, LIST_S = 5.0, 600.0
#: The most volumes whose snapshots one round lists.
BATCH_MAX = 20


class VolumeUpkeep(LeaderActor):
    """Follows only the storage's record until it is enabled."""

    PREFIXES: ClassVar[tuple[bytes, ...]] = (CLUSTER,)
    WHILE_BUSY: ClassVar[tuple[bytes, ...]] = (
        REPLICATED,
        CLIENTS,
        USAGE,
        SNAPSHOTS,
        APPS,
        VOLUME_OPERATIONS,
        MACHINES,
        ALIVE,
    )

    def __init__(self, machine: str, ports: Ports, raft_ref: Ref, router: Router) -> None:
        super().__init__(ports, raft_ref)
        self._machine = machine
        self._workers = Workers(self, router, machine)
        self._due: dict[str, float] = {}  # by stored name: when its snapshots are listed next
        self._failures = 0  # each makes it ask another machine
        self.gather_s = 0.1

    @property
    def is_busy(self) -> bool:
        """Whether the storage is enabled."""
        return CLUSTER in self.items(CLUSTER)

    def on_change(self, key: bytes, item: Item | None, before: Item | None) -> None:
        """After a restore or a release, a volume has another snapshot."""
        if key.startswith(VOLUME_OPERATIONS) and item is not None:
            self._due.pop(VolumeOperation.load(item.value).stored, None)
        elif key.startswith(SNAPSHOTS):
            self._due.pop(name_in(SNAPSHOTS, key), None)
        self.wake()

    async def reconcile(self) -> Round:
        """Do the most urgent of the three."""
        ledger, guards = storage_ledger.of_items(self.items)
        if not self.is_busy or not ledger.volumes:
            return Round()
        for volume, record in ledger.volumes.items():
            if (size := ledger.grown_size(record)) > record.size:
                logger.info("volume %s is filling up, and grows to %s", volume, format_size(size))
                return Round([(guards, [storage_ledger.put_volume(volume, replace(record, size=size))])])
        changes = await self._serve_releases(ledger) or await self._expire(ledger)
        return Round(changes, again_s=RETRY_S)

    async def _serve_releases(self, ledger: Ledger) -> list[Transaction]:
        for key, item in list(self.items(APPS).items()):
            app = AppRecord.load(item.value)
            work, guard = app.deployment, commands.modified_at(key, item.mod)
            if work is None or work.phase is not Phase.FETCHING or not (work.snapshots and work.snapshots_due):
                continue
            name = snapshots.name_for(snapshots.RELEASE, app.releases[-1].number, work.snapshots_due)
            records = {volume: record for volume in work.snapshots if (record := ledger.active(volume))}
            new = [one for one in records.values() if all(had.name != name for had in ledger.snapshots_of(one))]
            if why := ledger.snapshot_shortage(new):
                failed = release.fail(app, f"there is no room for snapshots: {why}")
                return [([guard], [commands.put(key, failed.dump())])]
            changes = []
            for volume, record in records.items():
                if (found := await self._change(volume, record, take=name)) is None:
                    break
                changes.append(storage_ledger.put_snapshots(record, found))
            else:
                done = replace(app, deployment=replace(work, snapshots=()))
                return [*changes, ([guard], [commands.put(key, done.dump())])]
        return []

    async def _expire(self, ledger: Ledger) -> list[Transaction]:
        records = {v: one for v, one in ledger.volumes.items() if one.is_active and one.name in ledger.created}
        self._due = {one.name: self._due.get(one.name, 0.0) for one in records.values()}
        changes = []
        for volume in [volume for volume, one in records.items() if self._due[one.name] <= self.now()][:BATCH_MAX]:
            record, known = records[volume], ledger.snapshots_of(records[volume])
            self._due[record.name] = self.now() + LIST_S
            if any(one.stored == record.name and not one.phase.is_over for one in volume_operations(self.items)):
                continue
            old = snapshots.expired(known, self._ports.clock.wall(), self._live_release(volume))
            if (found := await self._change(volume, record, delete=[one.name for one in old])) is None:
                self._due[record.name] = self.now() + 12 * RETRY_S
                break
            if found.entries != known:
                changes.append(storage_ledger.put_snapshots(record, found))
        return changes

    def _live_release(self, volume: str) -> int:
        item = self.items(APPS).get(key_of(APPS, volume.partition(".")[0]))
        return AppRecord.load(item.value).current if item is not None else 0

    async def _change(
        self, volume: str, record: ReplicatedVolume, take: str = "", delete: Iterable[str] = ()
    ) -> Snapshots | None:
        """A volume's snapshots after a change; None if that has failed."""
        if not (machines := sorted(storage_ledger.mounters(self.items), key=lambda one: one != self._machine)):
            return None
        try:
            return await self._workers.snapshots(machines[self._failures % len(machines)], record.stored, take, delete)
        except Exception as error:
            logger.warning("volume %s: its snapshots could not be changed: %s", volume, error)
            self._failures += 1
            return None
