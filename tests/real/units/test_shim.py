"""The shim and the host's end of the link to it, without the rest of a host."""

from __future__ import annotations

import asyncio
import json
import os
import re
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from argosy.drivers.fence import LEASE, boottime
from argosy.drivers.machine.processes import parent_of, start_time
from argosy.drivers.processes import shims
from argosy.drivers.processes.port import Processes
from argosy.drivers.shim import child, shim
from argosy.drivers.shim.log import Log
from argosy.drivers.units.labels import DIRECTORY_VARIABLE, kill_marked
from argosy_core.rules.unitfile.execution import Setup
from argosy_core.rules.workloads import (
    Empty,
    Ended,
    Event,
    Failed,
    Hello,
    KnownProcess,
    Lost,
    MainFound,
    Notified,
    Process,
    Started,
)

from ...waiting import wait_until
from ..cluster import alive

pytestmark = pytest.mark.slow("It checks what the simulator replaces, and needs no cluster.")
thorough = pytest.mark.thorough("It waits in real time.")
ROOT = Path(shim.__file__).parents[3]
SLEEP = ["/bin/sleep", "1000"]
#: A main process that logs SIGTERM and keeps running.
DEAF = ["/bin/sh", "-c", "trap 'echo heard' TERM; echo up; while :; do sleep 0.05; done"]


_open: list[Unit] = []


class Unit:
    """One unit's handle on its own event loop, and the events that it reported."""

    def __init__(self, base: Path, name: str = "u.service", fenced: bool = False) -> None:
        self.loop = asyncio.new_event_loop()
        self.thread = threading.Thread(target=self.loop.run_forever, daemon=True)
        self.thread.start()
        _open.append(self)
        self.events: list[Event] = []
        self.processes = Processes(self.loop, base)
        self.folder = self.processes.folder(name)
        self.handle = self._on_loop(lambda: self.processes.open(name, fenced, self.events.append))
        self.hello = self.await_(Hello)

    def _on_loop(self, work: Any) -> Any:
        async def call() -> Any:
            return work()

        return asyncio.run_coroutine_threadsafe(call(), self.loop).result(30)

    def say(self, verb: str, *words: Any, **rest: Any) -> None:
        """Call a method of the handle."""
        self._on_loop(lambda: getattr(self.handle, verb)(*words, **rest))

    def run(self, argv: list[str], main: bool = True, step: str = "start.0", path: str = "/bin", **setup: Any) -> None:
        self.say("run", step, Process(argv, {"PATH": path}, main, Setup(**setup)))

    def seen[T: Event](self, kind: type[T]) -> list[T]:
        return [event for event in list(self.events) if isinstance(event, kind)]

    def await_[T: Event](self, kind: type[T], number: int = 1) -> T:
        """The n-th event of a kind."""
        wait_until(f"{kind} number {number} in {self.events}", lambda: len(self.seen(kind)) >= number)
        return self.seen(kind)[number - 1]

    def log(self) -> str:
        return (self.folder / "log").read_text()

    @property
    def shim(self) -> int:
        return int(self.hello.keeper.pid)

    def end(self) -> None:
        """Stop as a host process does: the shim keeps running."""

        async def rest() -> None:
            self.handle.close()
            await asyncio.sleep(0.05)

        if not self.loop.is_closed():
            asyncio.run_coroutine_threadsafe(rest(), self.loop).result(10)
            self.loop.call_soon_threadsafe(self.loop.stop)
            self.thread.join(10)
            self.loop.close()


@pytest.fixture
def base(tmp_path: Path) -> Iterator[Path]:
    yield tmp_path
    while _open:
        _open.pop().end()
    kill_marked(str(tmp_path))


def begin_shim(code: str, folder: Path) -> None:
    """Start a modified shim."""
    marked = {**os.environ, DIRECTORY_VARIABLE: str(folder.parent.parent)}
    subprocess.run([sys.executable, "-c", code, str(folder), "-"], check=True, env=marked)


