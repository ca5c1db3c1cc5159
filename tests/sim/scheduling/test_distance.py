"""Services run near their data, follow it, and get the traffic of their own site; labels alone disturb nothing."""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace

import pytest

from actors.replica.messages import Propose, TransferLeadership
from argosy_core.rules.cluster.geography import DISTANCES, GEOGRAPHY
from argosy_core.rules.ingress.table import NEAR_WEIGHT
from argosy_core.rules.records import MACHINES
from argosy_core.store import commands
from argosy_core.store.store import prefix_end
from kernel.sim import Faults, World

from ..journeys.pool.layouts import servers_in
from ..journeys.pool.model import Pool
from ..journeys.pool.site import PoolSite
from ..journeys.project import DATABASE, ROWS, SERVER
from ..ports.names import SimNames

IMAGE = "r.test/app:1"
WEB = {**SERVER, "image": IMAGE}
DB = {**SERVER, "image": DATABASE, "volumes": [f"rows:{ROWS}"]}
#: Virtual seconds in which data settles here, and within which a service that follows it has begun to.
SETTLED_S = 10
FOLLOW_S = 20


class Sites(PoolSite):
    """A pool whose machines also resolve names."""

    def prepare(self) -> None:
        super().prepare()
        self.names = {name: SimNames() for name in self.machines}
        ports_of = self.fleet._ports

        def with_names(machine):
            ports, *rest = ports_of(machine)
            return replace(ports, names=self.names[machine.name]), *rest

        self._patch.setattr(self.fleet, "_ports", with_names)

    def deploy(self, application: str, **services: dict) -> None:
        for service in services.values():
            self.publish(service["image"])
        folder = self.folder / application
        folder.mkdir(parents=True, exist_ok=True)
        (folder / "compose.yaml").write_text(json.dumps({"services": services, "volumes": {"rows": {}}}))
        self.ok("app", "deploy", folder)

    def hosts(self, prefix: str) -> set[str]:
        """Return the machines that run units whose names begin so."""
        return {name for unit, names in self.fleet.books.running.items() if unit.startswith(prefix) for name in names}

    def label(self, **sites: str) -> None:
        for machine, site in sites.items():
            self.ok("machine", "metadata", machine, f"site={site}")
        self.world.run(FOLLOW_S)

    def findings(self) -> dict[str, dict]:
        report = self.ask("doctor", {})
        return {finding["id"]: finding for finding in (*report["problems"], *report["missing"])}

    def fix(self, finding_id: str) -> None:
        self.ok(*shlex.split(self.findings()[finding_id]["fix"])[1:])

    def traffic(self, machine: str, application: str) -> tuple[set[str], list[int]]:
        """Return the machines to which the web server's name leads from one, and the weights of its ingress."""
        self.names[machine].look_up(f"web.{application}.internal")
        self.world.run(2)
        instances = self.names[machine].table.services[f"web.{application}"].preferred
        servers = self.proxies[machine].wanted.servers[f"{application}.test"]
        return {instance.machine for instance in instances}, sorted(server.weight for server in servers)

    def records(self) -> dict[bytes, int]:
        stored = self.fleet.leader().host.raft.view.store.live
        return {key: item.mod for key, item in stored.items() if key.startswith(GEOGRAPHY)}


def replicas(application: str, count: int = 3, **extension: object) -> dict:
    route = f"{application}.test,port=80,tls=none"
    return {**WEB, "deploy": {**SERVER["deploy"], "replicas": count}, "x-argosy": {"route": route, **extension}}


@pytest.fixture
def start(tmp_path, monkeypatch) -> Iterator:
    monkeypatch.setattr("argosy.control.handlers.machine.following.SETTLED_S", SETTLED_S)
    monkeypatch.setattr("actors.leader.volumes.data_followers.SEARCH_S", 2.0)
    monkeypatch.setattr("actors.leader.volumes.data_followers.DataFollowers.gather_s", 2.0)
    with ExitStack() as stack:

        def started(layout: str, round_trip_ms: int = 10, **options: object) -> Sites:
            pool = Pool(1, servers_in(layout), round_trip_ms=round_trip_ms, **options)
            sites = Sites(stack.enter_context(World(1, Faults())), tmp_path, pool, monkeypatch)
            sites.world.run(5)
            return sites

        yield started


