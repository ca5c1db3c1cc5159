"""Large, slow and failing repositories are listed with the real restic."""

from __future__ import annotations

import asyncio
import os
import shutil
import threading
from collections.abc import Iterator
from itertools import count
from pathlib import Path
from types import SimpleNamespace

import pytest

from argosy.drivers.backup import dumps, integrity, repository
from argosy.drivers.backup.shared_listings import Repositories
from argosy.drivers.containers.engine.client import Engine
from argosy.drivers.restic import cache, listing
from argosy.drivers.restic.process import Restic
from argosy.drivers.volumes import restic
from argosy.drivers.volumes.port import MachineVolumes
from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.backups.jobs import Flaw
from argosy_core.rules.backups.policy import Policy
from kernel.ports.protocols import Room, VolumeError
from tests.outside.distant_repository import RestServer, grow, serving

from .machine import Machine, each_restic, machine
from .writers import needs_root

thorough = pytest.mark.thorough("It runs restic many times; the simulator and one real backup run before each merge.")
__all__ = ["each_restic", "machine"]
pytestmark = [needs_root, pytest.mark.skipif(shutil.which("restic") is None, reason="apt-get install restic")]
SNAPSHOTS = 100


@pytest.fixture
def server(machine: Machine, monkeypatch: pytest.MonkeyPatch) -> Iterator[RestServer]:
    (machine.lib / "a/rows").write_text("rows")
    assert machine.back_up() == 0
    (note,) = (one for one in repository.snapshots() if one.volume == ":note")
    (machine.folder / "repository/snapshots" / note.id).unlink()  # These tests count backups and files alike.
    grow(machine.folder / "repository", "p", SNAPSHOTS)
    shutil.rmtree(os.environ["RESTIC_CACHE_DIR"])
    with serving(machine.folder / "repository") as server:
        machine.use(server.address, monkeypatch)
        yield server


def listed(machine: Machine) -> int:
    """Return the number of snapshots that a host finds after its start."""
    host = Repositories(machine.folder, "production")
    try:
        return len(host.snapshots(machine.repository))
    finally:
        host.close()


def cached() -> list[Path]:
    return sorted(Path(os.environ["RESTIC_CACHE_DIR"]).glob("*/snapshots/*/*"))


def test_a_listing_goes_on_for_as_long_as_snapshots_arrive(machine, server, monkeypatch):
    """Each snapshot takes half a minute on the watchdog's clock, and the next ones wait until that is reported."""
    permits = threading.Semaphore(20)
    server.admit = permits.acquire
    reported = []

    def report(arrived: int) -> None:
        if arrived > max(reported, default=0):
            reported.append(arrived)
            permits.release(20)

    ids = restic.snapshot_ids(machine.repository)
    monkeypatch.setattr(listing, "_MEASURE_S", 0)
    monkeypatch.setattr(listing, "time", SimpleNamespace(monotonic=lambda: 30.0 * max(reported, default=0)))
    assert len(restic.read_snapshots(machine.repository, ids, "", machine.folder, report)) == SNAPSHOTS
    assert len(reported) >= 4


def test_a_machine_fetches_each_snapshot_once(machine, server):
    assert listed(machine) == listed(machine) == len(repository.snapshots()) == SNAPSHOTS
    assert set(server.fetched.values()) == {1}


def test_a_restore_of_a_listed_backup_does_not_look_it_up_again(machine, monkeypatch):
    (machine.lib / "a/rows").write_text("rows")
    assert machine.back_up() == 0
    queries = []
    attempt = Restic.attempt

    def noted(driver, arguments, *more, **named):
        queries.append(arguments[0])
        return attempt(driver, arguments, *more, **named)

    with asyncio.Runner() as runner:
        port = MachineVolumes(Engine("unix:///nowhere"), runner.get_loop(), str(machine.lib))
        backup = backups.choose(port.snapshots(machine.repository), "/var/lib/a", "latest")
        monkeypatch.setattr(Restic, "attempt", noted)
        size = port.snapshot_size(machine.repository, backup.id)
        port.prepare("/var/lib/b", "op", Room(0))
        port.fetch("/var/lib/b", "op", machine.repository, backup.id)
        port.switch("/var/lib/b", "op", False)
        port.clean("/var/lib/b", "op")
    assert not queries
    assert (machine.lib / "b/rows").read_text() == "rows"
    assert size == restic.size(machine.repository, backup.id)