def write_lease(base: Path, stop_in: float, kill_in: float) -> None:
    new = base / "lease.new"  # a file that is empty for a moment reads as an expired lease
    new.write_bytes(LEASE.pack(boottime() + stop_in, boottime() + kill_in))
    new.replace(base / "lease")


def test_a_disconnected_shim_is_not_considered_dead(base: Path) -> None:
    """The link is made again, and the process is the same."""
    unit = Unit(base)
    unit.run(SLEEP)
    pid = unit.await_(Started).pid
    with socket.socket(socket.AF_UNIX) as other:  # the shim talks to its latest client
        other.connect(str(unit.folder / "shim.sock"))
        other.recv(1)
    again = unit.await_(Hello, 2)
    assert again.keeper == unit.hello.keeper and pid in again.processes
    assert alive(pid) and not unit.seen(Lost)
    unit.say("kill", signal.SIGTERM, True)
    assert unit.await_(Ended).signal == signal.SIGTERM


def guard_of(unit: Unit) -> int:
    """The process that takes over when the shim dies."""
    return parent_of(unit.shim)


def test_a_dead_shim_is_reported_lost_once_its_processes_are_gone(base: Path) -> None:
    """Its guard dies too. Descendants of its main process in other sessions are ended, but no other units."""
    others = Unit(base, "other.service")
    others.run(SLEEP)
    bystander = others.await_(Started).pid
    unit = Unit(base)  # it has told its shim nothing of itself
    unit.run(["/bin/sh", "-c", f"setsid sleep 1000 & echo $! > {base}/child; wait"])
    unit.await_(Started)
    wait_until("the child", lambda: (base / "child").exists() and (base / "child").read_text().strip())
    child = int((base / "child").read_text())
    os.kill(guard_of(unit), signal.SIGKILL)
    os.kill(unit.shim, signal.SIGKILL)
    unit.await_(Lost)
    assert not alive(child) and alive(bystander)


def test_the_death_of_a_shim_restarts_nothing_and_loses_no_line(base: Path) -> None:
    """The guard takes over with the same processes, output, exit statuses, notifications and saved state."""
    unit = Unit(base)
    unit.say("remember", {"invocation": "one", "hash": "h"})
    script = (
        f"trap 'exit 7' TERM; sleep 1000 & echo $! > {base}/child; n=0; printf 'begin '; "
        f"while :; do n=$((n+1)); echo line $n; test -e {base}/slow && sleep 0.01; done"
    )
    unit.run(["/bin/sh", "-c", script], path="/bin:/usr/bin")
    pid = unit.await_(Started).pid
    wait_until("it shouts", lambda: (unit.folder / "log").exists() and "line 2000" in unit.log())
    os.kill(unit.shim, signal.SIGKILL)
    (base / "slow").touch()
    again = unit.await_(Hello, 2)
    assert again.keeper.pid != unit.shim and again.notes["hash"] == "h"
    assert again.processes == {pid: KnownProcess("start.0", True, start_time(pid))}
    assert alive(pid) and alive(int((base / "child").read_text()))
    lines = unit.log().count("\n")
    wait_until("its output goes on", lambda: unit.log().count("\n") > lines)
    unit.say("kill", signal.SIGTERM, False)
    ended = unit.await_(Ended)
    assert (ended.code, ended.main) == (7, True), "the guard is its parent now"
    unit.say("kill", signal.SIGKILL, True)
    unit.await_(Empty)
    assert not alive(int((base / "child").read_text()))
    numbers = [
        int(n)
        for name in ("log.3", "log.2", "log.1", "log")
        if (unit.folder / name).exists()
        for n in re.findall(r"line (\d+)$", (unit.folder / name).read_text(), re.MULTILINE)
    ]
    assert sorted(set(numbers)) == list(range(1, max(numbers) + 1)), "a line is missing"
    assert len(numbers) - len(set(numbers)) < 20_000 and "its guard goes on" in unit.log()
    unit.run(["/bin/echo", "after"])
    wait_until("it runs again", lambda: " after" in unit.log())