def test_clients_start_near_their_data_and_follow_it_once_it_has_settled(start):
    sites = start("a+bc")
    exclusive = {**WEB, "x-argosy": {"on_partition": "stop"}}
    sites.deploy("shop", app=replicas("shop", 2), cron=exclusive, db=DB)
    (first,) = sites.hosts("shop-")
    assert "near the data" in sites.run("unit", "why", "shop-cron").output

    second = min(sites.servers.keys() - {first})
    sites.ok("volume", "move", "shop.rows", second)
    sites.world.run(SETTLED_S / 2)
    assert sites.hosts("shop-app") == {first}
    assert "runs 10 ms away from the data" in sites.run("app", "status", "shop", "--verbose").output
    assert sites.world.run_until(lambda: first not in sites.hosts("shop-app"), 3 * FOLLOW_S)
    assert sites.hosts("shop-app") == {second}  # One replica serves while the other moves.
    sites.world.run(FOLLOW_S)
    assert sites.hosts("shop-cron") == {first}
    assert "it follows its data" in sites.run("unit", "status", "shop-app@1").output


def test_a_client_stays_until_its_image_has_arrived(start, monkeypatch):
    monkeypatch.setattr("actors.leader.volumes.data_followers.RETRY_S", 5.0)
    sites = start("a+bc")
    sites.deploy("shop", web=WEB, db=DB)
    sites.world.run(FOLLOW_S)
    (bare,) = (name for name in sites.servers if not sites.engines[name].pulled)
    sites.ok("volume", "move", "shop.rows", bare, "--no-block")
    sites.wait(lambda: sites.hosts("shop-db") == {bare})
    sites.registry.refusal = "toomanyrequests"
    sites.engines[bare].pulled[:] = [image for image in sites.engines[bare].pulled if "/app" not in image]
    before = sites.hosts("shop-web")
    assert not sites.world.run_until(lambda: sites.hosts("shop-web") != before, 2 * FOLLOW_S)
    sites.registry.refusal = ""
    sites.wait(lambda: sites.hosts("shop-web") == {bare}, 400)


def test_labels_change_neither_places_nor_traffic_until_the_doctors_offer_is_taken(start):
    sites = start("a+bc", is_labelled_late=True)
    even = ({"m1", "a1", "a2"}, [1, 1, 1])
    near = ({"a1"}, [1, 1, NEAR_WEIGHT])
    sites.deploy("shop", web=WEB, db=DB)
    sites.deploy("old", web=replicas("old"))
    assert "takes 10 ms" in sites.findings()["site-labels"]["reason"]
    starts = sites.fleet.books.starts

    sites.label(m1="a", a1="b", a2="c")
    assert sites.fleet.books.starts == starts
    assert sites.traffic("a1", "old") == even
    sites.deploy("new", web=replicas("new"))
    sites.deploy("off", web=replicas("off", prefer_site=False))
    assert sites.traffic("a1", "new") == near
    assert "the traffic of web.old is" in sites.findings()["unused-sites"]["reason"]
    assert "nothing was changed" in sites.run("cluster", "rebalance", "--sites").output
    assert sites.traffic("a1", "old") == even

    sites.fix("far-from-data/shop")
    sites.wait(lambda: sites.hosts("shop-web") == sites.hosts("shop-db"))
    assert sites.traffic("a1", "old") == near
    assert sites.traffic("a1", "off") == even
    assert not sites.findings().keys() & {"site-labels", "unused-sites", "far-from-data/shop"}

    sites.label(a2="b")
    assert sites.traffic("a1", "new") == near
    assert "site-labels/b" in sites.findings()
    sites.fix("unused-sites")
    assert sites.traffic("a1", "new") == ({"a1", "a2"}, [1, NEAR_WEIGHT, NEAR_WEIGHT])


def test_the_doctor_offers_one_label_for_each_place(start):
    sites = start("abc+b", is_labelled_late=True)
    for command in sites.findings()["site-labels"]["fix"].split(" && "):
        sites.ok(*shlex.split(command)[1:])
    labels = {row["name"]: row["metadata"].get("site") for row in sites.ask("machine.list", {})}
    assert len(set(labels.values())) == 3
    assert labels["m2"] == labels["a1"]
    assert not [finding for finding in sites.findings() if finding.startswith("site-labels")]


