"""A confirmed command about machines, storage or addresses is refused if what it has shown changes meanwhile."""

from __future__ import annotations

from unittest import mock

import pytest

from kernel.sim import Faults, World

from ...outside.dns_providers import ORIGIN, Row, credentials
from ..membership.test_retirement import cluster, start_database, start_on
from ..person import OUT_OF_DATE, agree, assert_tied
from ..retiring import operating
from ..steering.cloud import Rented
from ..steering.test_dns_safety import pair, zone
from ..storage.test_sites import GIB, Sites
from ..troubles.test_volatile_paths import NOTES, shell, submit

__all__ = ["pair", "shell", "zone"]
pytestmark = pytest.mark.thorough("Each needs its own cluster; going_back/test_confirmations.py checks the mechanism.")


def test_a_retirement_moves_what_it_has_named():
    with cluster() as (stage, shell):
        start_database(stage, "m2")
        assert_tied(shell, "machine retire m2", lambda: start_on(stage, "m2", late=""))


def test_a_removal_gives_up_the_volumes_that_it_has_named():
    with cluster() as (stage, shell):
        start_database(stage, "m2")
        assert_tied(shell, "machine remove m2 --force", lambda: start_on(stage, "m2", late="StateDirectory=late"))


def test_the_storage_spreads_over_the_sites_that_it_has_named():
    with World(1, Faults()) as world:
        sites = Sites(world, "aabc")
        sites.ceph.used = 5 * GIB
        sites.grow()
        with operating(sites.fleet) as shell:
            assert_tied(shell, "storage spread sites", lambda: shell.ok("machine", "metadata", "m2", "site=b"))


def test_a_rollout_erases_the_paths_that_it_has_named(shell):
    def add(name):
        submit(shell, f"{name}.service", f"{NOTES.replace('/srv/notes', f'/srv/{name}')}[X-Fleet]\nMachineID=m1\n")

    add("first")
    assert_tied(shell, "release rollout 2.0", lambda: add("second"))


def test_the_cluster_takes_over_the_records_that_it_has_named(pair, zone, tmp_path):
    (tmp_path / "dns.txt").write_text(credentials("cloudflare"))
    line = f"ingress dns enable shop.{ORIGIN} --zone {ORIGIN} --provider cloudflare --credentials dns.txt"
    with operating(pair.fleet) as shell:
        assert_tied(shell, line, lambda: zone.rows.append(Row("shop", "A", "192.0.2.77")), tmp_path)


def test_a_tour_visits_the_machines_that_it_has_named(monkeypatch):
    def lose_a_machine():
        rented.machine("a1").crash()
        world.run(60)

    visitor = mock.MagicMock(**{"fetch.return_value": ""})
    monkeypatch.setattr("argosy.cli.commands.traffic.ingress_steering.Visitor", lambda *_: visitor)
    with World(1, Faults()) as world:
        rented = Rented(world, monkeypatch, 1, 2)
        rented.enable()
        world.run(30)
        with operating(rented.fleet) as shell:
            assert OUT_OF_DATE in agree(shell, "ingress test http://shop.test", lose_a_machine).stderr
