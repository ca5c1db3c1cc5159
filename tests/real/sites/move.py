"""The steps of docs/guides/changing-provider.md, for its test and its benchmark.

These machines have neither sshd nor systemd, so hosts are started with the settings that ``machine add`` would write.
"""

from __future__ import annotations

import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from ...waiting import PATIENCE_S, wait_until
from ..storage.site import await_storage
from .database import Client, DatabaseSites, started

OLD = (1, 2, 3)
NEW = (4, 5, 6)
ROUND_TRIP_S = 0.03


@contextmanager
def at_old_provider(folder: Path) -> Iterator[DatabaseSites]:
    """Run the database on three machines that use private addresses, which the three new ones cannot reach."""
    layout = ["old"] * len(OLD) + ["new"] * len(NEW)
    with started(DatabaseSites(folder, layout, private=["old"], client_site="old")) as cluster:
        cluster.do("storage", "enable", "--size", "2G")
        cluster.deploy()
        cluster.set_round_trip(ROUND_TRIP_S)
        yield cluster


def move(cluster: DatabaseSites, client: Client) -> None:
    """Move everything to the new machines, and switch the old ones off."""
    for number in OLD:
        _publish_address(cluster, number)
        client.await_commit()
    home = cluster.home()
    for old, new in zip(sorted(OLD, key=lambda number: number == home), NEW, strict=True):
        _replace(cluster, old, new)
        client.await_commit()
        print(f"so far, {len(client.writes)} requests have succeeded, and {client.failures} have failed")
    cluster.do("storage", "status")


def _replace(cluster: DatabaseSites, old: int, new: int) -> None:
    cluster.add(new)
    cluster.do("storage", "enable", "--machine", f"h{new}", "--accept-distance")
    cluster.may_exit.add(f"h{old}")
    cluster.do("machine", "retire", f"h{old}")
    cluster.cut_power(old)


def _publish_address(cluster: DatabaseSites, number: int) -> None:
    name = f"h{number}"
    os.kill(cluster.pid(number), signal.SIGTERM)
    cluster.running[number].wait(PATIENCE_S)
    cluster.network.addresses[name] = cluster.network.public[name]
    cluster.start(number)
    wanted = (cluster.address(number), "ready")
    wait_until(
        "its address", lambda: wanted in [(row["address"], row["state"]) for row in cluster.json("machine", "list")]
    )
    cluster.await_network()
    await_storage(cluster)
