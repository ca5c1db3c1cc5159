"""The host process enforces the fence when the shim or the fence service does not.

The container guard's tests need an engine: see ``tests/real/containers/test_guard_failures.py``.
"""

from __future__ import annotations

import asyncio
import errno
import os
import signal
import subprocess
import threading
import time
from pathlib import Path
from types import SimpleNamespace

import pytest

from argosy.drivers import backstop
from argosy.drivers.container_guard import LOCK_FILE, FirstProcess
from argosy.drivers.containers.fence import ContainerFence
from argosy.drivers.fence import LeaseFile
from argosy.drivers.machine.processes import has_ended, start_time
from argosy.drivers.systemd import paths
from argosy.drivers.systemd.fence_service import FenceService
from argosy.drivers.units.labels import kill_marked
from argosy_core.rules.workloads import Empty, Ended, Started

from ...waiting import wait_until
from ..units.test_shim import SLEEP, Unit

pytestmark = pytest.mark.slow("It checks what the simulator replaces, and needs no cluster.")


def test_the_processes_of_a_stopped_shim_are_killed(tmp_path: Path) -> None:
    lease = LeaseFile(tmp_path / "lease")
    lease.renew(1000, 1000)
    exclusive = Unit(tmp_path, fenced=True)
    units = [exclusive, Unit(tmp_path, "other.service")]
    try:
        for unit in units:
            unit.run(SLEEP)
        pid, other_pid = (unit.await_(Started).pid for unit in units)
        start, other_start = start_time(pid), start_time(other_pid)
        os.kill(exclusive.shim, signal.SIGSTOP)
        lease.renew(0, 0)
        wait_until("the process has ended", lambda: has_ended(pid, start), 20)
        lease.renew(1000, 1000)
        os.kill(exclusive.shim, signal.SIGCONT)
        assert exclusive.await_(Ended).fenced, "the shim has not seen the lease end, but this is no failure"
        assert exclusive.await_(Empty).fenced
        assert not has_ended(other_pid, other_start)
        exclusive.run(SLEEP)
        os.kill(exclusive.await_(Started, 2).pid, signal.SIGKILL)
        assert not exclusive.await_(Ended, 2).fenced
    finally:
        for unit in units:
            unit.end()
        kill_marked(str(tmp_path))


def test_the_units_of_a_stopped_fence_service_are_killed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(paths, "RUN", tmp_path)
    monkeypatch.setattr(paths, "LEASE", tmp_path / "permission")
    monkeypatch.setattr(paths, "slice_group", lambda _: tmp_path)
    paths.LEASE.touch()

    async def kill(unit: subprocess.Popen[bytes]) -> FenceService:
        loop = asyncio.get_running_loop()
        systemd = SimpleNamespace(loop=loop, watch_jobs=lambda *_: None, ready=loop.create_future)
        service = FenceService(systemd, tmp_path / "expired-lease")
        try:
            assert unit.wait(20) == -signal.SIGKILL  # this blocks the loop, as a hung disk would
        finally:
            service.close()
        return service

    began = time.monotonic_ns() // 1000
    with subprocess.Popen(SLEEP) as unit:
        try:
            (tmp_path / "cgroup.procs").write_text(f"{unit.pid}\n")
            service = asyncio.run(kill(unit))
        finally:
            unit.kill()
    ended = time.monotonic_ns() // 1000
    assert service.was_fenced({"ExecMainStartTimestampMonotonic": began, "ExecMainExitTimestampMonotonic": ended})
    assert not paths.LEASE.exists(), "systemd must not run a start that is queued"


def test_a_host_without_free_descriptors_keeps_the_last_deadline(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(backstop, "LEASE_POLL_S", 0.01)
    answers = [0.5, *[OSError(errno.EMFILE, "")] * 1000]
    killed, reads = threading.Event(), []

    def read(_: Path) -> float:
        answer = answers.pop(0)
        if isinstance(answer, OSError):
            raise answer
        reads.append(backstop.boottime() + answer)
        return reads[0]

    monkeypatch.setattr(backstop, "_read_deadline", read)
    host = backstop.Backstop(tmp_path / "lease")
    host.watch("unit", lambda: reads.append(backstop.boottime()) or killed.set())
    assert killed.wait(20)
    host.close()
    deadline, killed_at = reads
    assert killed_at >= deadline


def test_a_container_that_follows_its_storage_is_killed_only_without_a_guard(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("argosy.drivers.containers.fence._UNGUARDED_S_MAX", 0.01)
    fence = ContainerFence(tmp_path, f"unix://{tmp_path}/no-engine.sock", "m")
    with subprocess.Popen(SLEEP) as database, subprocess.Popen(SLEEP) as exclusive:
        try:
            fence.ensure_guard()
            for name, pid, follows in (("database", database.pid, ("/volume",)), ("exclusive", exclusive.pid, ())):
                fence.watch(name, name, FirstProcess(pid, start_time(pid), signal.SIGTERM, follows), pytest.fail)
            assert exclusive.wait(20) == -signal.SIGKILL
            assert not fence.has_ended("database")
            os.kill(int((tmp_path / LOCK_FILE).read_text()), signal.SIGSTOP)
            assert database.wait(20) == -signal.SIGKILL
            assert fence.has_ended("database")
        finally:
            fence.close()
            database.kill()
            exclusive.kill()
            kill_marked(str(tmp_path))
