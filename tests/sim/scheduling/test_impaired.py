"""A machine that holds its lease gives up the units that need an engine or a storage which it cannot reach."""

from __future__ import annotations

from collections.abc import Callable, Iterator

import pytest

from actors.machine import ShutDown
from actors.storage.mounter import LOOK_S
from actors.storage.reach import SILENT_S
from argosy_core.rules.scheduling.impairments import ENGINE_S
from argosy_core.rules.storage.doubts import DOUBTS, TESTIMONIES
from argosy_core.rules.storage.status import STATUS, Health, StorageStatus
from kernel.ports.replicated import Stored
from kernel.sim import Faults

from ..half_dead import CONTAINER, DB, SOLO, STATED_S, WEB, HalfDeadSite, HalfDeadWorld
from ..ports.replicated import SimReplicated, _ProbeTimeout
from .test_grace import deploy_with_unnamed_volume, has_moved

SHARED = CONTAINER.format(container="Volume=files:/files", more="VolumeStorage=files shared")
PROCESS = "[Service]\nExecStart=/bin/db\nStateDirectory=data\n[X-Argosy]\nVolumeStorage=/var/lib/data block\n"
ON_AGENTS = "[X-Fleet]\nMachineMetadata=pool=yes\n"


@pytest.fixture
def world() -> Iterator[HalfDeadWorld]:
    with HalfDeadWorld(1, Faults()) as world:
        yield world


@pytest.fixture
def site(world: HalfDeadWorld) -> HalfDeadSite:
    return HalfDeadSite(world)


# -- the engine ----------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("text", [WEB, SOLO, DB], ids=["stateless", "exclusive", "replicated"])
def test_a_container_leaves_a_machine_without_an_engine(site: HalfDeadSite, text: str) -> None:
    site.start(app=text)
    home = site.where("app")
    site.strike(home, "no engine")
    assert has_moved(site, "app", home, STATED_S["no engine"])
    site.repair(home)
    site.wait(lambda: not site.machine(home).place.shims, 3)
    assert site.log() == ["+app", "-app", "+app"] and not site.storage.fenced


def test_containers_that_outlive_their_engine_stay_until_they_end(site: HalfDeadSite) -> None:
    site.start(db=DB)
    home = site.where("db")
    site.machine(home).place.stop_engine(ends_containers=False)
    site.world.run(STATED_S["no engine"])
    assert site.log() == ["+db"]
    site.end("db")
    assert has_moved(site, "db", home, 5)


@pytest.mark.parametrize("phase_s", [0.0, 2.0, 3.9])
def test_a_restart_of_the_engine_moves_nothing(site: HalfDeadSite, phase_s: float) -> None:
    site.start(db=DB)
    home = site.where("db")
    site.world.run(phase_s)
    site.strike(home, "no engine", 20)
    assert not has_moved(site, "db", home, 32)
    assert site.where("db") == home


@pytest.mark.parametrize("text", [SOLO, DB], ids=["exclusive", "replicated"])
@pytest.mark.parametrize("ends_containers", [True, False])
def test_a_drain_needs_no_engine(site: HalfDeadSite, text: str, ends_containers: bool) -> None:
    site.start(app=text)
    home = site.where("app")
    site.machine(home).place.stop_engine(ends_containers)
    site.fleet.command("machine.drain", machine=home)
    assert has_moved(site, "app", home, 8)


@pytest.mark.parametrize("more", ["", "MovableVolumes=data\nOnVolumeLoss=start-empty"], ids=["fixed", "of an image"])
def test_a_container_with_a_local_volume_waits_for_the_engine(site: HalfDeadSite, more: str) -> None:
    site.start(app=CONTAINER.format(container="Volume=data:/data", more=more))
    home = site.where("app")
    site.strike(home, "no engine", 65)
    assert not has_moved(site, "app", home, 68)
    assert site.where("app") == home


@pytest.mark.parametrize(("path", "moves"), [("/data", False), ("/tmp", True)], ids=["data", "scratch"])
def test_a_container_whose_image_volume_has_no_name_waits_for_the_engine(
    site: HalfDeadSite, path: str, moves: bool
) -> None:
    home = deploy_with_unnamed_volume(site, path)
    site.strike(home, "no engine")
    assert has_moved(site, "shop-web", home, STATED_S["no engine"]) == moves


