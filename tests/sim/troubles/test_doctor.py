"""What the doctor measures between hosts, and what it says when it cannot."""

from __future__ import annotations

from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest

from actors.operator.command import Command
from argosy.cli.doctor.examination import Examination
from argosy_core.rules.backups.jobs import BackupJob
from argosy_core.rules.backups.volume_backups import Backup
from argosy_core.rules.network.check import Finding, Result, Step
from argosy_core.rules.troubles import advice
from argosy_core.rules.troubles.report import Check, Outcome, Report
from kernel.sim import Faults, World

from ..network.test_overlay import Networked
from ..stage import Stage


@pytest.fixture
def stage() -> Iterator[Stage]:
    """The voters m1 to m3, and an agent."""
    with World(1, Faults()) as world:
        made = Stage(world, 1, agents=1)
        made.wait(lambda: [row["state"] for row in made.fleet.do("machine.list")] == ["ready"] * 4)
        yield made


def report(stage: Stage, on: str = "m1") -> Report:
    answer = stage.machine(on).host.control.ask(Command("doctor", {}), block=False)
    stage.wait(lambda: answer.done)
    assert answer.error is None
    return msgspec.convert(answer.value, Report)


def ids(found: Report) -> list[str]:
    return [problem.id for problem in found.problems]


def test_a_wrong_clock_is_blamed_whichever_host_measures(stage: Stage) -> None:
    well = report(stage)
    assert not well.problems and well.checks[Check.CLOCKS] is well.checks[Check.NETWORK] is Outcome.OK
    assert well.checks[Check.DISKS] is Outcome.UNCHECKED  # simulated machines report no figures
    stage.machine("m1").offset, stage.machine("a1").offset = -5.0, 0.5
    for asked in ("m1", "m2"):
        assert [one.summary for one in report(stage, asked).problems] == ["the clock of m1 is 5.0 s behind the others"]


def test_a_cut_between_two_followers_is_found_from_the_leader(stage: Stage) -> None:
    leader = stage.fleet.do("cluster.status")["leader"]
    one, other = sorted({"m1", "m2", "m3"} - {leader})
    stage.world.cut = {(one, other), (other, one)}
    found = [problem.summary for problem in report(stage, leader).problems]
    assert found == [f"{one} does not answer {other}", f"{other} does not answer {one}"]


def test_without_a_quorum_the_silent_voters_are_named_and_nothing_is_fine(stage: Stage) -> None:
    stage.machine("m3").crash()
    stage.wait(lambda: stage.state("m3") == "lost")
    found = report(stage)
    assert ids(found) == ["machine-lost/m3", "quorum-margin"] and found.checks[Check.CLOCKS] is Outcome.UNCHECKED
    assert found.problems[1].fix == "argosy machine remove m3 && argosy machine add USER@HOST"
    stage.machine("m2").pause(1000)
    stage.world.run(8)
    for is_restarted in (False, True):
        if is_restarted:  # it cannot read the store
            stage.machine("m1").crash()
            stage.machine("m1").start()
            stage.world.run(1)
        found = report(stage)
        assert ids(found)[0] == "no-quorum" and "m2, m3" in found.problems[0].reason
        assert Outcome.OK not in found.checks.values()


def test_advice_is_for_services_and_volumes_in_use(stage: Stage) -> None:
    stage.put(
        api_="",
        db="StateDirectory=db\n[X-Argosy]\nHealthCheck=exec:/bin/true\n",
        job="Type=oneshot\n",
        nightly="[X-Argosy]\nWithVolumes=/var/lib/db\n",
        stopped="",
    )
    stage.fleet.do("unit.submit", files=[{"name": "nightly.timer", "content": "[Timer]\nOnActiveSec=1d\n"}])
    stage.do("unit.start", "api@1", "api@2", "db", "job")
    stage.do("unit.start", "nightly")
    assert ids(report(stage)) == ["no-backup//var/lib/db", "no-health-check/api@.service"]
    stage.fleet.do("unit.start", units=["nightly.timer"])
    stage.world.run(1)
    assert ids(report(stage)) == ["no-backup//var/lib/db", "no-health-check/api@.service"], "a job is no backup"


def test_the_private_network_is_unused_untested_or_broken() -> None:
    def examine() -> Report:
        session: Any = SimpleNamespace(identity=lambda: None)
        session.try_call = lambda command: fleet.do(command.verb, **command.args)
        return Examination(session, [Check.PRIVATE_NETWORK]).run()

    with World(1, Faults()) as world:
        fleet = Networked(world, 1)
        fleet.ready()
        assert examine().checks == {Check.PRIVATE_NETWORK: Outcome.UNUSED}
        fleet.do("network.enable")
        assert [gap.reason for gap in examine().unchecked] == ["a1, a2, m1: the simulator moves no packets"]
        fleet["a1"].check = lambda targets, done: done([Finding(Step.HANDSHAKE, Result.FAILED, "m1", "UDP")], None)
        (problem,) = examine().problems
        assert (problem.reason, problem.fix) == ("UDP", "argosy network check a1 m1")


def test_backups_of_an_earlier_version_are_unsafe_and_those_that_never_ran_unchecked(stage: Stage) -> None:
    stage.put(**{"backup-new": BackupJob(("new",), "/backups").unit()})
    assert report(stage).checks[Check.BACKUPS] is Outcome.UNCHECKED
    stage.put(**{"backup-old": Backup("old", "/old", "/backups").unit()})
    assert ids(report(stage)) == ["unsafe-backup/backup-old.service"]


def test_a_published_database_is_a_problem_unless_its_address_is_chosen(stage: Stage) -> None:
    ports = {"db": "15432:5432", "meant": "0.0.0.0:6379:6379", "web": "8080:80"}
    files = [
        {"name": f"{name}.container", "content": f"[Container]\nImage=any\nPublishPort={port}\n"}
        for name, port in ports.items()
    ]
    stage.fleet.do("unit.submit", files=files)
    stage.fleet.do("unit.start", units=list(ports), no_block=True)
    stage.world.run(1)
    assert [one for one in ids(report(stage)) if one.startswith("open-")] == ["open-database/db.service"]


def test_many_standbys_are_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    with World(1, Faults()) as world:
        stage = Stage(world, 1, 4)
        stage.fleet.do("cluster.voters", size=3)
        stage.wait(lambda: len(stage.fleet.do("cluster.voters")["standby"]) == 1)
        assert "many-standbys" not in ids(report(stage))
        monkeypatch.setattr(advice, "_STANDBYS_MANY", 1)
        assert "many-standbys" in ids(report(stage))
