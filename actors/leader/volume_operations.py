"""Moves and restores volumes, on the Raft leader.

``fleet/volumes/operations.py`` decides the next step.  This actor reads the facts, has the machines do the work, and
stores the result.  Every phase can be repeated, so the next leader continues from what is stored.
"""

from __future__ import annotations

import dataclasses
import logging
from contextlib import suppress
from typing import Any, ClassVar

from msgspec.structs import replace

from brain import commands
from brain.store import Item
from fleet.records import ALIVE, VOLUME_OPERATIONS, VOLUMES, VolumePhase, key_of, name_in
from fleet.storage import conversions
from fleet.volumes import operations
from fleet.volumes.operations import KEPT_MAX, KEPT_S, Update, Work
from fleet.volumes.usage import is_awaited
from kernel.actor import Ref
from kernel.errors import Missing
from kernel.ports import VolumeError
from transport.router import Router

from ..ports import Ports
from ..replica.messages import Query
from ..repositories import open_repository
from ..volume_worker import Workers
from . import volume_records
from .inventory import volume_operations as stored_operations
from .kept_data import KeptData
from .leader_actor import WRITE_S, LeaderActor, NotWritten, Round
from .old_copies import OldCopies
from .replicated_work import work_of
from .volume_records import Stored
from .volume_work import VolumeWork

logger = logging.getLogger("argosy.volumes")

#: Seconds between two polls of a waiting operation, and between two records of its progress.
POLL_S, PROGRESS_S = 0.25, 1.0
#: Attempts at the work of a phase that may end without an answer, and seconds between them.
ATTEMPTS_MAX, RETRY_S = 12, 2.0
#: Seconds between two searches for expired operations.
FORGET_S = 600.0


class _Outdated(Exception):
    """The work is no longer due."""


class VolumeOperations(LeaderActor):
    """Has one task for each operation that is not finished."""

    PREFIXES: ClassVar[tuple[bytes, ...]] = (VOLUME_OPERATIONS, VOLUMES, ALIVE)
    OBSERVE_S: ClassVar[float] = RETRY_S

    def __init__(self, machine: str, ports: Ports, raft_ref: Ref, router: Router) -> None:
        super().__init__(ports, raft_ref)
        self.workers = Workers(self, router, machine)
        self._runs: dict[str, _Run] = {}
        self._old_copies = OldCopies(self, self.workers)
        self._kept = KeptData(self, self.workers, self.wall)

    async def observe(self) -> None:
        """Have the machines deal with their old copies, and with the data that restores have replaced."""
        self._old_copies.poll()
        self._kept.poll()

    def on_lead(self) -> None:
        """The tasks of another term end by themselves."""
        self._runs = {}

    def on_mirror_ready(self) -> None:
        """Continue the work of the previous leader."""
        for key, item in self.items(VOLUMES).items():
            self._old_copies.note(key, item)
        self._kept.note(VOLUME_OPERATIONS)
        self.wake()

    async def reconcile(self) -> Round:
        """Resume unfinished operations, and delete expired ones."""
        finished = []
        for operation in stored_operations(self.items):
            if operation.phase.is_over and not operation.leftovers:
                finished.append(operation)
            elif operation.id not in self._runs:
                self._runs[operation.id] = _Run(self, operation.id)
                self.start_task(self._runs[operation.id].carry_out())
        newest = {operation.volume: operation for operation in stored_operations(self.items)}
        for number, operation in enumerate(reversed(finished)):
            self._runs.pop(operation.id, None)
            is_old = number >= KEPT_MAX or self.wall() - operation.since > KEPT_S
            is_needed = operation.kept_until or (is_awaited(operation) and newest[operation.volume].id == operation.id)
            if is_old and not is_needed:
                self.propose(commands.delete(key_of(VOLUME_OPERATIONS, operation.id)), term=self.term)
        return Round(again_s=FORGET_S)

    def on_change(self, key: bytes, item: Item | None, before: Item | None) -> None:
        """An operation may have begun or ended."""
        self._kept.note(key)
        if key.startswith(VOLUMES):
            self._old_copies.note(key, item)
        elif item is not None and key.startswith(VOLUME_OPERATIONS):
            self.wake()
        elif item is None and key.startswith(ALIVE):
            self._abandon_copies(name_in(ALIVE, key))

    def _abandon_copies(self, lost: str) -> None:
        """Replace the tasks that may be waiting for an answer of a lost machine, while their units are stopped."""
        for operation in stored_operations(self.items):
            if (
                operation.kind == "move"
                and operation.phase is VolumePhase.COPYING
                and lost in (operation.source, operation.target)
            ):
                self._runs.pop(operation.id, None)
                self.wake()

    def is_current(self, run: _Run) -> bool:
        """Whether a task should continue."""
        return self._runs.get(run.id) is run

    def wall(self) -> float:
        """Seconds since 1970."""
        return self._ports.clock.wall()


