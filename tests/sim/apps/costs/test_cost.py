"""A command about one application costs the leader the same among few and among many others."""

from __future__ import annotations

import asyncio
import sys
from collections import Counter
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from actors.leader.deployment import releases
from argosy.cli.commands.traffic import paged_lists
from argosy.control.handlers.app import service_index
from argosy.control.route_index import RouteIndex
from kernel.sim import Faults, World

from ...stage import Stage

#: The code whose calls are counted: commands, the leader's decisions, and what they index and parse.
COUNTED = (
    "/actors/operator/",
    "/argosy/control/",
    "/actors/leader/",
    "/actors/stored_",
    "/actors/record_",
    "/rules/scheduling/",
)
FEW = 2
MANY = 22
FILE = "[Service]\nExecStart=/bin/serve {version}\nRestart=always\n[X-Argosy]\nApplication={name}\nUpdate=monitor 1s\n"
WEB = "StartAfter={name}-db.service\nSpread=machine\nPort=http\nRoute={name}.test\n"


def _deploy(stage, name, version=1):
    web = f"{name}-web@.service"
    texts = {f"{name}-db.service": FILE, web: FILE + WEB}
    files = [{"name": unit, "content": text.format(name=name, version=version)} for unit, text in texts.items()]
    stage.fleet.do("app.deploy", name=name, files=files, replicas={web: 1})


def _calls(stage, work):
    calls = Counter()

    def count(frame, event, _):
        if event == "call" and any(part in frame.f_code.co_filename for part in COUNTED):
            calls[frame.f_code.co_qualname] += 1

    sys.setprofile(count)
    try:
        work()
        stage.world.run(4)
    finally:
        sys.setprofile(None)
    return calls


def _costs(stage, name):
    _deploy(stage, f"before-{name}")  # the indexes catch up with the other applications
    stage.world.run(4)
    _deploy(stage, f"before-{name}", 2)
    stage.world.run(6)
    return {
        "deploy": _calls(stage, lambda: _deploy(stage, name)),
        "status": _calls(stage, lambda: stage.fleet.do("app.status", name=name)),
        "scale": _calls(stage, lambda: stage.fleet.do("app.scale", name=name, replicas={"web": 2})),
        "update": _calls(stage, lambda: _deploy(stage, name, 2)),
    }


@pytest.fixture(scope="module")
def costs():
    with World(1, Faults()) as world:
        stage = Stage(world, 1, size=1)
        found = []
        for first, count in ((0, FEW), (FEW, MANY)):
            for number in range(first, count):
                _deploy(stage, f"app{number}")
            found.append(_costs(stage, f"new{count}"))
            world.run(8)
        assert {row["state"] for row in stage.fleet.do("app.list")} == {"running"}
        return found


@pytest.mark.parametrize("command", ["deploy", "status", "scale", "update"])
def test_a_command_makes_no_more_calls_among_more_applications(costs, command):
    few, many = (calls[command] for calls in costs)
    assert few.total() > 0
    assert many.total() < 1.1 * few.total(), (many - few).most_common(12)


def test_a_release_judges_each_instance_only_when_its_records_change():
    """Each instance is created, placed, launched, claimed and started, which takes fewer than ten changes."""
    instances = 40
    with World(1, Faults()) as world:
        stage = Stage(world, 1, size=1)
        files = [{"name": "shop-web@.service", "content": FILE.format(name="shop", version=1)}]
        arguments = {"name": "shop", "files": files, "replicas": {"shop-web@.service": instances}}
        calls = _calls(stage, lambda: stage.fleet.do("app.deploy", **arguments))
        assert [row["state"] for row in stage.fleet.do("app.list")] == ["running"]
        assert instances <= calls["UnitStates._judge"] < 10 * instances


