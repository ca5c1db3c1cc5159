"""A preview's route has the port that production's rule chooses, and a closed port fails the deployment."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from argosy_core.rules.workloads import Activity, Event, HealthChanged, Started

from ..journeys.project import CHECK
from ..ports.processes import SimHandle
from .team import HOST, PREVIEW, Team

ROUTED = {"healthcheck": CHECK, "x-argosy": {"route": "shop.test"}}


@pytest.fixture
def listening(team: Team, monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """Deploy a shop whose route names no port, and return the ports on which its containers listen."""
    ports = [80, 3000]

    def find_ports(handle: SimHandle, done: Callable[[object], None]) -> None:
        handle._owner.machine.later(0.001, lambda: done(tuple(ports)))

    def check_ports(handle: SimHandle, asked: list[int], done: Callable[[object], None]) -> None:
        handle._owner.machine.later(0.001, lambda: done(not set(ports).isdisjoint(asked)))

    monkeypatch.setattr(SimHandle, "find_ports", find_ports)
    monkeypatch.setattr(SimHandle, "check_ports", check_ports)
    team.site.containers.exposed = (3000,)
    team.write(1, **ROUTED)
    team.app("deploy", "shop", "--no-route=shop.test", "--no-route=shop.test/admin")
    ports.remove(80)
    return ports


def route_of(team: Team) -> str:
    lines = team.site.ask("unit.cat", {"unit": f"{PREVIEW}-web.service"}).splitlines()
    return next(line for line in lines if line.startswith(f"Route={HOST},"))


def test_it_follows_the_image_and_then_the_file(team: Team, listening: list[int]) -> None:
    assert "accepts no connections" not in team.preview()
    assert "port=" not in route_of(team)
    assert team.answers() == PREVIEW
    listening[:] = [4000]
    team.write(2, expose=["4000"], **ROUTED)
    assert "accepts no connections" not in team.preview()
    assert "port=4000" in route_of(team)


@pytest.mark.parametrize("check", [CHECK, {"disable": True}])
def test_a_closed_port_fails_each_deployment(team: Team, listening: list[int], check: dict[str, object]) -> None:
    team.write(1, **ROUTED | {"healthcheck": check})
    listening[:] = [5000]
    for _ in range(2):
        output = team.preview(status=1)
        assert "nothing listens at port 3000" in output
        assert f"https://{HOST}" not in output.splitlines()


def test_the_urls_port_counts_even_if_another_is_open(team: Team, listening: list[int]) -> None:
    routes = ["shop.test,port=5000", "shop.test/api,port=3000"]
    team.write(2, **ROUTED | {"x-argosy": {"route": routes}})
    assert f"cannot answer at {HOST}" in team.preview(status=1)


def test_an_update_that_passes_its_check_on_another_port_fails_long_before_its_deadline(
    team: Team, listening: list[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    report = SimHandle.report
    next_ports: list[int] = []

    def report_checked(handle: SimHandle, event: Event) -> bool:
        if isinstance(event, Started) and event.main and handle._unit.startswith(PREVIEW):
            listening[:] = [next_ports.pop() if next_ports else 3000]
            report(handle, HealthChanged("starting"))
            handle._owner.machine.later(1, lambda: report(handle, HealthChanged("healthy")))
        return report(handle, event)

    def measure(handle: SimHandle, done: Callable[[Activity], None]) -> None:
        handle._owner.machine.later(0.001, lambda: done(Activity({}, accepting=tuple(listening))))

    monkeypatch.setattr(SimHandle, "report", report_checked)
    monkeypatch.setattr(SimHandle, "measure_activity", measure)
    team.preview()
    team.write(2, **ROUTED)
    next_ports.append(5000)
    began = team.site.world.now
    verdict = team.preview(status=1).splitlines()[-1]
    assert team.site.world.now - began < 60, verdict
    assert "nothing listens at port 3000, but at 5000" in verdict and "does not pass" not in verdict
    assert team.answers() == PREVIEW
