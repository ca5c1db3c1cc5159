"""``app status`` fits a screen, and tells of requests and failures before advice."""

import math
from dataclasses import replace

import pytest

from argosy.drivers.figures.archive import Archive
from argosy_core.rules.figures.port import Measurement
from argosy_core.rules.figures.values import MachineFigures, UnitFigures

from ..fleet import Fleet
from .stories.desk import open_desk

MORE = """\
  cache: {image: "r.test/app:1", deploy: {update_config: {monitor: 2s}}}
  api: {image: "r.test/app:1", deploy: {replicas: 3, update_config: {monitor: 2s}}}
  worker:"""


class Meter:
    """It measures nothing, but keeps real series."""

    def __init__(self, machine, folder):
        self._machine = machine
        self._archive = Archive(folder)
        self._requests = {}

    def note_requests(self, rates):
        self._requests = rates

    def measure(self, targets, done):
        machine = MachineFigures(self._machine.wall(), 1.0, 2, 2**28, 2**32)
        units = {target.unit: UnitFigures(0.25, 2**24) for target in targets if target.is_running}
        self._archive.add(machine, units, dict.fromkeys(units, 0), self._requests)
        self._requests = {}
        done(Measurement(machine, units, {}), None)

    def read(self, subject, grid, done):
        done(self._archive.read(subject, grid), None)


@pytest.fixture
def desk(tmp_path, monkeypatch, request):
    plain = Fleet._ports

    def ports(fleet, machine):
        found, *rest = plain(fleet, machine)
        return replace(found, meter=Meter(machine, tmp_path / f"figures-{machine.name}")), *rest

    monkeypatch.setattr(Fleet, "_ports", ports)
    with open_desk(tmp_path, machines=getattr(request, "param", 1)) as made:
        made.edit("  worker:", MORE)
        made.edit('    ports: ["8080:80"]\n', "")
        made.commit("Show the prices")
        made.run("app deploy . --route web=shop.test,port=80")
        yield made


@pytest.mark.parametrize("desk", [1, 3], indirect=True)
def test_a_healthy_application_of_five_services_fits_80_by_24(desk):
    desk.site.world.run(6)
    status = desk.run("app status")
    print(status)
    lines = status.splitlines()
    assert sum(math.ceil(len(line) / 80) or 1 for line in lines) < 24
    assert lines[0].startswith("argosy: application: shop") and lines[1] == "https://shop.test/"
    assert any(line.startswith("Release 1 of ") and line.endswith(" Show the prices") for line in lines)
    assert "Requests in 15 min: none" in lines
    (api,) = (line.split() for line in lines if line.startswith("api "))
    assert api[:3] == ["api", "running", "3/3"] and api[-2:] == ["0.75", "48M"]
    assert lines[-2].startswith("Survives the loss of any one machine: no")
    findings = desk.json("app status")["findings"]
    assert lines[-1] == f"{len(findings)} pieces of advice: see 'argosy doctor', or add --verbose"
    verbose = desk.run("app status --verbose")
    assert all(one["summary"] in verbose for one in findings) and "shop-api@3.service" in verbose


def test_a_failure_is_shown_with_its_units_and_its_remedy(desk):
    desk.run("unit stop shop-cache.service")
    status = desk.run("app status")
    print(status)
    assert "shop: degraded, 6/7 healthy" in status and "shop-db.service" not in status.partition("\nUNIT")[2].split()
    assert "warning: shop-cache.service is stopped" in status and "argosy unit start shop-cache.service" in status


@pytest.mark.parametrize("desk", [3], indirect=True)
def test_the_requests_of_all_ingresses_are_added_up_and_a_missing_one_is_named(desk):
    site = desk.site
    for _ in range(30):
        site.world.run(1)
        for proxy in site.proxies.values():
            proxy.responses[1] += 3
            proxy.responses[4] += 1
    assert "/s, 25% errors\n" in desk.run("app status")
    series = site.ask("figures.series", {"app": "shop", "since": site.fleet.machines[0].wall() - 60})
    assert max(filter(None, series["requests"]["requests_per_s"])) == pytest.approx(12, rel=0.2)
    assert any(series["series"]["cpu"])
    site.fleet.machines[2].crash()
    assert "\n  no usage data from m3" in desk.run("app status")