def test_an_upgrade_moves_nothing(start, monkeypatch):
    """The store of an old release has no distances."""
    with monkeypatch.context() as old:
        old.setattr("actors.local.identity.VERSION", "0.11.0")
        old.setattr("actors.leader.cluster.surveyor.Survey.changes", lambda *_: {})
        sites = start("a+bc")
        sites.deploy("shop", web=replicas("shop"), db=DB)
    assert not sites.records()
    starts = sites.fleet.books.starts
    raft = sites.fleet.leader().host.raft
    for key, item in raft.view.store.range(MACHINES, prefix_end(MACHINES)):
        raft.ask(Propose(commands.put(key, item.value.replace(b"0.11.0", b"0.12.0"))))
    sites.world.run(FOLLOW_S)
    assert DISTANCES in sites.records()
    assert sites.fleet.books.starts == starts
    assert sites.traffic("m1", "shop") == ({"m1", "a1", "a2"}, [1, 1, 1])
    assert "far-from-data/shop" in sites.findings()


def test_near_sites_share_replicas_and_traffic(start):
    sites = start("c+aaab", round_trip_ms=1)
    sites.deploy("shop", web=replicas("shop"), db=DB)
    assert {sites.servers[name].site for name in sites.hosts("shop-web")} == set("abc")
    assert sites.traffic("m1", "shop") == (sites.hosts("shop-web"), [1, 1, 1])
    assert not sites.records()


def test_an_application_fails_over_to_one_site_and_the_distances_are_not_written_again(start):
    sites = start("abc")
    sites.ok("storage", "enable")
    sites.deploy("shop", app=replicas("shop"), db=DB)
    (first,) = sites.hosts("shop-")
    records = sites.records()
    sites.machines[first].crash()
    sites.wait(lambda: sites.hosts("shop-db") and sites.hosts("shop-app"))
    assert len(sites.hosts("shop-")) == 1
    sites.machines[first].start()
    sites.world.run(FOLLOW_S)
    sites.fleet.leader().host.raft.tell(TransferLeadership())
    sites.world.run(FOLLOW_S)
    assert sites.records() == records


def test_a_database_starts_near_the_storage_and_the_doctor_brings_it_back(start):
    sites = start("aaa+b")
    sites.ok("storage", "enable", "--machine=m1", "--machine=m2", "--machine=m3")
    sites.deploy("shop", app=WEB, db=DB)
    assert "a1" not in sites.hosts("shop-")
    sites.ok("volume", "move", "shop.rows", "a1")
    sites.fix("far-from-storage/shop")
    assert "far-from-storage/shop" not in sites.findings()


def test_a_pod_joins_a_pinned_database_and_follows_it_as_a_whole(start):
    sites = start("a+bc")
    for machine in ("a2", "m1"):
        sites.ok("machine", "metadata", machine, "disk=ssd")
    pinned = {**DB, "deploy": {**SERVER["deploy"], "placement": {"constraints": ["node.labels.disk==ssd"]}}}
    app = {**WEB, "x-argosy": {"prefer_site": False}}
    sites.deploy("shop", app=app, agent={**WEB, "network_mode": "service:app"}, db=pinned)
    assert sites.hosts("shop-") == {"a2"}
    sites.ok("volume", "move", "shop.rows", "m1")
    sites.wait(lambda: sites.hosts("shop-") == sites.hosts("shop-agent") == {"m1"})


def test_a_machine_that_gets_the_label_of_a_distant_site_does_not_make_that_site_near(start):
    sites = start("a+ab")
    sites.deploy("shop", web=replicas("shop"))
    near = ({"a2"}, [1, 1, NEAR_WEIGHT])
    assert sites.traffic("a2", "shop") == near
    sites.label(a1="b")
    assert sites.traffic("a2", "shop") == near


def test_a_rebalance_returns_a_replica_to_a_site_that_was_lost(start):
    sites = start("a+ab", round_trip_ms=1)
    sites.deploy("shop", web=replicas("shop", 2))
    sites.machines["a2"].crash()
    sites.wait(lambda: sites.hosts("shop-web") == {"m1", "a1"})
    sites.machines["a2"].start()
    sites.world.run(FOLLOW_S)
    assert "a2" in sites.run("cluster", "rebalance", "--apply").output
    sites.wait(lambda: "a2" in sites.hosts("shop-web"))
    assert "nothing would move" in sites.run("cluster", "rebalance").output
