"""The fence and the programs that enforce it, with a simulated clock and recorded signals."""

from __future__ import annotations

import os
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path
from types import SimpleNamespace

import pytest

from argosy.drivers import container_guard, fence
from argosy.drivers.container_guard import FirstProcess
from argosy.drivers.fence import FENCE_S_MAX, LEASE_POLL_S, Fence, LeaseFile, Stage
from argosy.drivers.machine.processes import start_time
from argosy.drivers.systemd import fence as systemd_fence

from ...waiting import wait_until


class Clock:
    """Advances only when somebody sleeps."""

    def __init__(self) -> None:
        self.now = 1000.0

    def sleep(self, seconds: float) -> None:
        self.now += seconds


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> Clock:
    clock = Clock()
    for module in (fence, container_guard):
        monkeypatch.setattr(module, "boottime", lambda: clock.now)
    return clock


@pytest.fixture
def lease(tmp_path: Path, clock: Clock) -> LeaseFile:
    return LeaseFile(tmp_path / "lease")


@pytest.fixture
def signals(monkeypatch: pytest.MonkeyPatch, clock: Clock) -> dict[int, float]:
    """When each signal was first sent; none is delivered."""
    sent: dict[int, float] = {}
    monkeypatch.setattr(os, "kill", lambda _, number: sent.setdefault(number, clock.now))
    return sent


def test_the_lease_file_has_the_format_that_running_shims_of_earlier_versions_read(
    lease: LeaseFile, tmp_path: Path
) -> None:
    lease.renew(24, 1048)
    assert (tmp_path / "lease").read_bytes().hex(" ", 8) == "0000000000009040 000000000000a040"


def test_the_stages_of_a_lease(lease: LeaseFile, clock: Clock) -> None:
    lease.renew(3, 4)
    seen = []
    for _ in range(3):
        seen.append((lease.stage(), lease.is_over(), lease.timeout(lease.stage())))
        clock.sleep(3)
    assert seen == [(Stage.RUN, False, LEASE_POLL_S), (Stage.STOP, True, 1), (Stage.KILL, True, fence.KILL_POLL_S)]


def test_a_missing_or_truncated_lease_file_is_an_expired_lease(lease: LeaseFile, tmp_path: Path) -> None:
    assert lease.stage() is Stage.KILL
    lease.renew(3, 4)
    os.truncate(tmp_path / "lease", 15)
    assert lease.stage() is Stage.KILL


def test_sigterm_is_sent_once_and_sigkill_repeatedly(lease: LeaseFile, clock: Clock, tmp_path: Path) -> None:
    lease.renew(1, 3)
    unit, due = Fence(str(tmp_path / "lease")), []
    for _ in range(5):
        due.append(unit.check()[0])
        clock.sleep(1)
    assert due == [0, signal.SIGTERM, 0, signal.SIGKILL, signal.SIGKILL]


@pytest.mark.parametrize("kill_in", [1, 0], ids=["after SIGTERM", "after SIGKILL"])
def test_a_renewed_lease_begins_with_sigterm_again(lease: LeaseFile, tmp_path: Path, kill_in: int) -> None:
    unit = Fence(str(tmp_path / "lease"))
    for deadlines in ((0, kill_in), (3, 4)):
        lease.renew(*deadlines)
        unit.check()
    lease.renew(0, 1)
    assert unit.check()[0] == signal.SIGTERM


def test_an_exit_long_after_the_renewal_is_not_attributed_to_the_fence(
    lease: LeaseFile, clock: Clock, tmp_path: Path
) -> None:
    unit = Fence(str(tmp_path / "lease"))
    for deadlines in ((0, 1), (1000, 1000)):
        lease.renew(*deadlines)
        unit.check()
    assert unit.mark() == {"fenced": True}
    clock.sleep(FENCE_S_MAX + 1)
    assert unit.mark() == {}


def test_the_fence_service_kills_units_although_it_cannot_record_that(
    signals: dict[int, float], tmp_path: Path
) -> None:
    (tmp_path / "cgroup.procs").write_text(f"{os.getpid()}\n")
    (tmp_path / "fenced.new").mkdir()  # writing fails, as in a full /run
    systemd_fence.Guard(str(tmp_path / "no-lease"), str(tmp_path), str(tmp_path)).check()
    assert list(signals) == [signal.SIGKILL]