def test_the_guard_of_a_shim_holds_its_fence(base: Path) -> None:
    """The processes that it starts itself die with it, because nothing else would stop them in time."""
    write_lease(base, 1000, 1000)
    unit = Unit(base, fenced=True)
    unit.run(SLEEP)
    pid = unit.await_(Started).pid
    os.kill(unit.shim, signal.SIGKILL)
    heir = unit.await_(Hello, 2).keeper.pid
    assert alive(pid)
    write_lease(base, 0, 0)
    unit.say("find_main", "", False)
    assert unit.await_(Ended).fenced and not alive(pid)
    write_lease(base, 1000, 1000)
    unit.run(SLEEP)
    second = unit.await_(Started, 2).pid
    unit.end()
    os.kill(heir, signal.SIGKILL)
    wait_until("it is gone with it", lambda: not alive(second))


def test_notifications_arrive_after_the_death_of_the_shim(base: Path) -> None:
    """They arrive at the same socket, also from a daemon; killing the guard has no effect."""
    notify = "import os, socket, time; s = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM); s.connect(chr(0) + os.environ['NOTIFY_SOCKET'][1:])"
    code = f"{notify}; os.fork() and os._exit(0)\nwhile True: s.send(b'STATUS=here'); time.sleep(0.05)"
    unit = Unit(base)
    unit.run(["/usr/bin/python3", "-c", code], access="all")
    unit.await_(Ended)
    unit.say("find_main", "", True)
    unit.await_(MainFound)
    unit.say("find_main", "", True)
    assert unit.await_(MainFound, 2).found
    pid = unit.await_(Started, 2).pid
    os.kill(unit.shim, signal.SIGKILL)
    again = unit.await_(Hello, 2)
    assert list(again.processes) == [pid] and again.said["STATUS"] == "here"
    count = len(unit.seen(Notified))
    unit.await_(Notified, count + 3)
    os.kill(pid, signal.SIGKILL)
    assert unit.await_(Ended, 2).signal in (0, signal.SIGKILL)
    other = Unit(base, "other.service")
    os.kill(guard_of(other), signal.SIGKILL)
    other.run(["/bin/sh", "-c", "exit 3"])
    assert other.await_(Ended).code == 3


def test_a_hanging_setup_blocks_neither_a_stop_nor_the_fence(base: Path) -> None:
    """Nobody reads the pipe that its output goes to."""
    os.mkfifo(base / "pipe")
    write_lease(base, 1000, 1000)
    unit = Unit(base, fenced=True)
    unit.run(SLEEP, stdout=("file", str(base / "pipe")))
    unit.run(["/bin/true"], main=False, step="start-post.0")
    assert unit.await_(Ended).step == "start-post.0"
    unit.say("kill", signal.SIGTERM, True)
    assert unit.await_(Ended, 2).signal == signal.SIGTERM
    unit.run(SLEEP, stdout=("file", str(base / "pipe")))
    wait_until("the shim has it", lambda: "start.0" in (unit.folder / "state.json").read_text())
    write_lease(base, 0, 0)
    unit.say("find_main", "", False)  # a lease never ends earlier than it said: wake the shim
    assert unit.await_(Ended, 3).fenced


def test_a_signal_right_after_the_start_is_delivered(base: Path) -> None:
    """This holds at every stage of its setup."""
    unit = Unit(base)
    for number in range(1, 41):
        unit.run(SLEEP)
        unit.say("kill", signal.SIGTERM, False)
        assert unit.await_(Ended, number).signal == signal.SIGTERM


def test_a_shim_that_cannot_write_keeps_running(base: Path) -> None:
    """As on a full disk, its records are lost but the unit keeps running."""
    unit = Unit(base)
    (unit.folder / "state.json.new").mkdir()
    (unit.folder / "runs").mkdir()
    unit.say("remember", {"invocation": "one"})
    unit.run(SLEEP)
    pid = unit.await_(Started).pid
    unit.end()
    again = Unit(base)
    assert pid in again.hello.processes and again.hello.notes == {"invocation": "one"}


