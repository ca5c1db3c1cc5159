"""A release with another major version of Ceph needs a flag, and its daemons start only after the commit."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from msgspec.structs import replace

from actors.operator.command import Command
from argosy_core.rules.storage.daemons import Daemon
from kernel.errors import BadRequest, Failed
from kernel.ports.boot_record import BootRecord
from kernel.sim import Faults, World

from ..shell import in_front_of
from ..storage.servers import SimCeph
from .shop import Shop


@pytest.fixture
def world() -> Iterator[World]:
    with World(1, Faults()) as world:
        yield world


def record_no_baseline(patch: pytest.MonkeyPatch) -> None:
    """Let machines begin a trial as 0.7.0 does."""
    begin_trial = BootRecord.begin_trial

    def begin_without_baseline(record: BootRecord, slot: str, seconds: float) -> None:
        begin_trial(record, slot, seconds)
        record.probes = None
        record.ceph = 0

    patch.setattr(BootRecord, "begin_trial", begin_without_baseline)


def holders(shop: Shop) -> list[str]:
    return [holder["machine"] for lock in shop.fleet.do("lock.status") for holder in lock["holders"]]


@pytest.mark.parametrize(
    ("previous", "fault", "power_cut"),
    [
        ("0.7.0", "osd", ""),
        ("0.7.0", "osd", "after the commit"),
        ("0.7.0", "", "on trial"),
        ("0.8.0", "", "after the commit"),
    ],
)
def test_the_daemons_are_judged_after_the_commit_and_under_the_lock(
    world: World, monkeypatch: pytest.MonkeyPatch, tmp_path: Path, previous: str, fault: str, power_cut: str
) -> None:
    if previous == "0.7.0":
        record_no_baseline(monkeypatch)
    shop = Shop(world, monkeypatch, fault, tmp_path)
    shop.new_ceph = 18
    shop.update()
    shop.until(lambda: shop.updated)
    [canary] = shop.updated

    def record() -> BootRecord:
        return shop.publisher.ports[canary].record()

    def daemons() -> set[Daemon]:
        return {daemon for daemon in Daemon if canary in shop.ceph.running(daemon)}

    def cut_power(moment: str) -> None:
        if moment == power_cut:
            shop.machine(canary).crash(power=True)
            shop.machine(canary).start()

    def is_committed() -> bool:
        assert not (record().trial and daemons())
        return not record().trial

    def is_judged() -> bool:
        states = {row["state"] for row in shop.fleet.do("release.status")["machines"] if row["machine"] != canary}
        assert (holders(shop) == [canary] and states == {"wait-permit"}) or not record().awaits_probes or is_up()
        return not record().is_updating

    def is_up() -> bool:
        return daemons() == set(Daemon)

    cut_power("on trial")
    shop.until(is_committed)
    cut_power("after the commit")
    shop.until(is_judged)
    if fault:
        status = shop.fleet.do("release.status")
        assert status["halted"] and "the storage probe fails" in status["verdict"]
        assert shop.updated == shop.ever_updated == {canary} and shop.is_unlocked()
    else:
        assert is_up()
        shop.until(lambda: len(shop.updated) == 2)


def test_another_major_version_needs_the_flag(world: World, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    tend = SimCeph.tend
    monkeypatch.setattr(SimCeph, "tend", lambda ceph, cluster: replace(tend(ceph, cluster), ceph=16))
    shop = Shop(world, monkeypatch, "", tmp_path)
    for sequence, ceph in enumerate((15, 16, 18), start=1):
        shop.publisher.publish(f"ceph{ceph}", sequence, ceph=ceph)
    shop.publisher.publish("beta", 4, channel="beta", ceph=18)
    with in_front_of(shop.fleet) as shell:
        with pytest.raises(BadRequest, match="only --failures 1"):
            shell.ask("release.rollout", {"version": "ceph18", "upgrade_ceph": True, "plan": {"failures_max": 2}})
        for words, status, message in (
            ("ceph18", 1, "upgrades the storage to Ceph 18 (m1 has 16, m2 has 16, m3 has 16)"),
            ("ceph15", 1, "has Ceph 15, which cannot read the storage"),
            ("ceph18 --upgrade-ceph --failures 2", 2, "only --failures 1"),
        ):
            result = shell.run("release", "rollout", *words.split())
            assert result.exit_code == status and message in result.output
        assert shop.fleet.do("release.status")["rollout"] is None
        shell.ok("release", "rollout", "beta", "--channel", "beta")
        shell.ok("release", "rollout", "ceph16")
        shell.ok("release", "rollout", "ceph18", "--upgrade-ceph")


def test_every_host_finds_the_manifest(world: World, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """Only the host through which the release was published has it."""
    shop = Shop(world, monkeypatch, "", tmp_path)
    shop.publisher.publish("ceph18", 1, ceph=18)
    for machine in shop.fleet.machines:
        answer = machine.host.control.ask(Command("release.rollout", {"version": "ceph18"}), block=False)
        with pytest.raises(Failed, match="upgrades the storage to Ceph 18"):
            answer.get(timeout=60)


def test_a_corrected_release_repairs_the_member(world: World, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    shop = Shop(world, monkeypatch, "osd", tmp_path)
    shop.new_ceph = 18
    shop.update()
    shop.until(lambda: shop.updated and shop.is_unlocked())
    [canary] = shop.updated
    shop.fault = ""
    shop.publisher.publish("2.1", 2, ceph=18)
    shop.fleet.do("release.rollout", version="2.1", plan={"canaries": 0, "waves": [100]}, upgrade_ceph=True)
    shop.until(lambda: len(shop.updated) == 2)
    assert shop.publisher.versions()[canary] == "2.1" and shop.state(canary) == "ready"
