"""What the leader makes of damaged disks, wrong clocks and other versions of Ceph."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest
from msgspec.structs import replace

from actors.replica.messages import Propose
from argosy_core.rules.records import UPDATES, UpdateStatus, key_of
from argosy_core.rules.storage import notices
from argosy_core.rules.storage.membership import GIB
from argosy_core.rules.storage.server_keys import derive_key, is_aes256k
from argosy_core.rules.storage.server_port import Fitness, Survey
from argosy_core.store import commands
from kernel.errors import ArgosyError
from kernel.sim import Faults, World

from .test_servers import THREE, Site


@pytest.fixture
def world() -> Iterator[World]:
    with World(1, Faults()) as world:
        yield world


@pytest.fixture
def site(world: World) -> Site:
    site = Site(world)
    site.ask("storage.enable")
    return site


def troubles(site: Site) -> dict[str, Any]:
    return {one["id"]: one for one in site.fleet.do("troubles")["troubles"] if one["kind"] == "storage"}


def test_a_damaged_copy_is_named_and_does_not_count(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    def damaged(survey: Survey, *disks: int) -> Survey:
        counted = tuple(replace(one, read_errors=int(one.number in disks)) for one in survey.disks)
        return replace(
            survey, disks=counted, groups=(replace(survey.groups[0], is_clean=False, is_damaged=True, damaged=disks),)
        )

    site.ceph.alter = damaged
    assert site.reach("degraded")["copies"] == 2
    site.ceph.alter = lambda survey: damaged(survey, 1)
    site.wait(lambda: site.fleet.do("storage.status")["reason"] == "m2: some of its copies are damaged")
    with pytest.raises(ArgosyError, match="needs m1: the other machines have 1 of the 2"):
        site.ask("storage.disable", machine="m1")
    site.ceph.alter = lambda survey: survey
    assert "the disk of m2" in site.reach("healthy")["warnings"][0]
    assert list(troubles(site)) == ["storage/damage/m2"]
    monkeypatch.setattr(notices, "DAMAGE_S", 1.0)
    site.wait(lambda: not troubles(site))


def test_a_missing_manager_is_named_with_its_command(site: Site) -> None:
    site.ceph.alter = lambda survey: replace(survey, by="m3", lacks_manager=True)
    site.wait(lambda: troubles(site))
    (trouble,) = troubles(site).values()
    assert (trouble["fix_on"], trouble["fix"].split()[-1]) == ("m3", "ceph-mgr")
    site.ceph.alter = lambda survey: survey
    site.wait(lambda: not troubles(site))


@pytest.mark.parametrize("is_leader", [False, True])
def test_a_clock_is_reported_long_before_it_breaks_fencing(site: Site, is_leader: bool) -> None:
    name = next(one for one in THREE if (one == site.fleet.leader().name) == is_leader)
    site.machine(name).offset = 0.4
    site.wait(lambda: troubles(site), 30)
    assert troubles(site)[f"storage/clock/{name}"]["reason"].startswith("it is 0.4 s ahead")
    site.machine(name).offset = 1.2
    site.wait(lambda: troubles(site)[f"storage/clock/{name}"]["reason"].startswith("it is 1.2 s ahead"), 30)
    site.machine(name).offset = 0.0
    site.wait(lambda: not troubles(site), 30)


def test_writes_that_wait_for_a_disk_are_not_called_degraded(site: Site) -> None:
    site.ceph.alter = lambda one: replace(one, disks=(replace(one.disks[0], is_stuck=True), *one.disks[1:]))
    assert site.reach("blocked")["reason"] == "writes wait: m1: its disk does not answer in time"


def test_the_loss_of_two_members_is_never_called_degraded(world: World) -> None:
    site = Site(world, 5)
    others = [one.name for one in site.fleet.machines if one is not site.fleet.leader()]
    site.ask("storage.enable", machines=others[:3])
    site.machine(others[0]).crash()
    site.reach("degraded")
    site.ceph.is_slow = True
    site.machine(others[1]).crash()
    site.wait(lambda: site.state(others[1]) == "lost")
    world.run(0.5)
    assert site.fleet.do("storage.status")["state"] == "blocked"


def test_a_member_that_cannot_mount_volumes_is_named_at_once(world: World) -> None:
    site = Site(world)
    site.fleet.storage.lacking["m2"] = "no loop devices"
    warnings = ["m2 cannot mount replicated volumes: no loop devices"]
    assert site.ask("storage.enable")["warnings"] == warnings
    site.wait(lambda: site.fleet.do("storage.status")["warnings"] == warnings)
    site.fleet.storage.lacking.clear()
    site.wait(lambda: not site.fleet.do("storage.status")["warnings"])


def test_a_member_with_an_older_ceph_is_refused(world: World) -> None:
    site = Site(world, 4)
    site.ceph.fitness = {name: Fitness((), 200 * GIB, ceph=18) for name in THREE}
    site.ceph.fitness["m4"] = Fitness((), 200 * GIB, ceph=16)
    site.ceph.alter = lambda survey: replace(survey, ceph=18)
    for machines in ([], THREE, ["m4"]):
        if machines == THREE:
            site.ask("storage.enable", machines=machines)
            continue
        with pytest.raises(ArgosyError, match="m4: it has Ceph 16, and the other members have 18"):
            site.ask("storage.enable", machines=machines)


@pytest.mark.parametrize(("agent", "is_safe"), [(Fitness(), True), (Fitness(has_clients=True), False)])
def test_keys_are_of_the_safe_type_if_all_clients_can_use_it(world: World, agent: Fitness, is_safe: bool) -> None:
    site = Site(world, agents=1)
    site.ceph.fitness = dict.fromkeys(THREE, Fitness((), 200 * GIB, has_aes256k=True)) | {"a1": agent}
    site.ask("storage.enable")
    site.wait(lambda: site.ceph.setup)
    assert is_aes256k(derive_key(site.ceph.setup.seed, "mon.")) == is_safe


def test_the_required_release_is_not_raised_while_a_member_may_roll_back(site: Site) -> None:
    site.wait(lambda: site.ceph.setup.is_settled)
    trial = UpdateStatus("m2", "stable", "b", "2.0", 2, "trial", "", {})
    site.fleet.leader().host.raft.ask(Propose(commands.put(key_of(UPDATES, "m2"), trial.dump())), block=False)
    site.wait(lambda: not site.ceph.setup.is_settled)


def test_draining_a_second_member_warns(site: Site) -> None:
    assert site.ask("machine.drain", machine="m1")["warnings"] == []
    (warning,) = site.ask("machine.drain", machine="m2")["warnings"]
    assert "m1" in warning and "only one" in warning


def test_a_fleetlock_client_of_another_name_is_treated_as_a_member(world: World) -> None:
    def acquire(client: str) -> bool:
        return site.ask("lock.acquire", machine=client, by="FleetLock", reason="reboot")["granted"]

    site = Site(world, 5)
    site.ask("storage.enable", machines=THREE)
    site.ask("lock.set-max", max=2)
    site.ceph.current_from[0] = world.now + 12
    site.reach("repairing")
    with pytest.raises(ArgosyError, match="c988d2 must not reboot: not all copies"):
        acquire("c988d2")
    site.reach("healthy")
    assert acquire("c988d2")
    for other in ("77fe01", "m1"):
        with pytest.raises(ArgosyError, match="c988d2, which"):
            acquire(other)
    assert acquire("m4")