def test_a_container_does_not_take_a_volume_from_one_that_serves_and_cannot_follow(site: HalfDeadSite) -> None:
    mounts = "Volume=data:/data\nVolume=cache:/cache"
    more = "VolumeStorage=data block\nOnPartition=keep\nMovableVolumes=cache"
    site.start(db=CONTAINER.format(container=mounts, more=more), tool=DB)
    home = site.where("db")
    site.machine(home).place.stop_engine(ends_containers=False)
    site.end("tool")
    site.world.run(STATED_S["no engine"])
    assert site.copies("db") == {home}
    site.end("db")
    assert has_moved(site, "tool", home, 5)


def test_the_brake_applies_to_engines(site: HalfDeadSite) -> None:
    site.start(web=WEB, api=WEB)
    home, other = site.where("web"), site.where("api")
    site.machine(other).place.stop_engine(ends_containers=True)
    site.strike(home, "no engine")
    assert not has_moved(site, "web", home, 2 * ENGINE_S)
    site.repair(other)
    assert has_moved(site, "web", home, 8)


# -- the storage ---------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("text", [DB, SHARED], ids=["block", "shared"])
@pytest.mark.parametrize("is_agent", [False, True], ids=["voter", "agent"])
def test_a_machine_that_alone_cannot_reach_the_storage_gives_up_its_volumes(
    world: HalfDeadWorld, text: str, is_agent: bool
) -> None:
    site = HalfDeadSite(world, agents=2 if is_agent else 0)
    for name in site.fleet.agents or site.fleet.members:
        site.fleet.do("machine.metadata", machine=name, metadata={"pool": "yes"})
    site.start(app=text + ON_AGENTS)
    home = site.where("app")
    site.strike(home, "no storage")
    assert has_moved(site, "app", home, STATED_S["no storage"])

    def is_reported() -> bool:
        return f"{home}: storage unreachable" in [one["summary"] for one in site.fleet.do("troubles")["troubles"]]

    assert is_reported()
    site.wait(lambda: not [key for key in site.live if key.startswith((DOUBTS, TESTIMONIES))], 3)
    site.repair(home)
    site.wait(lambda: not is_reported(), 10)


@pytest.mark.parametrize(
    "text",
    [DB, PROCESS, f"{PROCESS}[Service]\nTimeoutStopSec=100ms\n"],
    ids=["container", "process", "process whose stop times out"],
)
def test_a_killed_unit_that_waits_for_the_storage_does_not_hold_up_its_successor(site: HalfDeadSite, text: str) -> None:
    site.start(db=text)
    home = site.where("db")
    site.machine(home).place.are_hung = True
    site.strike(home, "no storage")
    assert has_moved(site, "db", home, STATED_S["no storage"])
    site.machine(home).place.are_hung = False
    site.repair(home)
    site.wait(lambda: not site.machine(home).place.shims, 15)
    assert site.writers("data" if text == DB else "/var/lib/data") == [site.where("db")]


@pytest.mark.parametrize("text", [DB, PROCESS], ids=["container", "process"])
def test_a_shutdown_waits_for_a_unit_until_the_storage_has_long_been_silent(site: HalfDeadSite, text: str) -> None:
    """A short outage is not enough."""
    site.start(db=f"{text}\n[Service]\nTimeoutStopSec=10min\n")
    machine = site.machine(site.where("db"))
    machine.place.are_hung = True
    answer = machine.host.machine.ask(ShutDown(900), block=False)
    site.storage.is_down = True
    site.world.run(SILENT_S / 2)
    site.storage.is_down = False
    site.world.run(SILENT_S)
    assert not answer.done
    site.storage.is_down = True
    site.wait(lambda: answer.done, SILENT_S + 10)
    assert answer.value == []


def test_a_shutdown_waits_for_a_slow_storage(site: HalfDeadSite, monkeypatch: pytest.MonkeyPatch) -> None:
    def slow_probe(port: SimReplicated, seconds: float, writes: bool = False, reconnects: bool = False) -> None:
        if seconds < 15:
            raise _ProbeTimeout(seconds)

    site.start(db=f"{DB}\n[Service]\nTimeoutStopSec=10min\n")
    machine = site.machine(site.where("db"))
    machine.place.are_hung = True
    monkeypatch.setattr(SimReplicated, "probe", slow_probe)
    answer = machine.host.machine.ask(ShutDown(900), block=False)
    site.world.run(2 * SILENT_S)
    assert not answer.done


