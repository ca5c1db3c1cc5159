"""Lends snapshots of replicated volumes to the backups that run on this machine."""

from __future__ import annotations

import logging

from argosy_core.rules.records import key_of
from argosy_core.rules.storage import pressure
from argosy_core.rules.storage.status import STATUS, StorageStatus
from argosy_core.rules.storage.volumes import REPLICATED, USAGE, ReplicatedVolume, VolumeUsage
from argosy_core.store import commands
from kernel.actor import Ref, handles
from kernel.defects import report_if_defect, suppress_and_report
from kernel.errors import Failed, Missing
from kernel.ports.replicated import Replicated, Stored

from ..operator.verbs.backups.volume_backup import LOAN_S, LoanArguments
from ..replica.messages import Range
from ..store_client import StoreClient
from .access import READ_S
from .link import Link
from .messages import HOLD_S, MOUNTER, Connect, Hold, Release

logger = logging.getLogger("argosy.storage")

#: The actor's path.
LENDER = "snapshot-lender"


class SnapshotLender(StoreClient):
    """Deletes a snapshot when its backup returns it, or has not asked for it for :data:`LOAN_S` seconds."""

    def __init__(self, machine: str, port: Replicated, raft_ref: Ref) -> None:
        super().__init__(raft_ref)
        self._link = Link(self, machine, port)
        self._port = port
        self._ends: dict[tuple[str, str], float] = {}  # by volume and snapshot: a restore changes the stored name

    @handles(LoanArguments)
    async def _on_request(self, request: LoanArguments) -> int | str:
        volume = request.volume
        name = request.snapshot
        found = await self._value(key_of(REPLICATED, volume))
        record = ReplicatedVolume.load(found) if found else None
        if record is None or not record.is_active:
            if request.action != "size":
                raise Missing(f"{volume} is no longer a replicated volume")
            return 0
        snapshot = record.stored._replace(snapshot=name)
        if request.action == "size":
            await self.ask(self.system.find(MOUNTER), Connect(), HOLD_S)
            return record.size
        if request.action == "return":
            await self._delete(volume, snapshot)
            return ""
        if request.action == "take" and (volume, name) not in self._ends:
            usage = await self._value(key_of(USAGE, record.name))
            if why := await self._shortage(VolumeUsage.load(usage).used if usage else 0):
                raise Failed(f"{volume} was not backed up, because {why}")
        if request.action == "adopt":
            if not await self._link.call(self._port.has_snapshot, record.stored, name):
                raise Missing(f"{volume} no longer has the snapshot {name}")
            self.start_task(self._announce(record.stored))
        self._ends[volume, name] = self.now() + LOAN_S
        self.start_task(self._expire(volume, snapshot, self._ends[volume, name]))
        if request.action == "mount":
            return str(await self.ask(self.system.find(MOUNTER), Hold(volume, LENDER, name), HOLD_S))
        if request.action == "take":
            await self._link.call(self._port.flush, record.stored)
            await self._link.call(self._port.take_snapshot, record.stored, name)
            self.start_task(self._announce(record.stored))
            return ""
        return await self._shortage()  # the backup then ends, and returns the snapshot

    async def _shortage(self, data: int = 0) -> str:
        status = await self._value(STATUS)
        return pressure.backup_shortage(StorageStatus.load(status), data) if status else ""

    async def _value(self, key: bytes) -> bytes:
        _, found = await self.ask(self.raft_ref, Range(key), READ_S)
        return bytes(found[0][1].value) if found else b""

    async def _announce(self, volume: Stored) -> None:
        """Have the leader count the snapshots now, so that others yield in time.  Agents may write only the usage."""
        with suppress_and_report():  # it counts them every ten minutes anyway
            if (item := await self._link.store.get(key := key_of(USAGE, volume.name))) is not None:
                await self._link.store.write([commands.put(key, item.value)], [commands.modified_at(key, item.mod)])

    async def _expire(self, volume: str, snapshot: Stored, end: float) -> None:
        await self.sleep(LOAN_S)
        try:
            if self._ends.get((volume, snapshot.snapshot)) == end:
                await self._delete(volume, snapshot)
        except Exception as error:  # the leader deletes it later
            report_if_defect(error)
            logger.warning("the snapshot %s of a killed backup stays: %s", snapshot.label, error)

    async def _delete(self, volume: str, snapshot: Stored) -> None:
        self._ends.pop((volume, snapshot.snapshot), None)
        await self.ask(self.system.find(MOUNTER), Release(volume, LENDER, snapshot.snapshot), HOLD_S)
        await self._link.call(self._port.delete_snapshot, snapshot._replace(snapshot=""), snapshot.snapshot)
        await self._announce(snapshot)
