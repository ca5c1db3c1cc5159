"""Locks and elections: a change costs those whom it concerns, not all who wait."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from types import SimpleNamespace
from typing import Any

from gateway.v3.convert import V3Error
from gateway.v3.queues import Queues
from gateway.v3.services import Campaign

from .test_feed import Door


class Call:
    """A lock request: commands are applied at once, and looks at the queue are counted."""

    looks = 0

    def __init__(self, door: Any) -> None:
        self.backend = door
        self.exchange = SimpleNamespace(done=False, on_close=lambda action: None)

    def need(self, *_: object) -> None: ...

    def propose(self, command: list[Any], then: Callable[[Any], None], grows: bool = False) -> None:
        result, events = self.backend.store().apply(0, command)
        self.backend.brain.notify(events)
        then(result)

    def query(self, function: Callable[[Any], Any], then: Callable[[Any], None]) -> None:
        Call.looks += 1
        with suppress(V3Error):  # the claim is gone: the real call answers so
            then(function(self.backend.store()))


def test_a_change_of_a_queue_concerns_one_waiter() -> None:
    """A new claim concerns nobody, the end of one in the middle its owner, the holder's end the next one."""
    door: Any = Door()
    door.queues = Queues(door)
    turns: list[int] = []
    Call.looks = 0
    for lease in range(1, 101):
        door.store().apply(0, ["lease_grant", lease, 60_000])
        Campaign(Call(door), b"lock", lease, b"", lambda campaign: turns.append(campaign.lease)).start()
        door.settle()
    assert (turns, Call.looks, len(door.subscriptions)) == ([1], 100, 1)
    for claim, looks, now in ((b"lock/32", 101, [1]), (b"lock/1", 102, [1, 2]), (b"lock/2", 103, [1, 2, 3])):
        _, events = door.store().apply(0, ["delete", claim])
        door.brain.notify(events)
        door.settle()
        assert (turns, Call.looks) == (now, looks)
