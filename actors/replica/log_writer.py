"""Writes Raft's entries and state to the log, then sends the messages that promise they are durable.

A part of the Raft peer.  One batch is written at a time; what arrives meanwhile forms the next one.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import partial

from argosy_core.store.raft import HardState, Message, Ready, supersedes
from argosy_core.store.raftlog import Entry
from kernel.ports.protocols import DiskError

from .state import Replica, Runtime


class LogWriter:
    """Queues the Readies that need a sync, and writes them to the journal in batches."""

    def __init__(
        self, replica: Replica, runtime: Runtime, send: Callable[[Message], None], on_idle: Callable[[], None]
    ) -> None:
        """``on_idle`` is called when nothing is being written or waits to be written."""
        self._replica = replica
        self._runtime = runtime
        self._send = send
        self._on_idle = on_idle
        self._queue: deque[Ready] = deque()
        self._writing: list[Ready] = []
        self._on_written = runtime.in_turn(self._written)
        self._begun = 0.0

    def stalled_for(self, now: float) -> float:
        """Seconds since the current write began; 0 if there is none."""
        return now - self._begun if self._writing else 0.0

    def add(self, ready: Ready) -> None:
        """Write a Ready, then send its ``after_sync``.

        If there is nothing to write, its messages join the last Ready in the queue, so that the queue does not
        grow while the disk is full.
        """
        if ready.must_sync or not self._queue:
            self._queue.append(ready)
        else:
            last = self._queue[-1]
            for message in ready.after_sync:
                last.after_sync = [m for m in last.after_sync if not supersedes(message, m)]
                last.after_sync.append(message)
        self.flush()

    def flush(self) -> None:
        """Write everything in the queue as one batch."""
        while self._queue and not self._writing:
            if self._queue[0].must_sync:
                batch = list(self._queue)
                self._queue.clear()
                self._write(batch)
            else:
                for message in self._queue.popleft().after_sync:
                    self._send(message)
        if not self._writing:
            self._on_idle()

    def _write(self, batch: list[Ready]) -> None:
        state: HardState | None = None
        first = 0
        entries: list[Entry] = []
        for ready in batch:
            state = ready.hard_state or state
            if ready.entries:
                if entries:  # a later Ready may replace the end of an earlier one, or all of it
                    del entries[max(0, ready.first_index - first) :]
                if not entries:
                    first = ready.first_index
                entries += ready.entries
        self._writing = batch
        self._begun = self._replica.now()
        last, last_term = (first + len(entries) - 1, entries[-1][0]) if entries else (0, 0)
        self._replica.journal.write(state, first, entries, partial(self._on_written, state, last, last_term))

    def _written(self, state: HardState | None, last: int, last_term: int, error: DiskError | None) -> None:
        if error is not None:  # after a failed sync any of the data may be missing: stop the host
            self._runtime.system.fatal(error)
            return
        self._replica.counters.sync_seconds.observe(self._replica.now() - self._begun)
        batch = self._writing
        self._writing = []
        self._replica.raft.persisted(state, last, last_term)
        for ready in batch:
            for message in ready.after_sync:
                self._send(message)
        self.flush()
        self._runtime.kick()
