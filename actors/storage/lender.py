"""Lends snapshots of replicated volumes to the backups that run on this machine."""

from __future__ import annotations

import logging

from fleet.records import key_of
from fleet.storage.volumes import REPLICATED, ReplicatedVolume
from kernel.actor import Ref, handles
from kernel.errors import Missing
from kernel.replicated import Replicated, Stored

from ..operator.verbs.backup import LOAN_S, LoanArguments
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
        self._ends: dict[Stored, float] = {}

    @handles(LoanArguments)
    async def _on_request(self, request: LoanArguments) -> int | str:
        volume, name = request.volume, request.snapshot
        _, found = await self.ask(self.raft_ref, Range(key_of(REPLICATED, volume)), READ_S)
        record = ReplicatedVolume.load(found[0][1].value) if found else None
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
        self._ends[snapshot] = self.now() + LOAN_S
        self.start_task(self._expire(volume, snapshot, self._ends[snapshot]))
        if request.action == "mount":
            return str(await self.ask(self.system.find(MOUNTER), Hold(volume, LENDER, name), HOLD_S))
        if request.action == "take":
            await self._link.call(self._port.take_snapshot, record.stored, name)
        return ""

    async def _expire(self, volume: str, snapshot: Stored, end: float) -> None:
        await self.sleep(LOAN_S)
        try:
            if self._ends.get(snapshot) == end:
                await self._delete(volume, snapshot)
        except Exception as error:  # the leader deletes it later
            logger.warning("the snapshot %s of a killed backup stays: %s", snapshot.label, error)

    async def _delete(self, volume: str, snapshot: Stored) -> None:
        self._ends.pop(snapshot, None)
        await self.ask(self.system.find(MOUNTER), Release(volume, LENDER, snapshot.snapshot), HOLD_S)
        await self._link.call(self._port.delete_snapshot, snapshot._replace(snapshot=""), snapshot.snapshot)
