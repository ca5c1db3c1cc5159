"""The ingress holds the requests of healthy routes while a service that they depend on moves."""

from __future__ import annotations

from collections import Counter

import pytest

from actors.leader.scheduling import pauses
from actors.machine import ShutDown
from argosy_core.rules.ingress.pauses import IN_FLIGHT_S, PAUSES
from argosy_core.rules.ingress.proxy import HOLD_S
from argosy_core.rules.ingress.records import CONFIRMATIONS
from argosy_core.rules.records import ENDPOINTS, EndpointRecord
from kernel.sim import Faults, World

from ..apps.shop import arguments
from ..apps.test_reaching import add_bridges
from ..ports.processes import SimProcesses
from ..steering.cloud import Rented
from .edge import Edge, file

SERVICE = (
    "[Service]\nExecStart=/bin/serve\nUser=app\nRestart=always\n"
    "[X-Argosy]\nApplication=shop\nUpdate=monitor 1s\nPort=http\nWithdrawDelay=1s\n"
)
CHECK = "HealthCheck=http://:PORT/\nHealthInterval=1s\n"
ON_VOTER = "[X-Fleet]\nMachineMetadata=tier=front\n"
ON_AGENT = "[X-Fleet]\nMachineMetadata=tier=back\n"
SHOP = {
    "db": SERVICE + CHECK + ON_AGENT,
    "api": SERVICE + CHECK + "StartRequires=shop-db.service\n" + ON_VOTER,
    "web@": SERVICE + "StartAfter=shop-api.service\nRoute=shop.test,tls=none\n" + ON_VOTER,
    "docs": SERVICE + "Route=docs.test,tls=none\n" + ON_VOTER,
}


class Site(Edge):
    """The database runs on one of two agents, and all else on the voters."""

    def __init__(self, world, monkeypatch, texts=SHOP, size=1):
        self.failing = set()
        self.is_drained = False
        super().__init__(world, monkeypatch, size, agents=2)
        for name in self.proxies:
            self.ask("machine.metadata", machine=name, metadata={"tier": "back" if name[0] == "a" else "front"})
        self.ask("ingress.enable")
        self.ask("app.deploy", **arguments(texts))
        self.wait(lambda: self.ask("app.status", name="shop")["state"] == "running", 60)
        self.home = self.where("shop-db") or self.where("shop-db@1")
        self.other = "a2" if self.home == "a1" else "a1"

    def prepare(self, fleet, monkeypatch):
        fleet.has_engines = True
        super().prepare(fleet, monkeypatch)
        probe = SimProcesses.probe

        def probe_or_fail(processes, check, done):
            is_failing = check.instance is not None and check.instance.unit in self.failing
            probe(processes, check, lambda passed, detail: done(passed and not is_failing, detail))

        monkeypatch.setattr(SimProcesses, "probe", probe_or_fail)

    def paused(self):
        return self.proxies[self.other].wanted.paused

    def is_offered(self):
        """Return whether clients can still connect to the database on its first machine."""
        endpoints = (EndpointRecord.load(item.value) for item in self.stored(ENDPOINTS).values())
        is_listed = any(endpoint.service == "db.shop" and not endpoint.withdrawal for endpoint in endpoints)
        return is_listed and self.where("shop-db") == self.home

    def drain(self, **options):
        self.is_drained = True
        self.ask("machine.drain", machine=self.home, no_block=True, **options)

    def shut_down(self):
        self.machine(self.home).host.system.find("machine").ask(ShutDown(60.0), block=False)

    def rebalance(self):
        self.ask("machine.metadata", machine=self.home, metadata={"crowded": "yes"})
        self.put(load_="[X-Fleet]\nMachineMetadata=crowded=yes\n")
        self.do("unit.start", "load@1", "load@2", "load@3")
        self.ask("cluster.rebalance", apply=True)

    def await_resumption(self, seconds=5.0):
        self.wait(lambda: not self.paused(), seconds)
        assert self.home in self.where("argosy-ingress") or not self.is_drained, "it answers the requests that it held"
        self.wait(lambda: not self.stored(PAUSES), IN_FLIGHT_S + 4)
        self.wait(lambda: self.home not in self.where("argosy-ingress") or not self.is_drained, 5)


