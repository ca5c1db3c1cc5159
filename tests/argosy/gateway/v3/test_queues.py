"""Locks and elections: a change costs those whom it concerns, not all who wait."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from types import SimpleNamespace
from typing import Any

from argosy.gateway.v3.convert import V3Error
from argosy.gateway.v3.queues import Queues
from argosy.gateway.v3.services import Campaign

from ..test_subscriptions import FakeBackend


class Call:
    """A lock request: commands are applied at once, and reads of the queue are counted."""

    reads = 0

    def __init__(self, backend: Any) -> None:
        self.backend = backend
        self.exchange = SimpleNamespace(done=False, on_close=lambda action: None)

    def need_lease(self, lease: int) -> None: ...

    def need(self, *_: object) -> None: ...

    def propose(self, command: list[Any], then: Callable[[Any], None], grows: bool = False) -> None:
        result, events = self.backend.store().apply(0, command)
        self.backend.watches.notify(events)
        then(result)

    def query(self, function: Callable[[Any], Any], then: Callable[[Any], None]) -> None:
        Call.reads += 1
        with suppress(V3Error):  # the claim is gone: the real call answers with this error
            then(function(self.backend.store()))


def test_a_change_of_a_queue_concerns_one_waiter() -> None:
    """A new claim concerns nobody, the end of one in the middle its owner, the holder's end the next one."""
    backend: Any = FakeBackend()
    backend.queues = Queues(backend)
    turns: list[int] = []
    Call.reads = 0
    for lease in range(1, 101):
        backend.store().apply(0, ["lease_grant", lease, 60_000])
        Campaign(Call(backend), b"lock", lease, b"", lambda campaign: turns.append(campaign.lease)).start()
        backend.settle()
    assert (turns, Call.reads, len(backend.subscriptions)) == ([1], 100, 1)
    for claim, reads, now in ((b"lock/32", 101, [1]), (b"lock/1", 102, [1, 2]), (b"lock/2", 103, [1, 2, 3])):
        _, events = backend.store().apply(0, ["delete", claim])
        backend.watches.notify(events)
        backend.settle()
        assert (turns, Call.reads) == (now, reads)