class _Run:
    """One operation, in one term."""

    def __init__(self, actor: VolumeOperations, operation_id: str) -> None:
        self.id = operation_id
        self._actor = actor
        self._term = actor.term
        self._alive: frozenset[str] | None = None
        self._alive_since = 0.0
        self._attempts = self._effort = 0
        self._reported = actor.now()

    async def carry_out(self) -> None:
        """Run until the operation is finished, or the term is over."""
        while self._actor.is_current(self):
            pause = POLL_S
            with suppress(NotWritten, _Outdated):
                pause = await self._take_step()
            if pause:
                await self._actor.sleep(pause)

    async def _take_step(self) -> float:
        """Take one step; returns the seconds to wait before the next."""
        stored = await self._read()
        decision = operations.decide(stored.operation, stored.facts)
        if decision is Work.WAIT:
            is_for_units = stored.operation.phase is VolumePhase.STOPPING
            return (
                POLL_S
                if is_for_units or stored.operation.release or operations.awaits_client(stored.operation)
                else RETRY_S
            )
        update = await self._attempt(stored, decision) if isinstance(decision, Work) else (stored, decision)
        if update is None:
            return RETRY_S
        if decision is Work.SWITCH and update[1].operation.phase is VolumePhase.DONE:
            await self._complete(*update)
        else:
            await self._write(*update)
        self._attempts = 0
        logger.info("volume %s: %s", stored.operation.volume, operations.summary(update[1].operation))
        return 0.0

    async def _complete(self, stored: Stored, update: Update) -> None:
        """The restores of one application end together and get in each other's way.  That must not repeat a copy."""
        for _ in range(ATTEMPTS_MAX):
            with suppress(NotWritten):
                await self._write(stored, update)
                return
            stored = await self._still_due(Work.SWITCH)
            update = operations.advance(stored.operation, stored.facts)
        await self._write(stored, update)

    async def _attempt(self, stored: Stored, work: Work) -> tuple[Stored, Update] | None:
        """Have the machines work; returns what follows from it, or None if it is to be tried again."""
        operation, problem = stored.operation, ""
        try:
            reads_backup = operation.repository and work in (Work.CHECK, Work.COPY)
            repository = await open_repository(self._actor, operation.repository) if reads_backup else None
            self._effort = 0
            attempt: VolumeWork = work_of(operation)(
                operation,
                self._actor.workers,
                lambda size: self._report(work, size, attempt.effort),
                repository,
                stored.room.ledger,
            )
            learned = await attempt.do(work)
        except (NotWritten, _Outdated):
            raise
        except Exception as error:
            logger.warning("volume %s: could not %s: %s", operation.volume, work.value, error)
            self._attempts += 1
            is_final = isinstance(error, VolumeError | Missing) and not operation.phase.is_over
            if not is_final and self._attempts < ATTEMPTS_MAX:
                return None
            problem = str(error) or type(error).__name__
        stored = await self._still_due(work)
        if operation.phase.is_over:
            machine = operation.target if work is Work.TIDY_TARGET else operation.source
            machine = operation.leftovers[0] if work is Work.TIDY_FORMER else machine
            return stored, operations.tidied(stored.operation, machine, problem)
        if work is Work.CHECK and not problem:
            problem = conversions.refusal(learned, stored.room.ledger)
        if problem:
            failure = operations.fail(stored.operation, stored.facts, problem)
            return (stored, failure) if failure is not None else None
        return stored, operations.advance(learned if work is Work.CHECK else stored.operation, stored.facts)

    async def _report(self, work: Work, size: int, effort: int) -> None:
        """Confirm that the work is due, and store its progress from time to time."""
        stored = await self._still_due(work)
        operation, silent_s = stored.operation, self._actor.now() - self._reported
        size = size if size and operations.is_copying(operation) else operation.done_bytes
        if operation.phase.is_over or silent_s < PROGRESS_S:
            return
        if size != operation.done_bytes or effort != self._effort:
            operation = operations.progressed(operation, size, stored.facts.now)
        elif operation.rate and silent_s >= operations.RATE_S:
            operation = replace(operation, rate=0)
        else:
            return
        self._reported, self._effort = self._actor.now(), effort
        with suppress(NotWritten):
            await self._write(stored, Update(operation))

    async def _still_due(self, work: Work) -> Stored:
        stored = await self._read()
        if operations.decide(stored.operation, stored.facts) is not work:
            raise _Outdated
        return stored

    async def _read(self) -> Stored:
        """The operation, from a linearizable read."""
        actor, now = self._actor, self._actor.wall()
        query = Query(lambda store: volume_records.read(store, self.id, now), True)
        try:
            stored: Stored | None = await actor.ask(actor.raft_ref, query, WRITE_S)
        except Exception as error:
            raise NotWritten(str(error)) from None
        if stored is None or not actor.is_current(self):
            raise _Outdated
        if stored.facts.alive != self._alive:
            self._alive, self._alive_since = stored.facts.alive, actor.now()
        facts = dataclasses.replace(stored.facts, absent_s=actor.now() - self._alive_since)
        return dataclasses.replace(stored, facts=facts)

    async def _write(self, stored: Stored, update: Update) -> None:
        try:
            result: dict[str, Any] = await self._actor.change(
                commands.txn(*stored.transaction(update)), term=self._term
            )
        except Exception as error:
            raise NotWritten(str(error)) from None
        if not result["succeeded"]:
            raise NotWritten("the operation or its volumes have changed")