def test_a_machine_that_the_storage_answers_slowly_keeps_its_volumes(
    site: HalfDeadSite, monkeypatch: pytest.MonkeyPatch
) -> None:
    """After a short outage, a probe takes 2 s there, and a new connection takes longer than any probe waits."""
    site.start(db=DB)
    home, probe = site.where("db"), SimReplicated.probe

    def slow_probe(port: SimReplicated, seconds: float, writes: bool = False, reconnects: bool = False) -> None:
        if port._machine.name == home and (seconds < 2 or reconnects):
            raise _ProbeTimeout(seconds)
        probe(port, seconds, writes, reconnects)

    monkeypatch.setattr(SimReplicated, "probe", slow_probe)
    site.strike(home, "no storage", 6)
    site.world.run(STATED_S["no storage"])
    assert site.log() == ["+db"] and site.serves("db")


def silence_probes(machine: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """The host's own connection gets no answer, while the clients of its volumes do."""

    def silenced(method: Callable[..., object]) -> Callable[..., object]:
        def call(port: SimReplicated, *arguments: object, **named: object) -> object:
            if port._machine.name == machine:
                raise _ProbeTimeout(5.0)
            return method(port, *arguments, **named)

        return call

    for name in ("probe", "snapshots"):
        monkeypatch.setattr(SimReplicated, name, silenced(getattr(SimReplicated, name)))


@pytest.mark.parametrize("text", [DB, SHARED], ids=["block", "shared"])
def test_a_machine_whose_volumes_complete_writes_keeps_them(
    site: HalfDeadSite, text: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    site.store(STATUS, StorageStatus(Health.DEGRADED))
    site.start(app=text)
    silence_probes(site.where("app"), monkeypatch)
    site.world.run(70)
    assert site.log() == ["+app"]


def test_a_service_that_can_still_write_stops_in_order_when_its_machine_is_given_up(
    site: HalfDeadSite, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Only the volume of the other service is out of reach."""
    site.start(db=DB)
    site.start(tool=DB.replace("data", "other") + "[X-Fleet]\nMachineOf=db.service\n")
    home = site.where("db")
    site.machine(home).place.stop_s = 2 * LOOK_S  # The mounter looks at both volumes while their services stop.
    working = site.record("data").stored
    client = site.storage.clients[home][working].address

    def try_write(port: SimReplicated, volume: Stored, seconds: float) -> None:
        if volume != working:
            raise _ProbeTimeout(seconds)

    monkeypatch.setattr(SimReplicated, "try_write", try_write)
    silence_probes(home, monkeypatch)
    assert has_moved(site, "db", home, STATED_S["no storage"] + site.machine(home).place.stop_s)
    assert client not in site.storage.fenced


def test_a_shutdown_waits_for_a_unit_whose_volume_completes_writes(
    site: HalfDeadSite, monkeypatch: pytest.MonkeyPatch
) -> None:
    site.start(db=f"{DB}\n[Service]\nTimeoutStopSec=10min\n")
    machine = site.machine(site.where("db"))
    machine.place.are_hung = True
    silence_probes(machine.name, monkeypatch)
    answer = machine.host.machine.ask(ShutDown(900), block=False)
    site.world.run(SILENT_S + 10)
    assert not answer.done


def test_nothing_moves_when_the_storage_is_down_for_all_even_if_its_status_is_good(site: HalfDeadSite) -> None:
    """This machine also reaches it some seconds later than the others."""
    site.store(STATUS, StorageStatus(Health.HEALTHY))
    site.start(db=DB)
    site.storage.is_down = True
    site.strike(site.where("db"), "no storage", 33)
    site.world.run(27)
    site.storage.is_down = False
    site.world.run(12)
    assert site.log() == ["+db"] and site.serves("db")


@pytest.mark.parametrize(
    ("fault", "text"),
    [("no engine", WEB), ("no storage", DB), ("no storage", SHARED)],
    ids=["engine", "block", "shared"],
)
def test_lost_after_applies(site: HalfDeadSite, fault: str, text: str) -> None:
    site.start(app=text + "LostAfter=35s\n")
    home = site.where("app")
    site.strike(home, fault)
    assert not has_moved(site, "app", home, 35)
    assert fault == "no engine" or site.log() == ["+app"]
    assert has_moved(site, "app", home, STATED_S[fault])


def test_lost_after_for_the_storage_does_not_count_the_time_without_an_engine(site: HalfDeadSite) -> None:
    site.start(db=DB + "LostAfter=20s\n")
    home = site.where("db")
    site.machine(home).place.stop_engine(ends_containers=False)
    site.world.run(5)
    site.strike(home, "no storage")
    assert not has_moved(site, "db", home, 35)
    assert has_moved(site, "db", home, STATED_S["no storage"] - 15)
