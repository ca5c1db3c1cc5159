"""Units follow their replicated volumes, and the storage has one writer for each block volume."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from msgspec.structs import replace

from actors.agent.rights import uses_secret
from actors.operator.command import Command
from actors.replica.messages import Propose
from actors.storage.messages import MOUNTER, Hold, Release
from argosy_core.rules.records import SECRETS, key_of
from argosy_core.rules.storage.cluster import CLIENT_KEY, CLUSTER
from argosy_core.rules.storage.status import STATUS, Health, StorageStatus
from argosy_core.rules.storage.volumes import REPLICATED, USAGE, VolumeState, VolumeUsage
from argosy_core.store import commands
from kernel.sim import Faults, World

from ..ports.replicated import SimReplicated
from ..units.test_shutdown import shut_down
from .volume_site import DATA, VolumeSite, unit


@pytest.fixture
def world() -> Iterator[World]:
    with World(1, Faults()) as world:
        yield world


@pytest.fixture
def site(world: World) -> Iterator[VolumeSite]:
    site = VolumeSite(world)
    yield site
    assert not site.storage.violations and not site.fleet.books.violations


def test_the_users_of_a_volume_fail_over_together(site: VolumeSite) -> None:
    site.run(db=unit(), worker="StateDirectory=data\n")
    for _ in range(2):
        source = site.where("db")
        site.machine(source).crash()
        target = site.await_move("db", source, 8)
        site.wait(lambda: site.where("worker"), 1)
        assert site.writers() == [target] == [site.where("worker")]
        site.machine(source).start()
        site.world.run(3)


def test_a_frozen_machine_is_fenced_even_with_on_partition_keep(site: VolumeSite) -> None:
    site.run(db=unit(more="OnPartition=keep"))
    source = site.where("db")
    site.machine(source).pause(12)
    target = site.await_move("db", source, 8)
    assert site.storage.clients[source] and site.writers() == [target]
    site.wait(lambda: not site.storage.clients[source])
    assert site.writers() == [target]


def test_a_drain_hands_the_volume_over_without_a_fence(site: VolumeSite) -> None:
    site.run(db=unit(), worker=unit())
    source, began = site.where("db"), site.world.now
    site.fleet.command("machine.drain", machine=source)
    target = site.await_move("db", source)
    assert site.world.now - began < 1.5
    site.wait(lambda: site.where("worker") == target)
    assert site.writers() == [target] and not site.storage.fenced


def test_a_volume_follows_an_edited_unit_and_stays_replicated(site: VolumeSite) -> None:
    site.run(db=unit(more="[X-Fleet]\nMachineID=m1"))
    site.put(replace=True, db=unit("local", "[X-Fleet]\nMachineID=m2"))
    assert [site.await_move("db", "m1", 5)] == site.writers() == ["m2"]
    site.put(other=unit(more="[X-Fleet]\nMachineID=m3"))
    site.do("unit.start", "other", no_block=True)
    site.world.run(3)
    assert site.log().count("+db") == 2 and site.homes() == {"db": "m2"}
    site.machine("m2").crash()
    site.until("other")
    assert "can move, but no machine takes the unit (m1: MachineID=m2" in site.why("db")


def test_a_local_volume_stays_local_and_an_added_one_is_replicated(site: VolumeSite) -> None:
    site.run(db="StateDirectory=data\n")
    site.put(replace=True, db=unit() + "[Service]\n" + unit(name="more"))
    site.wait(lambda: site.log().count("+db") == 2)
    assert key_of(REPLICATED, DATA) not in site.live
    assert site.writers("/var/lib/more") == [site.where("db")]


def test_a_shared_volume_is_mounted_everywhere_and_a_lost_client_is_fenced(site: VolumeSite) -> None:
    site.put(web_=unit("shared"))
    site.do("unit.start", "web@1", "web@2", "web@3", no_block=True)
    site.until("web@1", "web@2", "web@3")
    assert site.writers() == ["m1", "m2", "m3"]
    site.machine("m2").pause(20)
    site.wait(lambda: site.writers() == ["m1", "m3"], 8)
    site.until("web@1", "web@2", "web@3")


def test_a_unit_waits_for_storage_and_for_room(world: World) -> None:
    site = VolumeSite(world, is_enabled=False)
    site.put(a=unit("block size=3G"), b=unit("block size=3G", name="more"))
    site.do("unit.start", "a", "b", no_block=True)
    world.run(1)
    assert "argosy storage enable" in site.why("a") and not site.running()
    site.enable()
    site.until("a")
    assert "3G of replicated storage are needed, and 1G of 4G are free" in site.why("b")


def test_a_start_outwaits_an_outage_of_the_storage(site: VolumeSite) -> None:
    site.storage.is_down = True
    site.put(db="TimeoutStartSec=2\n" + unit())
    site.do("unit.start", "db", no_block=True)
    site.world.run(8)
    assert not site.running() and "is not mounted yet: the storage did not answer" in site.why("db")
    site.storage.is_down = False
    site.until("db")


def test_a_broken_mount_restarts_the_unit_and_a_vanished_volume_is_not_recreated(site: VolumeSite) -> None:
    site.run(db=unit())
    clients, stored = site.storage.clients[site.where("db")], site.record().stored
    clients[stored].problem = "its client has ended"
    site.wait(lambda: site.log() == ["+db", "-db", "+db"], 5)
    assert site.writers() == [site.where("db")]
    site.storage.volumes.clear()
    clients[stored].problem = "its client has ended"
    site.wait(lambda: "the storage has no volume" in site.why("db"))
    assert not site.running()


def test_a_restart_of_the_host_keeps_unit_and_mount(site: VolumeSite) -> None:
    site.run(db=unit())
    machine = site.machine(site.where("db"))
    site.fleet.stop_host(machine)
    machine.start()
    site.world.run(8)
    assert site.log() == ["+db"] and site.storage.clients_made == 1 and site.writers() == [machine.name]


def test_only_an_agent_that_can_and_must_mount_gets_the_key(world: World) -> None:
    site = VolumeSite(world, agents=1, is_enabled=False)
    agent = site.fleet.machines[-1].name
    site.storage.lacking = dict.fromkeys(("m1", "m2", "m3"), "Ceph is not installed")
    site.enable()
    store = site.fleet.leader().host.raft.view.store
    assert not uses_secret(store, agent, CLIENT_KEY)
    site.run(db=unit())
    assert site.writers() == [agent]


def test_a_unit_leaves_a_machine_that_has_its_lease_but_no_storage(site: VolumeSite) -> None:
    site.store(STATUS, StorageStatus(Health.DEGRADED))
    site.run(db=unit())
    source = site.where("db")
    site.storage.cut_off.add(source)
    target = site.await_move("db", source, 65)
    site.storage.cut_off.clear()
    assert site.writers() == [target]


def test_a_volume_grows_is_held_and_is_deleted(site: VolumeSite) -> None:
    site.run(db=unit("block size=1G"))
    home, record = site.where("db"), replace(site.record(), size=2 << 30)
    site.store(key_of(REPLICATED, DATA), record)
    usage = key_of(USAGE, record.name)
    site.wait(lambda: usage in site.live and VolumeUsage.load(site.live[usage].value).size == record.size)
    mounters = {one.name: one.host.system.find(MOUNTER) for one in site.fleet.machines}
    answers = {name: mounter.ask(Hold(DATA, "test"), block=False) for name, mounter in mounters.items()}
    site.do("unit.destroy", "db")
    site.world.run(3)
    assert [name for name, answer in answers.items() if answer.error is None] == site.writers() == [home]
    mounters[home].tell(Release(DATA, "test"))
    site.wait(lambda: not site.writers(), 1)
    site.store(key_of(REPLICATED, DATA), replace(record, state=VolumeState.DELETING))
    site.wait(lambda: not [key for key, item in site.live.items() if record.name.encode() in key + item.value])
    assert not site.storage.volumes


def test_a_unit_with_many_volumes_is_placed_and_fails_over(site: VolumeSite) -> None:
    site.run(db="[Service]\n".join(unit("block size=16M", name=f"d{number}") for number in range(70)))
    source = site.where("db")
    site.machine(source).crash()
    assert [site.await_move("db", source)] == site.writers("/var/lib/d0") == site.writers("/var/lib/d9")


def test_a_unit_with_too_many_volumes_is_refused(site: VolumeSite) -> None:
    text = "[Service]\nExecStart=/bin/serve\n" + "".join(f"StateDirectory=d{number}\n" for number in range(126))
    command = Command("unit.submit", {"files": [{"name": "db.service", "content": text}]})
    answer = site.fleet.leader().host.control.ask(command, block=False)
    site.wait(lambda: answer.done)
    assert "db.service has 126 volumes" in str(answer.error)


def test_machines_take_the_new_key_of_the_operators_ceph(site: VolumeSite, monkeypatch: pytest.MonkeyPatch) -> None:
    site.run(db=unit())
    keys = {}
    monkeypatch.setattr(SimReplicated, "configure", lambda port, connection: keys.update({port: connection.key}))
    steps = [commands.put(key_of(SECRETS, CLIENT_KEY), b"new"), commands.put(CLUSTER, site.live[CLUSTER].value)]
    site.fleet.leader().host.raft.ask(Propose(commands.txn([], steps)), block=False)
    site.wait(lambda: list(keys.values()) == ["new"] * 3, 5)


@pytest.mark.parametrize("kind", ["block", "shared"])
def test_a_machine_that_shuts_down_writes_its_volumes_out(site: VolumeSite, kind: str) -> None:
    site.run(db=unit(f"{kind} sync=no", "LostAfter=1h"))
    home = site.where("db")
    shut_down(site, home)
    assert not site.storage.clients[home] and not site.storage.volumes[site.record().name].writers


def test_a_unit_that_is_stopped_while_its_volume_is_being_mounted_reports_its_end(site: VolumeSite) -> None:
    def states() -> list[str]:
        return [row["active"] for row in site.fleet.do("unit.list") if row["unit"] == "db.service"]

    site.put(db=f"Type=exec\n{unit()}")
    site.storage.is_down = True  # The first attempt to mount takes seconds.
    site.fleet.do("unit.start", units=["db"], no_block=True)
    site.world.run(1)
    assert states() == ["activating"]
    site.fleet.do("unit.stop", units=["db"], no_block=True)
    site.world.run(1)
    site.storage.is_down = False
    site.world.run(20)
    assert states() == ["inactive"]