def test_every_process_that_the_fence_ends_is_reported_as_fenced(base: Path) -> None:
    """This includes control processes, and processes that exit from SIGTERM after the lease was renewed."""
    write_lease(base, 1000, 1000)
    unit = Unit(base, fenced=True)
    unit.run(DEAF)
    unit.run(SLEEP, main=False, step="start-post.0")
    wait_until("it is up", lambda: "up" in unit.log())
    write_lease(base, 0, 1000)
    unit.say("find_main", "", False)  # wakes the shim
    wait_until("it heard the fence", lambda: "heard" in unit.log())
    write_lease(base, 1000, 1000)
    unit.say("kill", signal.SIGKILL, True)
    assert unit.await_(Empty).fenced
    ended = unit.seen(Ended)
    assert len(ended) == 2 and all(event.fenced for event in ended)
    unit.run(["/bin/false"])
    assert not unit.await_(Ended, 3).fenced


def test_the_fence_sends_the_kill_signal_of_the_unit(base: Path) -> None:
    """Also after the guard has taken over."""
    write_lease(base, 1000, 1000)
    unit = Unit(base, fenced=True)
    unit.run(SLEEP, kill_signal=int(signal.SIGUSR1))
    unit.await_(Started)
    unit.say("find_main", "", False)
    unit.await_(MainFound)  # so the state is saved
    os.kill(unit.shim, signal.SIGKILL)
    unit.await_(Hello, 2)
    write_lease(base, 0, 1000)
    unit.say("find_main", "", False)  # wakes the shim
    assert unit.await_(Ended).signal == signal.SIGUSR1


@pytest.mark.parametrize("has_pidfd", [True, False])
def test_the_exit_of_a_main_process_with_another_parent_is_detected(
    base: Path, monkeypatch: pytest.MonkeyPatch, has_pidfd: bool
) -> None:
    """MAINPID= names a grandchild, whose parent reaps it and keeps running."""
    if not has_pidfd:
        program = base / "without_pidfd.py"
        real = f"runpy.run_path({str(shims._SHIM / '__main__.py')!r}, run_name='__main__')"
        program.write_text(f"import os, runpy, sys\nvars(os).pop('pidfd_open', None)\nsys.path.insert(0, '')\n{real}\n")
        monkeypatch.setattr(shims, "_SHIM", program)
    notify = "import os, socket; s = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM); s.connect(chr(0) + os.environ['NOTIFY_SOCKET'][1:])"
    code = f"{notify}; p = os.fork() or os.execv('/bin/sleep', ['sleep', '1000']); s.send(f'MAINPID={{p}}'.encode()); os.waitpid(p, 0); os.execv('/bin/sleep', ['sleep', '1000'])"
    unit = Unit(base)
    unit.run([sys.executable, "-S", "-E", "-c", code], access="all")
    pid = unit.await_(Started, 2).pid
    os.kill(pid, signal.SIGKILL)
    assert unit.await_(Ended).main
    unit.say("kill", signal.SIGTERM, True)
    assert unit.await_(Ended, 2).step == "former"
    unit.await_(Empty)


def test_an_operators_session_is_not_taken_for_a_daemon(base: Path) -> None:
    """A forking service that left no process has none, even while a session runs in it."""
    unit = Unit(base)
    unit.say("enter", "exec.1", Process(SLEEP, {"PATH": "/bin"}), None, lambda: None)
    unit.await_(Started)
    unit.run(["/bin/true"], main=False)
    unit.await_(Ended)
    for _ in range(3):
        unit.say("find_main", "", True)
    assert [unit.await_(MainFound, number).found for number in (1, 2, 3)] == [False] * 3
    assert not unit.await_(MainFound, 3).running
    unit.say("end_session", "exec.1")
    assert unit.await_(Ended, 2).step == "exec.1"