@pytest.fixture
def world():
    with World(1, Faults()) as made:
        yield made


@pytest.mark.parametrize("move", [Site.drain, Site.shut_down, Site.rebalance])
def test_dependent_routes_pause_from_before_the_stop_until_the_whole_chain_is_healthy(world, monkeypatch, move):
    site = Site(world, monkeypatch)
    site.proxies[site.other].busy_routes = frozenset({"shop.test"})
    move(site)
    world.run(2.5)
    assert all(proxy.wanted.paused == {"shop.test"} for proxy in site.proxies.values())
    assert site.is_offered(), "a request in flight may still connect"
    site.proxies[site.other].busy_routes = frozenset()
    site.wait(lambda: not site.is_offered(), 1)
    site.failing = {"shop-db.service", "shop-api.service"}
    site.wait(lambda: site.where("shop-db") == site.other)
    for unit in ("shop-db.service", "shop-api.service"):
        world.run(5)
        assert site.paused(), unit
        site.failing.remove(unit)
    site.await_resumption()
    assert not site.stored(CONFIRMATIONS)


def test_neither_a_long_request_nor_a_failed_start_prolongs_the_pause(world, monkeypatch):
    site = Site(world, monkeypatch)
    site.proxies["m1"].busy_routes = frozenset({"shop.test"})
    site.drain()
    site.wait(lambda: not site.is_offered(), IN_FLIGHT_S + 0.5)
    site.failing = {"shop-db.service"}
    world.run(HOLD_S - IN_FLIGHT_S - 2)
    assert site.paused()
    site.wait(lambda: not site.paused(), 5)
    site.wait(lambda: site.home not in site.where("argosy-ingress"), IN_FLIGHT_S + 9)
    assert site.stored(PAUSES), "the record tells commands that requests fail"
    site.failing.clear()
    site.wait(lambda: not site.stored(PAUSES), 5)


def test_a_pause_exempts_the_addresses_of_the_starting_service_and_lasts_no_longer_for_that(world, monkeypatch):
    site = Site(world, monkeypatch)
    site.ask("machine.metadata", machine=site.other, metadata={"public-ipv4": "203.0.113.7"})
    site.drain()
    site.wait(site.paused)
    began = world.now
    site.failing = {"shop-db.service"}
    proxy = site.proxies[site.other]
    assert not proxy.wanted.exempt
    site.wait(lambda: ("shop.test", "203.0.113.7") in proxy.wanted.exempt)
    site.machine("m1").crash()
    site.wait(lambda: not site.paused(), began + HOLD_S + 0.5 - world.now)
    assert not proxy.wanted.exempt


def test_a_pause_exempts_the_new_container_before_it_is_healthy(world, monkeypatch):
    class Networked(Site):
        def prepare(self, fleet, monkeypatch):
            super().prepare(fleet, monkeypatch)
            add_bridges(fleet, monkeypatch)

        def ask(self, verb, **args):
            if verb == "ingress.enable":
                super().ask("network.enable")
            return super().ask(verb, **args)

    database = (
        "[Container]\nImage=r.example/db:1\nNetwork=shop-back.network\n"
        "[X-Argosy]\nApplication=shop\nUpdate=monitor 1s\nHealthCheck=exec:/bin/true\nHealthInterval=1s\n"
    )
    texts = {name: text for name, text in SHOP.items() if name != "db"}
    texts["db.container"] = database + ON_AGENT + "[Network shop-back.network]\nNetworkName=shop.back\n"
    site = Networked(world, monkeypatch, texts)
    site.drain()
    site.wait(lambda: not site.is_offered())
    site.failing = {"shop-db.service"}
    world.run(15)
    exempt = site.proxies[site.other].wanted.exempt
    site.failing = set()
    site.await_resumption()
    endpoints = (EndpointRecord.load(item.value) for item in site.stored(ENDPOINTS).values())
    (address,) = (endpoint.container_address for endpoint in endpoints if endpoint.service == "db.shop")
    assert ("shop.test", address) in exempt


