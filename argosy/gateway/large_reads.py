"""Schedules large answers: they are read and encoded in small steps between other work, at their clients' pace.

An answer refers to the store's keys and values, and only its next pieces are in buffers.  So its memory hardly depends
on its size.  Answers for which there is no memory wait; a client that does not read is cut off, and that is logged.
"""

from __future__ import annotations

import logging
from abc import ABC, abstractmethod
from collections.abc import Callable, Generator
from typing import NamedTuple

from argosy_core.store.store import Store, StoreError

from .http.budget import Shares
from .http.large_body import Body
from .subscriptions import Turns

logger = logging.getLogger("argosy.gateway")

#: Keys that are read, or encoded, in one step, and bytes after which a piece of an answer is closed.
KEYS_PER_STEP = 500
PIECE_BYTES = 256 * 1024
#: Bytes of keys and values above which an answer is not encoded at once.
AT_ONCE_BYTES_MAX = 1024 * 1024
#: Memory of all large answers under way, and what each needs for its buffers.
READS_BYTES_MAX = 128 * 1024 * 1024
BUFFER_BYTES = 2 * 1024 * 1024
#: Answers that may wait for memory; those whose keys were read already may occupy as much again.
WAITING_MAX = 1_000
#: Bytes of compacted versions that stay in memory only because answers have yet to send them.
COMPACTED_BYTES_MAX = 256 * 1024 * 1024
#: Seconds in which a client must read a megabyte; the same while others wait; and between two checks.
STALLED_S_MAX = 300.0
CONTENDED_S_MAX = 10.0
CHECK_S = 1.0

#: Yields after each step: True if the next one has to wait for ``wake``.
Steps = Generator[bool]


class LargeRead(ABC):
    """One request with a large answer."""

    def __init__(self, body: Body, listed_bytes: int, revision: int) -> None:
        """``listed_bytes``: memory for its list of keys; ``revision``: not later than any that it shows."""
        self.body = body
        self.reserved = BUFFER_BYTES + listed_bytes
        self.revision = revision
        #: Bytes of the keys and values that it refers to.
        self.unsent = 0
        #: Memory that it occupies before it begins.
        self.held = 0
        self.has_begun = False

    @abstractmethod
    def steps(self, wake: Callable[[], None]) -> Steps:
        """Read the keys, and send the answer with :meth:`send`."""

    @abstractmethod
    def fail(self, error: Exception) -> None:
        """Answer with an error; nothing was sent yet."""

    def send(self, data: bytes) -> None:
        """Send a piece; at most one in each step."""
        self.has_begun = True
        self.body.write(data)


class Gateway(NamedTuple):
    """What large reads need of the gateway."""

    turns: Turns
    store: Callable[[], Store]
    now: Callable[[], float]
    after: Callable[[float, Callable[[], None]], object]
    #: Logs and counts that an answer to an address was not completed, and why.
    cut_off: Callable[[str, str], None]


class _Job:
    """A large read, from its arrival to its end."""

    def __init__(self, owner: LargeReads, gateway: Gateway, read: LargeRead) -> None:
        self._owner = owner
        self._gateway = gateway
        self.read = read
        self._steps: Steps | None = None
        self.stalled_since: float | None = None  # while its client is behind
        self._store = 0  # the identity of the store that it reads
        self._dropped = 0  # bytes that this store had dropped when it was last seen to retain the revision

    def start(self, store: Store) -> None:
        self._store = id(store)
        self._dropped = store.bytes_dropped
        self._steps = self.read.steps(self.wake)
        self.read.body.on_drain(self._drained)
        self.wake()

    def wake(self) -> None:
        self._gateway.turns.add(self)

    def _drained(self) -> None:
        if self.stalled_since is not None:
            self.stalled_since = None
            self.wake()

    def step(self) -> bool:
        """Continue, unless the client is behind."""
        read = self.read
        steps = self._steps
        if steps is None:
            return False
        if read.body.full and not read.body.done:
            self.stalled_since = self._gateway.now()
            return False
        try:
            if not read.body.done:
                return not next(steps)
        except StopIteration:
            read.body.end()
        except Exception as error:  # whatever the cause, the other reads are still served
            if read.has_begun:
                logger.exception("the answer to %s could not be completed", read.body.path[:200])
                read.body.abort()
            else:
                read.fail(error)
        self._owner.remove(self)
        return False

    def stop(self) -> None:
        """Release what it holds.  This may be called within one of its steps, when a write finds the client gone."""
        self._steps = None
        self.read.body.on_drain(None)
        self.read.body.on_close(None)

    def compacted_bytes(self, store: Store) -> int:
        """At most so many bytes that it may refer to have left the store."""
        if id(store) != self._store:  # a snapshot has replaced it
            return self.read.unsent
        if store.compacted <= self.read.revision:
            self._dropped = store.bytes_dropped
        return store.bytes_dropped - self._dropped