def test_only_plain_directories_and_files_are_removed(base: Path, tmp_path: Path) -> None:
    """A PID file that is a directory stays; links are removed, not followed."""
    kept = tmp_path / "kept"
    (kept / "inner").mkdir(parents=True)
    (kept / "inner" / "file").touch()
    runtime = tmp_path / "runtime"
    runtime.mkdir()
    (runtime / "link").symlink_to(kept)
    unit = Unit(base)
    unit.say("tidy", [str(runtime)], [str(kept)])
    wait_until("it is gone", lambda: not runtime.exists())
    assert (kept / "inner" / "file").exists()
    (tmp_path / "root").mkdir()
    (tmp_path / "root" / "swapped").symlink_to(kept)
    with pytest.raises(OSError):
        child.make_folder(str(tmp_path / "root"), "swapped/inner")


@thorough
def test_an_abandoned_shim_saves_its_final_state(base: Path) -> None:
    """The next host learns how the unit ended, and does not start it again. The unit's secrets are removed."""
    secrets = base / "secrets"
    secrets.mkdir()
    (secrets / "db").write_text("s3cret")
    folder = base / "units" / "u.service"
    folder.mkdir(parents=True)
    code = f"import sys; sys.path.insert(0, {str(ROOT)!r}); from argosy.drivers.shim import guard, shim; shim.IDLE_S_MAX = 1.0; guard.main()"
    begin_shim(code, folder)
    unit = Unit(base)
    unit.say("remember", {"invocation": "one", "finished": "success", "credentials": str(secrets)})
    unit.run(["/bin/sh", "-c", "exit 7"])
    unit.await_(Empty)
    unit.end()
    since = boottime()
    with socket.socket(socket.AF_UNIX) as waker:  # it polls every 30 s when idle
        wait_until("it was alone for long enough", lambda: boottime() > since + 1.2)
        waker.connect(str(folder / "shim.sock"))
    wait_until("the shim is gone", lambda: not alive(unit.shim))
    assert not secrets.exists()
    assert json.loads((folder / "left.json").read_text())["boot_id"]
    again = Unit(base)
    assert again.hello.notes["finished"] == "success" and again.hello.ends["main"].code == 7
    assert not (folder / "left.json").exists()


def test_sigterm_ends_a_shim_once_it_has_neither_processes_nor_a_host(base: Path) -> None:
    """The end of a machine's shutdown waits for every process."""
    folder = base / "units" / "u.service"
    folder.mkdir(parents=True)
    code = f"import sys; sys.path.insert(0, {str(ROOT)!r}); from argosy.drivers.shim import guard, shim; shim.IDLE_S_MAX = 1e9; guard.main()"
    begin_shim(code, folder)
    unit = Unit(base)
    unit.run(["/bin/sleep", "1000"])
    pid = unit.await_(Started).pid
    unit.end()
    os.kill(unit.shim, signal.SIGTERM)
    again = Unit(base)
    assert again.shim == unit.shim and alive(pid)
    again.end()
    os.kill(pid, signal.SIGKILL)
    wait_until("the shim is gone", lambda: not alive(unit.shim))
    assert json.loads((folder / "left.json").read_text())["ends"]["main"]["signal"] == signal.SIGKILL


def test_an_environment_file_that_is_no_plain_file_is_refused_at_once(base: Path) -> None:
    """A pipe of that name would hold up the whole host."""
    unit = Unit(base)
    os.mkfifo(base / "pipe")
    with pytest.raises(OSError, match="not a plain file"):
        unit.processes.read_environment(str(base / "pipe"))
    (base / "large").write_bytes(b"#" * (1024 * 1024 + 1))
    with pytest.raises(OSError, match="at most 1048576 bytes"):
        unit.processes.read_environment(str(base / "large"))


