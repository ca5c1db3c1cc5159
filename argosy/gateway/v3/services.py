"""etcd's ``Lock`` and ``Election`` services: the oldest key below a name owns it.

A claim is a key ``NAME/LEASE`` bound to a lease; its creation revision is its position in the
queue, and a fencing token.  It holds when nobody older is left.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from actors.replica.messages import Propose
from argosy_core.store import auth, commands
from argosy_core.store.kv import Pair
from argosy_core.store.store import OWN_PREFIX, Store, prefix_end

from ..subscriptions import Batch, WatchSubscription
from . import convert
from .call import Call
from .encoding import lean

#: Seconds of the lease that is granted for a claim without one.
OWN_LEASE_S = 60


class Campaign:
    """One claim, from its key to its turn."""

    def __init__(self, call: Call, name: bytes, lease: int, value: bytes, then: Callable[[Campaign], None]) -> None:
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
        """Join the queue."""
        call = self._call
        prefix = self._name + b"/"
        call.need(auth.WRITE, prefix, prefix_end(prefix))
        call.need_lease(self.lease)
        if self.lease < 0:
            raise convert.refusal("lease_not_found")
        call.exchange.on_close(self._gone)
        if self.lease:
            self._claim()
            return
        self.lease = call.new_lease()
        call.propose(commands.lease_grant(self.lease, OWN_LEASE_S * 1000), lambda _: self._claim(), grows=True)

    def _claim(self) -> None:
        if self._hung_up:
            self._withdraw()
            return
        self.key = b"%b/%x" % (self._name, self.lease)
        if self.key.startswith(OWN_PREFIX):
            raise convert.auth_error("permission denied")
        put = commands.put_leased(self.key, self._value, self.lease)
        get = commands.get(self.key)
        claim = commands.client_txn([commands.created_at(self.key, 0)], [put, get], [get])
        self._call.propose(claim, self._claimed, grows=True)

    def _claimed(self, result: Any) -> None:
        if self._hung_up:
            self._withdraw()
            return
        _, item = result["responses"][-1].items[0]
        self.created = item.create
        if item.value != self._value:  # an earlier claim under this lease: it continues with the new value
            held = [commands.created_at(self.key, self.created)]
            put = commands.put_leased(self.key, self._value, self.lease)
            self._call.propose(commands.client_txn(held, [put]), lambda _: self.check(), grows=True)
        else:
            self.check()

    def check(self) -> None:
        """Find the current owner."""
        if self._call.exchange.done:
            return

        def read(store: Store) -> tuple[Pair | None, bool]:
            return self._call.backend.queues.leaders.find(store, self._name), self.key in store.live

        def seen(answer: tuple[Pair | None, bool]) -> None:
            first, there = answer
            if self._call.exchange.done:
                return
            if not there:  # the lease ran out while it waited
                self._call.exchange.on_close(None)
                raise convert.refusal("lease_not_found")
            if first is not None and first[0] == self.key:
                self._call.exchange.on_close(None)
                self._then(self)
            else:
                self._call.backend.queues.join(self._name, self)

        self._call.query(read, seen)

    def refuse(self, error: BaseException) -> None:
        """Withdraw the claim, because the request cannot wait on this member."""
        self._call.exchange.on_close(None)
        self._withdraw()
        self._call.exchange.refuse(convert.error_of(error))

    def _gone(self) -> None:
        """The client has disconnected: delete its claim."""
        self._hung_up = True
        self._call.backend.queues.leave(self._name, self.key)
        if self.key:
            self._withdraw()

    def _withdraw(self) -> None:
        if self._own_lease:
            self._call.backend.tell(Propose(commands.client_lease_revoke([self.lease])))
        elif self.key:
            self._call.backend.tell(Propose(commands.client_delete(self.key, None)))


class Observe:
    """``Observe``: a stream of leaders."""

    def __init__(self, call: Call, name: bytes) -> None:
        self._call = call
        self._name = name
        self._shown: tuple[bytes, int] = (b"", 0)
        prefix = name + b"/"
        self._subscription = WatchSubscription(call.backend, prefix, prefix_end(prefix), 0, self)
        self._subscription.end_when(call.watch_check(prefix, prefix_end(prefix)))

    def start(self) -> None:
        """Start watching the election."""
        self._call.exchange.on_close(self._subscription.close)
        self._call.exchange.on_drain(self._subscription.resume)
        self._subscription.open()

    def watching(self, revision: int) -> None:
        """Send the current leader."""
        self._show()

    def take(self, batch: Batch) -> bool:
        """Send later leaders."""
        self._show()
        return not self._call.exchange.full

    def _show(self) -> None:
        first = self._call.backend.queues.leaders.find(self._call.backend.store(), self._name)
        if first is not None and (first[0], first[1].mod) != self._shown:
            self._shown = (first[0], first[1].mod)
            self._call.send(**lean(kv=convert.pair_answer(*first)))

    def lost(self, error: BaseException) -> None:
        """End the stream with the reason."""
        self._call.exchange.refuse(convert.error_of(error))
