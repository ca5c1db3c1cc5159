"""No command reads the records of all units in one turn, or keeps a copy of them."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

import pytest

from actors import pace
from actors.operator.command import Command
from actors.replica import parts
from actors.replica.proposals import COMMAND_BYTES_MAX
from actors.replica.window import Window
from actors.store_client import PER_UNIT
from actors.stored_units import StoredUnits
from argosy.control import fleet_view
from argosy.control.changes import edits
from argosy.control.handlers.monitoring import pages
from argosy.control.handlers.unit import listings, log_sources, units
from argosy.control.troubles import index
from kernel.sim import Faults, World

from ..phantoms import ON_PHANTOMS, Phantoms
from ..stage import Stage

UNITS = 150
ALL = f"u@{{1..{UNITS}}}"
FILE = {"name": "web.service", "content": "[Service]\nExecStart=/bin/other\n"}


class Reads:
    """Counts the records that the control actor reads through its windows."""

    def __init__(self, stage: Stage, patch: pytest.MonkeyPatch) -> None:
        fleet = stage.fleet.machines[0].host.control.actor_inbox.actor.fleet
        self._windows = {id(fleet.items(prefix)) for prefix in PER_UNIT}
        self.now = self.most = self.copies = 0
        get, made = Window.get, StoredUnits.__init__

        def counted_get(window: Window, *args: Any) -> Any:
            self._count(window)
            return get(window, *args)

        def counted_units(stored: StoredUnits, items: Any) -> None:
            self.copies += isinstance(items, dict) and len(items) >= UNITS
            made(stored, items)

        patch.setattr(Window, "get", counted_get)
        patch.setattr(StoredUnits, "__init__", counted_units)
        for name in ("keys_below", "pairs"):
            patch.setattr(Window, name, self._counted(getattr(Window, name)))

    def _counted(self, original: Callable[..., Iterator[Any]]) -> Callable[..., Iterator[Any]]:
        def counted(window: Window, *args: Any) -> Iterator[Any]:
            for found in original(window, *args):
                self._count(window)
                yield found

        return counted

    def _count(self, window: Window) -> None:
        self.now += id(window) in self._windows

    def end_turn(self) -> None:
        self.now, self.most = 0, max(self.most, self.now)


@pytest.fixture(scope="module")
def stage() -> Iterator[Stage]:
    """A voter with ``web``, ten phantoms with the instances of ``u@``, and a unit that no machine takes."""
    with World(1, Faults()) as world, pytest.MonkeyPatch.context() as patch:
        made = Stage(world, 1, size=1)
        Phantoms(made, 10)
        made.put(u_=ON_PHANTOMS, web="[X-Fleet]\nMachineID=m1\n", mars="[X-Fleet]\nMachineMetadata=planet=mars\n")
        made.do("unit.start", ALL, "web")
        made.do("unit.start", "mars", no_block=True)
        for module in (pace, log_sources):
            patch.setattr(module, "TURN_RECORDS", 10)
        for module, name in ((pace, "TURN_ROWS"), (pages, "TURN_ROWS"), (index, "TURN_KEYS"), (parts, "PART_KEYS")):
            patch.setattr(module, name, 5)
        for module in (edits, units):
            patch.setattr(module, "EDIT_BATCH", 5)
        yield made


def ask(stage: Stage, verb: str, **args: Any) -> Any:
    answer = stage.fleet.machines[0].host.control.ask(Command(verb, args), block=False)
    assert stage.world.run_until(lambda: answer.done, 30)
    return answer.error or answer.get()


@pytest.mark.parametrize(
    ("verb", "args", "shown"),
    [
        ("unit.why", {"unit": "mars"}, "no machine qualifies"),
        ("unit.why", {"unit": "web"}, "runs it"),
        ("unit.start", {"units": ["mars"], "within": 0.1}, "not done in time: mars.service: no machine qualifies"),
        ("unit.start", {"units": [ALL]}, f"u@{UNITS}.service"),
        ("unit.start", {"units": [ALL, "mars"], "within": 0.1}, "not done in time: mars.service"),
        ("unit.logs", {"units": ["web"]}, "web.service"),
        ("unit.logs", {"units": ["*eb"]}, "web.service"),
        ("unit.versions", {"unit": "web"}, "current"),
        ("unit.plan", {"files": [FILE], "prune": True}, "update"),
        ("unit.list", {}, "u@99.service"),
        ("unit.records", {"skip": UNITS, "limit": 5}, "web.service"),
        ("unit.records", {"states_on": "nowhere", "limit": 5}, "[]"),
        ("unit.page", {"unit": "u@", "limit": 1}, f"'total': {UNITS}"),
        ("unit.page", {"limit": 1}, f"'total': {UNITS + 2}"),
        ("service.list", {}, "[]"),
        ("troubles", {}, "mars.service"),
        ("cluster.rebalance", {}, "'moves': []"),
        ("machine.drain", {"machine": "m1"}, "web.service can run on no other machine"),
    ],
)
def test_a_command_reads_few_records_in_each_turn(
    stage: Stage, monkeypatch: pytest.MonkeyPatch, verb: str, args: dict[str, Any], shown: str
) -> None:
    reads = Reads(stage, monkeypatch)
    monkeypatch.setattr(stage.world, "on_step", reads.end_turn)
    assert shown in str(ask(stage, verb, **args))
    assert reads.most < UNITS and not reads.copies


def test_a_view_shows_what_has_changed_while_it_was_read(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    stage.put(early="[X-Fleet]\nMachineMetadata=planet=venus\n")
    stage.do("unit.start", "early", no_block=True)
    stage.fleet.machines[0].host.control.actor_inbox.actor.fleet.index(fleet_view._Views).reset()
    original, is_held = fleet_view.FleetView._read_unit, [True]

    async def held(view: fleet_view.FleetView, unit: str, item: Any) -> None:
        while unit == "web.service" and is_held:
            await view._pace._turns.sleep(0.1)
        await original(view, unit, item)

    monkeypatch.setattr(fleet_view.FleetView, "_read_unit", held)
    answer = stage.fleet.machines[0].host.control.ask(Command("unit.why", {"unit": "early"}), block=False)
    stage.world.run(0.1)
    stage.put(replace=True, early="[X-Fleet]\nMachineMetadata=planet=pluto\n")
    is_held.clear()
    assert stage.world.run_until(lambda: answer.done, 5)
    assert "pluto" in answer.get()["machines"]["phantom1"]


def test_the_keys_of_the_fleet_do_not_count_towards_the_limit_of_a_listing(stage: Stage) -> None:
    for key in ("/A", "/z", "/zz"):
        stage.fleet.do("kv.put", key=key, value="1")
    assert [item["key"] for item in ask(stage, "kv.ls", limit=2)["items"]] == ["/A", "/z"]


def test_what_cannot_be_divided_is_refused(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(edits, "INSTANCES_MAX", UNITS - 1)
    monkeypatch.setattr(listings, "LISTED_MAX", UNITS)
    assert "listed_max" in str(ask(stage, "unit.list"))
    assert "instances_max" in str(ask(stage, "unit.update", files=[FILE | {"name": "u@.service"}]))
    assert "listed_max" in str(ask(stage, "unit.records", limit=UNITS + 1))
    assert len(ask(stage, "unit.scale", unit="u@", count=UNITS)["running"]) == UNITS
    assert "at most 10000 names" in str(ask(stage, "unit.start", units=["u@{1..1000000}"]))


def test_no_rollout_is_refused_whose_targets_fit_into_the_log() -> None:
    assert edits.INSTANCES_MAX * len("u@abcd.service") > COMMAND_BYTES_MAX
