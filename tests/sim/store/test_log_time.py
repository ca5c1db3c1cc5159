"""The log's time advances at the pace of real time despite restarts, so TTLs expire on time."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from actors.replica.messages import Propose, TransferLeadership
from actors.replica.state import PeerSettings
from kernel.sim import Faults

from ..cluster import SimCluster
from ..options import Options
from ..seeds import few_of

#: Virtual seconds by which a key may end early or late: requests and elections take that long.
TOLERANCE_S = 1.0
#: Seconds that machines are off.
OUTAGE_S = 25.0
TTL_S = 60.0


def _leader(cluster: SimCluster) -> Any:
    peers = [cluster.peer(name) for name in cluster.names]
    leaders = [p for p in peers if p is not None and p.leads]
    return max(leaders, key=lambda p: p.raft.term) if leaders else None


def _run_until(cluster: SimCluster, condition: Callable[[], bool], seconds: float) -> bool:
    """Poll every 50 virtual milliseconds."""
    end = cluster.world.now + seconds
    while not condition() and cluster.world.now < end:
        cluster.world.run(0.05)
    return condition()


def _put(cluster: SimCluster, path: str) -> float:
    """Write a key with a TTL through the leader; returns the time of the write."""
    written: list[float] = []

    def attempt() -> None:
        leader = _leader(cluster)
        if leader is not None and not written:
            command = Propose(["v2_set", path, b"", int(TTL_S * 1000), False], 2.0)
            cluster.peer_ref(leader.machine).ask(command, block=False).on_done(
                lambda f: written.append(cluster.world.now) if not f.error else None
            )
        if not written:
            cluster.world.call_later(0.2, attempt)

    attempt()
    assert _run_until(cluster, lambda: bool(written), 30.0)
    return written[0]


def _ends(cluster: SimCluster, path: str) -> float:
    """The moment at which the key is gone at the leader."""

    def gone() -> bool:
        leader = _leader(cluster)
        return leader is not None and path.encode() not in leader.store.live

    assert _run_until(cluster, gone, 3 * TTL_S)
    return cluster.world.now


@pytest.mark.parametrize("seed", few_of(range(6), 2))
@pytest.mark.parametrize("offset_s", [0.0, 60.0])
def test_keys_expire_on_time_after_an_outage(seed: int, offset_s: float) -> None:
    """Two of three are off for a while, and nobody writes before a restarted one leads.

    With an offset, the machines' own clocks are wrong: then the one that stayed knows the time.
    """
    cluster = SimCluster(
        seed, 3, Options(clients=0, faults=Faults(clock_offset_s_max=offset_s), peer=PeerSettings(segment_bytes=4096))
    )
    world = cluster.world
    with world:
        for name in cluster.names:
            cluster.power_on(name)
        before = _put(cluster, "/before")
        leader = _leader(cluster).machine
        world.run(1.0)
        lost = [leader, min(set(cluster.names) - {leader})]
        for name in lost:
            world.machines[name].crash()
        world.run(OUTAGE_S)
        for name in lost:
            cluster.power_on(name)
        moments = {"/before": before}
        for name in [*lost, *cluster.names]:
            world.run(3.0)
            assert _run_until(cluster, lambda: _leader(cluster) is not None, 20.0)
            cluster.peer_ref(_leader(cluster).machine).tell(TransferLeadership(name))
            assert _run_until(cluster, lambda name=name: _leader(cluster).machine == name, 20.0)
            moments[f"/led-by-{name}"] = _put(cluster, f"/led-by-{name}")
        for path, begun in sorted(moments.items(), key=lambda item: item[1]):
            assert _ends(cluster, path) - begun == pytest.approx(TTL_S, abs=TOLERANCE_S), (
                path,
                cluster.world.now - begun,
            )
