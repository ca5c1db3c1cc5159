"""PostgreSQL on Ceph, while one link between two members is cut."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from itertools import combinations
from typing import NamedTuple

from tests.real.sites.database import Client, DatabaseSites
from tests.real.storage.probes import broken
from tests.real.storage.site import await_end_of_detour, await_storage

from ..lab import Lab
from ..table import Row
from . import machines
from .distances import in_sites

PAUSE_S_MAX = 30.0
#: Seconds after which the client connects again.
_TIMEOUT_S = 5.0


class _Cut(NamedTuple):
    name: str
    pause_s: float  # the longest one, until the storage is healthy again
    restarts: int  # of the database


def three_members(lab: Lab) -> list[Row]:
    """Each link between three members is cut in turn."""
    with in_sites(lab, "abc") as cluster, Client(cluster, _TIMEOUT_S).writing() as client:
        cuts = [_cut(lab, cluster, client, ends) for ends in combinations(cluster.machines, 2)]
        return [_row(lab, "three members: each link", cuts, client)]


def five_members(lab: Lab) -> list[Row]:
    """Each link between two monitors is cut in turn, and then again while a disk in the site of one end is down.

    With a disk down in the third site, some data would have its only two copies at the ends of the link.
    """
    with in_sites(lab, "aabbc") as cluster, Client(cluster, _TIMEOUT_S).writing() as client:
        cluster.set_round_trip(0.005)
        members = await_storage(cluster)["machines"]
        monitors = [int(member["machine"].removeprefix("h")) for member in members if member["monitor"]]
        links = list(combinations(monitors, 2))
        cuts = [_cut(lab, cluster, client, ends) for ends in links]
        rows = [_row(lab, "five members in three sites: each link between two monitors", cuts, client)]
        cuts = []
        for ends in links:
            neighbours = [number for end in ends for number in cluster.numbers_in(cluster.layout[end])]
            cuts.append(_cut(lab, cluster, client, ends, max(set(neighbours).difference(ends))))
        return [*rows, _row(lab, "the same with a disk down elsewhere: each link", cuts, client)]


def _cut(lab: Lab, cluster: DatabaseSites, client: Client, ends: tuple[int, int], failed_disk: int = 0) -> _Cut:
    names = [cluster[number].name for number in ends]
    with _without_disk(cluster, failed_disk) if failed_disk else nullcontext():
        client.await_commit()
        first = len(client.writes) - 1
        began = time.monotonic()
        cluster.network.cut_pair(*names)
        time.sleep(lab.effort.cut_s)
        cluster.network.heal_pair(*names)
    await_end_of_detour(cluster, ends[0])
    cluster.await_settled()
    pause_s = client.longest_pause(began)
    restarts = len({write.server for write in client.writes[first:]}) - 1
    name = "-".join(names) + (f" without h{failed_disk}" if failed_disk else "")
    lab.say(f"{name}: commits paused for {pause_s:.1f} s, and the database restarted {restarts} times")
    return _Cut(name, pause_s, restarts)


@contextmanager
def _without_disk(cluster: DatabaseSites, number: int) -> Iterator[None]:
    """The member's OSD exits at every start, as after a bad update."""
    with broken(cluster[number], "ceph-osd"):
        machines.send(cluster[number], "KILL", r"(\S*/)?ceph-osd ")
        await_storage(cluster, "degraded")
        yield


def _row(lab: Lab, work: str, cuts: list[_Cut], client: Client) -> Row:
    lost = client.lost()
    worst = max(cut.pause_s for cut in cuts)
    restarts = sum(cut.restarts for cut in cuts)
    return Row(
        f"{work} is cut for {lab.effort.cut_s:g} s -> longest pause of commits",
        f"{worst:.1f} s; {len(lost)} of {len(client.writes):,} acknowledged writes lost; {restarts} database restarts",
        goal=f"<= {PAUSE_S_MAX:g} s, none lost",
        met=worst <= PAUSE_S_MAX and not lost,
        note=", ".join(f"{cut.name} {cut.pause_s:.1f} s" for cut in cuts),
        data={"cuts": [cut._asdict() for cut in cuts]},
    )
