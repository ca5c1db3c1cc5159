"""The metrics of applications, and the command that sets their listener."""

from __future__ import annotations

import pytest

from actors.leader.monitoring.gauges import ClusterGauges
from argosy_core.rules.records import key_of
from argosy_core.rules.storage.volumes import USAGE, VolumeUsage
from kernel.sim import Faults, World
from metrics.catalogue import CATALOGUE

from ..ingress.edge import Edge
from ..storage.test_releases import keeping
from ..storage.volume_site import VolumeSite
from . import shop as units
from .test_maintenance import Site


@pytest.fixture
def site(monkeypatch):
    with World(1, Faults()) as world:
        made = Site(edge := Edge(world, monkeypatch), monkeypatch)
        edge.ask("ingress.enable")
        assert not made.outcome(made.texts())
        yield made


def gauges(site):
    found = site.fleet.do("host.gauges")
    assert all(len(one["labels"]) == len(CATALOGUE[one["name"]].labels) for one in found)
    return {" ".join([one["name"].removeprefix("argosy_"), *one["labels"]]): one["value"] for one in found}


def test_more_replicas_add_no_series(site):
    before = gauges(site)
    site.fleet.do("app.deploy", **units.arguments(site.texts(), replicas=6))
    site.ended()
    after = gauges(site)
    assert after.keys() == before.keys()
    assert (before["app_instances_wanted shop"], after["app_instances_healthy shop"]) == (5, 9)
    assert after["app_release_timestamp_seconds shop"] > before["app_release_timestamp_seconds shop"]


def test_a_failed_release_and_its_window_show(site):
    names = ("app_release shop", "app_release_failed shop", "route_paused shop.test shop")
    assert [gauges(site)[name] for name in names] == [1, 0, 0]
    site.in_window(migrate="bad")
    site.ended()
    assert [gauges(site)[name] for name in names] == [1, 1, 1]


def test_the_space_of_a_replicated_volume_shows(monkeypatch):
    with World(1, Faults()) as world:
        stage = VolumeSite(world)
        shop = units.Shop(stage, monkeypatch)
        assert not shop.outcome({"db": keeping("data")})
        [row] = stage.fleet.do("volume.list")
        stage.store(key_of(USAGE, stage.record(row["volume"]).name), VolumeUsage(1000, 400))
        assert gauges(shop)[f"volume_free_bytes shop {row['volume']} block"] == 600
        assert gauges(shop)["app_backup_timestamp_seconds shop"] == gauges(shop)["machines_stalled"] == 0


def test_only_the_leader_exports_them_and_only_while_it_is_scraped(monkeypatch):
    with World(1, Faults()) as world:
        systems = [machine.host.system for machine in Edge(world, monkeypatch, size=3).fleet.machines]
        for system in systems:
            system.spawn(ClusterGauges, name="gauges")

        def scrape_after(seconds):
            world.run(seconds)
            return sum(one.name == "argosy_machines_stalled" for system in systems for one in system.metrics())

        monkeypatch.setattr("actors.leader.monitoring.gauges._WATCHED_S", 10.0)
        assert [scrape_after(seconds) for seconds in (1, 1, 20, 1)] == [0, 1, 0, 1]


def test_wrong_settings_of_the_listener_are_refused(site):
    assert "no private network" in site.refusal("cluster.metrics", is_on=True)
    assert "from 1024 to 65535" in site.refusal("cluster.metrics", is_on=True, port=443)
    assert "neither an IP address" in site.refusal("cluster.metrics", is_on=True, allow=["prometheus"])
    assert "apply only to" in site.refusal("cluster.metrics", port=9000)
    assert not site.fleet.do("cluster.metrics")["is_on"]
    site.fleet.do("cluster.metrics", is_on=True, allow=["192.0.2.7"])
    assert list(site.fleet.do("cluster.metrics", is_on=True, port=9000)["allow"]) == ["192.0.2.7/32"]