def test_a_pause_ends_when_the_service_exits_during_its_start(world, monkeypatch):
    """It may have waited for its own site, through a proxy that hides its address."""
    site = Site(world, monkeypatch)
    site.drain()
    site.wait(lambda: not site.is_offered())
    site.failing = {"shop-db.service"}
    site.wait(lambda: site.where("shop-db") == site.other)
    world.run(3)
    assert site.paused()
    site.end("shop-db")
    site.wait(lambda: not site.paused(), 4)


@pytest.mark.parametrize("event", ["undrain", "stop", "no machine", "lost leader"])
def test_a_pause_ends_with_its_cause(world, monkeypatch, event):
    site = Site(world, monkeypatch, size=3 if event == "lost leader" else 1)
    if event == "no machine":
        site.ask("machine.metadata", machine=site.other, metadata={"tier": "none"})
    site.drain(deadline_s=1)
    site.wait(site.paused)
    if event == "undrain":
        site.ask("machine.undrain", machine=site.home)
    elif event == "stop":
        site.send("app.stop", name="shop")
    elif event == "lost leader":
        site.fleet.leader().crash()
    site.wait(lambda: not site.paused(), 25 if event == "lost leader" else 6)


def test_an_ingress_ends_a_pause_without_a_quorum(world, monkeypatch):
    site = Site(world, monkeypatch)
    site.drain()
    site.wait(site.paused)
    site.machine("m1").crash()
    site.wait(lambda: not site.paused(), HOLD_S + 1)


def test_a_known_database_pauses_its_application_if_no_route_names_it(world, monkeypatch):
    database = (
        "[Container]\nImage=r.example/postgres:15\nNetwork=host\nVolume=shop_data:/var/lib/postgresql/data\n"
        "[X-Argosy]\nApplication=shop\nUpdate=monitor 1s\nPort=sql\nMovableVolumes=shop_data\n"
    )
    site = Site(world, monkeypatch, {"db.container": database + ON_AGENT, "docs": SHOP["docs"]})
    site.drain()
    site.wait(lambda: site.where("shop-db") == site.other, 60)
    world.run(pauses.UNCHECKED_START_S / 2)
    assert site.paused() == {"docs.test"}, "without a check, it may not be listening yet"
    site.await_resumption(pauses.UNCHECKED_START_S)


@pytest.mark.parametrize("case", ["second instance", "no dependency", "dispensable"])
def test_other_moves_pause_nothing(world, monkeypatch, case):
    texts = dict(SHOP)
    if case == "second instance":
        texts["db@"] = texts.pop("db")
        texts["api"] = texts["api"].replace("shop-db.", "shop-db@.")
    elif case == "no dependency":
        texts["api"] = SERVICE + ON_VOTER
    else:
        texts["api"] = texts["api"].replace(ON_VOTER, "ServesWithout=shop-db.service\n" + ON_VOTER)
    site = Site(world, monkeypatch, texts)
    site.drain()
    assert not world.run_until(site.paused, 8)
    assert (site.where("shop-db") or site.where("shop-db@1")) == site.other


def test_a_providers_address_moves_before_requests_are_held(world, monkeypatch):
    site = Rented(world, monkeypatch, size=1, agents=1)
    site.enable()
    holder = site.cloud.holder
    site.ask("machine.metadata", machine=holder, metadata={"tier": "back"})
    site.ask("unit.submit", files=[file("web", "Port=http\nRoute=shop.test,tls=none\n" + ON_AGENT)])
    site.do("unit.start", "web")
    for name in site.proxies:
        site.ask("machine.metadata", machine=name, metadata={"tier": "back"})
    site.cloud.move_s = 10
    site.ask("machine.drain", machine=holder, no_block=True)
    site.wait(lambda: site.where("web") != holder, 20)
    assert site.cloud.holder != holder


