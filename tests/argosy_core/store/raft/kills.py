"""The election after the death of a leader's process, with clocks, links and disks that take random times."""

from __future__ import annotations

import heapq
import itertools
import random
from collections import defaultdict
from collections.abc import Callable
from functools import partial

from argosy_core.store.raft import Kind, Message, Raft, Ready, Role, Settings

from .cores import Done, drive, entry, persist, raft

DEAD = "0"


class Kill:
    """Times are in ticks.  A follower has two links to the leader, and may get a last entry between their ends."""

    def __init__(self, seed: int, voters: int, delay: float, sync: float) -> None:
        """``delay``, ``sync``: the longest that a message and a write take."""
        self._random, self._delay, self._sync = random.Random(seed), delay, sync
        self._now = 0.0
        self._events: list[tuple[float, int, Raft, Callable[[], None]]] = []
        self._numbers = itertools.count()
        self._free_at: dict[tuple[str, str], float] = defaultdict(float)  # links and disks keep the order
        names = [str(number) for number in range(voters)]
        self._cores = {
            name: raft(name, names, [1], settings=Settings(), draw=self._random.randrange) for name in names[1:]
        }
        for core in self._cores.values():
            core.step(Message(Kind.HEARTBEAT, DEAD, core.id, 1))
            drive(core)
            self._at(self._random.random(), core, partial(self._tick, core))
            lose = partial(core.unreachable, DEAD)
            append = partial(core.step, Message(Kind.APPEND, DEAD, core.id, 1, 1, 1, entries=(entry(1),)))
            for step in self._random.choice([[lose], [lose, lose], [append, lose, lose], [lose, append, lose]]):
                self._queue(DEAD, core, delay, step)

    def ticks_without_leader(self) -> float:
        """Run until a peer leads."""
        while True:
            self._now, _, core, step = heapq.heappop(self._events)
            step()
            if core.role is Role.LEADER:
                return self._now
            ready = core.ready()
            self._send(ready.messages)
            if ready.must_sync or ready.after_sync:
                self._queue("disk", core, self._sync * ready.must_sync, partial(self._synced, core, ready))

    def _at(self, at: float, core: Raft, step: Callable[[], None]) -> None:
        heapq.heappush(self._events, (at, next(self._numbers), core, step))

    def _queue(self, source: str, core: Raft, longest: float, step: Callable[[], None]) -> None:
        at = max(self._free_at[source, core.id], self._now + longest * self._random.random() ** 3)
        self._free_at[source, core.id] = at
        self._at(at, core, step)

    def _tick(self, core: Raft) -> None:
        core.tick()
        self._at(self._now + 1, core, partial(self._tick, core))

    def _synced(self, core: Raft, ready: Ready) -> None:
        done = Done()
        persist(core, ready, done)
        self._send(done.messages)

    def _send(self, messages: list[Message]) -> None:
        for message in messages:
            if (core := self._cores.get(message.to)) is not None:
                self._queue(message.frm, core, self._delay, partial(core.step, message))