def test_a_host_without_room_for_a_cache_lists_once_and_still_sees_changes(machine, server, monkeypatch):
    monkeypatch.setattr(cache, "_RESERVE_BYTES", 2**60)
    host = Repositories(machine.folder, "production")
    first = host.snapshots(machine.repository)
    assert host.snapshots(machine.repository) == first
    assert server.fetched.total() == SNAPSHOTS and not cached()
    (server.folder / "snapshots" / first[0].id).unlink()
    assert set(host.snapshots(machine.repository)) == set(first[1:])
    with pytest.raises(VolumeError, match="wrong password"):
        host.snapshots(backups.opened(server.address, {backups.PASSWORD: b"guess"}))
    host.close()


def test_the_cache_drops_what_other_machines_have_deleted(machine, server):
    listed(machine)
    (server.folder / "snapshots" / cached()[0].name).unlink()
    assert listed(machine) == len(cached()) == SNAPSHOTS - 1


@thorough
@pytest.mark.parametrize("damaged", [1, 60])
def test_a_damaged_cache_hides_no_backup(machine, server, each_restic, damaged):
    for list_all in (lambda: listed(machine), lambda: len(repository.snapshots())):
        listed(machine)
        for file in cached()[:damaged]:
            file.write_bytes(bytes(file.stat().st_size))
        assert list_all() == SNAPSHOTS


@thorough
def test_a_damaged_snapshot_hides_no_other(machine, server, each_restic):
    min(server.folder.glob("snapshots/*")).write_bytes(bytes(300))
    assert listed(machine) == SNAPSHOTS - 1


@thorough
def test_a_repository_that_fails_halfway_is_given_up_and_later_resumed(machine, server, each_restic, monkeypatch):
    ids = restic.snapshot_ids(machine.repository)
    requests = count()
    server.admit = lambda: next(requests) < SNAPSHOTS // 2
    with monkeypatch.context() as patch, pytest.raises(VolumeError, match=r"no answer from the repository.*503"):
        # The watchdog's clock advances only with the server's refusals.
        patch.setattr(listing, "time", SimpleNamespace(monotonic=lambda: max(0, server.fetched.total() - SNAPSHOTS)))
        restic.read_snapshots(machine.repository, ids, "", machine.folder)
    server.admit = lambda: True
    server.fetched.clear()
    assert listed(machine) == SNAPSHOTS
    assert server.fetched.total() == SNAPSHOTS // 2


def test_a_dump_is_given_up_if_the_repository_falls_silent(machine, server, monkeypatch):
    snapshot = min(restic.snapshot_ids(machine.repository))
    is_over = threading.Event()
    server.admit = is_over.wait
    monkeypatch.setattr(dumps, "_SILENT_S", 0)
    opened = dumps.Dumps(machine.folder)
    with pytest.raises(VolumeError, match="no answer from the repository"):
        opened.read(opened.open(backups.read_only(machine.repository), snapshot), 0)
    is_over.set()


def test_a_repository_that_refuses_connections_is_reported_as_that(machine, monkeypatch):
    with serving(machine.folder) as gone:
        machine.use(gone.address, monkeypatch)
    with pytest.raises(VolumeError, match="connection refused"):
        listed(machine)


def test_the_check_fails_if_a_restore_could_not_list_the_repository(machine, server, monkeypatch, caplog):
    monkeypatch.setattr(integrity, "_ARGUMENTS_MAX", 60)
    assert machine.back_up(policy=Policy(30)) == 0
    (machine.folder / "password").write_text("p")  # the service can open it with this, but no host could
    monkeypatch.setenv("RESTIC_PASSWORD_FILE", str(machine.folder / "password"))
    monkeypatch.setenv("RESTIC_PASSWORD", "outdated")
    assert machine.back_up(policy=Policy(30)) == Flaw.NOT_CHECKED.status
    assert "a restore could not list it" in caplog.text


def test_a_b2_address_is_answered_with_its_s3_endpoint(server):
    """Without an account, restic ends before it opens a connection.  The proxy would keep it on loopback."""
    b2 = backups.opened("b2:bucket:path", {backups.PASSWORD: b"p"})
    b2.variables["HTTPS_PROXY"] = server.address.removeprefix("rest:")
    with pytest.raises(VolumeError, match=r"use s3:https://s3\.REGION\.backblazeb2\.com/bucket/path, "):
        restic.snapshots(b2, create=True)