@pytest.mark.parametrize("containers", [1, 5])
def test_a_hanging_engine_does_not_delay_the_kill_of_containers(
    lease: LeaseFile,
    clock: Clock,
    signals: dict[int, float],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    containers: int,
) -> None:
    """Another machine may start the unit 0.4 s after that deadline."""

    def hang(connection: container_guard.UnixConnection) -> None:
        clock.sleep(connection.timeout)
        raise TimeoutError

    def sleep(seconds: float) -> None:
        if signal.SIGKILL in signals:
            raise SystemExit
        clock.sleep(seconds)

    monkeypatch.setattr(container_guard.UnixConnection, "connect", hang)
    monkeypatch.setattr(time, "sleep", sleep)
    guard = container_guard.Guard(str(tmp_path / "engine.sock"), str(tmp_path / "lease"), "m")
    process = FirstProcess(os.getpid(), start_time(os.getpid()), signal.SIGTERM)
    guard.running = {f"c{number}": process for number in range(containers)}
    lease.renew(2.8, 3.6)
    deadline = clock.now + 3.6
    with pytest.raises(SystemExit):
        guard.run()
    assert list(signals) == [signal.SIGTERM, signal.SIGKILL]
    assert deadline <= signals[signal.SIGKILL] < deadline + 0.05


def test_the_guard_treats_each_run_of_a_container_as_new(
    clock: Clock, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A kept container can end and start again between two polls."""
    guard = container_guard.Guard(str(tmp_path / "engine.sock"), str(tmp_path / "no-lease"), "m")
    guard.running = {"db": FirstProcess(os.getpid(), "of an earlier process", signal.SIGTERM, ("/mnt/db",))}
    guard.write_ended(["db"])
    second = FirstProcess(os.getpid(), start_time(os.getpid()), signal.SIGTERM, ("/mnt/db",))
    monkeypatch.setattr(guard, "_request", lambda *_: [{"Id": "db", "State": "running"}])
    monkeypatch.setattr(guard, "_inspect", lambda _: second)
    guard._poll_engine()
    assert guard.running == {"db": second} and guard._exclusive() == ["db"]
    clock.sleep(1)
    signalled_at = clock.now
    for _ in range(2):
        guard.write_ended(["db"])
        clock.sleep(1)
    assert guard.ended == {"db": signalled_at}


def test_the_guard_is_needed_while_a_container_may_start_or_run_unseen(tmp_path: Path) -> None:
    address = f"\0argosy-test-engine-{os.getpid()}"
    guard = container_guard.Guard(address, str(tmp_path / "lease"), "m")
    wait_until("there is nothing to guard", guard._is_needless)
    with socket.create_server(address, family=socket.AF_UNIX):
        assert not guard._is_needless()
    guard.running = {"db": FirstProcess(0, "", signal.SIGTERM)}
    assert not guard._is_needless()


def test_a_slow_engine_is_awaited_while_the_storage_is_watched(
    clock: Clock, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Only the engine knows an exclusive container that started as its host process froze."""
    guard = container_guard.Guard(str(tmp_path / "engine.sock"), str(tmp_path / "no-lease"), "m")
    ours, engine = socket.socketpair()

    def connect(connection: container_guard.UnixConnection) -> None:
        ours.settimeout(connection.timeout)
        connection.sock = ours

    def answer_late(*_: bool) -> None:
        engine.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n[]")

    monkeypatch.setattr(container_guard.UnixConnection, "connect", connect)
    guard.running = {"db": FirstProcess(os.getpid(), start_time(os.getpid()), signal.SIGTERM)}
    guard._watches = {"db": SimpleNamespace(must_end=answer_late, verdict=SimpleNamespace(refuses=False))}
    guard._stage = Stage.KILL
    with ours, engine:
        assert guard._request("GET", "/containers/json") == []


@pytest.mark.parametrize("program", ["container_guard.py", "shim", "systemd"])
def test_the_programs_find_their_modules_without_site_packages(program: str, tmp_path: Path) -> None:
    """Without arguments, each gets as far as reading them."""
    command = [sys.executable, "-I", "-S", str(Path(fence.__file__).with_name(program))]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert "sys.argv[1" in done.stderr
