"""The indexes of applications follow every kind of change, and the simulator notices one that does not."""

from __future__ import annotations

from signal import SIGTERM

import pytest

from actors.leader.deployment.app_units import Verdicts
from actors.operator.command import Command
from actors.record_index import RecordIndex
from actors.store_client import Mirror
from argosy.control.handlers.app.service_index import ServiceIndex
from argosy.control.route_index import RouteIndex
from argosy.control.service_counts import ServiceCounts
from argosy.control.troubles.index import TroubleIndex
from argosy.control.unit_index import UnitIndex
from kernel.sim import Faults, World

from ...indexes import comparisons, lasting_differences
from ...seeds import few_of
from ...stage import Stage
from .test_cost import _deploy


@pytest.mark.parametrize("seed", few_of(range(12), 1))
def test_the_rows_of_applications_are_never_stale(seed):
    with World(seed, Faults()) as world:
        stage = Stage(world, seed, size=1, agents=1)
        agent = stage.machine("a1")

        def ask(verb, **arguments):
            stage.fleet.leader().host.control.ask(Command(verb, arguments), block=False)

        for change in (
            lambda: _deploy(stage, "shop"),
            lambda: ask("app.scale", name="shop", replicas={"web": 3, "db": 2}),
            lambda: ask("unit.stop", units=["shop-web@2"]),
            agent.crash,
            agent.start,
            lambda: _deploy(stage, "shop", 2),
            lambda: ask("unit.destroy", units=["shop-db"]),
            lambda: ask("app.remove", name="shop"),
        ):
            change()
            for longest_s in (0.05, 0.1, 1, 4, 8):
                world.run(world.random.uniform(longest_s / 2, longest_s))
                for name, kept, anew in comparisons(stage.fleet, with_mirrors=False):
                    assert kept == anew, name
        assert not lasting_differences(stage.fleet)
        assert stage.fleet.do("app.list") == []


def test_an_index_that_misses_changes_is_noticed(monkeypatch):
    with World(1, Faults()) as world:
        stage = Stage(world, 1, size=1)
        _deploy(stage, "shop")
        world.run(5)
        assert not lasting_differences(stage.fleet)
        for index in (ServiceIndex, RouteIndex, TroubleIndex, ServiceCounts, UnitIndex):
            monkeypatch.setattr(index, "changed", lambda *_: None)
        monkeypatch.setattr(Verdicts, "note", lambda *_: "")
        stage.fleet.do("unit.destroy", units=["shop-web@1", "shop-db"], no_block=True)
        monkeypatch.setattr(RecordIndex, "update", lambda *_: None)
        monkeypatch.setattr(Mirror, "_apply", lambda *_: None)
        world.run(2)
        wrong = {name.split()[1] for name, kept, anew in comparisons(stage.fleet) if kept != anew}
        assert wrong >= {"services", "routes", "troubles", "verdicts", "instances", "index", "mirror"}
        assert wrong >= {"counts", "pages"}


def test_a_page_of_units_follows_a_timer_that_starts_a_service_of_another_name():
    texts = {"report.service": "[Service]\nExecStart=/bin/job\n"}
    texts["yearly.timer"] = "[Timer]\nOnCalendar=yearly\nUnit=report.service\n"
    files = [{"name": name, "content": content} for name, content in texts.items()]
    with World(1, Faults()) as world:
        stage = Stage(world, 1, size=1)
        fleet = stage.fleet

        def is_completed():
            world.run(3)
            return "completed" in fleet.do("unit.page")["counts"]

        fleet.do("unit.submit", files=files, replace=False)
        fleet.do("unit.start", units=["report"])
        stage.end("report", SIGTERM)  # This counts as a clean exit.
        assert is_completed()
        fleet.do("unit.destroy", units=["yearly.timer"])
        assert not is_completed()
        fleet.do("unit.submit", files=files[1:], replace=False)
        assert is_completed()


def test_a_page_of_units_follows_the_owner_of_a_template():
    with World(1, Faults()) as world:
        stage = Stage(world, 1, size=1)
        _deploy(stage, "shop")
        world.run(8)
        stage.fleet.do("unit.start", units=["shop-web@extra"])
        world.run(3)
        assert not lasting_differences(stage.fleet)
        stage.fleet.do("unit.destroy", units=["shop-web@.service"])
        assert not lasting_differences(stage.fleet)
