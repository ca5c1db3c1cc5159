"""What it costs to let an existing etcd keep the log."""

from __future__ import annotations

from urllib.parse import urlsplit

from bench.store.v2_api import compare, take_turns

from ..hosts import ArgosyCluster
from ..lab import Lab, median
from ..outages.losses import lose
from ..table import Row

_GOAL = 1.5


def stores(lab: Lab) -> list[Row]:
    """The same work for two clusters: three members of etcd keep the log of one, the hosts that of the other."""
    lab.need("wrk", "etcd")
    members = ",".join(urlsplit(lab.etcd.url(member)).netloc for member in range(3))
    other = ArgosyCluster(lab.folder / "external", store=f"etcd://{members}")
    try:
        other.start()
        urls = {"argosy": other.url(other.leader()), "built-in": lab.argosy.url(lab.argosy.leader())}
        return [
            *(
                compare(
                    f"v2 PUT 256 B, c={connections}, log in etcd",
                    take_turns(lab, urls, "put.lua", connections),
                    "built-in",
                    None,
                )
                for connections in (64, 1)
            ),
            _losses(lab, other),
        ]
    finally:
        other.stop()


def _losses(lab: Lab, other: ArgosyCluster) -> Row:
    """Machines are lost in turn; one of the three is the leader's."""
    taken: dict[str, list[float]] = {"etcd": [], "built-in": []}
    for _ in range(lab.effort.losses):
        for kind in ("follower", "follower", "leader"):
            for name, cluster in (("etcd", other), ("built-in", lab.argosy)):
                taken[name] += lose(cluster, [kind])[kind]
    theirs, ours = (sum(times) / len(times) for times in taken.values())
    return Row(
        "machine lost -> its units healthy elsewhere, log in etcd",
        f"mean {theirs:.2f} s, p50 {median(taken['etcd']):.2f} s, max {max(taken['etcd']):.2f} s",
        f"built-in mean {ours:.2f} s, p50 {median(taken['built-in']):.2f} s, max {max(taken['built-in']):.2f} s",
        f"{theirs / ours:.2f}x",
        f"<= {_GOAL:g}x",
        theirs / ours <= _GOAL,
        data={"seconds": taken},
    )
