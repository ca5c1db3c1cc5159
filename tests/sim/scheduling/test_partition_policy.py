"""What happens to units while the cluster has no quorum, and how they are listed."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import pytest

from actors.machine import LEASE_S
from actors.operator.command import Command
from actors.replica.messages import Propose
from actors.store_client import to_json
from argosy.control.fleet_mirror import MIRRORS_WAIT_S
from argosy_core.rules.records import UNITS
from kernel.sim import Faults, World

from ..stage import Stage

HERE = "[X-Fleet]\nMachineID=m1\n"


@pytest.fixture
def stage() -> Iterator[Stage]:
    with World(5, Faults()) as world:
        yield Stage(world, 5)


def _lose_quorum(stage: Stage) -> None:
    for name in ("m2", "m3"):
        stage.machine(name).crash(power=False)


def _regain_quorum(stage: Stage) -> None:
    for name in ("m2", "m3"):
        stage.machine(name).start()


def _rows(stage: Stage, verb: str) -> dict[str, dict[str, Any]]:
    return {row.get("unit") or row["name"]: row for row in stage.fleet.do(verb)}


def test_services_keep_running_and_restart_without_a_quorum(stage: Stage) -> None:
    """The exclusive one stops when its lease expires; no running unit is restarted when the quorum returns."""
    stage.put(web=f"Restart=always\n{HERE}", db=f"StateDirectory=db\n{HERE}", own=f"{HERE}[X-Argosy]\nOnPartition=stop")
    stage.do("unit.start", "web", "db", "own")
    _lose_quorum(stage)
    stage.wait(lambda: stage.running() == {"web", "db"})
    stage.world.run(2 * LEASE_S)
    assert stage.log().count("+web") == 1 and stage.running() == {"web", "db"}
    stage.end("web")
    stage.wait(lambda: stage.log()[-1] == "+web")
    _regain_quorum(stage)
    stage.until("web", "db", "own")
    stage.world.run(2 * LEASE_S)
    assert stage.log().count("+web") == 2


def test_listings_do_not_show_unknown_units_as_healthy(stage: Stage) -> None:
    """They show the age of their data."""
    stage.put(web=HERE, idle="")
    stage.do("unit.start", "web")
    row = _rows(stage, "unit.list")["web.service"]
    assert (row["active"], row["last_seen_s"]) == ("active", 0.0)
    _lose_quorum(stage)
    stage.world.run(3 * LEASE_S)
    rows = _rows(stage, "unit.list")
    row = rows["web.service"]
    assert (row["active"], row["sub"], row["health"]) == ("unknown", "unknown", "unknown")
    assert LEASE_S < row["last_seen_s"] <= 3 * LEASE_S
    assert rows["idle.service"]["active"] == "inactive"
    assert {name: row["state"] for name, row in _rows(stage, "machine.list").items()} == {
        "m1": "ready",
        "m2": "unknown",
        "m3": "unknown",
    }
    assert "its state is unknown" in stage.why("web")
    _regain_quorum(stage)
    stage.wait(lambda: _rows(stage, "unit.list")["web.service"]["active"] == "active")


def test_units_of_an_earlier_version_still_stop(stage: Stage) -> None:
    """Their records lack the default; instances of their templates, and new files for them, keep it so."""
    stage.put(web_=HERE)
    key = UNITS + b"web@.service"
    record = {k: v for k, v in stage.desired("web@").items() if k != "on_partition"}
    leader = stage.fleet._until(
        lambda machine: machine.host.raft.ask(Propose(["put", key, to_json(record)]), block=False), 30.0, "put"
    )
    assert leader is not None
    stage.put(replace=True, web_=f"Environment=V=2\n{HERE}")
    stage.do("unit.start", "web@1")
    _lose_quorum(stage)
    stage.wait(lambda: not stage.running())


def test_units_started_by_a_timer_are_exclusive(stage: Stage) -> None:
    """Also when the timer came after the service: from its next start on."""
    stage.put(report=HERE)
    stage.do("unit.start", "report")
    timer = {"name": "report.timer", "content": "[Timer]\nOnCalendar=yearly\n"}
    stage.fleet.do("unit.submit", files=[timer])

    def told() -> dict[str, Any]:
        store = stage.machine("m1").host.raft.view.store
        value: dict[str, Any] = json.loads(store.live[b"/_argosy/place/m1/report.service"].value)
        return value

    stage.wait(lambda: "on_partition" not in told())
    stage.do("unit.restart", "report")
    _lose_quorum(stage)
    stage.wait(lambda: not stage.running())


@pytest.mark.parametrize("verb", ["machine.list", "unit.list"])
def test_a_restarted_host_does_not_list_an_empty_fleet(stage: Stage, verb: str) -> None:
    """It refuses until it has read the store, which takes a quorum. The status of the cluster needs none."""
    stage.put(web="")
    known = _rows(stage, verb).keys()
    _lose_quorum(stage)
    alone = stage.machine("m1")
    alone.crash(power=False)
    alone.start()
    stage.world.run(1)
    refused = alone.host.control.ask(Command(verb, {}), block=False)
    stage.world.run(2 * MIRRORS_WAIT_S)
    assert "has not read the units and machines" in str(refused.error)
    assert stage.fleet.do("cluster.status")["leader"] == ""
    _regain_quorum(stage)
    assert _rows(stage, verb).keys() == known
