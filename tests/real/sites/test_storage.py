"""Real Ceph behind routers, with WireGuard: a site loses power, a link breaks, and a cluster changes its provider."""

from __future__ import annotations

import re
import time
from pathlib import Path

import pytest

from argosy_core.rules.storage.spread import REVERT

from ...waiting import wait_until
from ..storage.site import await_end_of_detour, await_storage, ceph, ceph_config, missing
from . import move
from .database import Client, DatabaseSites, started

pytestmark = [pytest.mark.skipif(bool(missing()), reason=missing())]


def monitors(cluster: DatabaseSites, number: int) -> set[str]:
    return {monitor["name"] for monitor in ceph(cluster, number, "mon", "dump")["mons"]}


def metadata_server(cluster: DatabaseSites, number: int) -> int:
    """Return the number of the machine whose metadata server is active, or 0."""
    servers = ceph(cluster, number, "fs", "dump")["filesystems"][0]["mdsmap"]["info"].values()
    return next((int(server["name"][1:]) + 1 for server in servers if server["state"] == "up:active"), 0)


def sites_of_copies(cluster: DatabaseSites) -> set[str]:
    """Return the sites that serve each placement group, according to Ceph's own map."""
    file = str(cluster.folder / "osdmap")
    cluster[3].ok("ceph", "-c", str(ceph_config(cluster, 3)), "osd", "getmap", "-o", file)
    groups = re.findall(r"^\S+\t\[([\d,]+)\]", cluster[3].ok("osdmaptool", file, "--test-map-pgs-dump"), re.MULTILINE)
    return {"".join(sorted(cluster.layout[int(disk) + 1] for disk in disks.split(","))) for disks in groups}


def test_a_storage_that_is_spread_outlasts_the_site_with_half_of_its_members(tmp_path: Path) -> None:
    """It has four members, so that two cores are enough beside other tests."""
    with started(DatabaseSites(tmp_path, "aabc")) as cluster:
        cluster.do("storage", "enable", "--size", "2G")
        cluster.do("machine", "drain", "h3")
        cluster.deploy()
        cluster.do("machine", "undrain", "h3")
        cluster.set_round_trip(0.005)
        cluster.add(4)
        with Client(cluster, timeout_s=10).writing() as client:
            assert "each synced write" in cluster.do("storage", "enable", "--machine", "h4")
            cluster.await_settled()
            assert "aab" in sites_of_copies(cluster)
            assert "2 of its 3 monitors" in cluster.do("app", "status", "shop", "--verbose")

            cluster.do("storage", "spread", "sites")
            cluster.await_settled()
            assert sites_of_copies(cluster) == {"abc"}
            assert monitors(cluster, 3) == {"s0", "s2", "s3"}
            assert REVERT in cluster.argosy("storage", "disable", "--machine", "h4").stderr
            cluster.do("storage", "status")
            wait_until("the verdict", lambda: "any one site: yes" in cluster.ok("app", "status", "shop"))

            assert cluster.layout[cluster.home()] == "a"
            began = time.monotonic()
            cluster.cut_site_power("a")
            print(f"commits paused for {client.longest_pause(began):.1f} s")
            assert not client.lost()
            cluster.power_site_on("a")
            cluster.await_settled()
            assert sites_of_copies(cluster) == {"abc"}

            cluster.do(*REVERT.split()[1:])
            await_storage(cluster)
            cluster.do("storage", "disable", "--machine", "h4")
            await_storage(cluster)
            assert monitors(cluster, 3) == {"s0", "s1", "s2"}
            client.await_commit()
            assert not client.lost()


def test_a_broken_link_costs_neither_a_copy_nor_a_monitor(tmp_path: Path) -> None:
    """The link is that between the database and the active metadata server, unless they share a machine."""
    with started(DatabaseSites(tmp_path, "abc")) as cluster:
        cluster.do("storage", "enable", "--size", "2G")
        cluster.deploy()
        cluster.await_settled()
        home = cluster.home()
        other, third = sorted({1, 2, 3} - {home}, key=lambda number: number != metadata_server(cluster, home))

        def is_avoided() -> bool:
            quorum = ceph(cluster, home, "quorum_status")
            disks = ceph(cluster, home, "osd", "dump")["osds"]
            has_settled = len(quorum["quorum"]) == 3 and quorum["quorum_age"] >= 10
            primaries = [disk["osd"] + 1 for disk in disks if disk["primary_affinity"]]
            return has_settled and all(disk["up"] for disk in disks) and primaries == [third]

        with Client(cluster, timeout_s=10).writing() as client:
            cluster.network.cut_pair(f"h{home}", f"h{other}")
            wait_until("the detour", is_avoided, look_s=3)
            wait_until("the third metadata server", lambda: metadata_server(cluster, home) == third, look_s=3)
            client.await_commit()
            assert f"h{home}: its link to h{other} is broken" in await_storage(cluster, "degraded")["reason"]

            cluster.network.heal_pair(f"h{home}", f"h{other}")
            await_end_of_detour(cluster, third)
            cluster.await_settled()
            client.await_commit()
            assert not client.lost()


def test_a_live_cluster_moves_from_private_addresses_to_a_distant_provider(tmp_path: Path) -> None:
    with move.at_old_provider(tmp_path) as cluster, Client(cluster, timeout_s=10).writing() as client:
        move.move(cluster, client)
        assert not client.lost()
        assert monitors(cluster, 4) == {"s3", "s4", "s5"}
        assert await_storage(cluster)["round_trip_s"] < move.ROUND_TRIP_S
        assert {row["name"] for row in cluster.json("machine", "list") if row["voter"]} == {"h4", "h5", "h6"}
