"""fleetctl 1.0 against the API of a simulated host: each command sends its requests and waits as fleetctl did."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import quote

import pytest

from argosy.control.handlers.unit import listings
from argosy.gateway import fleet_api
from argosy.gateway.fleet_api import FleetApi, FleetRequest, Stops
from argosy.gateway.http.caller import Caller
from argosy_core.rules.records import UNITS, key_of
from kernel.sim import Faults, World

from ..stage import Stage

#: fleetctl's poll interval, and how long it waits for a started unit to become active, in seconds.
POLL_S, ACTIVE_S = 0.25, 2.0
#: Virtual seconds after which a wait without a limit counts as endless.
FOREVER_S = 60.0
ROOT = Caller(administrator=True, user="root")
Options = list[dict[str, str]]


def options(*lines: str) -> Options:
    """``Section.Name=value``, as fleetctl sends them: without a value that is empty."""
    found = []
    for line in lines:
        key, _, value = line.partition("=")
        section, _, name = key.partition(".")
        found.append({"section": section, "name": name} | ({"value": value} if value else {}))
    return found


SERVE = options("Service.ExecStart=/bin/serve")
OTHER = options("Service.Environment=A=1", "Service.Environment=", "Service.ExecStart=/bin/serve")
JOB = options("Service.Type=oneshot", "Service.ExecStart=/bin/job")
EVERYWHERE = [*SERVE, *options("X-Fleet.Global=true")]
TIMER = options("Timer.OnActiveSec=1h", "Timer.Unit=job.service")


def _is_global(unit: dict[str, Any]) -> bool:
    return EVERYWHERE[-1] in unit["options"]


@dataclass
class Sent:
    """A request as the gateway reads it, and its answer."""

    method: str
    path: str
    body: bytes
    query: str = "alt=json"
    caller: Caller = ROOT
    client: str = ""
    answers: list[tuple[int, bytes]] = field(default_factory=list)

    def header(self, name: str) -> str:
        return "application/json" if name == "content-type" and self.body else ""

    def answer(self, status: int, body: bytes, _: str) -> None:
        self.answers.append((status, body))


class Fleetctl:
    """Its commands; what is returned is the exit status."""

    def __init__(self, stage: Stage) -> None:
        self.world = stage.world
        #: between the answer to a request and the next one
        self.delay_s = 0.0
        control = stage.fleet.machines[0].host.control
        self._api = FleetApi(control, Stops(lambda: self.world.now), "")

    def ask(self, method: str, path: str, body: Any = None) -> tuple[int, Any]:
        self.world.run(self.delay_s)
        path, _, query = path.partition("?")
        sent = Sent(method, f"/fleet/v1/{path}", json.dumps(body).encode() if body is not None else b"")
        sent.query += f"&{query}" if query else ""
        FleetRequest(self._api, sent).run()  # type: ignore[arg-type]
        assert self.world.run_until(lambda: bool(sent.answers), 10.0), f"{method} {path}: no answer"
        [(status, text)] = sent.answers
        return status, json.loads(text) if text else None

    def unit(self, name: str) -> dict[str, Any] | None:
        status, unit = self.ask("GET", f"units/{quote(name, safe='')}")
        assert status in (200, 404)
        return unit if status == 200 else None

    def units(self, *names: str) -> list[dict[str, Any]]:
        found = {unit["name"]: unit for unit in self.ask("GET", "units")[1]["units"]}
        return [found[name] for name in names if name in found]

    def systemd(self, name: str) -> tuple[str, str, str] | None:
        """What list-units shows of a unit."""
        for state in self.ask("GET", "state")[1]["states"]:
            if state["name"] == name:
                return state["systemdLoadState"], state["systemdActiveState"], state["systemdSubState"]
        return None

    def _put(self, name: str, body: dict[str, Any]) -> None:
        status, answer = self.ask("PUT", f"units/{quote(name, safe='')}", {"name": name, **body})
        assert status in (201, 204), answer

    def _wait(self, name: str, state: str) -> None:
        def is_so() -> bool:
            unit = self.unit(name)
            return unit is not None and unit["desiredState" if _is_global(unit) else "currentState"] == state

        self._until(is_so, f"{name} is not {state}")

    def _until(self, condition: Callable[[], bool], what: str) -> None:
        end = self.world.now + FOREVER_S
        while not condition():
            assert self.world.now < end, f"fleetctl waits for ever: {what}"
            self.world.run(POLL_S)

    def _create(self, name: str, file: Options, replace_in: tuple[str, ...]) -> None:
        known = self.unit(name)
        if known is None or (known["options"] != file and known["desiredState"] in replace_in):
            self._put(name, {"options": file})
            self._wait(name, "inactive")

    def _order(self, name: str, state: str) -> None:
        known = self.unit(name)
        assert known is not None, f"unable to find unit {name}"
        if known["desiredState"] != state:
            self._put(name, {"desiredState": state})
            if not _is_global(known):
                self._wait(name, state)

    def submit(self, name: str, file: Options, replace: bool = False) -> None:
        self._create(name, file, ("inactive",) if replace else ())

    def load(self, name: str, file: Options, replace: bool = False) -> None:
        self._create(name, file, ("inactive", "loaded") if replace else ())
        self._order(name, "loaded")

    def start(self, name: str, file: Options, replace: bool = False) -> int:
        self._create(name, file, ("inactive", "loaded", "launched") if replace else ())
        self._order(name, "launched")
        if file == EVERYWHERE:
            return 0
        end = self.world.now + ACTIVE_S
        while (self.systemd(name) or ())[:2] != ("loaded", "active"):
            if self.world.now > end:
                return 1
            self.world.run(POLL_S)
        return 0

    def stop(self, name: str) -> int:
        for unit in self.units(name):
            if _is_global(unit):
                self._put(name, {"desiredState": "loaded"})
            elif unit["currentState"] == "inactive":
                return 1
            elif unit["currentState"] != "loaded":
                self._put(name, {"desiredState": "loaded"})
                self._wait(name, "loaded")
        return 0

    def unload(self, name: str) -> None:
        for unit in self.units(name):
            if _is_global(unit) or unit["currentState"] != "inactive":
                self._put(name, {"desiredState": "inactive"})
                self._wait(name, "inactive")

    def restart(self, name: str) -> int:
        """Both halves wait for ``launched``: a mistake that fleet 1.0 was released with."""
        for unit in self.units(name):
            if unit["currentState"] == "inactive":
                return 1
            for state in ("launched",) if unit["currentState"] == "loaded" else ("loaded", "launched"):
                self._put(name, {"desiredState": state})
                self._wait(name, "launched")
        return 0

    def destroy(self, name: str, waits: bool = False) -> None:
        for unit in self.units(name):
            status, _ = self.ask("DELETE", f"units/{quote(unit['name'], safe='')}")
            assert status in (204, 404)
            if waits:
                self._until(lambda: self.unit(name) is None, f"{name} is still there")


@pytest.fixture
def stage() -> Iterator[Stage]:
    world = World(13, Faults())
    with world:
        yield Stage(world, 13)


@pytest.fixture
def fleetctl(stage: Stage) -> Fleetctl:
    stage.fleet.do("unit.list")  # its host is up
    return Fleetctl(stage)


def _starts(stage: Stage, unit: str) -> int:
    return stage.log().count(f"+{unit}")


def _wanted(stage: Stage, unit: str) -> list[tuple[str, bool]]:
    """What was stored of a unit, in order: the state that is wanted, and whether its file sets A=1."""
    store = stage.fleet.machines[0].host.raft.view.store
    changes = [change for event in store.events for change in event.changes if change.key == key_of(UNITS, unit)]
    records = [json.loads(change.item.value) for change in changes if change.item is not None]
    return [(record["desired"], "A=1" in record["content"]) for record in records]


def test_a_unit_is_submitted_loaded_started_stopped_and_destroyed(stage: Stage, fleetctl: Fleetctl) -> None:
    name = "web@1.service"
    assert fleetctl.stop(name) == 0, "nothing is called so"
    fleetctl.submit(name, OTHER)
    [unit] = fleetctl.units(name)
    assert (unit["desiredState"], unit["currentState"], "machineID" in unit) == ("inactive", "inactive", False)
    assert [option["value"] for option in unit["options"]] == ["A=1", "", "/bin/serve"]
    assert fleetctl.stop(name) == fleetctl.restart(name) == 1, "it is inactive"
    fleetctl.load(name, OTHER)
    assert fleetctl.systemd(name) == ("loaded", "inactive", "dead")
    assert fleetctl.start(name, OTHER) == 0
    assert fleetctl.stop(name) == 0 and fleetctl.systemd(name) == ("loaded", "inactive", "dead")
    assert fleetctl.start(name, OTHER) == 0 and stage.running() == {"web@1"}
    fleetctl.unload(name)
    assert stage.running() == set() and fleetctl.systemd(name) is None
    assert fleetctl.start(name, OTHER) == 0
    fleetctl.destroy(name)
    assert fleetctl.unit(name) is None
    assert fleetctl.start(name, SERVE) == 0, "a new unit of the same name, while the old one is stopped"
    assert _starts(stage, "web@1") == 4
    fleetctl.destroy(name, waits=True)
    stage.until()


@pytest.mark.parametrize("delay_s", [0.0, 0.5])
def test_restart_stops_and_starts_however_fast_the_machine_is(stage: Stage, fleetctl: Fleetctl, delay_s: float) -> None:
    """It does not matter whether fleetctl polls before or after the unit has stopped."""
    assert fleetctl.start("web.service", SERVE) == 0
    fleetctl.delay_s = delay_s
    assert fleetctl.restart("web.service") == 0
    stage.wait(lambda: _starts(stage, "web") == 2 and stage.running() == {"web"})
    fleetctl.delay_s = 0.0
    assert fleetctl.stop("web.service") == 0
    assert fleetctl.restart("web.service") == 0, "what is loaded is started"
    stage.wait(lambda: _starts(stage, "web") == 3 and stage.running() == {"web"})


def test_replace_takes_the_new_file_and_the_state_that_was_ordered(stage: Stage, fleetctl: Fleetctl) -> None:
    """What is replaced is inactive first; submit replaces nothing that runs."""
    name = "web.service"
    fleetctl.submit(name, SERVE)
    fleetctl.submit(name, OTHER, replace=True)
    assert fleetctl.units(name)[0]["desiredState"] == "inactive"
    fleetctl.load(name, SERVE, replace=True)
    fleetctl.load(name, OTHER, replace=True)
    assert fleetctl.units(name)[0]["desiredState"] == "loaded"
    assert fleetctl.start(name, SERVE, replace=True) == 0
    fleetctl.submit(name, OTHER, replace=True)
    assert _starts(stage, "web") == 1
    assert fleetctl.start(name, OTHER, replace=True) == 0
    assert _starts(stage, "web") == 2
    assert _wanted(stage, name)[-3:] == [("launched", False), ("inactive", True), ("launched", True)]
    [unit] = fleetctl.units(name)
    assert (unit["desiredState"], unit["currentState"]) == ("launched", "launched")
    assert unit["options"][0]["value"] == "A=1"


def test_a_unit_whose_process_has_ended_is_launched(stage: Stage, fleetctl: Fleetctl) -> None:
    """So start returns, and stop and restart do not skip it."""
    assert fleetctl.start("job.service", JOB) == 1, "fleetctl wants it active"
    assert fleetctl.units("job.service")[0]["currentState"] == "launched"
    assert fleetctl.restart("job.service") == 0
    stage.wait(lambda: stage.runs("job") == 2)
    assert fleetctl.stop("job.service") == 0
    assert fleetctl.units("job.service")[0]["desiredState"] == "loaded"


def test_a_global_unit_is_on_every_machine(stage: Stage, fleetctl: Fleetctl) -> None:
    """fleetctl waits for its desired state, not for its machines."""
    name = "all.service"
    stage.fleet.books.everywhere.add(name)
    assert fleetctl.start(name, EVERYWHERE) == 0
    stage.wait(lambda: len(stage.fleet.books.running.get(name, ())) == 3)
    assert "machineID" not in fleetctl.units(name)[0]
    assert fleetctl.stop(name) == 0
    stage.until()
    fleetctl.unload(name)
    fleetctl.destroy(name, waits=True)


def test_a_timer_is_a_unit(stage: Stage, fleetctl: Fleetctl) -> None:
    name = "job.timer"
    fleetctl.submit("job.service", JOB)
    fleetctl.submit(name, TIMER)
    assert fleetctl.systemd(name) is None
    fleetctl.load(name, TIMER)
    assert fleetctl.systemd(name) == ("loaded", "inactive", "dead")
    assert fleetctl.start(name, TIMER) == 0 and fleetctl.systemd(name) == ("loaded", "active", "waiting")
    assert fleetctl.restart(name) == 0 and fleetctl.stop(name) == 0
    assert fleetctl.systemd(name) == ("loaded", "inactive", "dead")
    fleetctl.destroy(name, waits=True)
    assert fleetctl.systemd(name) is None


def test_a_fleet_that_is_too_large_for_one_listing_is_read_in_pages(monkeypatch: pytest.MonkeyPatch) -> None:
    def pages(path: str, name: str) -> list[dict[str, Any]]:
        found, token = [], ""
        while True:
            status, page = fleetctl.ask("GET", path + token)
            assert status == 200 and 1 <= len(page[name]) <= 2, page
            found += page[name]
            if "nextPageToken" not in page:
                return found
            token = f"&nextPageToken={page['nextPageToken']}"

    with World(1, Faults()) as world:
        stage = Stage(world, 1)
        stage.put(a_="", everywhere="[X-Fleet]\nGlobal=true\n", idle="")
        stage.fleet.books.everywhere.add("everywhere.service")
        stage.do("unit.start", "a@{1..5}", "everywhere")
        fleetctl, records = Fleetctl(stage), stage.fleet.do("unit.records")
        monkeypatch.setattr(listings, "LISTED_MAX", 3)
        monkeypatch.setattr(fleet_api, "PAGE", 2)

        assert [unit["name"] for unit in pages("units?", "units")] == [record["unit"] for record in records]
        states = pages("state?", "states")
        expected = [(record["unit"], state["machine"]) for record in records for state in record["states"]]
        assert [(state["name"], state["machineID"]) for state in states] == expected and len(states) == 8
        machine = states[0]["machineID"]
        assert pages(f"state?machineID={machine}", "states") == [s for s in states if s["machineID"] == machine]
        assert pages("state?unitName=everywhere.service", "states") == states[5:]
        assert fleetctl.ask("GET", "state/a@2.service") == (200, states[1])
        for name in ("idle.service", "unknown.service", "no%20name", "a@{1..2}.service"):
            assert fleetctl.ask("GET", f"state/{name}")[0] == 404
            assert fleetctl.ask("GET", f"state?unitName={name}") == (200, {"states": []})
