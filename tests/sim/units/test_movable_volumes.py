"""Volumes that follow their units in a drain, and stay behind as old copies when their machine is lost."""

from __future__ import annotations

import random
from collections.abc import Iterator
from typing import Any

import pytest

from argosy_core.rules.scheduling.movable_volumes import AGAIN_S
from kernel.ports.backups import Snapshot
from kernel.sim import Faults, World

from ..fleet import Fleet
from ..notify.test_notifier import Scene
from ..seeds import few_of
from ..stage import Stage
from .test_shutdown import shut_down
from .test_volume_operations import fail_in

ROWS, NEWER = b"the rows of today", b"newer rows"
EMPTY = "OnVolumeLoss=start-empty\n"
FORM = """[Container]
Image=r.example/cache:1
Volume={volume}:/data
[X-Fleet]
MachineMetadata=pool=yes
[X-Argosy]
Affinity=first=yes
MovableVolumes={volume}
"""


class Site(Scene):
    """Voters, and the agents a1 and a2 that run the units."""

    def __init__(self, world: World) -> None:
        super().__init__(world, 3, 2)
        self.fleet.do("machine.metadata", machine="a1", metadata={"pool": "yes", "first": "yes"})
        self.fleet.do("machine.metadata", machine="a2", metadata={"pool": "yes"})

    def _equip(self, fleet: Fleet) -> None:
        super()._equip(fleet)
        fleet.has_engines = True

    def define(self, name: str, text: str) -> None:
        self.fleet.do("unit.submit", files=[{"name": name, "content": text}], replace=True)

    def start_cache(self, more: str = EMPTY) -> None:
        self.define("cache.container", FORM.format(volume="data") + more)
        self.do("unit.start", "cache")
        assert self.where("cache") == "a1"
        self.fleet.data["a1"]["data"] = ROWS

    def runs_on(self, machine: str, seconds: float = 60) -> bytes | None:
        """Wait until the cache runs there; returns the data that it has found."""
        self.wait(lambda: self.where("cache") == machine, seconds)
        return self.fleet.data[machine].get("data")

    def old_copies(self) -> list[dict[str, Any]]:
        return [row for row in self.fleet.do("volume.list") if row["volume"].startswith("data-")]

    def trouble_kinds(self) -> list[str]:
        return [one["kind"] for one in self.fleet.do("troubles")["troubles"]]

    def restore_on(self, machine: str, volume: str) -> dict[str, Any]:
        self.fleet.do("secret.set", name="restic-password", value=b"hunter2")
        self.fleet.repositories["/backups"] = [(Snapshot("aaaa1111", volume, 1.0), b"backup")]
        return self.fleet.do("volume.restore", volume=volume, repository="/backups", machine=machine)


@pytest.fixture
def here() -> Iterator[Site]:
    with World(1, Faults()) as world:
        yield Site(world)


@pytest.mark.parametrize("more", [EMPTY, ""])
def test_a_drain_ends_only_when_the_data_has_moved_along(here: Site, more: str) -> None:
    here.start_cache(more)
    here.fleet.do("machine.drain", machine="a1")
    here.machine("a1").crash(power=True)
    assert here.runs_on("a2") == ROWS
    assert here.old_copies() == []


def test_a_unit_stays_with_its_data_when_the_move_fails_and_moves_later(here: Site) -> None:
    here.start_cache()
    with pytest.MonkeyPatch.context() as patch:
        fail_in(patch, "finish")
        assert "No space left on device" in here.refused("machine.drain", machine="a1")
    assert here.runs_on("a1") == ROWS
    assert here.runs_on("a2", AGAIN_S + 30) == ROWS


def test_the_data_follows_a_unit_whose_rules_have_changed(here: Site) -> None:
    here.start_cache()
    here.fleet.do("machine.metadata", machine="a1", metadata={"pool": "no"})
    assert here.runs_on("a2") == ROWS


def test_the_data_follows_a_unit_that_follows_another(here: Site) -> None:
    here.put(main="[X-Fleet]\nMachineMetadata=pool=yes\n[X-Argosy]\nAffinity=first=yes\n")
    here.do("unit.start", "main")
    here.start_cache("[X-Fleet]\nMachineOf=main.service\n")
    here.fleet.do("machine.drain", machine="a1")
    assert here.fleet.data["a2"]["data"] == here.runs_on("a2") == ROWS


