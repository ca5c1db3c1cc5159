"""The actor that carries out the operations on volumes, such as moves and restores, on the Raft leader.

For each unfinished operation it repeats these steps:

1. Read the operation and its facts, with the confirmation of a quorum.
2. Let ``argosy_core/rules/volumes/operations.py`` decide what is next. That module describes the phases.
3. If that is work, have the machines do it (``volume_work.py``), and then check that it is still due.
4. Store the outcome, provided that the records have not changed and this host still leads.

Only step 4 advances an operation. After a crash before it, the machines may have done some or all of the work. The next
leader reads the same phase and asks for the same work, which is safe to repeat.
"""

from __future__ import annotations

import dataclasses
import logging
from collections.abc import Callable
from contextlib import suppress
from typing import Any, ClassVar

from msgspec.structs import replace

from argosy_core.rules.apps.data import volume_conversions as conversions
from argosy_core.rules.records import (
    ALIVE,
    MACHINES,
    VOLUME_OPERATIONS,
    VOLUMES,
    VolumeOperation,
    VolumePhase,
    key_of,
    name_in,
    names_in,
)
from argosy_core.rules.volumes import kept, operations
from argosy_core.rules.volumes.operations import KEPT_MAX, KEPT_S, Update, Work
from argosy_core.rules.volumes.usage import is_awaited
from argosy_core.store import commands
from argosy_core.store.store import Item
from kernel.actor import Ref
from kernel.defects import report_if_defect
from kernel.errors import ExpectedError, Missing
from kernel.ports.protocols import VolumeError
from kernel.task import Resume
from transport.router import Router

from ...backups.repositories import open_repository
from ...ports import Ports
from ...replica.messages import Query
from ...volume_worker import Workers
from ..leader_actor import WRITE_S, LeaderActor, NotWritten, Round
from ..scheduling.inventory import volume_operations as stored_operations
from . import volume_records
from .kept_data import KeptData
from .old_copies import OldCopies
from .replicated_work import work_of
from .volume_records import Stored
from .volume_work import VolumeWork

logger = logging.getLogger("argosy.volumes")

#: Seconds between two polls of an operation that is expected to go on soon.
POLL_S = 0.25
#: The minimum seconds between two records of an operation's progress.
PROGRESS_S = 1.0
#: How many times the work of a phase is attempted if its outcome stays unknown.
ATTEMPTS_MAX = 12
#: Seconds between two such attempts.
RETRY_S = 2.0
#: Seconds between two searches for expired operations.
FORGET_S = 600.0


class _Outdated(ExpectedError):
    """The work is no longer due."""


class VolumeOperations(LeaderActor):
    """Has one task for each operation that is not finished."""

    PREFIXES: ClassVar[tuple[bytes, ...]] = (VOLUME_OPERATIONS, VOLUMES, ALIVE, MACHINES)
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
        """Forget the tasks of an earlier term, which then end by themselves."""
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
        self._forget_expired(finished)
        return Round(again_s=FORGET_S)

    def _forget_expired(self, finished: list[VolumeOperation]) -> None:
        """End the tasks of finished operations, and delete the old records that no data or waiting unit needs."""
        newest = {operation.volume: operation for operation in stored_operations(self.items)}
        machines = {name_in(MACHINES, key) for key in self.items(MACHINES)} if finished else set()
        volumes = {names_in(VOLUMES, key)[1] for key in self.items(VOLUMES)} if finished else set()
        with_data = {operation.id for operation in kept.left_copies(stored_operations(self.items), machines)}
        with_data |= kept.last_restores(stored_operations(self.items), volumes)
        for number, operation in enumerate(reversed(finished)):
            self._runs.pop(operation.id, None)
            is_old = number >= KEPT_MAX or self.wall() - operation.since > KEPT_S
            is_needed = operation.kept_until or (is_awaited(operation) and newest[operation.volume].id == operation.id)
            if is_old and not is_needed and operation.id not in with_data:
                self.propose(commands.delete(key_of(VOLUME_OPERATIONS, operation.id)), term=self.term)

    def on_change(self, key: bytes, item: Item | None, before: Item | None) -> None:
        """React to a change of a volume or an operation, or to the loss of a machine."""
        self._kept.note(key)
        if key.startswith(VOLUMES):
            self._old_copies.note(key, item)
        elif item is not None and key.startswith(VOLUME_OPERATIONS):
            self.wake()
            if (run := self._runs.get(name_in(VOLUME_OPERATIONS, key))) is not None:
                run.note_change()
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
        """Return whether a task should continue."""
        return self._runs.get(run.id) is run

    def wall(self) -> float:
        """Return the time in seconds since 1970."""
        return self._ports.clock.wall()


