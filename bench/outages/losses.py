"""A machine loses its power: how long until its units run and are healthy elsewhere."""

from __future__ import annotations

import sys
import time
from collections.abc import Iterable
from functools import partial
from itertools import cycle, islice
from typing import Any

from ..hosts import MACHINES, ArgosyCluster
from ..lab import Lab, median
from ..programs import ROOT
from ..table import Row
from ..waiting import until

UNITS = 6
_GOAL_S = 5.0
_SERVER = """
[Service]
ExecStart={python} -S -E {program}
Restart=always
RestartSec=200ms
TimeoutStopSec=2s

[X-Argosy]
Port=http
HealthCheck=http://:PORT/
HealthInterval=500ms
HealthTimeout=2s
"""


def lose(cluster: ArgosyCluster, kinds: Iterable[str]) -> dict[str, list[float]]:
    """Seconds until the units of a lost machine are healthy elsewhere: a ``follower``'s, or the ``leader``'s."""
    units = [f"server@{n}" for n in range(1, UNITS + 1)]
    content = _SERVER.format(python=sys.executable, program=ROOT / "bench" / "server.py")
    cluster.submit("server@.service", content)
    taken: dict[str, list[float]] = {"follower": [], "leader": []}
    for kind in kinds:
        cluster.await_whole()
        cluster.change("start", *units)  # spread over all machines
        taken[kind].append(_lose_one(cluster, (cluster.leader() + (kind == "follower")) % MACHINES))
        cluster.change("unload", *units)
    cluster.change("destroy", *units)
    return taken


def lost(lab: Lab) -> list[Row]:
    """In turn a follower's machine and the leader's, whose loss also costs an election."""
    taken = lose(lab.argosy, islice(cycle(("follower", "leader")), lab.effort.losses))
    both = taken["follower"] + taken["leader"]
    parts = ", ".join(f"a {kind}'s {median(times):.2f} s" for kind, times in taken.items() if times)
    return [
        Row(
            "machine lost -> its units healthy elsewhere",
            f"p50 {median(both):.2f} s, max {max(both):.2f} s ({parts})",
            "SwarmKit 8-16 s, Nomad 10-30 s (published)",
            "-",
            f"p99 <= {_GOAL_S:g} s",
            max(both) <= _GOAL_S,
            data={"seconds": taken},
        )
    ]


def _healthy(row: dict[str, Any]) -> bool:
    return bool(row["active"] == "active" and row["health"] == "passing")


def _all_healthy(cluster: ArgosyCluster) -> list[dict[str, Any]]:
    """The units, once all of them are; before that nothing."""
    rows: list[dict[str, Any]] = cluster.ask("unit.list")
    return rows if all(map(_healthy, rows)) else []


def _lose_one(cluster: ArgosyCluster, victim: int) -> float:
    """Power off, wait for its units elsewhere, power on; seconds of the first two."""
    rows = until("all units healthy", partial(_all_healthy, cluster))
    name = f"m{victim + 1}"
    gone = {row["unit"] for row in rows if row["machine"] == name}
    assert gone, f"{name} has no unit"
    session = cluster.session((victim + 1) % MACHINES)
    session.try_ask("unit.list", 5.0)

    def elsewhere() -> bool:
        now = {row["unit"]: row for row in session.try_ask("unit.list", 2.0)}
        return all(now[u]["machine"] not in ("", name) and _healthy(now[u]) for u in gone)

    begun = time.perf_counter()
    cluster.power_off(victim)
    until(f"the units of {name} elsewhere", elsewhere)
    taken = time.perf_counter() - begun
    session.client().close()
    cluster.boot(victim)
    cluster.await_whole()
    return taken
