"""Reads of the store: at once from this replica, or linearizable, at a read index that a quorum confirms.

A part of the Raft peer.  All linearizable reads that wait share one round: the leader's own, or one
request to the leader.  Queries that arrive between two runs of the peer's main loop wait as one read.
"""

from __future__ import annotations

from bisect import insort
from collections import deque
from collections.abc import Callable
from typing import Any, Final

from argosy_core.store.store import Store
from kernel.defects import report_if_defect
from kernel.mailbox import Promise
from kernel.task import Wait

from .messages import NO_LEADER, NO_SPACE, OVERLOADED, Query, ReadIndex, ReplicaError
from .problems import timed_out
from .state import Replica, Runtime

#: Seconds until the leader is asked again for a read index: without an answer, and after an error.
ASK_S = 1.0
AGAIN_S = 0.02
#: Seconds for which the leader's answer is still used.
ANSWER_S_MAX: Final = 10.0
#: Seconds that a restarted peer waits for its first read index before it asks again.
CATCH_UP_S: Final = 60.0
#: Seconds for which reads are answered before other messages have their turn.
TURN_S: Final = 0.005
#: Reads that may wait for their read index, or for their turn.
READS_MAX = 50_000

#: What is to be read from the store, and who gets the result.
type _Asked = tuple[Callable[[Store], Any], Promise]


class _Read:
    """A read that waits for its read index."""

    def __init__(self, serve: Callable[[int], None], fail: Callable[[BaseException], None], deadline: float) -> None:
        self.serve = serve
        self.fail = fail
        self.deadline = deadline


