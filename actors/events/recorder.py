"""The recorder: derives events from this voter's replica, and keeps them in its archive.

It never writes to the store, and nothing waits for it.  Revisions that it has missed are a gap, which it fills from the
archives of the other voters.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any

import msgspec

from argosy_core.rules.events.port import ArchiveError, EventArchive, Found, Head, Stretch
from argosy_core.rules.events.rows import KEPT_S, EventRow, Loss, Selection, utc
from argosy_core.store.keyspace import OWN_PREFIX
from argosy_core.store.store import Event, prefix_end
from kernel.actor import handles
from kernel.defects import report_if_defect
from kernel.ports.protocols import Clock
from transport.router import Router

from ..operator.verbs import cluster as cluster_verbs
from ..replica.messages import OVERLOADED, ReplicaError, Watch, WatchProgress
from ..replica.state import Replica
from ..store_client import StoreClient
from . import history
from .allowance import Allowance
from .backlog import Backlog, joined
from .messages import Copy, Find

logger = logging.getLogger("argosy.events")

#: Seconds between two writes, between two that have no events, and after one that has failed.
WRITE_S = 1.0
HEAD_S = 10.0
RETRY_S = 5.0
#: One turn describes so many changes, or passes over so many; then the event loop is left to others for some seconds.
DESCRIBED_MAX = 200
PASSED_MAX = 2_000
PAUSE_S = 0.002
#: Revisions that wait to be described; later ones are read from the store's history.
QUEUE_MAX = 20_000
#: Seconds that a reader waits for the newest revisions, and readers that may wait.
CURRENT_S = 2.0
READERS_MAX = 32
#: Seconds between two attempts to fill the gaps, at first and at last; and how many gaps are tried.
FILL_S = 1.0
FILL_S_MAX = 600.0
GAPS_MAX = 20


class EventRecorder(StoreClient):
    """Follows the fleet's records, and answers :class:`Find` and :class:`Copy`."""

    def __init__(self, machine: str, archive: EventArchive, clock: Clock, raft_ref: Any, router: Router) -> None:
        super().__init__(raft_ref)
        self._machine = machine
        self._archive = archive
        self._clock = clock
        self._router = router
        self._allowance = Allowance()
        self._backlog = Backlog()
        self._queue: deque[Event] = deque()
        self._received = 0  # the revision up to which events are queued or described
        self._described = Head()
        self._watch = 0
        self._is_advancing = True  # until the archive's head is known
        self._problem = ""  # why the last write has failed
        self._readers = 0
        self._fill_s = FILL_S
        self._fill_at = 0.0
        self._is_filling = False

    def on_start(self) -> None:
        """Continue at the head of the archive."""
        self.start_task(self._record())

    async def _record(self) -> None:
        try:
            self._described = await self._call(self._archive.head)
        except ArchiveError as error:
            self._set_problem(str(error))
        self._received = self._described.revision
        self._is_advancing = False
        written_at = -HEAD_S
        while True:
            self._advance_soon()
            await self.until_next_poll(RETRY_S if self._problem else WRITE_S)
            if self._backlog and (self._backlog.has_events or self.now() - written_at >= HEAD_S):
                await self._write()
                written_at = self.now()
            if self.now() >= self._fill_at and not self._problem and not self._is_filling:
                self._is_filling = True
                self.start_task(self._fill_gaps())

    async def _call[T](self, work: Callable[[], T]) -> T:
        answer: T = await self.outcome(lambda done: self._archive.call(work, done))
        return answer

    @property
    def _replica(self) -> Replica | None:
        replica: Replica | None = self.raft_ref.view
        return replica if replica is not None and not replica.quarantine else None

    # -- following the store ----------------------------------------------------------------

    def _advance_soon(self) -> None:
        replica = self._replica
        if replica is None or self._is_advancing:
            return
        if not self._watch or self._described.revision < replica.store.revision:
            self._is_advancing = True
            self.start_task(self._advance())

    async def _advance(self) -> None:
        """Describe all that the replica has applied.  A watch has revisions that are compacted at once, too."""
        try:
            await self._confirm_watch()
            while (replica := self._replica) is not None:
                if self._queue or self._described.revision < self._received:
                    self._describe(replica)
                elif self._watch:
                    break
                else:
                    await self._catch_up(replica)
                await self.sleep(PAUSE_S)
        finally:
            self._is_advancing = False

    async def _confirm_watch(self) -> None:
        """Pass over the revisions that have changed only keys of applications."""
        if not self._watch:
            return
        try:
            progress = await self.ask(self.raft_ref, WatchProgress(self._watch), 6.0)
        except Exception as error:  # the peer is busy or restarts
            report_if_defect(error)
            progress = 0
        await self.events_taken()
        if progress and self._watch:
            self._received = max(self._received, progress)
        else:
            self._end_watch()

    async def _catch_up(self, replica: Replica) -> None:
        """Queue some revisions of the store's history, or begin to watch if few are left."""
        store = replica.store
        if self._received < store.compacted:
            offset = history.clock_offset(replica, self._clock.wall())
            until = store.events.oldest.at_ms / 1000 + offset if len(store.events) else self._clock.wall()
            self._received, self._described = store.compacted, Head(store.compacted, until)
            self._backlog.add(self._mark())
            self._fill_s = FILL_S
            self._fill_at = 0.0
        if store.revision - self._received > PASSED_MAX:
            self._take(store.events_from(self._received + 1, PASSED_MAX))
            return
        watch = Watch(OWN_PREFIX, prefix_end(OWN_PREFIX), self._received + 1, self.actor_ref)
        try:
            self._watch, early = await self.watch_events(watch, self._take)
        except Exception as error:  # the peer is busy or restarts, or has compacted the revision meanwhile
            report_if_defect(error)
            await self.sleep(WRITE_S)
            return
        self._take(early)
        await self._confirm_watch()

    def _mark(self) -> Stretch:
        """A stretch without revisions: an archive that ends before it has a gap."""
        revision, time = self._described
        return Stretch(revision + 1, revision, time, time)

    def _take(self, events: list[Event]) -> None:
        self._queue += [event for event in events if event.revision > self._received]
        self._received = self._queue[-1].revision if self._queue else self._received
        if len(self._queue) > QUEUE_MAX:
            self._end_watch()

    def _end_watch(self) -> None:
        if self._watch:
            self.unwatch(self._watch)
        self._watch = 0

    def _describe(self, replica: Replica) -> None:
        """Turn the first revisions of the queue into events."""
        allowance = self._allowance
        names = history.Names(replica.store)
        head = self._described
        offset = history.clock_offset(replica, self._clock.wall())
        rows: list[EventRow] = []
        enough = allowance.spent + DESCRIBED_MAX
        passed = 0
        while self._queue and allowance.spent < enough and passed < PASSED_MAX:
            event = self._queue.popleft()
            allowance.begin(event, offset)
            rows += history.describe(event, names.machine, names.app, offset, allowance.admit)
            passed += len(event.changes) or 1
            self._described = Head(event.revision, event.at_ms / 1000 + offset)
        if not self._queue and self._received > self._described.revision:
            known = replica.store.compacted < self._received <= replica.store.revision
            at_ms = replica.store.events_from(self._received, 1)[0].at_ms if known and len(replica.store.events) else 0
            self._described = Head(self._received, at_ms / 1000 + offset if at_ms else self._described.time)
        last, until = self._described
        self._backlog.add(Stretch(head.revision + 1, last, head.time, until, rows, allowance.take_losses()))

    # -- the archive ------------------------------------------------------------------------

    async def _write(self) -> None:
        while self._backlog:
            stretch = self._backlog.oldest()
            try:
                await self._call(partial(self._archive.add, stretch))
            except ArchiveError as error:
                self._set_problem(str(error))
                return
            self._backlog.written(stretch)
            self._set_problem("")
            if not self._backlog.has_events:
                return

    def _set_problem(self, text: str) -> None:
        if text and not self._problem:
            logger.warning("new events are kept in memory: %s", text)
        elif self._problem and not text:
            logger.info("events are written to the disk again")
            self._fill_s = FILL_S
            self._fill_at = 0.0
        self._problem = text

    @handles(Find)
    async def _on_find(self, message: Find) -> tuple[Found, list[str]]:
        if self._readers >= READERS_MAX:
            raise ReplicaError(
                OVERLOADED, f"event_readers_max: {READERS_MAX} clients are already waiting for events; try again later"
            )
        self._readers += 1
        try:
            return await self._find(message)
        finally:
            self._readers -= 1

    async def _find(self, message: Find) -> tuple[Found, list[str]]:
        notices = await self._lag(message.selection)
        unwritten = [*self._backlog.selected(message.selection), self._mark()]
        try:
            stored = await self._call(partial(self._archive.find, message.selection))
        except ArchiveError as error:
            stored = Found([], False, [], Head())
            self._set_problem(str(error))
            self._backlog.add(self._mark())  # a damaged archive has been replaced by an empty one
        if self._problem:
            notices.append(f"this voter has the newest events only in its memory: {self._problem}")
        return joined(stored, unwritten, message.selection), notices

    async def _become_current(self) -> bool:
        """Wait until the revisions that the replica has now are described."""
        replica = self._replica
        deadline = self.now() + CURRENT_S
        wanted = replica.store.revision if replica is not None else 0
        while self._described.revision < wanted and self.now() < deadline:
            self._advance_soon()
            await self.sleep(5 * PAUSE_S)
        return replica is not None and replica.is_current and self._described.revision >= wanted

    async def _lag(self, selection: Selection) -> list[str]:
        """A notice if the newest of the selected events may not have reached this voter."""
        is_current = await self._become_current()
        replica = self._replica
        known = self._described.time
        if is_current and replica is not None and (replica.raft.leader or 0 < selection.until <= known):
            return []
        after = f" after {utc(known)}" if known else ""
        why = "has no leader" if is_current else "has not caught up with the cluster yet"
        return [f"events{after} may be missing: the host that answers {why}"]

    # -- gaps -------------------------------------------------------------------------------

    @handles(Copy)
    async def _on_copy(self, message: Copy) -> Stretch | None:
        return await self._call(partial(self._archive.copy, message.first, message.last))

    async def _fill_gaps(self) -> None:
        self._fill_s = min(2 * self._fill_s, FILL_S_MAX)
        self._fill_at = self.now() + self._fill_s
        try:
            gaps = await self._call(self._archive.gaps)
            for gap in gaps[:GAPS_MAX]:
                if gap.until > self._clock.wall() - KEPT_S:
                    await self._fill(gap)
        except ArchiveError as error:
            logger.info("gaps in the events are filled later: %s", error)
        finally:
            self._is_filling = False

    async def _fill(self, gap: Loss) -> None:
        """Copy what the other voters have of a gap, the newest events first."""
        replica = self._replica
        members = replica.raft.config.hosts if replica is not None else frozenset[str]()
        for member in sorted(members - {self._machine}):
            last = gap.last
            is_whole = True
            while last >= gap.first and (stretch := await self._fetch(member, gap.first, last)) is not None:
                await self._call(partial(self._archive.add, stretch))
                last, is_whole = stretch.first - 1, is_whole and stretch.last == last
            if last < gap.first and is_whole:
                return

    async def _fetch(self, member: str, first: int, last: int) -> Stretch | None:
        try:
            answer = await self.ask(self._router.ref(member, "control"), cluster_verbs.EVENTS_HERE(first, last), 10.0)
            stretch = msgspec.convert(answer, Stretch) if answer is not None else None
        except Exception as error:  # It is away, or has a version without an archive.
            report_if_defect(error)
            return None
        return stretch if stretch is not None and first <= stretch.first <= stretch.last <= last else None
