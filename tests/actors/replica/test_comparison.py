"""A replica whose store differs from the majority's refuses clients."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from actors.replica.comparison import COMPARE_S
from actors.replica.messages import Propose, Query

from .peers import Cluster


@pytest.mark.parametrize("odd", ["follower", "leader"])
def test_the_peer_whose_store_differs_is_quarantined(odd: str) -> None:
    """The majority continues, even if that peer was the leader; the peer refuses clients with the reason."""
    cluster = Cluster("abc")
    with cluster.world:
        cluster.until(lambda: any(cluster.leads(name) for name in "abc"), "no leader")
        [leader] = [name for name in "abc" if cluster.leads(name)]
        victim = leader if odd == "leader" else next(name for name in "abc" if name != leader)
        for number in range(5):
            cluster.ref(leader).ask(Propose(["put", b"k", b"%d" % number, 0], 5.0), block=False)
        cluster.world.run(COMPARE_S * 2)
        assert [cluster.replica(name).quarantine for name in "abc"] == [""] * 3, "nothing differs yet"
        assert cluster.peer(leader).comparison.done
        store = cluster.replica(victim).store
        store.live.loose[b"k"] = replace(store.live[b"k"], value=b"flipped")
        store.hash ^= 1 << 7  # as if that had been so when it was hashed
        cluster.ref(leader).ask(Propose(["put", b"other", b"", 0], 5.0), block=False)
        cluster.world.run(COMPARE_S * 2 + 3)
        assert cluster.replica(victim).quarantine
        others = [name for name in "abc" if name != victim]
        assert [cluster.replica(name).quarantine for name in others] == [""] * 2
        cluster.until(lambda: any(cluster.leads(name) for name in others), "nobody else leads")
        read = cluster.ref(victim).ask(Query(lambda store: store.revision), block=False)
        write = cluster.ref(victim).ask(Propose(["put", b"k", b"", 0], 5.0), block=False)
        good = cluster.ref(others[0]).ask(Propose(["put", b"k", b"", 0], 5.0), block=False)
        cluster.world.run(2)
        assert getattr(read.error, "code", "") == getattr(write.error, "code", "") == "corrupt"
        assert good.error is None
