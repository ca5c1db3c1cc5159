"""Units and their data, with every actor of a host, in the simulator."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from kernel.sim import Faults, World

from ..seeds import few_of
from ..stage import Stage

VOLUME, DATA = "/var/lib/db", "StateDirectory=db\n"


@pytest.fixture(params=few_of([1, 2], 1))
def world(request: pytest.FixtureRequest) -> Iterator[World]:
    with World(request.param, Faults()) as world:
        yield world


def test_a_drained_database_does_not_start_empty_elsewhere(world: World) -> None:
    """It stays until the deadline, waits for its machine, and resumes there."""
    stage = Stage(world, 1)
    stage.put(db=DATA)
    stage.fleet.do("unit.start", units=["db"])
    home = stage.where("db")
    said = stage.refusal("machine.drain", machine=home, deadline_s=20, within=1)
    assert f"'argosy volume move {VOLUME} MACHINE' takes both to another machine" in said
    world.run(10)
    assert stage.where("db") == home
    stage.wait(lambda: stage.state(home) == "drained")
    world.run(5)
    assert not stage.running()
    stage.fleet.do("machine.undrain", machine=home)
    stage.until("db")
    assert stage.where("db") == home


def test_a_unit_waits_for_its_lost_machine(world: World) -> None:
    """Through changes of the leader, and after it was destroyed and submitted again."""
    stage = Stage(world, 1)
    stage.put(db=DATA, web="")
    stage.fleet.do("unit.start", units=["db", "web"])
    home = stage.where("db")
    stage.machine(home).crash(power=True)
    stage.wait(lambda: f"its volume /var/lib/db is on {home}, which is lost" in stage.why("db"))
    world.run(10)
    assert stage.running() == {"web"}
    assert "argosy volume forget /var/lib/db" in stage.why("db")
    stage.machine(home).start()
    stage.until("db", "web")
    assert stage.where("db") == home
    stage.do("unit.destroy", "db")
    stage.put(db=DATA)
    stage.fleet.do("unit.start", units=["db"])
    assert stage.where("db") == home


def test_forgetting_a_volume_lets_its_unit_start_elsewhere(world: World) -> None:
    """Only where it cannot be used any more; the machine that comes back does not get the unit."""
    stage = Stage(world, 1)
    stage.put(db=DATA)
    stage.fleet.do("unit.start", units=["db"])
    home = stage.where("db")
    [row] = stage.fleet.do("volume.list")
    assert (row.pop("operation"), row.pop("last_seen_s")) == ("", 0)
    assert [row.pop(key) for key in ("kind", "size", "used", "copy")] == ["local", None, None, None]
    assert row == {"volume": VOLUME, "machine": home, "state": "ready", "moving_to": "", "units": ["db.service"]}
    assert "db.service uses it on m" in stage.refusal("volume.forget", volume=VOLUME)
    stage.machine(home).crash(power=True)
    stage.wait(lambda: stage.state(home) == "lost" and not stage.running())
    assert stage.fleet.do("volume.list")[0]["state"] == "lost"
    stage.fleet.do("volume.forget", volume=VOLUME, machine=home)
    stage.until("db")
    other = stage.where("db")
    assert other != home
    stage.machine(home).start()
    world.run(10)
    assert stage.homes() == {"db": other}


def test_volumes_that_an_old_store_lacks_are_recorded_after_the_upgrade(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Of units that run already, without anything happening to them."""
    monkeypatch.setattr("actors.leader.scheduling.phases._record_volume_locations", lambda _: None)
    stage = Stage(world, 1)
    stage.put(db=DATA)
    stage.fleet.do("unit.start", units=["db"])
    world.run(5)
    assert stage.fleet.do("volume.list") == []
    monkeypatch.undo()
    assert stage.fleet.stop_host(stage.machine("m1"))
    stage.machine("m1").start()
    world.run(5)
    stage.wait(lambda: [row["machine"] for row in stage.fleet.do("volume.list")] == [stage.where("db")])


def test_a_job_runs_where_the_volume_of_another_unit_is(world: World) -> None:
    """As a backup does, whatever else runs there."""
    stage = Stage(world, 1)
    stage.put(db=DATA, job=f"[X-Argosy]\nWithVolumes={VOLUME}", **{f"web{n}": "" for n in range(3)})
    stage.fleet.do("unit.start", units=["db"])
    home = stage.where("db")
    stage.fleet.do("unit.start", units=["web0", "web1", "web2"])
    stage.fleet.do("unit.start", units=["job"])
    assert stage.where("job") == home


def test_units_that_start_together_are_colocated_for_one_that_uses_both_volumes(world: World) -> None:
    stage = Stage(world, 1)
    stage.put(db=DATA, uploads="StateDirectory=uploads\n", zip="StateDirectory=db uploads\n")
    stage.fleet.do("unit.start", units=["db", "uploads"])
    stage.fleet.do("unit.start", units=["zip"])
    assert len(set(stage.homes().values())) == 1


def test_a_unit_whose_volumes_are_on_two_machines_is_told_how_to_join_them(world: World) -> None:
    stage = Stage(world, 1)
    stage.put(db=DATA, uploads="StateDirectory=uploads\n")
    stage.fleet.do("unit.start", units=["db", "uploads"])
    home, other = stage.where("db"), stage.where("uploads")
    stage.fleet.data[other]["/var/lib/uploads"] = b"pictures"
    stage.put(zip="StateDirectory=db uploads\n")
    stage.fleet.do("unit.start", units=["zip"], no_block=True)
    assert stage.why("zip").endswith(f"argosy volume move /var/lib/uploads {home}")
    stage.fleet.do("volume.start-move", volume="/var/lib/uploads", machine=home)
    stage.wait(lambda: stage.homes() == dict.fromkeys(("db", "uploads", "zip"), home))
