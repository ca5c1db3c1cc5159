"""Backups, deletions and restores that meet in one repository, with the real restic."""

from __future__ import annotations

import os
import re
import shutil
import signal
import socket
import subprocess
import time
from pathlib import Path

import pytest

from argosy.drivers.backup import repository
from argosy.drivers.restic import locks
from argosy.drivers.restic.process import Locked
from argosy.drivers.volumes import restic
from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.backups.jobs import Flaw
from argosy_core.rules.backups.policy import KEEP_ALL, Policy
from kernel.ports.protocols import VolumeError
from tests import conda
from tests.waiting import wait_until

from .machine import MIB, Machine, each_restic, machine, saved
from .writers import needs_root, python

__all__ = ["each_restic", "machine"]
pytestmark = [
    pytest.mark.thorough("It runs restic many times; the simulator and one real backup run before each merge."),
    needs_root,
    pytest.mark.skipif(shutil.which("restic") is None, reason="apt-get install restic"),
]

#: Begins a backup of an endless stream, and prints a line once restic reads it.
ENDLESS = """if True:
    import signal
    from argosy.drivers.backup import repository
    def source():
        yield bytes(2**22)
        print(flush=True)
        signal.pause()
    repository.save_dump(source, ["--host=endless"])"""


@pytest.fixture
def machine_with_data(machine: Machine) -> Machine:
    for name in "ab":
        (machine.lib / name / "rows").write_text(name)
    repository.ensure()
    return machine


def volumes() -> str:
    return "".join(one.volume[-1] for one in saved())


def test_a_cluster_on_hold_restores_without_writing_or_removing_a_lock(machine_with_data, each_restic):
    machine = machine_with_data
    assert machine.back_up() == 0
    with python(ENDLESS):
        pass
    wait_until("a dead lock", lambda: list(locks.dead(machine.folder / locks.FOLDER, machine.repository.address)))
    before = {path: path.stat().st_mtime_ns for path in (machine.folder / "repository").rglob("*")}
    machine.repository = backups.read_only(machine.repository)
    (snapshot,) = restic.snapshots(machine.repository, create=False)
    assert (machine.restored(snapshot) / "rows").read_text() == "a"
    with pytest.raises(VolumeError, match="may only read"):
        restic.forget(machine.repository, [snapshot.id])
    assert machine.locks()
    assert {path: path.stat().st_mtime_ns for path in (machine.folder / "repository").rglob("*")} == before


def test_a_slow_dump_delays_no_backup_and_a_later_one_deletes_for_it(machine_with_data, each_restic, monkeypatch):
    machine = machine_with_data
    monkeypatch.setattr(repository, "LOCK_S", 0)
    assert machine.back_up(keep=1) == 0
    with python(ENDLESS):
        machine.output = lambda: iter([b"dump"])
        assert machine.back_up(keep=1, with_files=True) == 0
        assert [one.dump for one in saved()] == ["", "db.service", ""]
    machine.output = None
    wait_until(
        "its restic has ended", lambda: list(locks.dead(machine.folder / locks.FOLDER, machine.repository.address))
    )
    assert machine.locks(), "it was killed"
    assert machine.back_up("b") == 0
    assert (volumes(), machine.locks()) == ("aab", [])


def test_a_stream_does_not_end_with_the_process_that_writes_it(machine_with_data, tmp_path, monkeypatch):
    """Here restic outlives it, as it may for a moment."""
    (tmp_path / "setpriv").write_text(f'#!/bin/sh\nshift 2; echo $$ > {tmp_path}/pid; exec setsid "$@"\n')
    (tmp_path / "setpriv").chmod(0o755)
    with monkeypatch.context() as patch:
        patch.setenv("PATH", str(tmp_path), prepend=":")
        with python(ENDLESS):
            pid = int((tmp_path / "pid").read_text())
    try:
        assert machine_with_data.back_up() == 0 and volumes() == "a" and machine_with_data.locks()
    finally:
        os.kill(pid, signal.SIGKILL)


@pytest.mark.parametrize("can_name", [True, False])
def test_the_lock_of_a_machine_with_the_same_host_name_stays(machine_with_data, monkeypatch, can_name):
    machine = machine_with_data
    monkeypatch.setattr(locks, "can_name", lambda: can_name)
    assert machine.back_up() == 0
    elsewhere = ["unshare", "--pid", "--kill-child", "--mount-proc", "sh", "-c"]
    unused = int(Path("/proc/sys/kernel/pid_max").read_text()) - 200
    script = f"echo {unused} > /proc/sys/kernel/ns_last_pid; restic backup --stdin --quiet; :"
    with subprocess.Popen([*elsewhere, script], stdin=subprocess.PIPE) as other:
        try:
            held = wait_until("its lock", machine.locks)
            with pytest.raises(Locked):
                repository.forget(saved())
            assert machine.locks() == held
        finally:
            other.kill()


