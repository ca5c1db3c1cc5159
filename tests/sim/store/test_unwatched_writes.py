"""The watches of a voter's own actors cost the writes of clients next to nothing."""

from __future__ import annotations

from actors.replica.watches import Watches
from argosy_core.store import commands
from argosy_core.store.store import Store
from kernel.sim import Faults, World

from ...work import work
from ..fleet import Fleet


def test_a_write_that_nobody_watches_is_not_matched_against_the_watches_of_the_host() -> None:
    """One watch on all keys, or on a very short prefix, would undo that."""
    world = World(1, Faults())
    with world:
        fleet = Fleet(1, 1, world)
        fleet.start()
        world.run(2)
        watches: Watches = fleet.machines[0].host.raft._mailbox.actor.watches
        _, events = Store().apply(0, commands.put(b"/applications/shop/configuration/database", b""))
        assert len(watches) > 5
        assert work(lambda: watches.notify(events * 100)) < 10 * 100