def test_replicas_move_one_at_a_time_each_with_its_own_data(here: Site) -> None:
    here.define("web@.container", FORM.format(volume="web_%i"))
    here.do("unit.start", "web@1", "web@2", "web@3")
    data = {"web_1": ROWS, "web_2": NEWER}  # the third has not created its volume
    here.fleet.data["a1"].update(data)
    here.fleet.do("machine.drain", machine="a1", no_block=True)
    counts: set[int] = set()
    here.wait(lambda: list(here.homes().values()) == ["a2"] * 3, note=lambda: counts.add(len(here.running())))
    assert counts == {2, 3}
    assert data.items() <= here.fleet.data["a2"].items()


def test_after_a_loss_the_unit_starts_empty_and_never_finds_the_old_copy(here: Site) -> None:
    server = here.add("hook")
    here.start_cache()
    here.machine("a1").crash(power=True)
    assert here.runs_on("a2") is None
    here.fleet.data["a2"]["data"] = NEWER
    [old] = here.old_copies()
    assert (old["machine"], old["state"]) == ("a1", "lost")
    here.wait(lambda: old["volume"] in str(server), 120)
    assert "cache.service was restarted with an empty volume data" in str(server)
    assert "where a unit would find it" in here.refused("volume.forget", volume=old["volume"])

    here.machine("a2").crash(power=True)
    here.world.run(40)
    here.machine("a1").start()
    assert here.runs_on("a1") is None
    assert here.fleet.data["a1"] == {old["volume"]: ROWS}
    here.machine("a2").start()
    here.wait(lambda: "data" not in here.fleet.data["a2"])
    here.world.run(1)
    kept = {here.fleet.data[row["machine"]][row["volume"]]: row["state"] for row in here.old_copies()}
    assert kept == {ROWS: "old", NEWER: "old"}
    assert here.trouble_kinds() == ["volume-left"] * 2
    for row in here.old_copies():
        here.fleet.do("volume.forget", volume=row["volume"])
    here.wait(lambda: not here.trouble_kinds())


def test_a_unit_waits_for_a_reboot_but_not_for_the_next_loss(here: Site) -> None:
    here.start_cache()
    shut_down(here)
    here.machine("a1").crash(power=True)
    here.world.run(10)
    here.leader().crash(power=True)
    here.world.run(60)
    assert "600 s after a shutdown" in here.why("cache")
    here.machine("a1").start()
    assert here.runs_on("a1") == ROWS
    here.machine("a1").crash(power=True)
    assert here.runs_on("a2") is None


def test_the_wait_for_a_machine_that_was_switched_off_ends(here: Site) -> None:
    here.start_cache()
    shut_down(here)
    here.machine("a1").crash(power=True)
    assert here.runs_on("a2", 620) is None


def test_a_brief_partition_changes_nothing(here: Site) -> None:
    here.start_cache()
    here.world.partition({"a1"})
    here.world.run(20)
    here.world.heal()
    here.world.run(20)
    assert here.runs_on("a1") == ROWS and here.log() == ["+cache"]


@pytest.mark.parametrize("others", ["m1 m2 m3 a2", "m3 a2"])
def test_after_a_power_cut_a_unit_waits_for_the_machine_that_boots_last(here: Site, others: str) -> None:
    here.start_cache()
    for name in ("a1", *others.split()):
        here.machine(name).crash(power=True)
    for name in others.split():
        here.world.run(40 if name == "m2" else 8)
        here.machine(name).start()
    here.world.run(60)
    here.machine("a1").start()
    assert here.runs_on("a1") == ROWS


def test_the_only_machine_keeps_its_data_through_a_reboot() -> None:
    with World(1, Faults()) as world:
        stage = Stage(world, 1, 1, lambda fleet: setattr(fleet, "has_engines", True))
        text = FORM.format(volume="data").replace("MachineMetadata=pool=yes", "") + EMPTY
        stage.fleet.do("unit.submit", files=[{"name": "cache.container", "content": text}])
        stage.do("unit.start", "cache")
        stage.fleet.data["m1"]["data"] = ROWS
        shut_down(stage, "m1")
        stage.machine("m1").crash(power=True)
        world.run(1000)
        stage.machine("m1").start()
        stage.until("cache")
        assert stage.fleet.data["m1"] == {"data": ROWS}