def test_the_list_of_applications_judges_only_the_units_that_have_changed(monkeypatch):
    monkeypatch.setattr(service_index, "_PREPARED_FROM", 1)
    with World(1, Faults()) as world:
        stage = Stage(world, 1, size=1)
        for name in ("blog", "shop"):
            _deploy(stage, name)
        world.run(8)
        assert not _calls(stage, lambda: stage.fleet.do("app.list"))["service_rows"]
        stage.fleet.do("unit.stop", units=["shop-web@1"])
        calls = _calls(stage, lambda: stage.fleet.do("app.list"))
        assert (calls["service_rows"], calls["UnitStates._judge"]) == (1, 1)
        assert [row["state"] for row in stage.fleet.do("app.list")] == ["running", "degraded"]


def test_simultaneous_releases_take_turns_in_short_rounds(monkeypatch):
    monkeypatch.setattr(releases, "_ROUND_UNITS_MAX", 1)
    advance = releases.Releases._advance
    rounds = []  # Each round has its own view of the units.
    monkeypatch.setattr(releases.Releases, "_advance", lambda *args: rounds.append(args[2]) or advance(*args))
    with World(1, Faults()) as world:
        stage = Stage(world, 1, size=1)
        for name in ("blog", "shop", "wiki"):
            _deploy(stage, name)
        world.run(8)
        assert [row["state"] for row in stage.fleet.do("app.list")] == ["running"] * 3
        assert len(set(map(id, rounds))) == len(rounds)


def test_the_console_gets_routes_and_services_without_all_their_instances():
    with World(1, Faults()) as world:
        stage = Stage(world, 1, size=1)
        do = stage.fleet.do
        for name in ("blog", "shop"):
            _deploy(stage, name)
        world.run(8)
        do("app.scale", name="shop", replicas={"web": 3})
        world.run(4)
        blog, shop = do("ingress.list")["routes"]
        shortened = shop | {"endpoints": shop["endpoints"][:1], "omitted": 2}
        assert do("ingress.list", endpoints_max=1)["routes"] == [blog, shortened]
        assert do("ingress.list", app="shop")["routes"] == [shop]
        assert do("ingress.list", with_routes=False)["routes"] == []

        def counts():
            rows = do("service.list", counts_only=True)
            assert not any(row["endpoints"] for row in rows)
            return {row["service"]: (row["healthy"], row["instances"]) for row in rows}

        assert counts()["web.shop"] == (3, 3)
        do("unit.stop", units=["shop-web@1"])
        world.run(4)
        assert _calls(stage, counts)["ServiceCounts._read"] == 1
        health = {row["service"]: [one["healthy"] for one in row["endpoints"]] for row in do("service.list")}
        assert counts() == {service: (sum(flags), len(flags)) for service, flags in health.items()}


@pytest.mark.parametrize("limit", [1, 2, 4])
def test_the_command_line_reads_routes_and_services_in_pages(monkeypatch, limit):
    monkeypatch.setattr(paged_lists, "PAGE_INSTANCES", limit)
    with World(1, Faults()) as world:
        stage = Stage(world, 1, size=1)
        do = stage.fleet.do
        for name in ("blog", "shop", "wiki"):
            _deploy(stage, name)
        world.run(8)
        do("app.scale", name="shop", replicas={"web": 3})
        world.run(4)

        def call(command):
            answer = do(command.verb, **command.args)
            rows = answer["routes"] if command.verb == "ingress.list" else answer
            assert sum(len(row["endpoints"]) for row in rows[:-1]) < limit
            return answer

        previous_host = SimpleNamespace(call=lambda command: do(command.verb))
        for session in (SimpleNamespace(call=call), previous_host):
            assert paged_lists.routes(session) == do("ingress.list")
            assert paged_lists.services(session) == do("service.list")
        assert _calls(stage, lambda: do("service.list", after="web.shop", limit=1))["_row"] == 1

        index = stage.fleet.machines[0].host.control.actor_inbox.actor.fleet.index(RouteIndex)
        pace = AsyncMock()
        claims = asyncio.run(index.distinct_claims(pace, lambda claim: claim.service != "web.blog"))
        assert [claim.unit for claim in claims] == ["shop-web@.service", "wiki-web@.service"]
        assert pace.count.await_count == len(index.claims()) == 8