def test_a_shim_that_cannot_save_its_final_state_keeps_running(base: Path) -> None:
    """Otherwise a finished unit would be started again."""
    folder = base / "units" / "u.service"
    (folder / "left.json.new").mkdir(parents=True)
    code = f"import sys; sys.path.insert(0, {str(ROOT)!r}); from argosy.drivers.shim import guard, shim; shim.IDLE_S_MAX = 0.5; guard.main()"
    begin_shim(code, folder)
    unit = Unit(base)
    unit.say("remember", {"invocation": "one", "finished": "success"})
    unit.end()
    since = boottime()
    wait_until("it was alone for long enough", lambda: boottime() > since + 1.0)
    again = Unit(base)
    assert again.hello.keeper == unit.hello.keeper and again.hello.notes["finished"] == "success"


@thorough
def test_repeated_notifications_are_coalesced(base: Path) -> None:
    """A main process of another parent that sends MAINPID= a thousand times takes one descriptor."""
    notify = "import os, socket; s = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM); s.connect(chr(0) + os.environ['NOTIFY_SOCKET'][1:])"
    code = f"{notify}; p = os.fork() or os.execv('/bin/sleep', ['sleep', '1000']); [s.send(f'MAINPID={{p}}'.encode()) for _ in range(1000)]; s.send(b'STATUS=said'); os.waitpid(p, 0)"
    unit = Unit(base)
    unit.run([sys.executable, "-S", "-E", "-c", code], access="all")
    wait_until("all is said", lambda: Notified({"STATUS": "said"}) in unit.events)
    assert len(os.listdir(f"/proc/{unit.shim}/fd")) < 30


def test_a_failure_to_spawn_is_reported(base: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """When there are too many processes, the shim and its processes keep running."""
    folder = base / "units" / "u.service"
    folder.mkdir(parents=True)
    code = (
        f"import sys; sys.path.insert(0, {str(ROOT)!r}); import errno, os; from argosy.drivers.shim import guard, shim; start = shim.Shim.start\n"
        "def limited(self, command):\n"
        "    fork = os.fork\n"
        "    if command['step'] == 'reload.0':\n"
        "        def refuse(): raise BlockingIOError(errno.EAGAIN, 'no more processes')\n"
        "        os.fork = refuse\n"
        "    start(self, command)\n"
        "    os.fork = fork\n"
        "shim.Shim.start = limited\nguard.main()"
    )
    begin_shim(code, folder)
    unit = Unit(base)
    unit.run(SLEEP)
    pid = unit.await_(Started).pid
    unit.run(["/bin/true"], main=False, step="reload.0")
    assert "no more processes" in unit.await_(Failed).error and alive(pid)
    unit.say("kill", signal.SIGTERM, True)
    assert unit.await_(Ended).signal == signal.SIGTERM


def test_a_log_that_cannot_rotate_keeps_its_lines(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise each attempt to rotate would delete an older file."""
    monkeypatch.setattr("argosy.drivers.shim.log.LOG_BYTES_MAX", 1000)
    log = Log(str(tmp_path / "log"))
    for number in range(30):
        log.write([b"%d" % number + b"x" * 100])
    before = {path.name: path.read_bytes() for path in tmp_path.iterdir() if path.name != "log"}
    assert set(before) == {"log.1", "log.2", "log.3"}
    (tmp_path / "log.new").mkdir()
    for number in range(30):
        log.write([b"%d" % number + b"x" * 100])
    assert {
        path.name: path.read_bytes() for path in tmp_path.iterdir() if path.name not in ("log", "log.new")
    } == before
    (tmp_path / "log.new").rmdir()
    log.write([b"x" * 1000])
    assert (tmp_path / "log.1").read_bytes() != before["log.1"]
    os.close(log.fd)


def test_nothing_starts_after_the_lease_has_expired(base: Path) -> None:
    """A host process that was frozen may request a unit that another machine runs by now."""
    write_lease(base, -1, -1)
    unit = Unit(base, fenced=True)
    unit.run(["/bin/sh", "-c", f"touch {base}/ran"])
    assert unit.await_(Ended).fenced
    write_lease(base, 1000, 1000)
    unit.run(SLEEP)
    unit.await_(Started)
    assert not (base / "ran").exists() and "not started" in unit.log()