class LargeReads:
    """The large answers of a gateway."""

    def __init__(self, gateway: Gateway) -> None:
        self._gateway = gateway
        self._waiting: dict[_Job, None] = {}
        self._running: dict[_Job, None] = {}
        self._reserved = Shares()
        self._is_checking = False

    def add(self, read: LargeRead) -> None:
        """Begin a read as soon as there is memory for it."""
        if len(self._waiting) >= WAITING_MAX or sum(job.read.held for job in self._waiting) > READS_BYTES_MAX:
            reason = f"large_reads_max: {len(self._waiting)} large answers wait for memory already"
            self.refuse(read, reason)
            read.fail(StoreError("overloaded", reason))
            return
        job = _Job(self, self._gateway, read)
        self._waiting[job] = None
        read.body.on_close(lambda: self.remove(job))
        self._admit()
        if not self._is_checking:
            self._is_checking = True
            self._gateway.after(CHECK_S, self._check)

    def refuse(self, read: LargeRead, reason: str) -> None:
        """Log that an answer is not sent."""
        self._gateway.cut_off(read.body.client, f"{reason} ({read.body.path[:200]!r})")

    def remove(self, job: _Job) -> None:
        """Forget a read that has ended, or whose client is gone."""
        job.stop()
        self._waiting.pop(job, None)
        if job in self._running:
            del self._running[job]
            self._reserved.add(job.read.body.client, -job.read.reserved)
            self._admit()

    def _admit(self) -> None:
        """Start reads in the order of their arrival, except those of an address that has its share."""
        for job in list(self._waiting):
            client = job.read.body.client
            if self._running and self._reserved.has_share(client, READS_BYTES_MAX):
                continue
            if self._running and self._reserved.kept + job.read.reserved > READS_BYTES_MAX:
                break
            del self._waiting[job]
            self._running[job] = None
            self._reserved.add(client, job.read.reserved)
            job.start(self._gateway.store())

    def _check(self) -> None:
        now = self._gateway.now()
        stalled = {job: now - job.stalled_since for job in self._running if job.stalled_since is not None}
        for job in sorted(stalled, key=stalled.__getitem__, reverse=True):
            seconds_max = CONTENDED_S_MAX if self._waiting else STALLED_S_MAX
            if stalled[job] >= seconds_max:
                others = ", and other answers wait" if self._waiting else ""
                self._cut_off(job, f"stalled_s_max: it has not read a megabyte in {seconds_max:g} s{others}")
        while self._compacted_bytes() > COMPACTED_BYTES_MAX:
            store = self._gateway.store()
            job = max(self._running, key=lambda job: min(job.read.unsent, job.compacted_bytes(store)))
            self._cut_off(job, f"compacted_bytes_max: answers hold {COMPACTED_BYTES_MAX} bytes of compacted history")
        self._is_checking = bool(self._running)
        if self._is_checking:
            self._gateway.after(CHECK_S, self._check)

    def _compacted_bytes(self) -> int:
        """At most so many bytes are in memory for answers alone; several answers may share them."""
        store = self._gateway.store()
        held = [(job.read.unsent, job.compacted_bytes(store)) for job in self._running]
        return min(sum(min(pair) for pair in held), max((compacted for _, compacted in held), default=0))

    def _cut_off(self, job: _Job, reason: str) -> None:
        self.refuse(job.read, reason)
        self.remove(job)
        job.read.body.abort()
