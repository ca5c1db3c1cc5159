"""PostgreSQL on Ceph across sites: the cost of distance, the loss of a site, and the move to another provider."""

from __future__ import annotations

import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.real.sites import move
from tests.real.sites.database import Client, DatabaseSites, started
from tests.real.storage.site import missing

from ..lab import Lab, MissingError, median
from ..table import Row
from .sites import keep_logs

ROUND_TRIPS_MS = (0, 2, 10, 20)
#: Seconds of each run of pgbench.
_RUN_S = 8
#: Each transaction is one insert, so that clients wait only for the storage, and not for each other's locks.
_PGBENCH = """
cd /dev/shm
echo 'insert into rows values (-1)' | pgbench -n -f - -c {clients} -T {seconds} --log >/dev/null
cat pgbench_log.* && rm pgbench_log.*
"""


def commits(lab: Lab) -> list[Row]:
    """PostgreSQL's commits while the three sites of the storage are 0, 2, 10 and 20 ms apart."""
    rows = []
    with in_sites(lab, "abc") as cluster:
        for round_trip_ms in ROUND_TRIPS_MS:
            cluster.set_round_trip(round_trip_ms / 1000)
            alone = _commit_times_ms(cluster, 1)
            together = _commit_times_ms(cluster, 8)
            rates = f"{len(alone) / _RUN_S:.0f}/s with 1 client, {len(together) / _RUN_S:.0f}/s with 8"
            rows.append(Row(f"commits on Ceph, sites {round_trip_ms} ms apart", f"p50 {median(alone):.1f} ms; {rates}"))
    return rows


def power_cuts(lab: Lab) -> list[Row]:
    """Each of three sites loses power in turn, until PostgreSQL commits again; beside the loss of its machine alone."""
    pauses: dict[str, float] = {}
    with in_sites(lab, "aabbcc") as cluster, Client(cluster, timeout_s=2).writing() as client:
        cluster.set_round_trip(0.005)
        machine_s = _pause(lab, cluster, client, [cluster.home()])
        left = sorted(set(cluster.layout.values()))
        while left:
            home = cluster.layout[cluster.home()]
            site = home if home in left else left[0]
            left.remove(site)
            name = f"{site} with the database" if site == home else site
            pauses[name] = _pause(lab, cluster, client, cluster.numbers_in(site))
        lost = client.lost()
    worst = max(pauses.values())
    return [
        Row(
            "six machines in three sites 5 ms apart: a site loses power -> next commit",
            f"max {worst:.1f} s; {len(lost)} of {len(client.writes):,} acknowledged writes lost",
            f"the database's machine alone {machine_s:.1f} s",
            f"{worst / machine_s:.2f}x",
            goal="<= 2x, none lost",
            met=worst <= 2 * machine_s and not lost,
            note=", ".join(f"{name} {seconds:.1f} s" for name, seconds in pauses.items()),
        )
    ]


def changing_provider(lab: Lab) -> list[Row]:
    """A live cluster moves from private addresses to another provider, 30 ms away."""
    with _folder(lab) as folder, move.at_old_provider(folder) as cluster, Client(cluster, 10).writing() as client:
        began = time.monotonic()
        move.move(cluster, client)
        taken_s = time.monotonic() - began
        pause_s = client.longest_pause(began)
        lost = client.lost()
    return [
        Row(
            "the move to another provider, 30 ms away",
            f"{len(lost)} of {len(client.writes):,} acknowledged writes lost; {client.failures} requests failed",
            goal="none lost",
            met=not lost,
            note=f"{taken_s:.0f} s in all; the longest pause of commits was {pause_s:.1f} s",
        )
    ]


def _commit_times_ms(cluster: DatabaseSites, clients: int) -> list[float]:
    output = cluster.in_database("sh", "-ec", _PGBENCH.format(clients=clients, seconds=_RUN_S))
    return [int(line.split()[2]) / 1000 for line in output.splitlines()]


def _pause(lab: Lab, cluster: DatabaseSites, client: Client, numbers: list[int]) -> float:
    client.await_commit()
    began = time.monotonic()
    for number in numbers:
        cluster.network.unplug(cluster[number].name)
    for number in numbers:
        cluster.cut_power(number)
    seconds = client.longest_pause(began)
    lab.say(f"without the machines {numbers}, commits paused for {seconds:.1f} s")
    for number in numbers:
        cluster.power_on(number)
    cluster.await_settled()
    return seconds


@contextmanager
def in_sites(lab: Lab, layout: str) -> Iterator[DatabaseSites]:
    """Start PostgreSQL on a storage that has all machines of this layout as its members."""
    with _folder(lab) as folder, started(DatabaseSites(folder, layout)) as cluster:
        cluster.add(*range(4, len(layout) + 1))
        cluster.do("storage", "enable", "--size", "2G")
        cluster.deploy()
        cluster.await_settled()
        yield cluster


@contextmanager
def _folder(lab: Lab) -> Iterator[Path]:
    if reason := missing():
        raise MissingError(reason)
    lab.unshare()
    lab.say("starting machines in several sites")
    folder = Path(tempfile.mkdtemp(dir=lab.folder))
    try:
        yield folder
    finally:
        keep_logs(folder, "h?.log")
