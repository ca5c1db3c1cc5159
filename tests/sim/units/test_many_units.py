"""A command for thousands of units leaves time for others, and changes nothing if one unit is refused."""

from __future__ import annotations

from typing import Any

import pytest

from actors.operator.command import Command
from actors.replica.messages import Propose
from argosy.control.changes.edits import EDIT_BATCH, want_with_others
from argosy.control.fleet_mirror import FleetMirror
from argosy.control.handlers.unit import units
from argosy_core.rules.records import ORDERS, UNITS, MachineRecord, Orders
from kernel.errors import Missing
from kernel.sim import Faults, World

from ..fleet import Fleet

FILE = "[Service]\nExecStart=/bin/serve\n"
COUNT = 3 * EDIT_BATCH + 1


class SlowClock:
    """A clock by which everything that a host does takes 50 ms."""

    def __init__(self, clock: Any) -> None:
        self.wall = clock.wall
        self._now = 0.0

    def monotonic(self) -> float:
        """Seconds."""
        self._now += 0.05
        return self._now


def _parts_of_a_start(monkeypatch: pytest.MonkeyPatch, file: str, *more: str) -> tuple[list[int], int, Any]:
    """How many units the command considered at a time, how many are stored afterwards, and its refusal."""
    parts: list[int] = []

    def counted(fleet: Any, known: Any, some: list[str], *rest: Any) -> Any:
        parts.append(len(some))
        return want_with_others(fleet, known, some, *rest)

    monkeypatch.setattr(units, "want_with_others", counted)
    world = World(1, Faults())
    with world:
        fleet = Fleet(1, 1, world)
        fleet.start()
        fleet.do("unit.submit", files=[{"name": "u@.service", "content": file}])
        host = fleet.machines[0].host
        start = Command("unit.start", {"units": [f"u@{{1..{COUNT}}}", *more], "no_block": True})
        future = host.control.ask(start, block=False)
        world.run(5.0)
        stored = sum(key.startswith(UNITS) for key in host.raft.view.store.live)
        return parts, stored - 1, future.error


def test_others_get_their_turn_while_thousands_of_units_are_started(monkeypatch: pytest.MonkeyPatch) -> None:
    """The host considers a few units at a time."""
    parts, stored, error = _parts_of_a_start(monkeypatch, FILE)
    assert (max(parts), sum(parts), stored, error) == (EDIT_BATCH, COUNT, COUNT, None)


def test_units_with_relations_are_considered_together(monkeypatch: pytest.MonkeyPatch) -> None:
    """What a start means for others depends on all that it names."""
    parts, stored, error = _parts_of_a_start(monkeypatch, "[Unit]\nAfter=other.service\n" + FILE)
    assert (parts, stored, error) == ([COUNT], COUNT, None)


def test_nothing_is_started_if_the_last_of_many_units_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    """All units are checked before the first is written."""
    parts, stored, error = _parts_of_a_start(monkeypatch, FILE, "unknown.service")
    assert sum(parts) == COUNT + 1
    assert stored == 0
    assert isinstance(error, Missing)


def test_a_command_that_waits_for_many_units_leaves_time_for_others(monkeypatch: pytest.MonkeyPatch) -> None:
    """The longer a poll of its units takes, the less often the host polls, however much changes meanwhile."""
    polls: list[str] = []
    monkeypatch.setattr(units, "_start_failure", lambda fleet, unit: polls.append(unit) or "")
    world = World(1, Faults())
    with world:
        fleet = Fleet(1, 1, world)
        fleet.start()
        fleet.do("unit.submit", files=[{"name": "nowhere.service", "content": FILE + "[X-Fleet]\nMachineID=none\n"}])
        host = fleet.machines[0].host
        mirror = host.control._mailbox.actor.fleet
        monkeypatch.setattr(mirror, "_clock", SlowClock(mirror._clock))
        host.control.ask(Command("unit.start", {"units": ["nowhere.service"]}), block=False)
        world.run(1.0)
        polls.clear()
        for number in range(100):
            host.raft.ask(Propose(["put", ORDERS + b"m9", Orders({"n": str(number)}).dump()]), block=False)
            world.run(0.02)
        assert 4 <= len(polls) <= 25


def test_a_list_of_machines_reads_their_records_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """Reading all of them for each row would block a voter with thousands of agents for longer than a lease."""
    reads, read = [], FleetMirror.machines

    def counted(fleet: FleetMirror) -> dict[str, MachineRecord]:
        reads.append(fleet.here)
        return read(fleet)

    with World(1, Faults()) as world:
        fleet = Fleet(1, 3, world)
        fleet.start()
        world.run(5)
        monkeypatch.setattr(FleetMirror, "machines", counted)
        assert len(fleet.do("machine.list")) == 3
    assert len(reads) == 1