def test_nothing_is_left_behind_while_no_other_machine_takes_the_unit(here: Site) -> None:
    here.start_cache(EMPTY + "[X-Fleet]\nMachineID=a1\n")
    here.machine("a1").crash(power=True)
    here.world.run(45)
    here.machine("a1").start()
    assert here.runs_on("a1") == ROWS


@pytest.mark.parametrize("more", ["", EMPTY + "LostAfter=5min\n", EMPTY + "[Container]\nVolume=own:/own\n"])
def test_a_unit_waits_for_its_lost_machine(here: Site, more: str) -> None:
    here.start_cache(more)
    here.machine("a1").crash(power=True)
    here.world.run(45)
    assert not here.where("cache")
    here.machine("a1").start()
    assert here.runs_on("a1") == ROWS


def test_restoring_the_named_volume_suffices_to_start_elsewhere(here: Site) -> None:
    here.start_cache(EMPTY + "[Container]\nVolume=own:/own\n")
    here.machine("a1").crash(power=True)
    here.wait(lambda: here.state("a1") == "lost")
    here.restore_on("a2", "own")
    assert here.runs_on("a2") is None
    assert len(here.old_copies()) == 1


def test_a_volume_that_was_restored_elsewhere_can_return(here: Site) -> None:
    here.start_cache("")
    here.restore_on("a2", "data")
    assert here.runs_on("a2") == b"backup"
    here.fleet.do("machine.drain", machine="a2", no_block=True)
    assert here.runs_on("a1") == b"backup"
    [old] = here.old_copies()
    assert here.fleet.data["a1"][old["volume"]] == ROWS
    assert here.trouble_kinds() == []


def test_a_database_that_an_operator_starts_empty_leaves_an_old_copy_too(here: Site) -> None:
    here.start_cache("")
    here.machine("a1").crash(power=True)
    here.wait(lambda: here.state("a1") == "lost")
    here.fleet.do("volume.forget", volume="data")
    assert here.runs_on("a2") is None
    here.machine("a1").start()
    here.wait(lambda: here.fleet.data["a1"] == {here.old_copies()[0]["volume"]: ROWS})


def test_a_long_pull_is_reported_instead_of_failing_the_plan(here: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tests.sim.ports.processes.IMAGE_S", 60)
    answer = here.fleet.do("image.volumes", application="shop", image="r.example/cache:1", platform="linux/arm/v7")
    assert answer["pulled_by"] == "m1"


def test_without_an_engine_on_a_voter_an_agent_pulls_the_image() -> None:
    with World(1, Faults()) as world:
        stage = Stage(world, 1, size=1, agents=1)
        stage.fleet.has_engines = True
        stage.machine("a1").crash(power=True)
        stage.machine("a1").start()
        asked = {"application": "shop", "image": "r.example/cache:missing"}
        stage.wait(lambda: "manifest unknown" in stage.fleet.do("image.volumes", **asked)["reason"])


@pytest.mark.parametrize("seed", few_of(range(12), 0))
def test_drains_and_power_cuts_neither_delete_nor_revive_data(seed: int) -> None:
    """Each start finds the latest data or none, and in the end every row is in a listed volume."""
    with World(seed, Faults()) as world:
        here, rng = Site(world), random.Random(seed)
        here.start_cache()
        written, last = [ROWS], "a1"

        def write() -> None:
            nonlocal last
            here.fleet._check()
            if (machine := here.where("cache")) and machine != last:
                found = here.fleet.data[machine].get("data", b"")
                assert found in (b"", written[-1]), here.fleet.report("an old copy is used")
                written.append(found + b" %d." % len(written))
                here.fleet.data[machine]["data"] = written[-1]
            last = machine

        world.on_step = write
        for _ in range(5):
            home = here.where("cache")
            here.fleet.do("machine.drain", machine=home, no_block=True)
            world.run(rng.uniform(0, 2))
            victim = rng.choice([here.machine("a1"), here.machine("a2"), here.leader()])
            victim.crash(power=True)
            here.fleet.do("machine.undrain", machine=home)
            world.run(rng.choice([1, 10, 45]))
            victim.start()
            world.run(15)
            here.wait(lambda: here.where("cache"), 200)
        kept = [here.fleet.data[row["machine"]][row["volume"]] for row in here.fleet.do("volume.list")]
        assert all(any(data.startswith(rows) for data in kept) for rows in written)
