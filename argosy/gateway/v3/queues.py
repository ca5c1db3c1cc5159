"""The queues of v3 locks and elections: the oldest key below a name owns it, and the other claims wait."""

from __future__ import annotations

from itertools import chain
from typing import Protocol

from argosy_core.store import kv
from argosy_core.store.commands import Options
from argosy_core.store.kv import Pair
from argosy_core.store.store import Store, prefix_end
from kernel.errors import code_of

from ..subscriptions import Batch, EventSource, WatchSubscription

#: Names whose leader is remembered; all are forgotten when there are more.
LEADERS_MAX = 10_000


class Leaders:
    """Caches the oldest claim below each name."""

    def __init__(self) -> None:
        self._known: dict[bytes, tuple[bytes, int]] = {}  # name -> key and creation revision

    def find(self, store: Store, name: bytes) -> Pair | None:
        """The claim of the current leader."""
        key, created = self._known.get(name, (b"", 0))
        item = store.live.get(key) if created else None
        if item is not None and item.create == created:
            return key, item
        prefix = name + b"/"
        options = Options(limit=1, order="ascend", target="create", outer=True)
        found = kv.find(store, prefix, prefix_end(prefix), options).items
        if not found:
            self._known.pop(name, None)
            return None
        if len(self._known) >= LEADERS_MAX:
            self._known.clear()
        self._known[name] = (found[0][0], found[0][1].create)
        return found[0]


class Waiter(Protocol):
    """A request that waits for its claim to become the oldest."""

    key: bytes

    def check(self) -> None:
        """Find out whether the claim is the oldest now, or is gone."""

    def refuse(self, error: BaseException) -> None:
        """Give up, because the request cannot wait on this member."""


class Queues:
    """The queues of a gateway in which somebody waits."""

    def __init__(self, source: EventSource) -> None:
        self.source = source
        self.leaders = Leaders()
        self._by_name: dict[bytes, Queue] = {}

    def join(self, name: bytes, waiter: Waiter) -> None:
        """Wake the waiter when its claim is the oldest, or is gone."""
        if name not in self._by_name:
            self._by_name[name] = Queue(self, name)
        self._by_name[name].join(waiter)

    def leave(self, name: bytes, key: bytes) -> None:
        """Stop waiting for a claim."""
        if name in self._by_name:
            self._by_name[name].leave(key)

    def forget(self, name: bytes) -> None:
        """Drop a queue that has become empty."""
        self._by_name.pop(name, None)


class Queue:
    """The waiters of one name, which share one watch."""

    def __init__(self, queues: Queues, name: bytes) -> None:
        self._queues = queues
        self._name = name
        self._waiting: dict[bytes, list[Waiter]] = {}  # by the key of the claim
        prefix = name + b"/"
        source = queues.source
        self._subscription = WatchSubscription(source, prefix, prefix_end(prefix), source.store().revision + 1, self)

    def join(self, waiter: Waiter) -> None:
        """Wake the waiter when its claim is the oldest, or is gone."""
        is_new = not self._waiting
        self._waiting.setdefault(waiter.key, []).append(waiter)
        if is_new:
            self._subscription.open()
        self._wake([waiter.key])  # that may have happened since its last check

    def leave(self, key: bytes) -> list[Waiter]:
        """Stop waiting for this claim; returns its waiters."""
        left = self._waiting.pop(key, [])
        if left and not self._waiting:
            self._subscription.close()
            self._queues.forget(self._name)
        return left

    def _wake(self, changed: list[bytes]) -> None:
        store = self._queues.source.store()
        first = self._queues.leaders.find(store, self._name)
        due = [key for key in changed if key in self._waiting and key not in store.live]
        if first is not None:
            due.append(first[0])
        for key in due:
            for waiter in self.leave(key):
                waiter.check()

    def watching(self, revision: int) -> None:
        """Nothing to do until something changes."""

    def take(self, batch: Batch) -> bool:
        """Only deletions matter: a new claim changes nothing for older ones."""
        deleted = [change.key for event in batch.events for change in event.changes if change.item is None]
        if deleted:
            self._wake(deleted)
        return True

    def lost(self, error: BaseException) -> None:
        """Wake all waiters, or refuse them if there are too many watches."""
        waiting = self._waiting
        self._waiting = {}
        self._queues.forget(self._name)
        for waiter in chain.from_iterable(waiting.values()):
            if code_of(error) == "watches_max":
                waiter.refuse(error)
            else:
                waiter.check()