def test_services_of_one_chain_leave_in_turn_so_that_their_waits_do_not_add_up(world, monkeypatch):
    site = Site(world, monkeypatch, SHOP | {"api": SHOP["api"].replace(ON_VOTER, ON_AGENT)})
    site.ask("machine.drain", machine=site.other)
    site.ask("machine.undrain", machine=site.other)
    site.wait(lambda: site.proxies[site.other].wanted)
    site.drain()
    site.wait(site.paused)
    site.wait(lambda: not site.paused())
    assert {site.where("shop-api"), site.where("shop-db")} == {site.home, site.other}
    site.wait(site.paused)
    site.await_resumption()
    assert site.where("shop-api") == site.where("shop-db") == site.other


def with_options(shop, docs=""):
    """Return the files of a site both of whose routes need the database."""
    web = SHOP["web@"].replace("tls=none", f"tls=none{shop}")
    return SHOP | {
        "web@": web,
        "docs": SERVICE + f"StartAfter=shop-db.service\nRoute=docs.test,tls=none{docs}\n" + ON_VOTER,
    }


def held_seconds(site, seconds):
    """Let time pass, and return for how long each route was held."""
    held = Counter()
    for _ in range(seconds):
        site.world.run(1)
        held.update(site.paused())
    return held


@pytest.mark.parametrize(("healthy_s", "is_renewed"), [(6, False), (HOLD_S + 5, True)])
def test_one_stop_has_one_budget_that_only_lasting_health_renews(world, monkeypatch, healthy_s, is_renewed):
    site = Site(world, monkeypatch)
    database = SHOP["db"].replace("monitor 1s", "monitor 60s")
    site.ask("app.deploy", **arguments(SHOP | {"db": database}))
    site.wait(lambda: site.ask("app.releases", name="shop")[-1]["ended"] and not site.stored(PAUSES), 120)
    site.failing = {"shop-db.service"}
    site.do("unit.restart", "shop-db", no_block=True)
    held = Counter()
    for _ in range(5):
        held += held_seconds(site, 20)
        site.failing = set()
        held += held_seconds(site, healthy_s)
        site.failing = {"shop-db.service"}
    assert held["shop.test"] == pytest.approx(5 * 20 if is_renewed else HOLD_S, abs=5)


@pytest.mark.parametrize("has_quorum", [True, False])
def test_each_route_of_a_pause_has_its_own_hold(world, monkeypatch, has_quorum):
    site = Site(world, monkeypatch, with_options(",hold=2min", ",hold=10s"))
    site.failing = {"shop-db.service"}
    site.drain()
    site.wait(site.paused)
    if not has_quorum:
        site.machine("m1").crash()
    assert held_seconds(site, 140) == pytest.approx({"shop.test": 120, "docs.test": 10}, abs=1.5)


def test_a_long_finish_extends_the_hold_of_every_route_that_waits_for_it(world, monkeypatch):
    site = Site(world, monkeypatch, with_options(",finish=65s"))
    site.proxies["m1"].busy_routes = frozenset({"shop.test"})
    site.drain()
    held = held_seconds(site, 64)
    assert site.is_offered()
    assert site.proxies["m1"].wanted.hold_s == {"shop.test": HOLD_S + 60, "docs.test": HOLD_S + 60}
    site.failing = {"shop-db.service"}
    held += held_seconds(site, 60)
    assert site.where("shop-db") == site.other
    assert held == pytest.approx({"shop.test": HOLD_S + 60, "docs.test": HOLD_S + 60}, abs=1.5)
