"""The route option ``fail-open``, which keeps the last instances in service while their checks fail."""

from __future__ import annotations

from collections.abc import Callable, Iterator

import pytest

from argosy_core.rules.ingress.table import instance_id
from argosy_core.rules.network.instances import instance_of
from argosy_core.rules.records import ENDPOINTS, EndpointRecord
from argosy_core.rules.workloads import Probe
from kernel.sim import Faults, World

from ..ports.processes import SimProcesses
from .edge import Edge, file

KEYS = "Route=open.test,fail-open\nRoute=closed.test\nHealthCheck=http://:PORT/\nHealthInterval=1s"


class Shop(Edge):
    """Two instances on an agent or a voter, with one route of each kind."""

    def __init__(self, world: World, monkeypatch: pytest.MonkeyPatch) -> None:
        self.failing: set[str] = set()

        def probe(processes: SimProcesses, probe: Probe, done: Callable[[bool, str], None]) -> None:
            passes = probe.instance is not None and probe.instance.unit.partition(".")[0] not in self.failing
            processes.machine.later(0.005, lambda: done(passes, "the mail server is down"))

        monkeypatch.setattr(SimProcesses, "probe", probe)
        super().__init__(world, monkeypatch, agents=1)
        self.ask("ingress.enable")
        self.ask("unit.submit", files=[file("shop@", KEYS)])
        self.do("unit.start", "shop@1", "shop@2")
        self.wait(lambda: all(len(proxy.instances("open.test")) == 2 for proxy in self.proxies.values()))

    def endpoints(self) -> list[EndpointRecord]:
        return [EndpointRecord.load(item.value) for item in self.stored(ENDPOINTS).values()]

    def serving(self, route: str) -> set[str]:
        used = self.proxies["m1"].instances(route)
        return {one.unit.partition(".")[0] for one in self.endpoints() if instance_id(one.key) in used}

    def fail_all(self) -> None:
        self.failing = {"shop@1", "shop@2", "shop@3"}
        self.wait(lambda: not self.proxies["m1"].instances("closed.test"))


@pytest.fixture
def shop(monkeypatch: pytest.MonkeyPatch) -> Iterator[Shop]:
    with World(1, Faults()) as world:
        yield Shop(world, monkeypatch)


def test_failing_instances_serve_only_while_there_is_no_healthy_one(shop: Shop) -> None:
    shop.proxies["m1"].history.clear()
    shop.failing = {"shop@1"}
    shop.wait(lambda: shop.serving("open.test") == {"shop@2"})
    shop.fail_all()
    assert shop.serving("open.test") == {"shop@1", "shop@2"}
    assert [instance_of(one, None) for one in shop.endpoints()] == [None, None], "the service's name stays closed"
    shop.failing = {"shop@2"}
    shop.wait(lambda: shop.serving("open.test") == shop.serving("closed.test") == {"shop@1"})
    assert all(counts["open.test"] for counts in shop.proxies["m1"].history)


def test_an_instance_that_has_never_passed_gets_no_requests(shop: Shop) -> None:
    shop.fail_all()
    shop.do("unit.start", "shop@3", no_block=True)
    shop.world.run(40)
    assert shop.where("shop@3") and shop.serving("open.test") == {"shop@1", "shop@2"}
    shop.do("unit.restart", "shop@1", no_block=True)
    shop.world.run(10)
    assert shop.where("shop@1") and shop.serving("open.test") == {"shop@2"}, "each run must pass by itself"


def test_failing_instances_keep_serving_after_their_hosts_restart(shop: Shop) -> None:
    shop.fail_all()
    for machine in shop.fleet.machines:
        machine.crash(power=False)
        machine.start()
        shop.world.run(10)
    assert shop.serving("open.test") == {"shop@1", "shop@2"}


def test_a_failing_instance_finishes_its_requests_before_it_stops(shop: Shop) -> None:
    shop.fail_all()
    shop.proxies["m1"].busy = shop.proxies["m1"].instances("open.test")
    shop.do("unit.stop", "shop@1", no_block=True)
    shop.world.run(5)
    assert shop.where("shop@1") and shop.serving("open.test") == {"shop@2"}
    shop.proxies["m1"].busy = frozenset()
    shop.wait(lambda: not shop.where("shop@1"), 2)


def test_the_doctor_recommends_the_option_where_it_would_help(shop: Shop) -> None:
    def about_routes() -> set[str]:
        return {problem["id"] for problem in shop.ask("doctor")["problems"] if problem["id"].endswith(".test")}

    assert not about_routes()
    shop.fail_all()
    assert about_routes() == {"route-down/closed.test", "fails-closed/closed.test"}
    rows = {row["route"]: row for row in shop.ask("ingress.list")["routes"]}
    assert rows["closed.test"]["state"] == "no instance"
    assert "only because of fail-open" in rows["open.test"]["problems"][0]
