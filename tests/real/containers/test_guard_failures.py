"""Exclusive containers end with the lease although the guard is stopped or dead."""

from __future__ import annotations

import os
import signal
from pathlib import Path

import pytest

from argosy.drivers.containers import fence
from argosy.drivers.containers import port as containers
from argosy.drivers.machine.processes import stat_fields
from argosy_core.rules.workloads import Ended

from ...waiting import wait_until
from .test_containers import Host, _gone, engine, guard_pid, host, make_host, pytestmark, write_lease

__all__ = ["engine", "host", "make_host", "pytestmark"]
DEAF = "Exec=/bin/sleep 1000"


@pytest.mark.parametrize("is_visible", [True, False])
def test_the_host_kills_exclusive_containers_while_the_guard_is_stopped(
    host: Host, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_visible: bool
) -> None:
    """A host in a container may not see the processes of its engine."""
    monkeypatch.setattr(fence, "_STOPPED_S_MAX", 1000.0, raising=False)
    if not is_visible:
        monkeypatch.setattr("argosy.drivers.containers.handle.visible_start", lambda *_: "")
    write_lease(tmp_path, 1000, 1000)
    unit = host.unit(fenced=True)
    unit.start(DEAF)
    other = host.unit("other.service").start(DEAF).pid
    guard = guard_pid(tmp_path)
    os.kill(guard, signal.SIGSTOP)
    write_lease(tmp_path, 0, 0)
    assert unit.await_(Ended).fenced
    assert stat_fields(guard)[0] == b"T"
    assert not _gone(other)


def test_a_stopped_guard_is_continued_and_a_dead_one_replaced_at_once(
    host: Host, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(containers, "GUARD_CHECK_S", 1000.0)
    write_lease(tmp_path, 1000, 1000)
    host.unit(fenced=True).start(DEAF)
    guard = guard_pid(tmp_path)
    os.kill(guard, signal.SIGSTOP)
    wait_until("it is stopped", lambda: stat_fields(guard)[0] == b"T", 20)
    wait_until("it runs again", lambda: stat_fields(guard)[0] != b"T", 20)
    os.kill(guard, signal.SIGKILL)
    wait_until("another guard", lambda: (tmp_path / "guard.lock").read_text().strip() not in ("", str(guard)), 20)
