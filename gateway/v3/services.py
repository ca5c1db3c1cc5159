"""etcd's ``Lock`` and ``Election`` services: the oldest key below a name owns it.

A claim is a key ``NAME/LEASE`` bound to a lease; its creation revision is its place in the
queue, and a fencing token.  It holds when nobody older is left.
"""

from __future__ import annotations

import secrets
from collections.abc import Callable
from itertools import chain
from typing import Any

from actors.replica.messages import Propose
from brain import auth, kv
from brain.kv import Options, Pair
from brain.store import OWN_PREFIX, Store, prefix_end
from kernel.errors import code_of

from ..subscriptions import Batch, WatchSubscription
from . import convert
from .encoding import lean

#: Seconds that a claim lives which came without a lease.
OWN_LEASE_S = 60
#: Names whose leader is remembered; all are forgotten when there are more.
LEADERS_MAX = 10_000


class Leaders:
    """Caches the oldest claim below each name."""

    def __init__(self) -> None:
        self._known: dict[bytes, tuple[bytes, int]] = {}  # name -> key and creation revision

    def find(self, store: Store, name: bytes) -> Pair | None:
        """The claim of the present leader."""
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


class Queue:
    """Waits for turns, with one watch for each name."""

    def __init__(self, door: Any, name: bytes) -> None:
        self._door = door
        self._name = name
        self._waiting: dict[bytes, list[Campaign]] = {}  # by the key of the claim
        prefix = name + b"/"
        self._feed = WatchSubscription(door, prefix, prefix_end(prefix), door.store().revision + 1, self)

    def join(self, campaign: Campaign) -> None:
        """Wake the campaign when it is first, or when its claim is gone."""
        is_new = not self._waiting
        self._waiting.setdefault(campaign.key, []).append(campaign)
        if is_new:
            self._feed.open()
        self._call([campaign.key])  # that may have happened since it looked

    def leave(self, key: bytes) -> list[Campaign]:
        """Stop waiting for this claim; returns the waiting request."""
        left = self._waiting.pop(key, [])
        if left and not self._waiting:
            self._feed.close()
            self._door.queues.pop(self._name, None)
        return left

    def _call(self, changed: list[bytes]) -> None:
        store = self._door.store()
        first = self._door.leaders.find(store, self._name)
        called = [key for key in changed if key in self._waiting and key not in store.live]
        if first is not None:
            called.append(first[0])
        for key in called:
            for campaign in self.leave(key):
                campaign.look()

    def watching(self, revision: int) -> None:
        """Nothing to do until something changes."""

    def take(self, batch: Batch) -> bool:
        """Claims that are new change nothing for those before them."""
        left = [change.key for event in batch.events for change in event.changes if change.item is None]
        if left:
            self._call(left)
        return True

    def lost(self, error: BaseException) -> None:
        """Wake all waiting requests, unless there are too many watches."""
        waiting, self._waiting = self._waiting, {}
        self._door.queues.pop(self._name, None)
        for campaign in chain.from_iterable(waiting.values()):
            if code_of(error) == "watches_max":
                campaign.refuse(error)
            else:
                campaign.look()


class Campaign:
    """One claim, from its key to its turn."""

    def __init__(self, call: Any, name: bytes, lease: int, value: bytes, then: Callable[[Campaign], None]) -> None:
        self._call = call
        self._name = name
        self._value = value
        self._then = then
        self._hung_up = False
        self._own_lease = not lease
        self.lease = lease
        self.key = b""
        self.created = 0

    def start(self) -> None:
        """Take a place in the queue."""
        call = self._call
        prefix = self._name + b"/"
        call.need(auth.WRITE, prefix, prefix_end(prefix))
        if self.lease < 0:
            raise convert.refusal("lease_not_found")
        call.request.on_close = self._gone
        if self.lease:
            self._claim()
            return
        self.lease = secrets.randbits(62) + 1
        call.propose(["lease_grant", self.lease, OWN_LEASE_S * 1000], lambda _: self._claim(), grows=True)

    def _claim(self) -> None:
        if self._hung_up:
            self._give_up()
            return
        self.key = b"%b/%x" % (self._name, self.lease)
        if self.key.startswith(OWN_PREFIX):
            raise convert.auth_error("permission denied")
        mine = ["range", self.key, None]
        self._call.propose(
            ["txn", [[self.key, "create", "=", 0]], [["put", self.key, self._value, self.lease], mine], [mine], True],
            self._claimed,
            grows=True,
        )

    def _claimed(self, result: Any) -> None:
        if self._hung_up:
            self._give_up()
            return
        _, item = result["responses"][-1].items[0]
        self.created = item.create
        if item.value != self._value:  # an earlier claim under this lease: it goes on with the new value
            held = [[self.key, "create", "=", self.created]]
            put = [["put", self.key, self._value, self.lease]]
            self._call.propose(["txn", held, put, [], True], lambda _: self.look(), grows=True)
        else:
            self.look()

    def look(self) -> None:
        """Find the current owner."""
        if self._call.request.done:
            return

        def look(store: Store) -> Any:
            return self._call.door.leaders.find(store, self._name), self.key in store.live

        def seen(answer: Any) -> None:
            first, there = answer
            if self._call.request.done:
                return
            if not there:  # the lease ran out while it waited
                self._call.request.on_close = None
                raise convert.refusal("lease_not_found")
            if first[0] == self.key:
                self._call.request.on_close = None
                self._then(self)
            else:
                queues = self._call.door.queues
                if self._name not in queues:
                    queues[self._name] = Queue(self._call.door, self._name)
                queues[self._name].join(self)

        self._call.query(look, seen)

    def refuse(self, error: BaseException) -> None:
        """It cannot wait here."""
        self._call.request.on_close = None
        self._give_up()
        self._call.refuse(convert.error_of(error))

    def _gone(self) -> None:
        """The client has disconnected: delete its claim."""
        self._hung_up = True
        queue = self._call.door.queues.get(self._name)
        if queue is not None:
            queue.leave(self.key)
        if self.key:
            self._give_up()

    def _give_up(self) -> None:
        if self._own_lease:
            self._call.door.tell(Propose(["lease_revoke", [self.lease], True]))
        elif self.key:
            self._call.door.tell(Propose(["delete", self.key, None, True]))


class Observe:
    """``Observe``: a stream of leaders."""

    def __init__(self, call: Any, name: bytes) -> None:
        self._call = call
        self._name = name
        self._shown: tuple[bytes, int] = (b"", 0)
        prefix = name + b"/"
        self._feed = WatchSubscription(call.door, prefix, prefix_end(prefix), 0, self)

    def start(self) -> None:
        """From now on."""
        self._call.request.on_close = self._feed.close
        self._call.request.on_drain = self._feed.resume
        self._feed.open()

    def watching(self, revision: int) -> None:
        """Send the current leader."""
        self._show()

    def take(self, batch: Batch) -> bool:
        """Send later leaders."""
        self._show()
        return not self._call.request.full

    def _show(self) -> None:
        first = self._call.door.leaders.find(self._call.door.store(), self._name)
        if first is not None and (first[0], first[1].mod) != self._shown:
            self._shown = (first[0], first[1].mod)
            self._call.send(header=self._call.header(), **lean(kv=convert.pair_answer(*first)))

    def lost(self, error: BaseException) -> None:
        """End the stream with the reason."""
        self._call.refuse(convert.error_of(error))
