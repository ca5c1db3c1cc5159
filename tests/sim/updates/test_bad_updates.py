"""An update is judged by what still works, and a bad one stops at one machine."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

import pytest

from argosy.control.handlers.machine import probes
from argosy_core.rules.storage.daemons import Daemon
from argosy_core.rules.updates import rounds
from argosy_core.rules.updates.probes import PROBE_S
from kernel.sim import Faults, World

from ..ports.processes import SimContainers
from .shop import FAULTS, Shop

#: Seconds for which the services of one drained machine are away.
MOVE_S = 10


@pytest.fixture
def shop_with(monkeypatch: pytest.MonkeyPatch) -> Iterator[partial[Shop]]:
    with World(1, Faults()) as world:
        yield partial(Shop, world, monkeypatch)


@pytest.mark.parametrize("fault", FAULTS)
def test_bad_packages_harm_one_machine(shop_with, fault: str) -> None:
    shop = shop_with(fault)
    shop.update()
    alert = shop.alert(f"the {FAULTS[fault]} probe fails")
    shop.until(shop.is_unlocked)
    [canary] = shop.installed
    assert f"{canary} is in quarantine after the security updates of round 1 (linux" in alert
    assert shop.round_state() == "halted" and shop.state(canary) == "quarantined"
    assert shop.serves() and shop.down_s <= MOVE_S


@pytest.mark.parametrize("fault", FAULTS)
def test_a_bad_release_is_rolled_back_on_its_canary(shop_with, tmp_path, fault: str) -> None:
    shop = shop_with(fault, tmp_path)
    shop.update()
    assert "2.0" in shop.alert(f"the {FAULTS[fault]} probe fails")
    shop.until(shop.is_unlocked)
    [canary] = shop.ever_updated
    assert not shop.updated and shop.state(canary) == "ready" and shop.fleet.do("release.status")["halted"]
    assert shop.serves() and shop.down_s <= MOVE_S
    shop.fleet.do("release.resume")
    assert not shop.fleet.do("release.status")["halted"]


@pytest.mark.parametrize("has_slots", [False, True])
def test_a_probe_that_is_slow_before_the_update_is_not_excused(shop_with, monkeypatch, tmp_path, has_slots) -> None:
    probe = probes._Probes._container
    delays = [PROBE_S + 10]

    async def probe_slowly_once(self):
        await self._call.actor.sleep(delays.pop() if delays else 0)
        return await probe(self)

    monkeypatch.setattr(probes._Probes, "_container", probe_slowly_once)
    shop = shop_with("containers", tmp_path if has_slots else None)
    shop.update()
    shop.alert("the container probe fails")
    assert len(shop.ever_updated) == 1 and not delays


@pytest.mark.parametrize("has_slots", [False, True])
def test_a_good_update_reaches_all_machines_and_leaves_no_volume(shop_with, tmp_path, has_slots: bool) -> None:
    shop = shop_with("", tmp_path if has_slots else None, agents=1)
    volumes = set(shop.fleet.storage.volumes)
    shop.update()
    shop.until(lambda: len(shop.updated) == 4 and shop.is_unlocked())
    assert {row["state"] for row in shop.fleet.do("machine.list")} == {"ready"}
    assert set(shop.fleet.storage.volumes) == volumes and shop.serves()
    assert not [title for title in shop.hook.titles if "halted" in title]


def test_a_quarantine_keeps_units_and_rounds_away_until_the_probes_pass(shop_with, monkeypatch) -> None:
    monkeypatch.setattr(rounds, "REST_S", 1.0)
    shop = shop_with("mounts")
    shop.update()
    shop.alert("quarantine")
    [canary] = shop.installed
    shop.put(free_="", pinned=f"[X-Fleet]\nMachineID={canary}")
    shop.do("unit.start", "free@{1..6}", "pinned")
    assert shop.where("pinned") == canary
    assert canary not in {shop.where(f"free@{number}") for number in range(1, 7)}
    shop.do("unit.destroy", "pinned")

    shop.fleet.do("machine.cancel-reboots")
    shop.world.run(20)
    assert shop.round_state() == "canceled"
    assert f"argosy machine reboot {canary}" in [problem["fix"] for problem in shop.fleet.do("doctor")["problems"]]

    shop.fleet.do("machine.reboot", machines=[canary])
    shop.until(lambda: shop.round_state() == "halted" and shop.is_unlocked())
    assert "(linux" in str(shop.fleet.do("doctor")), "the packages are still to blame"

    shop.fault = ""
    shop.fleet.do("machine.cancel-reboots")
    shop.fleet.do("machine.reboot", machines=[canary])
    shop.until(lambda: len(shop.installed) == 2)
    assert shop.state(canary) == "ready"


@pytest.mark.parametrize("unit", ["db", "web"])
def test_without_a_drain_a_service_stays_until_it_fails(shop_with, unit: str) -> None:
    shop = shop_with("")
    home = shop.where(unit)
    shop.systems[home].available = ["runc"]
    shop.fleet.do("release.policy", policy={"security_updates": True})
    shop.until(lambda: home in shop.installed)
    shop.machine(home).place.runtime_failure = "runc create failed"
    shop.alert("(runc")
    assert shop.where(unit) == home and shop.down_s == 0
    shop.end(unit)
    shop.until(lambda: shop.where(unit) not in ("", home), MOVE_S)
    [warning] = shop.fleet.do("machine.undrain", machine=home)["warnings"]
    assert "runc create failed" in warning and shop.state(home) == "ready"


@pytest.mark.parametrize("has_slots", [False, True])
@pytest.mark.parametrize("has_failed_before", [False, True])
def test_a_fault_that_the_update_has_not_caused_is_excused(shop_with, tmp_path, has_slots, has_failed_before) -> None:
    shop = shop_with("mounts", tmp_path if has_slots else None)
    shop.do("unit.destroy", "db")
    shop.faulty_anyway = set(shop.systems) if has_failed_before else set()
    shop.update()
    shop.until(lambda: shop.updated)
    shop.faulty_anyway = set() if has_failed_before else set(shop.systems)
    shop.until(lambda: len(shop.updated) == 2, 150)


def test_an_agent_finds_witnesses_and_its_excuse_covers_the_same_problem(shop_with) -> None:
    shop = shop_with("network", agents=1)
    shop.do("unit.destroy", "db", "web")
    shop.update()
    shop.until(lambda: shop.updated)
    assert shop.updated == {"a1"}
    for network in shop.fleet.networks.values():
        network.overlay.missing = "nft is not installed"
    shop.until(lambda: len(shop.installed) == 2, 150)


@pytest.mark.parametrize("has_slots", [False, True])
def test_the_baseline_survives_a_power_cut_during_a_probe(shop_with, tmp_path, has_slots: bool) -> None:
    shop = shop_with("containers", tmp_path if has_slots else None)
    shop.update()
    shop.until(lambda: shop.updated)
    [canary] = shop.updated
    clients = shop.fleet.storage.clients[canary]
    assert shop.world.run_until(lambda: any(client.is_mounted for client in clients.values()), 60)
    shop.machine(canary).crash(power=True)
    shop.machine(canary).start()
    assert "volume probe" not in shop.alert("the container probe fails")


def test_a_system_whose_newer_ceph_has_run_is_not_rolled_back(shop_with, tmp_path) -> None:
    shop = shop_with("osd", tmp_path)
    shop.new_ceph = 18
    shop.update()
    assert "the storage probe fails" in shop.alert("it is not rolled back")
    shop.until(shop.is_unlocked)
    [canary] = shop.ever_updated
    assert shop.updated == {canary} and shop.state(canary) == "quarantined"
    assert canary in shop.ceph.running(Daemon.MONITOR) and shop.serves()


def test_a_newer_ceph_never_runs_on_a_system_that_is_rolled_back(shop_with, tmp_path) -> None:
    shop = shop_with("containers", tmp_path)
    shop.new_ceph = 18
    shop.update()

    def is_rolled_back() -> bool:
        assert not any(shop.updated & shop.ceph.running(daemon) for daemon in Daemon)
        return bool(shop.ever_updated) and not shop.updated

    shop.until(is_rolled_back)


def test_a_newer_ceph_that_works_reaches_the_next_machine(shop_with, tmp_path) -> None:
    shop = shop_with("", tmp_path)
    shop.new_ceph = 18
    shop.update()
    shop.until(lambda: len(shop.updated) == 2)


@pytest.mark.parametrize("has_slots", [False, True])
def test_a_fault_that_no_probe_sees_ends_in_quarantine_too(shop_with, monkeypatch, tmp_path, has_slots: bool) -> None:
    monkeypatch.setattr(SimContainers, "try_start", lambda _, done: done(""))
    shop = shop_with("containers", tmp_path if has_slots else None)
    shop.update()
    alert = shop.alert("is in quarantine")
    [canary] = shop.ever_updated
    assert f"{canary} is in quarantine" in alert and f"argosy machine undrain {canary}" in alert
    shop.until(shop.serves, MOVE_S)
