"""What the stand-in does for a leader: it sends heartbeats, and renews leases once a quorum has answered.

As for the Raft peer, a renewal is answered only if a quorum was still in the leader's term after it arrived.  So any
later leader is elected later, and gives the lease its full TTL.  This leader is bound by :meth:`LeaseKeeper.promise`.

The stand-in acts for a leader only once that has applied an entry of its own term, and with it all revocations by
earlier leaders.
"""

from __future__ import annotations

from typing import NamedTuple

from actors.replica.state import Replica
from argosy_core.store.keyspace import OWN_PREFIX
from argosy_core.store.leases import LeaseKeeper
from argosy_core.store.raft import Kind, Message

from . import frames
from .frames import Send
from .renewals import ANSWER_S, Renewal

#: The contexts of these heartbeats begin here, which Raft's own rounds of reads never reach.
FIRST_ROUND = 2**62
#: Seconds without a quorum after which heartbeats end, so that the others can elect a leader (CheckQuorum).
QUORUM_S = 1.2


class _Round(NamedTuple):
    keeper: LeaseKeeper
    at: float
    renewals: list[Renewal]
    confirmed: set[str]


def renews_machines(replica: Replica, leases: list[int]) -> bool:
    """Whether a request is for leases of machines.  Those of clients wait for the Raft peer, which is linearizable."""
    held = filter(None, map(replica.store.leases.get, leases))
    return any(key.startswith(OWN_PREFIX) for lease in held for key in lease.keys.copy())


class Leading:
    """Rounds of heartbeats."""

    def __init__(self, send: Send) -> None:
        self._send = send
        self._number = FIRST_ROUND
        self._rounds: dict[int, _Round] = {}
        self._doubted_at: float | None = None  # when the first round began that no confirmation has followed

    def rest(self) -> None:
        """The Raft peer keeps up again, or no longer leads."""
        self._rounds.clear()
        self._doubted_at = None

    def begin_round(self, replica: Replica, keeper: LeaseKeeper, renewals: list[Renewal], now: float) -> None:
        """Send a heartbeat to all members; it commits nothing."""
        if self._doubted_at is None:
            self._doubted_at = now
        elif now - self._doubted_at > QUORUM_S:
            return
        self._rounds = {number: one for number, one in self._rounds.items() if now - one.at < ANSWER_S}
        self._number += 1
        self._rounds[self._number] = _Round(keeper, now, renewals, {replica.machine})
        for peer in sorted(replica.raft.config.everyone - {replica.machine}):
            heartbeat = Message(Kind.HEARTBEAT, replica.machine, peer, keeper.term, context=self._number)
            self._send(peer, frames.of_message(heartbeat))
        self._finish(replica, self._number, now)

    def confirmed(self, replica: Replica, reply: Message, now: float) -> None:
        """A member has answered a heartbeat."""
        one = self._rounds.get(reply.context)
        if one is not None and reply.term == one.keeper.term:
            one.confirmed.add(reply.frm)
            self._finish(replica, reply.context, now)

    def _finish(self, replica: Replica, number: int, now: float) -> None:
        one = self._rounds[number]
        is_own_term = replica.keeper is one.keeper and replica.raft.term == one.keeper.term
        if not is_own_term or not replica.raft.config.has_quorum(one.confirmed):
            return
        del self._rounds[number]
        self._doubted_at = None
        one.keeper.cover(now)
        for renewal in one.renewals:
            renewal.done({str(lease): _renew(replica, one.keeper, lease, now) for lease in renewal.leases})


def _renew(replica: Replica, keeper: LeaseKeeper, lease: int, now: float) -> int:
    """The TTL that is promised, in milliseconds; 0 if the lease has ended, or is about to."""
    held = replica.store.leases.get(lease)
    if held is None:
        return 0
    ttl_ms = held.ttl_ms
    is_promised = keeper.promise(lease, ttl_ms, now)
    return ttl_ms if is_promised and lease in replica.store.leases else 0  # it may have been revoked meanwhile
