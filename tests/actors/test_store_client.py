"""A mirror whose owner falls far behind reads its range again, instead of missing changes."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pytest

from actors.store_client import StoreClient
from argosy_core.rules.records import TIMERS, UNITS
from argosy_core.store.store import Item

from .replica.peers import Cluster


class Slow(StoreClient):
    """Counts the keys by their events."""

    mailbox_messages_max = 8

    def __init__(self, raft_ref: Any, prefix: bytes) -> None:
        super().__init__(raft_ref)
        self.count = 0
        self.keys = self.mirror_fleet(prefix, self._on_reset, self._on_change)

    def _on_reset(self, items: Mapping[bytes, Item]) -> None:
        self.count = len(items)

    def _on_change(self, key: bytes, item: Item | None, before: Item | None) -> None:
        self.count += 1


@pytest.mark.parametrize("prefix", [UNITS, TIMERS], ids=["window", "copy"])
def test_a_mirror_is_complete_after_more_events_than_a_mailbox_holds(prefix: bytes) -> None:
    cluster = Cluster("a")
    with cluster.world:
        raft = cluster.ref(cluster.leader())
        inbox = raft.actor_inbox.actor.system.spawn(Slow, raft, prefix, name="slow").actor_inbox
        slow, watches = inbox.actor, raft.actor_inbox.actor.watches
        cluster.until(lambda: slow.keys.follows, "it has not read the range")
        inbox.suspended = True
        for number in range(12):
            cluster.put("a", prefix + b"%d" % number, b"")
            cluster.world.run(0.05)
            assert len(slow.keys.items) == len(list(slow.keys.items)) == slow.count
        inbox.suspended = False
        inbox.wake()
        cluster.world.run(1)
        cluster.put("a", prefix + b"last", b"")
        cluster.world.run(0.1)
        assert slow.count == len(list(slow.keys.items)) == 13 and len(watches) == 1
