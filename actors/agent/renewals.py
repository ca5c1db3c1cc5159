"""Batches the lease renewals of agents.

Thousands of machines renew a lease twice a second; unbatched, each renewal would cost a quorum round.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any, NamedTuple

from argosy_core.rules.cluster.leases import LEASE_S
from argosy_core.store.store import Store
from kernel.defects import report_if_defect
from kernel.mailbox import Promise

from ..replica.messages import NO_LEADER, KeepAlive, Query, ReplicaError
from ..store_client import StoreClient
from .own_keys import has_lease

#: Seconds for which renewals are collected: short compared with a TTL, which counts from the machine's request.  The
#: longer leases of a large fleet allow this share of their TTL.
COLLECT_S = 0.02
COLLECT_SHARE = 0.01
#: Renewals wait for an election for this share of the time that a large fleet adds to its leases.  Otherwise
#: thousands of agents would move their watches to other voters while the new leader begins its work.
ELECTION_SHARE = 0.25


class _Renewal(NamedTuple):
    """An agent renews a lease."""

    agent: str
    lease: int
    granted: int
    answer: Promise
    deadline: float  # of its wait for a leader


class Renewals:
    """Collects renewals for a moment, then sends them to the leader in one request."""

    def __init__(
        self, owner: StoreClient, lease_ms: Callable[[], int], alone: Callable[[str, int], Awaitable[Any]]
    ) -> None:
        """``lease_ms``: how long the lease of an agent lasts at least.

        ``alone(agent, lease)`` renews or refuses a lease that is not known here as the agent's.
        """
        self._owner = owner
        self._lease_ms = lease_ms
        self._alone = alone
        self._waiting: list[_Renewal] = []

    def renew(self, agent: str, lease: int, granted: int) -> Promise:
        """Renew a lease; the answer is that to :class:`KeepAlive`."""
        wait_s = ELECTION_SHARE * (self._lease_ms() / 1000 - LEASE_S)
        renewal = _Renewal(agent, lease, granted, Promise(), self._owner.now() + wait_s)
        self._collect(renewal)
        return renewal.answer

    def _collect(self, renewal: _Renewal) -> None:
        self._waiting.append(renewal)
        if len(self._waiting) == 1:
            self._owner.after(max(COLLECT_S, COLLECT_SHARE * self._lease_ms() / 1000), self._send)

    async def _send(self) -> None:
        batch = self._waiting
        self._waiting = []
        owner = self._owner
        try:
            own = await owner.ask(owner.raft_ref, Query(lambda store: [_is_own(store, one) for one in batch]), 3.0)
            leases = list(dict.fromkeys(one.lease for one, is_own in zip(batch, own, strict=True) if is_own))
            times = await owner.ask(owner.raft_ref, KeepAlive(leases), 3.0) if leases else {}
        except Exception as error:
            report_if_defect(error)
            self._repeat_or_fail(batch, error)
            return
        for one, is_own in zip(batch, own, strict=True):
            if is_own:
                name = str(one.lease)
                one.answer.reply({name: times.get(name, 0)})
            else:
                owner.start_task(self._send_alone(one))

    def _repeat_or_fail(self, batch: list[_Renewal], error: Exception) -> None:
        lacks_leader = isinstance(error, ReplicaError) and error.code == NO_LEADER
        now = self._owner.now()
        for one in batch:
            if lacks_leader and now < one.deadline:
                self._collect(one)
            else:
                one.answer.fail(error)

    async def _send_alone(self, one: _Renewal) -> None:
        try:
            one.answer.reply(await self._alone(one.agent, one.lease))
        except Exception as error:
            report_if_defect(error)
            one.answer.fail(error)


def _is_own(store: Store, one: _Renewal) -> bool:
    return one.lease not in store.leases or has_lease(store, one.agent, one.lease, one.granted)
