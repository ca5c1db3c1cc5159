"""Dependencies between units on different machines, with every actor of a host, in the simulator."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from kernel.sim import Faults, World

from ..seeds import few_of
from ..stage import FORM, Stage


@pytest.fixture(params=few_of([1, 2], 1))
def stage(request: pytest.FixtureRequest) -> Iterator[Stage]:
    world = World(request.param, Faults())
    with world:
        yield Stage(world, request.param)


def test_dependencies_start_in_order_and_stop_in_reverse(stage: Stage) -> None:
    """Each on a machine of its own."""
    stage.submit(
        web="Requires=db.service\nAfter=db.service", db="Wants=disk.service\nAfter=disk.service network.target", disk=""
    )
    stage.do("unit.start", "web")
    stage.until("web", "db", "disk")
    assert stage.log() == ["+disk", "+db", "+web"]
    stage.do("unit.stop", "db")  # and with it what requires it; what it wants stays
    stage.until("disk")
    assert stage.log()[3:] == ["-web", "-db"]
    stage.do("unit.start", "web")
    stage.do("unit.restart", "db")
    stage.until("web", "db", "disk")
    assert stage.log()[5:] == ["+db", "+web", "-web", "-db", "+db", "+web"]


def test_a_placed_unit_reports_the_dependency_that_it_waits_for(stage: Stage) -> None:
    """No unit waits for a dependency that will never start."""
    nowhere = "\n[X-Fleet]\nMachineMetadata=disk=ssd"
    stage.submit(
        web="Requires=db.service\nAfter=db.service",
        db=nowhere,
        picky="Requisite=db.service",
        sad="Requires=bad.service\nAfter=bad.service",
        bad="",
    )
    stage.do("unit.start", "web", no_block=True)
    stage.world.run(3)
    assert "it comes after db.service, which is about to start" in stage.why("web") and not stage.running()
    assert "Requisite=db.service, which is not active" in stage.refusal("unit.start", "picky")
    stage.do("unit.start", "bad")
    stage.end("bad")
    stage.world.run(1)
    stage.do("unit.stop", "web", no_block=True)
    stage.do("unit.start", "sad")  # that starts bad again
    stage.until("bad", "sad")


def test_a_sidekick_may_come_before_the_unit_that_it_is_bound_to(stage: Stage) -> None:
    stage.submit(main="Wants=side.service\nAfter=side.service", side="BindsTo=main.service\nBefore=main.service")
    stage.do("unit.start", "main")
    stage.until("main", "side")
    stage.do("unit.restart", "main")
    stage.until("main", "side")
    assert stage.log() == ["+side", "+main", "-main", "-side", "+side", "+main"]
    stage.end("main")
    stage.until()
    stage.world.run(10)
    assert stage.log()[6:] == ["-main", "-side"]
    stage.do("unit.start", "main")
    stage.until("main", "side")
    stage.do("unit.stop", "main")
    stage.until()
    assert stage.log()[8:] == ["+side", "+main", "-main", "-side"]


def test_bound_units_follow_their_target(stage: Stage) -> None:
    """It stops when its target fails, and starts when the target does, on whichever machine."""
    stage.submit(web="BindsTo=db.service", db="")
    stage.do("unit.start", "web")
    stage.end("db")
    stage.until()
    assert "BindsTo=db.service, which is failed" in stage.why("web")
    stage.do("unit.start", "db")
    stage.until("web", "db")
    [home] = stage.fleet.books.running["db.service"]
    next(m for m in stage.fleet.machines if m.name == home).crash(power=True)
    stage.world.run(10)
    stage.until("web", "db")
    assert stage.log()[6] == "-db" and set(stage.log()[7:9]) == {"+db", "-web"} and stage.log()[9:] == ["+web"]


def test_a_failure_is_acted_on_once(stage: Stage) -> None:
    """This holds if the leader changes at that moment; the next failure is handled again."""
    stage.submit(web="OnFailure=mourner.service\nOnSuccess=feast.service", mourner="", feast="")
    stage.do("unit.start", "web")
    for round_ in (1, 2):
        stage.end("web")
        stage.until("mourner")
        leader = next(m for m in stage.fleet.machines if m.host.raft.view.raft.role == 3)
        leader.crash(power=False)
        stage.world.run(0.5)
        leader.start()
        stage.world.run(8)
        assert stage.log().count("+mourner") == round_
        assert stage.desired("feast")["desired"] == "inactive"
        stage.do("unit.stop", "mourner")
        stage.do("unit.start", "web")
        stage.until("web")


def test_upheld_units_are_started_again(stage: Stage) -> None:
    """This lasts while the upholding unit is active."""
    stage.submit(keeper="Upholds=kept.service", kept="")
    stage.do("unit.start", "keeper")
    stage.until("keeper", "kept")
    stage.end("kept")
    stage.world.run(1)
    stage.until("keeper", "kept")
    stage.end("kept")
    stage.world.run(2)
    assert "kept" not in stage.running(), "at most every 5 s"
    stage.until("keeper", "kept")
    stage.do("unit.stop", "keeper")
    stage.end("kept")
    stage.world.run(12)
    assert not stage.running()


def test_units_that_exclude_each_other(stage: Stage) -> None:
    """[Unit] Conflicts=: the start of one stops the other, in both directions."""
    stage.submit(day="Conflicts=night.service", night="")
    for first, then in (("night", "day"), ("day", "night")):
        stage.do("unit.start", first)
        stage.do("unit.start", then)
        stage.until(then)


def test_units_that_would_wait_for_each_other_are_refused(stage: Stage) -> None:
    """The error names the cycle, and nothing is stored."""
    stage.submit(a="After=b.service", c="After=a.service")
    stage.submit(d="")
    loop = [{"name": "b.service", "content": FORM.format(unit="After=c.service", restart="no", fleet="")}]
    assert "a.service after b.service after c.service after a.service" in stage.refusal("unit.submit", files=loop)
    assert "b.service" not in {file["unit"] for file in stage.fleet.do("unit.files")}


def test_automatic_starts_behave_like_an_operators(stage: Stage) -> None:
    """Conflicting units are stopped."""
    stage.submit(web="OnFailure=night.service", night="Conflicts=day.service", day="")
    stage.do("unit.start", "day")
    stage.do("unit.start", "web")
    stage.until("web", "day")
    stage.end("web")
    stage.until("night")
