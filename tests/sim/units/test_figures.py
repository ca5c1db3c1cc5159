"""Figures reach every voter without the log, end with their machine, and follow a unit that moves."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from actors.figures import collector
from actors.figures.collector import COLLECTOR, REPORT
from actors.operator.command import Command
from argosy.drivers.figures.archive import Archive
from argosy_core.rules.figures.board import UNITS_BYTES_MAX, Board, Report, encode_units, interval_s
from argosy_core.rules.figures.port import Measurement, Target
from argosy_core.rules.figures.series import Grid, Subject
from argosy_core.rules.figures.values import Disk, MachineFigures, UnitFigures
from kernel.sim import Faults, SimMachine, World

from ..fleet import Fleet
from ..stage import Stage


class FixedMeter:
    """Each unit uses half a processor; the series are the real ones."""

    def __init__(self, machine: SimMachine, folder: Path) -> None:
        self._machine, self._archive = machine, Archive(folder)
        self.free_bytes, self.hangs = 2**30, False

    def measure(self, targets: Sequence[Target], done: Callable[..., None]) -> None:
        disks = Disk("/", ("data",), 2**31, 2**30, 0.5), Disk("/srv", ("volumes",), 2**31, self.free_bytes, 0.75)
        machine = MachineFigures(self._machine.wall(), 1.5, 2, disks=disks)
        units = {target.unit: UnitFigures(0.5, 4096) for target in targets if target.is_running}
        self._archive.add(machine, units, dict.fromkeys(units, 0))
        if not self.hangs:
            done(Measurement(machine, units, {}), None)

    def read(self, subject: Subject, grid: Grid, done: Callable[..., None]) -> None:
        done(self._archive.read(subject, grid), None)


@pytest.fixture
def meters() -> dict[str, FixedMeter]:
    return {}


@pytest.fixture
def stage(tmp_path: Path, meters: dict[str, FixedMeter], monkeypatch: pytest.MonkeyPatch) -> Iterator[Stage]:
    """A voter and two agents, of which one runs ``web``."""
    plain = Fleet._ports

    def ports(fleet: Fleet, machine: SimMachine) -> tuple[Any, ...]:
        found, *rest = plain(fleet, machine)
        meters[machine.name] = FixedMeter(machine, tmp_path / machine.name)
        return replace(found, meter=meters[machine.name]), *rest

    monkeypatch.setattr(Fleet, "_ports", ports)
    with World(1, Faults()) as world:
        made = Stage(world, 1, size=1, agents=2)
        made.wait(lambda: len(made.fleet.do("machine.list")) == 3)
        made.fleet.do("machine.drain", machine=made.fleet.machines[0].name)
        made.put(web="")
        made.do("unit.start", "web")
        made.wait(lambda: _web(made)["cpu"] == 0.5)
        yield made


def _web(stage: Stage) -> dict[str, Any]:
    return dict(stage.fleet.do("unit.list")[0])


def _machine(stage: Stage, name: str) -> dict[str, Any]:
    return next(row for row in stage.fleet.do("machine.list") if row["name"] == name)


def test_figures_take_no_write_and_end_when_nothing_is_measured(stage: Stage, meters: dict[str, FixedMeter]) -> None:
    home, revision = stage.where("web"), stage.fleet.do("cluster.status")["revision"]
    stage.world.run(25)
    row = _machine(stage, home)
    assert (row["cpu"], row["memory_bytes"], row["disk_free_bytes"], row["disk_used"]) == (1.5, None, 2**30, 0.75)
    assert stage.fleet.do("cluster.status")["revision"] == revision
    meters[home].hangs = True
    stage.world.run(25)
    assert (_web(stage)["active"], _web(stage)["cpu"], _machine(stage, home)["cpu"]) == ("active", None, None)


def test_a_series_follows_its_unit_and_names_a_lost_machine(stage: Stage) -> None:
    first, began = stage.where("web"), stage.machine(stage.where("web")).wall()
    stage.world.run(20)
    stage.fleet.do("machine.drain", machine=first)
    stage.world.run(30)
    found = stage.fleet.do("figures.series", unit="web", since=began)
    assert found["machines"] == sorted([first, stage.where("web")]) and not found["notices"]
    assert found["series"]["cpu"][1] == found["series"]["cpu"][-2] == 0.5
    stage.machine(first).crash()
    stage.wait(lambda: _machine(stage, first)["state"] == "lost")
    assert _machine(stage, first)["cpu"] is None
    found = stage.fleet.do("figures.series", unit="web", since=began)
    assert found["series"]["cpu"][0] is None and first in found["notices"][0]


def test_the_cluster_knows_of_a_full_disk_and_of_its_end(stage: Stage, meters: dict[str, FixedMeter]) -> None:
    home = stage.where("web")
    meters[home].free_bytes = 0
    stage.wait(lambda: _machine(stage, home)["problems"])
    row = _machine(stage, home)
    assert row["problems"][0].startswith("disk full: ") and "/srv" in row["problems"][0] and not row["cannot_write"]
    meters[home].free_bytes = 2**30
    stage.wait(lambda: not _machine(stage, home)["problems"])


def test_an_agent_reports_only_valid_figures_of_its_own(stage: Stage) -> None:
    voter, agent, other = stage.fleet.machines
    for name, cpu, refusal in ((other.name, 9.0, "only its own"), (agent.name, -1.0, "cpu")):
        report = Command(REPORT, {"machine": name, "sent": 0.0, "figures": {"cpu": cpu}, "units": b""})
        answer = agent.host.router.ref(voter.name, COLLECTOR).ask(report)
        stage.world.run(0.5)
        assert refusal in str(answer.error)
        assert _machine(stage, name)["cpu"] == 1.5


@pytest.mark.parametrize(
    "units", [b"\xc1", encode_units({"web": UnitFigures(float("nan"))}), bytes(UNITS_BYTES_MAX + 1)], ids=len
)
def test_unreadable_figures_of_units_count_as_not_seen(units: bytes) -> None:
    board = Board(lambda: 0.0)
    board.note(Report("m", 103.0, MachineFigures(cpu=1.0), units), 5.0, 100.0)
    assert (board.unit("m", "web"), board.clock_offset_s("m")) == (UnitFigures(), 3.0)


def test_a_voter_gets_a_hundred_reports_a_second_at_most() -> None:
    assert [interval_s(machines) for machines in (3, 500, 5000)] == [5, 5, 50]


def test_unanswered_usage_reports_are_sent_no_more_often(stage, monkeypatch) -> None:
    senders = []

    def refuse(_, machine):
        senders.append(machine)
        raise TimeoutError("the voter is busy")

    monkeypatch.setattr(collector, "interval_s", lambda _: 30.0)
    stage.world.run(10)  # An agent learns the interval with its next report, which may be 6 s away after its start.
    monkeypatch.setattr(collector, "is_known", refuse)
    stage.wait(lambda: "a1" in senders)
    stage.world.run(20)
    assert senders.count("a1") == 1
