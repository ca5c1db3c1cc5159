"""The fence stops exclusive units while the machine's data disk accepts no write."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from argosy.drivers import container_guard
from argosy.drivers.containers.fence import ContainerFence
from argosy.drivers.fence import LeaseFile
from argosy.drivers.machine.processes import has_ended, start_time
from argosy.drivers.units.labels import DIRECTORY_VARIABLE, kill_marked
from argosy_core.rules.workloads import Ended, Hello, Started

from ...waiting import wait_until
from ..units.test_shim import Unit

pytestmark = [
    pytest.mark.skipif(os.geteuid() != 0, reason="mounting a file system needs root"),
    pytest.mark.slow("It checks what the simulator replaces, and needs no cluster."),
]
#: It keeps its shim writing to the log, and ignores SIGTERM.
TALKER = ["/bin/sh", "-c", "trap '' TERM; while :; do echo more; sleep 0.05; done"]


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Path]:
    """A file system of its own for the machine's directory."""
    image, folder = tmp_path / "image", tmp_path / "data"
    folder.mkdir()
    subprocess.run(["mkfs.ext4", "-q", image, "16M"], check=True, capture_output=True)
    subprocess.run(["mount", "-o", "loop", image, folder], check=True)
    try:
        yield folder
    finally:
        kill_marked(str(folder))
        subprocess.run(["umount", "--lazy", folder], check=True)


@contextmanager
def frozen(disk: Path) -> Iterator[None]:
    """The lease runs out a second after the disk was frozen."""
    assert disk.is_mount()
    LeaseFile(disk / "lease").renew(1.0, 1.3)
    subprocess.run(["fsfreeze", "--freeze", disk], check=True)
    try:
        yield
    finally:
        subprocess.run(["fsfreeze", "--unfreeze", disk], check=True)


@pytest.mark.parametrize("is_shim_killed", [False, True], ids=["shim", "its guard"])
def test_a_process_is_killed_while_its_shim_waits_for_the_disk(disk: Path, is_shim_killed: bool) -> None:
    LeaseFile(disk / "lease").renew(1000, 1000)
    unit = Unit(disk, fenced=True)
    try:
        unit.run(TALKER)
        pid = unit.await_(Started).pid
        start = start_time(pid)
        if is_shim_killed:
            wait_until("the process is recorded", lambda: f'"{pid}"' in (unit.folder / "state.json").read_text())
            os.kill(unit.shim, signal.SIGKILL)
            unit.await_(Hello, 2)
        with frozen(disk):
            wait_until("the process has ended", lambda: has_ended(pid, start), 20)
        assert unit.await_(Ended).fenced
        wait_until("the log names the cause", lambda: "the machine's lease is over: killed" in unit.log())
    finally:
        unit.end()


@contextmanager
def container(disk: Path) -> Iterator[subprocess.Popen[bytes]]:
    """A process that the machine's records name as a fenced container; no engine answers."""
    with subprocess.Popen(["sleep", "1000"]) as process:
        folder = disk / "units" / "db.service"
        folder.mkdir(parents=True)
        running = {"id": "c1", "pid": process.pid, "start": start_time(process.pid), "stop_signal": "", "fenced": True}
        (folder / container_guard.RECORD_FILE).write_text(json.dumps({"running": running}))
        try:
            yield process
        finally:
            process.kill()


def test_a_container_is_stopped_before_the_guard_can_record_that(disk: Path) -> None:
    LeaseFile(disk / "lease").renew(1000, 1000)
    fence = ContainerFence(disk, f"unix://{disk}/no-engine.sock", "m")
    with container(disk) as process:
        fence.ensure_guard()
        assert not fence.has_ended("c1")
        with frozen(disk):
            process.wait(20)
            assert fence.has_ended("c1"), "the host must not take this exit for a failure"
        wait_until("it is recorded", lambda: (disk / container_guard.ENDED_FILE).exists())
        assert fence.has_ended("c1")
        wait_until("other exits count as their own", lambda: not fence.has_ended("c2"))


def test_sigterm_ends_the_guard_only_after_its_last_container(disk: Path) -> None:
    """The end of a machine's shutdown waits for every process."""
    LeaseFile(disk / "lease").renew(1000, 1000)
    lock = disk / container_guard.LOCK_FILE
    with container(disk) as process:
        ContainerFence(disk, f"unix://{disk}/no-engine.sock", "m").ensure_guard()
        os.utime(lock, (2**31 - 1,) * 2)  # So it never counts as idle.
        guard = int(lock.read_text())
        start = start_time(guard)
        os.kill(guard, signal.SIGTERM)
        LeaseFile(disk / "lease").renew(1.0, 1.3)
        wait_until("the fence", process.poll)
    wait_until("the guard has exited", lambda: has_ended(guard, start))


def test_the_guard_of_an_earlier_version_is_replaced(disk: Path) -> None:
    """It would outlive the upgrade, and keep waiting for the disk."""
    LeaseFile(disk / "lease").renew(1000, 1000)
    holds_lock = (
        "import fcntl, os, sys, time; lock = open(sys.argv[1], 'w'); fcntl.flock(lock, fcntl.LOCK_EX); "
        "print(os.getpid(), file=lock, flush=True); print(flush=True); time.sleep(1000)"
    )
    argv = [sys.executable, "-c", holds_lock, disk / container_guard.LOCK_FILE, disk / "lease"]
    with subprocess.Popen(argv, stdout=subprocess.PIPE, env={DIRECTORY_VARIABLE: str(disk)}) as earlier:
        try:
            earlier.stdout.readline()
            ContainerFence(disk, f"unix://{disk}/no-engine.sock", "m").ensure_guard()
            assert earlier.wait(20) == -signal.SIGKILL
        finally:
            earlier.kill()
    assert int((disk / container_guard.LOCK_FILE).read_text()) != earlier.pid
