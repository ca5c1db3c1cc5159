"""Three machines boot the image, and update their operating system while they serve a page."""

from __future__ import annotations

import json
import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from argosy.drivers.os_image import debian, disk
from argosy.drivers.slots import chunking, loader, verity

from ..waiting import wait_until
from . import systems
from .fleet import Fleet
from .machine import PATIENCE_S, Machine, Rack

pytestmark = [pytest.mark.boots, pytest.mark.timeout(4 * PATIENCE_S)]

SLOT_OFFSETS = {"A": disk.SYSTEM_OFFSET, "B": disk.SYSTEM_OFFSET + disk.Sizes().system}


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory, image: Path) -> Iterator[Fleet]:
    with Rack.opened(tmp_path_factory.mktemp("rack")) as rack:
        made = Fleet(rack, image)
        made.form()
        made.start_example()
        yield made


def test_machines_form_a_cluster_from_user_data(fleet: Fleet, system: Path) -> None:
    fleet.watch("the page names the database", lambda: json.loads(fleet.page())["database"] == "db1")
    assert fleet.hashes() == [verity.read(system).root] * 3
    assert fleet.json("cluster", "status")["drift"] == []
    machine = fleet.machines[0]
    machine.ssh("cmp /etc/machine-id /var/machine-id")
    assert machine.ssh("systemctl --failed --no-legend") == ""
    assert int(machine.ssh("findmnt --bytes --noheadings --output=size /var")) > 2 * disk.Sizes().data


def has_begun_to_write(machine: Machine) -> bool:
    with open(machine.disk, "rb") as file:
        return os.pread(file.fileno(), 4, SLOT_OFFSETS["B"]) == chunking.SQUASHFS


def test_a_new_version_rolls_over_all_machines_despite_a_power_cut(fleet: Fleet, system: Path, tmp_path: Path) -> None:
    new = systems.make(tmp_path / "2.squashfs", {"news": b"version 2"}, system)
    victim = fleet.machines[2]
    machine_id = victim.ssh("cat /etc/machine-id")
    with fleet.page_stays_available():
        fleet.insist("release", "policy", "--block-unit", "*")  # one fault at a time: no reboot yet
        assert fleet.roll_out(new, "2") < new.stat().st_size / 20
        wait_until("the idle partition is being written", lambda: has_begun_to_write(victim), PATIENCE_S)
        victim.cut_power()
        victim.start()
        victim.expect("finished at", times=2)
        fleet.watch("it is back", lambda: victim.ssh("systemctl is-active argosy"))
        fleet.await_units()
        fleet.insist("release", "policy", "--block-unit", "")
        fleet.watch("one is updated", lambda: any(row["version"] == "2" for row in fleet.updates()))
        fleet.watch("the status names it", lambda: " instead of " in fleet.argosy("cluster", "status"))
        fleet.watch(
            "all are updated",
            lambda: [(row["version"], row["state"]) for row in fleet.updates()] == [("2", "idle")] * 3,
        )
    assert fleet.hashes() == [verity.read(new).root] * 3
    assert [(row["version"], row["slot"]) for row in fleet.json("machine", "list")] == [("2", "B")] * 3
    assert [machine.boots for machine in fleet.machines] == [2, 2, 3]
    assert victim.ssh("cat /etc/machine-id /news") == f"{machine_id}version 2"
    assert victim.ssh(f"sudo ls /efi/{loader.ENTRIES}").split() == ["argosy-A-1.conf", "argosy-B-2.conf"]


def test_an_administrator_returns_a_machine_to_its_previous_system(fleet: Fleet, system: Path) -> None:
    machine = fleet.machines[2]
    hashes = fleet.hashes()
    boots = machine.boots
    machine.ssh("printf kept | sudo tee /srv/note")
    with fleet.page_stays_available():
        assert "m3 will return to version " in fleet.argosy("release", "rollback", "m3")
        fleet.watch("it refuses the release", lambda: fleet.rollout()["machines"][2]["state"] == "refused")
        fleet.await_ready()
    assert fleet.hashes() == [*hashes[:2], verity.read(system).root]
    assert machine.boots == boots + 1
    assert machine.ssh("cat /srv/note") == "kept"


def fails_and_is_rolled_back(fleet: Fleet, system: Path, version: str) -> list[int]:
    """Roll out a bad version; returns how often the machines have rebooted, sorted."""
    hashes, boots = fleet.hashes(), [machine.boots for machine in fleet.machines]
    with fleet.page_stays_available():
        fleet.roll_out(system, version)
        fleet.watch("the rollout halts", lambda: fleet.rollout().get("halted"))
        fleet.await_ready()
    assert fleet.hashes() == hashes
    return sorted(machine.boots - before for machine, before in zip(fleet.machines, boots, strict=True))


def test_a_version_that_never_becomes_healthy_is_rolled_back(fleet: Fleet, system: Path, tmp_path: Path) -> None:
    unhealthy = systems.make(tmp_path / "3.squashfs", {"checks/required.d/fails": b"#!/bin/sh\nexit 1\n"}, system)
    fleet.insist("release", "policy", "--trial-limit", "30s")
    assert fails_and_is_rolled_back(fleet, unhealthy, "3") == [0, 0, 2]


def test_a_version_that_panics_is_rolled_back_by_the_boot_loader(fleet: Fleet, system: Path, tmp_path: Path) -> None:
    kernel = debian.boot_files(system, tmp_path).kernel.read_bytes()
    broken = systems.make(tmp_path / "4.squashfs", {"boot/vmlinuz-4": kernel, "boot/initrd.img-4": b"no initrd"})
    assert fails_and_is_rolled_back(fleet, broken, "4") == [0, 0, loader.TRIES + 1]
    assert sum(machine.output().count("Kernel panic - not syncing: VFS") for machine in fleet.machines) == loader.TRIES


def test_a_change_of_the_system_partition_is_reported(fleet: Fleet) -> None:
    machine = fleet.machines[0]
    with open(machine.disk, "r+b") as file:
        os.pwrite(file.fileno(), b"changed", SLOT_OFFSETS[fleet.json("machine", "show", "m1")["slot"]] + disk.MIB)
    with pytest.raises(OSError, match="argosy-verify.service failed"):
        machine.ssh("sudo systemctl start argosy-verify")
    report = "machine m1 has a system partition that does not match its hash"
    fleet.watch("the status names it", lambda: report in fleet.argosy("cluster", "status"))
