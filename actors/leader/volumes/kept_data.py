"""Gives up the local data that restores have replaced: when its time is over, or when its disk is about to fill up."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable

from argosy_core.rules.records import ALIVE, LAST_VOLUME_OPERATION, VOLUME_OPERATIONS, VolumeOperation, key_of
from argosy_core.rules.volumes import kept
from argosy_core.rules.volumes.kept import RECLAIMED, Kept, Reclaimed, Reclamation
from argosy_core.rules.wording import format_size
from argosy_core.store import commands
from argosy_core.store.store import Store
from kernel.defects import report_if_defect
from kernel.errors import code_of
from kernel.ports.protocols import VolumeError

from ...replica.messages import Query
from ...volume_worker import Inspection, Workers
from ..leader_actor import WRITE_S, LeaderActor, Transaction
from ..scheduling.inventory import volume_operations
from . import storage_ledger

logger = logging.getLogger("argosy.volumes")

#: Seconds between two looks at the disks that keep data.
INSPECT_S = 5.0


def giving_up(store: Store, operation_id: str) -> Transaction | None:
    """The transaction after which a restore's own cleanup deletes its kept data; None while its volume is busy."""
    operations = volume_operations(storage_ledger.items_in(store))
    key = key_of(VOLUME_OPERATIONS, operation_id)
    own = next((one for one in operations if one.id == operation_id and one.kept_until), None)
    if own is None or any(own.volume in one.volumes and _is_at_work(one, own.target) for one in operations):
        return None
    last = store.live.get(LAST_VOLUME_OPERATION)
    guards = [
        commands.modified_at(key, store.live[key].mod),
        commands.modified_at(LAST_VOLUME_OPERATION, last.mod if last else 0),
    ]
    return guards, [commands.put(key, kept.given_up(own).dump())]


def _is_at_work(operation: VolumeOperation, machine: str) -> bool:
    is_there = machine in (operation.source, operation.target)
    return (is_there and not operation.phase.is_over) or machine in operation.leftovers


def reporting(store: Store, deleted: Iterable[Reclamation]) -> Transaction:
    """The transaction that makes early deletions known to ``doctor`` and to notifications."""
    item = store.live.get(RECLAIMED)
    record = Reclaimed.load(item.value) if item is not None else Reclaimed()
    guard = commands.modified_at(RECLAIMED, item.mod if item is not None else 0)
    return [guard], [commands.put(RECLAIMED, record.with_more(deleted).dump())]


class KeptData:
    """A part of an actor that mirrors the operations on volumes and the leases of machines."""

    def __init__(self, actor: LeaderActor, workers: Workers, wall: Callable[[], float]) -> None:
        self._actor = actor
        self._workers = workers
        self._wall = wall
        self._operations: list[VolumeOperation] | None = None  # None: they have changed
        self._due: dict[str, float] = {}  # by machine; infinite while it is being looked at

    def note(self, key: bytes) -> None:
        """A mirrored key has changed."""
        if key.startswith(VOLUME_OPERATIONS):
            self._operations = None

    def poll(self) -> None:
        """Look at each live machine that keeps data, if that is due."""
        actor = self._actor
        if not actor.may_decide:
            return
        if self._operations is None:
            self._operations = volume_operations(actor.items)
        self._due = {machine: at for machine, at in self._due.items() if at > actor.now()}
        for machine in sorted({one.target for one in self._operations if one.kept_until} - self._due.keys()):
            self._due[machine] = float("inf")
            actor.start_task(self._attempt(machine, self._operations))

    async def _attempt(self, machine: str, operations: list[VolumeOperation]) -> None:
        try:
            old = [one for one in kept.expired(operations, self._wall()) if one.target == machine]
            for operation in old:
                await self._give_up(operation)
            if not old and key_of(ALIVE, machine) in self._actor.items(ALIVE):
                await self._inspect(machine, operations)
        except Exception as error:  # the machine or the store does not answer
            report_if_defect(error)
            logger.info("the data from before restores was not looked after: %s", error)
        finally:
            self._due[machine] = self._actor.now() + INSPECT_S

    async def _inspect(self, machine: str, operations: list[VolumeOperation]) -> None:
        if any(_is_at_work(one, machine) for one in operations):  # it may borrow data, or be about to free room
            return
        volumes = sorted({one.volume for one in operations if one.kept_until and one.target == machine})
        found = [one for volume in volumes for one in kept.of_volume(operations, volume)]
        short: list[tuple[Kept, Inspection]] = []
        for one in (one for one in found if one.is_staged and one.machine == machine):
            try:
                seen = await self._workers.inspect(machine, one.operation.volume, one.operation.id)
            except Exception as error:
                report_if_defect(error)
                if code_of(error) != VolumeError.code:
                    raise
                continue  # the other volumes must still be looked after
            if self._operations is not operations:
                return
            if not seen.keeps:  # its volume was deleted
                await self._give_up(one.operation)
                return
            if seen.space.free < kept.low_mark(seen.space.size) and one.snapshot.size:
                short.append((one, seen))
        if short:
            first = kept.first_to_go([one for one, _ in short], operations)
            free = next(seen.space.free for one, seen in short if one is first)
            why = f"its disk on {first.operation.target_name} had only {format_size(free)} free"
            await self._give_up(
                first.operation, Reclamation(first.operation.volume, first.snapshot.label, self._wall(), why)
            )

    async def _give_up(self, operation: VolumeOperation, early: Reclamation | None = None) -> None:
        def decide(store: Store) -> Transaction | None:
            own = giving_up(store, operation.id)
            guards, steps = reporting(store, [early]) if early is not None else ([], [])
            return own and (own[0] + guards, own[1] + steps)

        actor = self._actor
        term = self._actor.term
        if transaction := await actor.ask(actor.raft_ref, Query(decide, True), WRITE_S):
            result = await actor.change(commands.txn(*transaction), term=term)
            if early is not None and result["succeeded"]:
                logger.warning("%s of %s is deleted early: %s", early.label, early.volume, early.reason)