class _Run:
    """One operation, in one term."""

    def __init__(self, actor: VolumeOperations, operation_id: str) -> None:
        self.id = operation_id
        self._actor = actor
        self._term = actor.term
        #: The operation's live machines at the last read, and since when they have been the same.
        self._alive: frozenset[str] | None = None
        self._alive_since = 0.0
        #: The number of failed attempts at the present work.
        self._attempts = 0
        #: The machine's effort when progress was last stored, and the time of that.
        self._effort = 0
        self._reported = actor.now()
        #: Whether the operation's record has changed since a step began, and what ends the wait for that.
        self._has_changed = False
        self._end_wait: Callable[[], None] | None = None

    def note_change(self) -> None:
        """Go on at once if the operation is waiting, because its hold may have ended, or it was canceled."""
        self._has_changed = True
        if self._end_wait is not None:
            self._end_wait()

    async def _await_change(self, seconds: float) -> None:
        """Wait until the operation's record changes, but no longer than this."""

        def begin(resume: Resume) -> None:
            def end_wait() -> None:
                timer.cancel()
                self._end_wait = None
                resume(None, None)

            timer = self._actor.after(seconds, end_wait)
            self._end_wait = end_wait

        if not self._has_changed:
            await self._actor.outcome(begin)

    async def carry_out(self) -> None:
        """Run until the operation is finished, or the term is over."""
        while self._actor.is_current(self):
            pause = POLL_S
            with suppress(NotWritten, _Outdated):
                pause = await self._take_step()
            if pause:
                await self._actor.sleep(pause)

    async def _take_step(self) -> float:
        """Take steps 1 to 4 once, and return the seconds to wait before doing so again."""
        self._has_changed = False
        stored = await self._read()
        operation = stored.operation
        decision = operations.decide(operation, stored.facts)
        if decision is Work.WAIT:
            is_urgent = (
                operation.phase is VolumePhase.STOPPING or operation.release or operations.awaits_client(operation)
            )
            await self._await_change(POLL_S if is_urgent else RETRY_S)
            return 0.0
        if isinstance(decision, Work):
            outcome = await self._attempt(stored, decision)
            if outcome is None:
                return RETRY_S
            stored, update = outcome
        else:
            update = decision
        if decision is Work.SWITCH and update.operation.phase is VolumePhase.DONE:
            await self._complete(stored, update)
        else:
            await self._write(stored, update)
        self._attempts = 0
        logger.info("volume %s: %s", operation.volume, operations.summary(update.operation))
        return 0.0

    async def _complete(self, stored: Stored, update: Update) -> None:
        """Store that the operation is done, retrying the write without repeating the switch.

        The restores of one application end together, so their writes often conflict, and a switch may be a long copy.
        """
        for _ in range(ATTEMPTS_MAX):
            with suppress(NotWritten):
                await self._write(stored, update)
                return
            stored = await self._still_due(Work.SWITCH)
            update = operations.advance(stored.operation, stored.facts)
        await self._write(stored, update)

    async def _attempt(self, stored: Stored, work: Work) -> tuple[Stored, Update] | None:
        """Take step 3. Return the records as they are afterwards and the update for them, or None to try again."""
        operation = stored.operation
        problem = ""
        try:
            with_results = await self._do_work(stored, work)
        except NotWritten, _Outdated:
            raise
        except Exception as error:
            report_if_defect(error)
            logger.warning("volume %s: could not %s: %s", operation.volume, work.value, error)
            self._attempts += 1
            # After any other error, such as a timeout, the work may yet succeed. A cleanup is always retried.
            is_final = isinstance(error, VolumeError | Missing) and not operation.phase.is_over
            if not is_final and self._attempts < ATTEMPTS_MAX:
                return None
            problem = str(error) or type(error).__name__

        stored = await self._still_due(work)
        if operation.phase.is_over:
            return stored, operations.tidied(stored.operation, _tidied_machine(operation, work), problem)
        if work is Work.CHECK and not problem:
            problem = conversions.refusal(with_results, stored.room.ledger)
        if problem:
            failure = operations.fail(stored.operation, stored.facts, problem)
            return (stored, failure) if failure is not None else None
        if work is Work.COPY and operation.empties:
            with_results = replace(
                stored.operation, saves=False, way_back=with_results.way_back, notes=with_results.notes
            )
            return stored, operations.advance(with_results, stored.facts)
        return stored, operations.advance(with_results if work is Work.CHECK else stored.operation, stored.facts)

    async def _do_work(self, stored: Stored, work: Work) -> VolumeOperation:
        """Have the machines do the work, and return the operation with what a check has measured."""
        operation = stored.operation
        repository = None
        if operation.repository and (work in (Work.CHECK, Work.COPY) or (work is Work.SWITCH and operation.empties)):
            repository = await open_repository(self._actor, operation.repository)
        self._effort = 0
        attempt: VolumeWork = work_of(operation)(
            operation=operation,
            workers=self._actor.workers,
            confirm=lambda size: self._report(work, size, attempt.effort),
            repository=repository,
            ledger=stored.room.ledger,
        )
        return await attempt.do(work)

    async def _report(self, work: Work, size: int, effort: int) -> None:
        """Confirm that the work is due, and store its progress from time to time."""
        stored = await self._still_due(work)
        operation = stored.operation
        silent_s = self._actor.now() - self._reported
        size = size if size and operations.is_copying(operation) else operation.done_bytes
        if operation.phase.is_over or silent_s < PROGRESS_S:
            return
        if size != operation.done_bytes or effort != self._effort:
            operation = operations.progressed(operation, size, stored.facts.now)
        elif operation.rate and silent_s >= operations.RATE_S:
            operation = replace(operation, rate=0)
        else:
            return
        self._reported = self._actor.now()
        self._effort = effort
        with suppress(NotWritten):
            await self._write(stored, Update(operation))

    async def _still_due(self, work: Work) -> Stored:
        """Read the operation again, and raise :class:`_Outdated` unless this work is still its next step."""
        stored = await self._read()
        if operations.decide(stored.operation, stored.facts) is not work:
            raise _Outdated
        return stored

    async def _read(self) -> Stored:
        """Read the operation and its facts linearizably, and add for how long its machines have been absent."""
        actor = self._actor
        now = self._actor.wall()
        query = Query(lambda store: volume_records.read(store, self.id, now), True)
        try:
            stored: Stored | None = await actor.ask(actor.raft_ref, query, WRITE_S)
        except Exception as error:
            report_if_defect(error)
            raise NotWritten(str(error)) from None
        if stored is None or not actor.is_current(self):
            raise _Outdated
        if stored.facts.alive != self._alive:
            self._alive = stored.facts.alive
            self._alive_since = actor.now()
        facts = dataclasses.replace(stored.facts, absent_s=actor.now() - self._alive_since)
        return dataclasses.replace(stored, facts=facts)

    async def _write(self, stored: Stored, update: Update) -> None:
        """Store an update. Raise :class:`NotWritten` if the records have changed, or the outcome is unknown."""
        try:
            result: dict[str, Any] = await self._actor.change(
                commands.txn(*stored.transaction(update)), term=self._term
            )
        except Exception as error:
            report_if_defect(error)
            raise NotWritten(str(error)) from None
        if not result["succeeded"]:
            raise NotWritten("the operation or its volumes have changed")


def _tidied_machine(operation: VolumeOperation, work: Work) -> str:
    """Return the machine on which a cleanup takes place."""
    if work is Work.TIDY_FORMER:
        return operation.leftovers[0]
    return operation.target if work is Work.TIDY_TARGET else operation.source