def test_no_deletion_runs_under_a_restore(machine_with_data, each_restic):
    machine = machine_with_data
    machine.output = lambda: iter([os.urandom(MIB)])
    assert machine.back_up() == 0
    [dump] = saved()
    with repository.opened_dump(dump.id) as read:
        with pytest.raises(Locked):
            repository.forget([dump])
        assert len(read(-1)) == MIB
    seen = []
    restic.restore(machine.repository, dump.id, str(machine.folder / "out"), lambda: not seen.extend(machine.locks()))
    assert seen and not machine.locks()


def test_a_read_only_repository_is_restored_without_a_lock(machine_with_data, each_restic):
    machine, path = machine_with_data, machine_with_data.repository.address
    assert machine.back_up() == 0
    subprocess.run(["mount", "--bind", "-o", "ro", path, path], check=True)
    try:
        assert (machine.restored(*saved()) / "rows").read_text() == "a"
    finally:
        subprocess.run(["umount", "--lazy", path], check=True)


def test_the_lock_of_a_lost_machine_does_not_prevent_a_restore(machine_with_data, monkeypatch):
    machine = machine_with_data
    monkeypatch.setattr("argosy.drivers.restic.process.READER_WAIT_S", 0)
    assert machine.back_up() == 0
    with subprocess.Popen([*locks.named("lost"), "restic", "check", "--quiet"]) as lost:
        while not machine.locks():  # it lasts only 200 ms
            assert lost.poll() is None
        lost.kill()
    assert (machine.restored(*saved()) / "rows").read_text() == "a" and machine.locks()


def test_a_cluster_deletes_only_its_own_backups_until_it_takes_over(machine_with_data, monkeypatch):
    machine = machine_with_data
    subprocess.run(["restic", "backup", "-q", "--host=/var/lib/a", "."], cwd=machine.lib / "a", check=True)
    assert machine.back_up() == 0
    monkeypatch.setenv(repository.CLUSTER_VARIABLE, "staging")
    assert machine.back_up(keep=1) == machine.back_up(keep=1) == 0
    assert [one.cluster for one in saved()] == ["", "production", "staging"]
    listed = restic.snapshots(machine.repository, False, "production")
    assert backups.choose_files(listed, "/var/lib/a", "latest").cluster == "production"
    assert machine.back_up(policy=Policy(2, taken_over=int(time.time()), check_days=0)) == 0
    assert [one.cluster for one in saved()] == ["staging", "staging"]


def test_an_append_only_repository_keeps_all_backups(machine, each_restic, monkeypatch, caplog):
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    options = ["--config=/dev/null", "--append-only", f"--addr=127.0.0.1:{port}", "--quiet", machine.folder / "served"]
    with subprocess.Popen([conda.program("rclone", "rclone>=1.65", "rclone"), "serve", "restic", *options]) as server:
        try:
            wait_until("the server", lambda: socket.create_connection(("127.0.0.1", port)).close() is None)
            machine.use(f"rest:http://127.0.0.1:{port}/", monkeypatch)
            (machine.lib / "a/rows").write_text("rows")
            machine.output = lambda: iter([b"dump"])
            assert [machine.back_up(keep=1), machine.back_up(keep=1)] == [0, Flaw.NOT_DELETED.status]
            assert "saved, but old backups could not be deleted" in caplog.text and "--keep all" in caplog.text
            assert "github.com" not in caplog.text
            assert machine.back_up(policy=Policy(KEEP_ALL)) == 0
            assert [one.is_safe for one in saved()] == [True] * 3
        finally:
            server.kill()


@pytest.mark.parametrize("password", ["first/second", "first second", "4711/second"])
def test_errors_of_restic_show_no_piece_of_a_password(machine, each_restic, monkeypatch, password):
    """The invalid escape keeps restic from connecting anywhere."""
    machine.use(f"rest:http://127.0.0.1:{password}@127.0.0.1/%zz", monkeypatch)
    with pytest.raises(VolumeError) as caught:
        repository.snapshots()
    assert "127.0.0.1" in str(caught.value) and not re.search("first|second|4711", str(caught.value))
