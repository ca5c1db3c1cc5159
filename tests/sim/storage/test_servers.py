"""The life of the storage's servers: creation, failures, maintenance, replacement and removal."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from actors.agent.rights import uses_secret
from actors.operator.command import Command
from actors.replica.messages import Propose
from argosy_core.rules.scheduling.ordering.stop_order import stop_order
from argosy_core.rules.storage import membership
from argosy_core.rules.storage.cluster import SERVER_SEED
from argosy_core.rules.storage.daemons import ROLE_KEY, STORAGE_UNITS, Daemon
from argosy_core.rules.storage.membership import GIB
from argosy_core.rules.storage.server_port import Fitness
from argosy_core.rules.storage.status import Health, StorageStatus
from argosy_core.rules.storage.volumes import REPLICATED, new_volume
from argosy_core.store import commands
from kernel.errors import ArgosyError
from kernel.sim import Faults, World

from ..fleet import Fleet
from ..slots import Publisher
from ..stage import Stage
from .servers import SimCeph

THREE = ["m1", "m2", "m3"]


class Site(Stage):
    """Machines with a private network and equal clocks; with ``slots`` they update themselves."""

    def __init__(self, world: World, size: int = 3, agents: int = 0, slots: Path | None = None, **about: Any) -> None:
        def equip(fleet: Fleet) -> None:
            self.ceph = SimCeph(fleet)
            if slots is not None:
                self.publisher = Publisher(fleet, slots)
            for machine in fleet.machines:
                machine.offset, machine.rate = 0.0, 1.0

        super().__init__(world, 1, size, equip, agents, **about)
        self.wait(lambda: [row["state"] for row in self.fleet.do("machine.list")] == ["ready"] * (size + agents))
        self.fleet.do("network.enable")

    def send(self, verb: str, **args: Any) -> Any:
        self.wait(self.fleet.leader)
        return self.fleet.leader().host.control.ask(Command(verb, args), block=False)

    def ask(self, verb: str, **args: Any) -> Any:
        """The answer to a command that is sent once; raises its refusal."""
        answer = self.send(verb, **args)
        self.wait(lambda: answer.done, 90)
        if answer.error is not None:
            raise answer.error
        return answer.value

    def reach(self, state: str) -> dict[str, Any]:
        self.wait(lambda: self.fleet.do("storage.status")["state"] == state, 60)
        return self.fleet.do("storage.status")

    def leftovers(self) -> list[Any]:
        live = self.fleet.leader().host.raft.view.store.live
        keys = [key for key, item in live.items() if b"storage" in key or ROLE_KEY.encode() in item.value]
        return [*(key for key in keys if not key.endswith(b"/failure")), *self.ceph.files, *self.running()]


@pytest.fixture
def world() -> Iterator[World]:
    with World(1, Faults()) as world:
        yield world


@pytest.fixture
def site(world: World) -> Site:
    site = Site(world)
    assert site.ask("storage.enable")["state"] == "healthy"
    return site


def test_storage_is_enabled_and_leaves_nothing_when_it_is_disabled(site: Site) -> None:
    report = site.ask("storage.enable")
    assert [(row["machine"], row["state"], row["size"]) for row in report["machines"]] == [
        (name, "up", 100 * GIB) for name in THREE
    ]
    assert site.ask("secret.list") == []
    assert site.ask("storage.disable")["state"] == "disabled"
    site.wait(lambda: not site.leftovers())


def test_a_storage_that_holds_a_volume_is_not_disabled(site: Site) -> None:
    record = commands.put(REPLICATED + b"rows", new_volume("rows", "1").dump())
    written = site.fleet.leader().host.raft.ask(Propose(record), block=False)
    site.wait(lambda: written.done)
    with pytest.raises(ArgosyError, match="still holds the volume rows"):
        site.ask("storage.disable")
    assert site.ask("storage.status")["state"] == "healthy"


def test_standbys_that_are_too_old_are_reported_and_may_be_upgraded(site: Site) -> None:
    def troubles() -> dict[str, str]:
        found = site.fleet.do("troubles")["troubles"]
        return {one["summary"]: one["severity"] for one in found if one["kind"] == "storage"}

    outdated = ["s0", "s1"]
    site.ceph.alter = lambda survey: replace(survey, outdated_metadata_servers=tuple(outdated))
    assert "cannot fail over from m3, because Ceph is too old on m1, m2" in site.reach("degraded")["reason"]
    site.wait(lambda: troubles() == {"shared volumes cannot fail over": "warning"})
    with pytest.raises(ArgosyError, match="must not reboot: shared volumes cannot fail over"):
        site.ask("machine.drain", machine="m3", within=3.0)
    site.ask("machine.drain", machine="m1", within=3.0)
    outdated.remove("s0")
    site.reach("healthy")

    outdated.append("s0")
    site.machine("m3").crash()
    site.wait(lambda: troubles().get("shared volumes are unavailable") == "critical", 60)


def test_the_only_member_that_can_serve_shared_volumes_may_not_leave(world: World) -> None:
    site = Site(world, 4)
    site.ask("storage.enable", machines=[*THREE, "m4"])
    site.ceph.alter = lambda survey: replace(survey, outdated_metadata_servers=("s0", "s1"))
    site.reach("degraded")
    with pytest.raises(ArgosyError, match="Ceph is too old on m1, m2"):
        site.ask("storage.disable", machine="m3")
    site.ask("storage.disable", machine="m1")


def test_the_daemons_start_on_a_full_machine_and_reserve_memory(world: World) -> None:
    site = Site(world, **{name: {"memory": 2 * GIB} for name in THREE})
    site.put(first="[X-Argosy]\nMemory=1500M", second="[X-Argosy]\nMemory=1500M")
    site.do("unit.start", "first")
    assert site.ask("storage.enable")["state"] == "healthy"
    site.do("unit.start", "second", no_block=True)
    world.run(3)
    assert site.where("first")
    assert not site.where("second")


def test_all_obstacles_are_named_before_anything_changes(world: World) -> None:
    site = Site(world, m1={"memory": GIB})
    site.ceph.fitness = {"m2": Fitness((), 3 * GIB), "m3": Fitness(("Ceph is not installed",))}
    site.machine("m2").offset = 5.0
    with pytest.raises(ArgosyError) as refusal:
        site.ask("storage.enable")
    for text in ("m1: it has 1G of memory", "m2: its data directory has 3G", "m3: Ceph is not", "differs by 5.0 s"):
        assert text in str(refusal.value)
    with pytest.raises(ArgosyError, match="needs 3 to 9 machines, not 2"):
        site.ask("storage.enable", machines=["m1", "m2"])
    assert not site.leftovers()


def test_a_creation_that_fails_is_rolled_back(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(membership, "CREATE_S", 8.0)
    site = Site(world, 4)
    site.ceph.broken = {"m4"}
    with pytest.raises(ArgosyError, match=r"removed again.*m4: ceph-osd cannot start: Input/output error"):
        site.ask("storage.enable")
    site.wait(lambda: not site.leftovers())
    site.ask("storage.enable", machines=THREE)
    with pytest.raises(ArgosyError, match="m4: ceph-osd cannot start"):
        site.ask("storage.enable", machines=["m4"])
    assert [row["machine"] for row in site.reach("healthy")["machines"]] == sorted(site.ceph.files) == THREE


def test_the_creation_survives_a_power_cut_of_all_machines(world: World) -> None:
    site = Site(world)
    site.send("storage.enable")
    site.wait(lambda: site.ceph.files)
    assert [(row["kind"], row["phase"]) for row in site.ask("cluster.operations")["operations"]] == [
        ("storage", "creating")
    ]
    for machine in site.fleet.machines:
        machine.crash()
        machine.start()
    assert site.reach("healthy")["copies"] == 3


@pytest.mark.parametrize("lost", THREE)
def test_the_monitors_learn_of_a_lost_machine_when_its_lease_ends(site: Site, lost: str) -> None:
    site.machine(lost).crash()
    site.wait(lambda: sorted(site.ceph.reports) == [f"{name}: {lost} lost" for name in THREE if name != lost], 7)
    assert site.reach("degraded")["reason"] == f"{lost}: the machine is lost"
    site.ceph.repair_s = 5.0
    site.machine(lost).start()
    assert site.reach("repairing")["copies"] == 2
    assert site.reach("healthy")["copies"] == 3


@pytest.mark.parametrize("is_frozen", [False, True], ids=["its disk works", "its disk is frozen"])
def test_a_stalled_member_is_reported_only_if_its_disk_stalls(site: Site, is_frozen: bool) -> None:
    site.ceph.frozen = {"m3"} if is_frozen else set()
    site.machine("m3").pause(30)
    site.world.run(5.5 if site.fleet.leader().name == "m3" else 4)
    assert sorted(site.ceph.reports) == (["m1: m3 lost", "m2: m3 lost"] if is_frozen else [])
    site.ceph.frozen = {"m3"}
    site.wait(lambda: len(site.ceph.reports) == 2, 2)


def test_daemons_outlive_their_host_and_restart_without_a_quorum(site: Site) -> None:
    before = site.log()
    site.machine("m2").crash(power=False)
    site.reach("degraded")
    site.machine("m2").start()
    site.reach("healthy")
    for name in ("m1", "m3"):
        site.machine(name).crash(power=False)
    site.world.run(10)
    assert site.log() == before
    site.machine("m2").place.shims[Daemon.DISK.unit].end(9)
    site.wait(lambda: "m2: osd ended" in site.ceph.reports and "m2" in site.ceph.running(Daemon.DISK))


def test_a_drained_machine_serves_on_and_the_next_waits_for_its_copies(site: Site) -> None:
    before = site.log()
    assert site.ask("machine.drain", machine="m1", deadline_s=1)["left"] == []
    site.world.run(3)
    assert (site.state("m1"), site.log()) == ("drained", before)
    site.ceph.repair_s = 15.0
    site.machine("m1").crash()
    site.machine("m1").start()
    site.reach("repairing")
    for verb, more in {"machine.drain": {"within": 1}, "lock.acquire": {}}.items():
        with pytest.raises(ArgosyError, match="must not reboot: not all copies"):
            site.ask(verb, machine="m2", **more)
    with pytest.raises(ArgosyError, match="needs m2: the other machines have 1 of the 2"):
        site.ask("storage.disable", machine="m2")
    assert site.ask("lock.acquire", machine="m2", wait=60)["granted"]
    assert site.ask("storage.status")["state"] == "healthy"


def test_system_updates_always_leave_two_current_copies(world: World, tmp_path: Path) -> None:
    """With five voters and two slots, the lock alone would let two members reboot."""
    site = Site(world, 5, slots=tmp_path)
    site.ask("storage.enable", machines=THREE)
    site.ceph.repair_s = 12.0
    site.ask("lock.set-max", max=2)
    site.ask("release.policy", policy={"commit_after": 2.0})
    site.publisher.publish("2.0", 1)
    site.ask("release.rollout", version="2.0", plan={"soak": 1.0, "waves": [100], "canaries": 5})

    def check() -> None:
        since = [site.ceph.current_from[THREE.index(name)] for name in site.ceph.running(Daemon.DISK)]
        assert sum(at <= world.now for at in since) >= 2

    site.wait(lambda: set(site.publisher.versions().values()) == {"2.0"}, 300, check)


def test_a_machine_that_is_removed_by_force_keeps_its_servers(world: World) -> None:
    site = Site(world, 4)
    site.ask("storage.enable", machines=THREE, size=10 * GIB)
    site.put(web="[X-Fleet]\nGlobal=yes")
    site.do("unit.start", "web")
    removed = next(site.machine(name) for name in THREE if site.machine(name) is not site.fleet.leader())

    def running() -> set[str]:
        return {unit for unit, machines in site.fleet.books.running.items() if removed.name in machines}

    site.wait(lambda: "web.service" in running())
    servers = running() - {"web.service"}
    site.ask("machine.remove", machine=removed.name, force=True)
    site.wait(lambda: removed.failure is not None, 90)
    assert servers and running() == servers


def test_a_removed_machine_is_replaced_without_a_command(world: World) -> None:
    site = Site(world, 4)
    site.ask("storage.enable", machines=THREE, size=10 * GIB)
    site.ceph.current_from[0] = world.now + 15
    site.machine("m2").crash()
    site.wait(lambda: site.state("m2") == "lost")
    with pytest.raises(ArgosyError, match="needs m2"):
        site.ask("machine.remove", machine="m2")
    world.run(15)
    site.ask("machine.remove", machine="m2")
    rows = [(row["machine"], row["size"], row["monitor"]) for row in site.reach("healthy")["machines"]]
    assert rows == [(name, 10 * GIB, True) for name in ("m1", "m3", "m4")]
    assert not [key for key in site.leftovers() if "/m2/" in str(key)]


def test_an_agent_takes_over_from_a_member_that_leaves(world: World) -> None:
    site = Site(world, agents=2)
    site.ask("storage.enable")
    site.ask("storage.enable", devices={"a1": "/dev/sdb"})
    assert site.ceph.running(Daemon.MONITOR) == set(THREE)
    site.ask("storage.disable", machine="m1")
    site.reach("healthy")
    assert site.ceph.running(Daemon.MONITOR) == site.ceph.files == {"a1", "m2", "m3"}
    store = site.fleet.leader().host.raft.view.store
    assert [uses_secret(store, agent, SERVER_SEED) for agent in ("a1", "a2")] == [True, False]


def test_the_status_says_why_writes_wait(site: Site) -> None:
    site.ceph.used = 96 * GIB
    assert "m1: its storage is full" in site.reach("blocked")["reason"]
    site.ceph.used, site.ceph.broken = 0, {"m1", "m2"}
    site.reach("healthy")
    for name in sorted(site.ceph.broken):
        site.machine(name).place.shims[Daemon.DISK.unit].end(9)
    assert "writes wait for 2 current copies: m1: " in site.reach("blocked")["reason"]


def test_no_other_command_stops_the_daemons(site: Site) -> None:
    file = {"name": Daemon.DISK.unit, "content": "[Service]\nExecStart=/bin/true\n"}
    for verb in ("unit.stop", "unit.restart", "unit.destroy"):
        with pytest.raises(ArgosyError, match="serves all replicated volumes"):
            site.ask(verb, units=["argosy-storage-osd"])
    with pytest.raises(ArgosyError, match="serves all replicated volumes"):
        site.ask("unit.submit", files=[file], replace=True)
    with pytest.raises(ArgosyError, match="only 'argosy storage enable'"):
        site.ask("machine.metadata", machine="m1", metadata={ROLE_KEY: ""})
    with pytest.raises(ArgosyError, match="can only be widened"):
        site.ask("network.enable", container_range="10.64.0.0/16")
    rows = site.ask("network.enable", container_range="10.128.0.0/9", service_range="10.93.0.0/16")
    assert {row["service_range"] for row in rows} == {"10.93.0.0/16"}, "the storage has no address of a service"
    assert site.ask("storage.status")["state"] == "healthy"


def test_a_shutdown_stops_the_daemons_last() -> None:
    units = ["db.service", "argosy-ingress.service", *STORAGE_UNITS]
    order = stop_order({}, sorted(units))
    for unit in units:
        assert order.get_ready() == (unit,)
        order.done(unit)


def test_the_operators_ceph_is_only_watched(world: World) -> None:
    site, settings = Site(world), {"monitors": ["10.0.0.9"], "user": "a", "value": b"A" * 40, "pool": "p", "size": GIB}
    for wrong in ({"monitors": ["a,b"]}, {"pool": "a b"}, {"value": b"[client.a]"}, {"size": 1}):
        with pytest.raises(ArgosyError, match=r"^--"):
            site.ask("storage.connect", **settings | wrong)
    assert site.ask("storage.connect", **settings)["state"] == "healthy"
    assert site.ask("storage.connect", **settings | {"size": 2 * GIB})["room"] == 2 * GIB
    with pytest.raises(ArgosyError, match="another storage"):
        site.ask("storage.connect", **settings | {"pool": "other"})
    site.ceph.external = StorageStatus(Health.DEGRADED, "OSD_DOWN")
    site.machine("m3").crash()
    site.wait(lambda: site.state("m3") == "lost")
    assert site.reach("degraded")["reason"] == "OSD_DOWN"
    site.ask("storage.disable")
    assert not site.ceph.reports + site.leftovers()


def test_two_members_never_hold_reboot_locks_at_once(world: World) -> None:
    site = Site(world, 5)
    site.ask("storage.enable", machines=THREE)
    site.ask("lock.set-max", max=2)
    assert site.ask("lock.acquire", machine="m1")["granted"]
    with pytest.raises(ArgosyError, match="m2 must not reboot: m1, which also keeps copies"):
        site.ask("lock.acquire", machine="m2")
    assert site.ask("lock.acquire", machine="m4")["granted"]
    assert site.ask("lock.acquire", machine="m1")["granted"]


def test_among_too_many_machines_the_voters_become_the_members(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(membership, "MEMBERS_MAX", 3)
    with World(1, Faults()) as world:
        site = Site(world, size=4)
        site.ask("cluster.voters", size=3)
        site.wait(lambda: site.ask("cluster.voters")["standby"])
        members = [row["machine"] for row in site.ask("storage.enable")["machines"]]
        assert members == site.ask("cluster.voters")["voters"]