class Reads:
    """Queues linearizable reads until their read index is confirmed and applied."""

    def __init__(self, replica: Replica, runtime: Runtime) -> None:
        self._replica = replica
        self._runtime = runtime
        self._next = 1
        self._reads: dict[int, _Read] = {}
        self._ready: deque[_Asked] = deque()  # may be answered from the store now
        self._batch: list[_Asked] | None = None  # others may join it only until its read index is requested
        self._batch_timeout = 0.0
        self._joined = 0  # queries that wait in a batch, behind its first one
        self._waiting: list[int] = []
        self._asked: list[int] = []  # of the leader, which has not answered yet
        self._ask_again_at = 0.0
        self._handed: dict[int, None] = {}  # to this peer's own Raft, as the leader, in order
        self._round = 0  # of requests to leaders: only the latest one is repeated
        self._after_apply: list[tuple[int, int]] = []  # (index, read), in order

    async def catch_up(self) -> None:
        """Serve no plain reads until the store, as read from disk, has caught up with the leader."""
        while not self._replica.is_current:
            try:
                await self.confirmed(CATCH_UP_S)
                self._replica.is_current = True
            except ReplicaError:
                continue  # no leader yet

    def query(self, message: Query) -> Any:
        """The result of the message's function, or a promise of it."""
        self._replica.raft.note_client()
        if not message.linearizable and self._replica.is_current:
            return message.function(self._replica.store)
        if len(self._reads) + self._joined + len(self._ready) >= READS_MAX:
            raise ReplicaError(OVERLOADED, f"reads_max: {READS_MAX} reads are waiting already")
        promise = Promise()
        if self._batch is not None and message.timeout == self._batch_timeout:
            self._batch.append((message.function, promise))
            self._joined += 1
        else:
            self._begin_batch([(message.function, promise)], message.timeout)
        return promise

    def _begin_batch(self, batch: list[_Asked], timeout: float) -> None:
        def serve(_: int) -> None:
            self._joined -= len(batch) - 1
            if not self._ready:
                self._runtime.after(0, self._answer)
            self._ready.extend(batch)

        def fail(error: BaseException) -> None:
            self._joined -= len(batch) - 1
            for _, promise in batch:
                promise.fail(error)

        self._batch = batch
        self._batch_timeout = timeout
        self.queue(serve, fail, timeout)
        self._runtime.kick()  # closes the batch, also without a leader: all of its queries have one deadline

    def _answer(self) -> None:
        """Answer for a few milliseconds; other messages have their turn in between."""
        until = self._replica.now() + TURN_S
        while self._ready:
            function, promise = self._ready.popleft()
            try:
                promise.reply(function(self._replica.store))
            except Exception as error:  # the caller's fault: it must not crash this peer
                report_if_defect(error)
                promise.fail(error)
            if self._replica.now() >= until:
                break
        if self._ready:
            self._runtime.after(0, self._answer)

    def confirmed(self, timeout: float) -> Wait[int]:
        """Wait until a quorum has confirmed the leader and its read index is applied here."""
        return Wait(
            lambda resume: self.queue(lambda index: resume(index, None), lambda error: resume(None, error), timeout)
        )

    def queue(self, serve: Callable[[int], None], fail: Callable[[BaseException], None], timeout: float) -> None:
        """Call ``serve`` with a read index once it is applied here, or ``fail``."""
        read = self._next
        self._next += 1
        self._reads[read] = _Read(serve, fail, self._replica.now() + timeout)
        if not self._waiting:  # otherwise the loop is due, or the reads wait for something that runs it
            self._runtime.kick()
        self._waiting.append(read)

    def send(self) -> None:
        """Begin a round for the reads that wait, unless one is under way."""
        self._batch = None
        raft = self._replica.raft
        if not self._waiting or not raft.leader:
            return
        if self._replica.leads:
            waiting = self._waiting
            self._waiting = []
            self._handed.update(dict.fromkeys(waiting))
            raft.read(*waiting)
        elif not self._asked:
            self._ask(raft.leader)

    def _ask(self, leader: str) -> None:
        runtime = self._runtime
        self._round += 1
        now = self._round
        asked = self._waiting
        self._asked = asked
        self._waiting = []
        self._ask_again_at = self._replica.now() + ASK_S

        def answered(index: Any, error: BaseException | None) -> None:
            if error is None and type(index) is int:
                # However late it is, this index was confirmed after these reads had begun.
                if now == self._round:
                    self._asked = []
                for read in asked:
                    if read in self._reads:
                        self.point(read, index)
                runtime.kick()
            elif now == self._round:
                self._ask_again()
                runtime.after(AGAIN_S, runtime.kick)

        runtime.ask_then(runtime.peer(leader), ReadIndex(), ANSWER_S_MAX, answered)

    def _ask_again(self) -> None:
        """Put the reads of the latest round into the next one; they are tried until their deadlines."""
        self._round += 1
        self._waiting[:0] = [read for read in self._asked if read in self._reads]
        self._asked = []

    def new_term(self) -> None:
        """Handle a change of leader or term: ask again for the read indexes that are still missing."""
        self._round += 1
        self._waiting[:0] = [*self._handed, *self._asked]
        self._asked = []
        self._handed = {}
        self.send()

    def point(self, read: int, index: int) -> None:
        """A read may be served once ``index`` is applied."""
        self._handed.pop(read, None)
        if self._replica.raft.log.applied >= index:
            self._serve(read, index)
        else:
            insort(self._after_apply, (index, read))

    def reached(self, index: int) -> None:
        """Serve reads that waited for this index."""
        while self._after_apply and self._after_apply[0][0] <= index:
            self._serve(self._after_apply.pop(0)[1], index)

    def _serve(self, read: int, index: int) -> None:
        waiting = self._reads.pop(read, None)
        if waiting is not None:
            waiting.serve(index)

    def fail_overdue(self, now: float) -> None:
        """Fail reads that have timed out, with the most specific reason.  Repeat a request that may be lost."""
        if self._asked and now >= self._ask_again_at:
            self._ask_again()
        overdue = [read for read, waiting in self._reads.items() if waiting.deadline <= now]
        if not overdue:
            return
        self._batch = None
        behind = {read for _, read in self._after_apply}
        disk_full = self._replica.disk_full
        for read in overdue:
            if read in behind and disk_full:
                error = ReplicaError(NO_SPACE, f"{disk_full}; this copy of the store is out of date")
            elif read in behind:
                error = ReplicaError(NO_LEADER, "this copy of the store is out of date and did not catch up in time")
            else:
                error = timed_out(NO_LEADER, "no quorum confirmed the read in time", self._runtime.system.problems)
            self._reads.pop(read).fail(error)
        self._waiting = [read for read in self._waiting if read in self._reads]
        self._asked = [read for read in self._asked if read in self._reads]
        self._handed = {read: None for read in self._handed if read in self._reads}
        self._after_apply = [pair for pair in self._after_apply if pair[1] in self._reads]
