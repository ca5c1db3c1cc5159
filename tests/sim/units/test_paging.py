"""Pages of units, machines and keys: their order, filters and counts, and what they cost."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from actors.operator.command import Command
from argosy.control import unit_index
from argosy.control.handlers.monitoring import pages
from argosy.control.handlers.unit import listings
from kernel.sim import Faults, World

from ..apps.shop import arguments, service
from ..stage import Stage

WEB = [f"web@{number}.service" for number in range(1, 6)]


@pytest.fixture
def stage() -> Iterator[Stage]:
    """Three machines with five instances of ``web@``, a failed unit, an unplaced one, and one that is not started."""
    with World(1, Faults()) as world:
        made = Stage(world, 1)
        made.put(web_="", broken="", idle="", mars="[X-Fleet]\nMachineMetadata=planet=mars\n")
        made.do("unit.start", "web@{1..5}", "broken")
        made.do("unit.start", "mars", no_block=True)
        made.end("broken")
        made.wait(lambda: "failed" in page(made)["counts"])
        yield made


def page(stage: Stage, **args: Any) -> Any:
    return stage.fleet.do("unit.page", **args)


def listed(stage: Stage, **args: Any) -> list[str]:
    return [row["unit"] for row in page(stage, **args)["rows"]]


def test_units_are_paged_with_the_worst_first_and_filtered(stage: Stage) -> None:
    everything = ["broken.service", "mars.service", "idle.service", *WEB]
    assert [unit for offset in (0, 3, 6, 9) for unit in listed(stage, offset=offset, limit=3)] == everything
    counts = {"failed": 1, "waiting": 1, "inactive": 1, "active": 5}
    assert page(stage, limit=0) == {"rows": [], "total": 8, "counts": counts, "pending": 0}
    active = page(stage, state="active", offset=4)
    assert (len(active["rows"]), active["total"], active["counts"]) == (1, 5, counts)
    assert listed(stage, search="WEB@") == listed(stage, unit="web@") == WEB
    assert (listed(stage, unit="web@2"), listed(stage, unit="none")) == (["web@2.service"], [])
    whole = stage.fleet.do("unit.list")
    for machine in stage.fleet.do("machine.list"):
        here = sorted(row["unit"] for row in whole if row["machine"] == machine["name"])
        assert listed(stage, machine=machine["name"]) == here and machine["units"] == len(here)
        assert stage.fleet.do("machine.show", machine=machine["name"])["running"] == here
    for wrong in ({"limit": 501}, {"offset": -1}, {"state": "green"}, {"search": "x" * 257}):
        asked = stage.fleet.machines[0].host.control.ask(Command("unit.page", wrong), block=False)
        stage.world.run(0.1)
        assert str(asked.error).startswith(f"{next(iter(wrong))}: ")


def test_a_page_follows_changes_and_reads_only_what_it_shows(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    stage.do("unit.destroy", "broken", "mars")
    stage.fleet.do("app.deploy", **arguments({"api@": service()}))
    stage.wait(lambda: page(stage)["counts"] == {"inactive": 1, "active": 7})
    assert [(row["unit"], row["app"]) for row in page(stage, app="shop")["rows"]] == [
        ("shop-api@1.service", "shop"),
        ("shop-api@2.service", "shop"),
    ]
    read, rows_of = [], listings.rows_of
    monkeypatch.setattr(
        listings, "rows_of", lambda fleet, unit, *more: read.append(unit) or rows_of(fleet, unit, *more)
    )
    assert listed(stage, limit=1) == read == ["idle.service"]

    monkeypatch.setattr("argosy.control.handlers.unit.explanations.view_of", None)
    assert stage.fleet.do("unit.status", unit="web@1", brief=True)["why"]["reason"].endswith("active (running)")
    assert "nobody asked" in stage.fleet.do("unit.why", unit="idle", brief=True)["reason"]


def test_an_unused_index_is_dropped_and_a_partial_one_says_so(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    assert "planet" in stage.fleet.do("unit.why", unit="mars", brief=True)["machines"]["m1"]
    with monkeypatch.context() as patch:
        patch.setattr(unit_index, "KEPT_S", 0.0)
        patch.setattr(pages, "INDEXING_S", 0.0)
        stage.world.run(0.1)
        stage.do("unit.stop", "web@1")
        assert page(stage) == {"rows": [], "total": 0, "counts": {}, "pending": 9}
    assert page(stage)["counts"] == {"failed": 1, "waiting": 1, "inactive": 2, "active": 4}


def test_a_global_unit_has_a_limited_number_of_rows(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pages, "COPIES_MAX", 2)
    stage.put(agent="[X-Fleet]\nGlobal=yes\n")
    stage.do("unit.start", "agent")
    assert [row["copies"] for row in page(stage, search="agent")["rows"]] == [3, 3]
    assert [row["machine"] for row in page(stage, search="agent", machine="m3")["rows"]] == ["m3"]


def test_machines_are_paged_and_nothing_is_green_without_a_leader(stage: Stage) -> None:
    stage.fleet.do("machine.metadata", machine="m2", metadata={"rack": "B7"})
    stage.do("unit.destroy", "broken")
    stage.fleet.do("machine.drain", machine="m3")
    found = stage.fleet.do("machine.page", limit=2)
    assert [row["name"] for row in found["rows"]] == ["m3", "m1"]
    assert (found["total"], found["counts"]) == (3, {"ready": 2, "drained": 1})
    assert [row["name"] for row in stage.fleet.do("machine.page", search="rack=b")["rows"]] == ["m2"]
    assert stage.fleet.do("machine.page", state="lost")["rows"] == []

    for machine in stage.fleet.machines[1:]:
        machine.crash()
    stage.wait(lambda: page(stage)["counts"] == {"unknown": 7})
    assert {row["state"] for row in page(stage)["rows"]} == {"unknown"} and not listed(stage, state="active")


def test_keys_are_browsed_by_folder(stage: Stage) -> None:
    for key in ("/a", "/b/1", "/b/2/x", "/b0", "/z/<i>", "plain"):
        stage.fleet.do("kv.put", key=key, value="abc")
    stage.world.run(1)

    def browse(prefix: str) -> list[str]:
        keys, after = [], ""
        while True:
            found = stage.fleet.do("kv.browse", prefix=prefix, after=after, limit=2)
            keys += [item["key"] for item in found["items"]]
            assert all(item["bytes"] == (0 if item["folder"] else 3) for item in found["items"])
            if not (after := found["next"]):
                return keys

    assert browse("") == ["/", "plain"]
    assert browse("/") == ["/a", "/b/", "/b0", "/z/"]
    assert browse("/b/") == ["/b/1", "/b/2/"]
    assert browse("/_") == browse("/_argosy/") == browse("/_argosy/units/") == []
