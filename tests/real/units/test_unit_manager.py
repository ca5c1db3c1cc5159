"""The supervisor of one unit with a real shim, and a fake machine that the test controls."""

from __future__ import annotations

import asyncio
import hashlib
import json
import os
import signal
import sys
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from actors.ports import Ports
from actors.unit.messages import Assign, Gone, Here, LeaseState, MayStart, Placement, Report, Started
from actors.unit_manager import UnitManager
from argosy.drivers.containers.engine.calls import EngineCalls
from argosy.drivers.containers.port import Containers
from argosy.drivers.machine.clock import RealClock, RealRng
from argosy.drivers.processes.port import Processes
from argosy.drivers.units.labels import kill_marked
from argosy_core.rules.records import StateRecord
from kernel.actor import Actor, handles
from kernel.dispatch import LoopDispatcher
from kernel.mailbox import Promise
from kernel.system import System

from ..cluster import alive

pytestmark = pytest.mark.slow("It checks what the simulator replaces, and needs no cluster.")
SLEEP = "[Service]\nExecStart=/bin/sleep 1000\n"


class Owner(Actor):
    """The machine, as its unit sees it."""

    def __init__(self, host: Host) -> None:
        super().__init__()
        self.host = host

    @handles(Started)
    def _started(self, _: Started) -> None:
        self.host.unit.offer(LeaseState(True))
        self.host.unit.offer(Assign(self.host.placement))

    @handles(MayStart)
    def _may_start(self, _: MayStart) -> Promise:
        promise = Promise()
        self.host.asked.append(promise)
        if self.host.allowed is not None:
            promise.reply(self.host.allowed)
        return promise

    @handles(Report)
    def _report(self, message: Report) -> None:
        self.host.reports.append(message.state)

    @handles(Gone)
    def _gone(self, _: Gone) -> None:
        self.host.gone = True


class Host:
    """One incarnation of a host process with one unit; ``allowed`` answers MayStart, and None defers it."""

    def __init__(
        self,
        base: Path,
        content: str,
        processes: Callable[[Processes], Any] = lambda made: made,
        containers: Containers | None = None,
    ) -> None:
        self.reports: list[StateRecord] = []
        self.asked: list[Promise] = []
        self.allowed: bool | None = True
        self.gone = False
        digest = hashlib.sha1(content.encode(), usedforsecurity=False).hexdigest()
        self.placement = Placement("u.service", content, digest, True, 1)
        loop = asyncio.get_running_loop()
        dispatcher = LoopDispatcher(loop)
        self.system = System("m1", {"loop": dispatcher, "pool": dispatcher}, lambda error: None)
        self.processes = processes(Processes(loop, base))
        self.processes.set_lease(1000, 1000)
        ports = Ports(RealClock(), RealRng(), None, None, self.processes, containers)  # type: ignore[arg-type]
        self.owner = self.system.spawn(Owner, self, name="machine")
        here = Here("m1", "m1", "127.0.0.1", self.processes.boot_id, "http://host")
        self.unit = self.system.spawn(UnitManager, "u.service", here, self.owner, ports, name="units/u.service")

    @property
    def actor(self) -> Any:
        return self.unit._mailbox.actor  # type: ignore[union-attr]

    def place(self, **changes: Any) -> None:
        self.placement = replace(self.placement, **changes)
        self.unit.offer(Assign(self.placement))

    async def until(self, what: str, seconds: float = 15.0) -> Any:
        """Wait until the last report has this sub-state."""
        return await until(
            lambda: self.reports and self.reports[-1].sub == what and self.reports[-1],
            seconds,
            lambda: f"{what}: {self.reports[-3:]}",
        )

    async def end(self) -> None:
        """Stop as a dying host process does: the shim keeps running."""
        self.actor.workload.close()
        self.system.stop()
        await asyncio.sleep(0.1)


async def until(condition: Callable[[], Any], seconds: float, what: Callable[[], str]) -> Any:
    async def poll() -> Any:
        while not (found := condition()):
            await asyncio.sleep(0.01)
        return found

    try:
        return await asyncio.wait_for(poll(), seconds)
    except TimeoutError:
        raise AssertionError(what()) from None


@pytest.fixture
def base(tmp_path: Path) -> Iterator[Path]:
    yield tmp_path
    for folder in (tmp_path, tmp_path / "a", tmp_path / "b"):
        kill_marked(str(folder))


def test_a_container_leaves_a_machine_that_never_had_an_engine(base: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Nothing of it can run there, so it is not waited for."""
    monkeypatch.setattr(EngineCalls, "patience_s", 0.1)

    async def scenario() -> None:
        engine = Containers(f"unix://{base}/none.sock", asyncio.get_running_loop(), base, "m1", "c")
        host = Host(base, "[Container]\nImage=a\n", containers=engine)
        await until(lambda: any(report.problem for report in host.reports), 15, lambda: f"{host.reports}")
        host.unit.offer(Assign(None))
        await until(lambda: host.gone, 15, lambda: f"{host.reports[-1:]}")
        await host.end()
        engine.close()

    asyncio.run(scenario())


def test_a_restart_while_the_store_is_asked_is_not_forgotten(base: Path) -> None:
    """An automatic restart asks again after a change of leases; meanwhile an operator wants another."""

    async def scenario() -> None:
        host = Host(base, "[Service]\nExecStart=/bin/false\nRestart=always\nRestartSec=100ms\nStartLimitBurst=0\n")
        await until(lambda: host.reports and host.reports[-1].restarts, 10, lambda: "no restart")
        host.allowed = None
        host.asked.clear()
        host.unit.offer(LeaseState(False))
        host.unit.offer(LeaseState(True))
        await until(lambda: host.asked, 10, lambda: "nobody asked")
        host.place(run=1)
        await asyncio.sleep(0.2)
        host.allowed = True
        host.asked[0].reply(True)
        await until(lambda: host.reports[-1].run == 1 and host.reports[-1].restarts, 10, lambda: str(host.reports[-2:]))
        await host.end()

    asyncio.run(scenario())


def test_permission_lost_during_the_condition_checks_is_requested_again(base: Path) -> None:
    """The conditions are checked only once."""

    async def scenario() -> None:
        checks: list[Callable[[Any], None]] = []

        def hanging(made: Processes) -> Processes:
            made.unmet = lambda wanted, host, done: checks.append(done)  # type: ignore[method-assign]
            return made

        host = Host(base, f"[Unit]\nConditionPathExists=/\n{SLEEP}", hanging)
        await until(lambda: checks, 10, lambda: "no check")
        host.unit.offer(LeaseState(False))
        host.allowed = False
        host.unit.offer(LeaseState(True))
        await asyncio.sleep(0.2)
        assert len(checks) == 1
        checks[0](None)
        await asyncio.sleep(0.5)
        assert not any(report.sub == "running" for report in host.reports)
        host.allowed = True
        host.unit.offer(LeaseState(True))
        await until(lambda: len(checks) == 2, 10, lambda: "no second check")
        checks[1](None)
        await host.until("running")
        await host.end()

    asyncio.run(scenario())


def test_a_unit_that_is_placed_here_again_while_it_leaves_has_not_failed(base: Path) -> None:
    """Its shim was told to end, and is not to run anything more."""

    async def scenario() -> None:
        host = Host(base, SLEEP)
        await host.until("running")
        host.unit.offer(Assign(None))
        while host.actor.service.sub.value != "dead":
            await asyncio.sleep(0)
        host.place(fence=2)
        await until(
            lambda: host.reports[-1].sub == "running" and host.reports[-1].fence == 2, 10, lambda: str(host.reports)
        )
        assert not any(report.active == "failed" for report in host.reports)
        await host.end()

    asyncio.run(scenario())


@pytest.mark.parametrize(
    "content",
    [
        f"{SLEEP}RemainAfterExit=yes\n",
        "[Service]\nKillMode=process\nRestart=always\nExecStart=/bin/sh -c '(trap \"\" TERM; exec sleep 101) & exec sleep 100'\n",
    ],
)
def test_a_fenced_unit_starts_again(content: str, base: Path) -> None:
    """Also if its end looks like a success, or leaves something behind."""

    async def scenario() -> None:
        host = Host(base, content)
        first = (await host.until("running")).pid
        await asyncio.sleep(0.3)
        host.unit.offer(LeaseState(False))
        host.processes.set_lease(-1, 1000)
        host.actor.workload.handle.remember(host.actor.workload.notes.dump())  # wakes the shim
        await until(lambda: host.reports[-1].pid != first, 10, lambda: str(host.reports[-1]))
        host.processes.set_lease(1000, 1000)
        host.unit.offer(LeaseState(True))
        await until(lambda: host.reports[-1].pid not in (0, first), 15, lambda: str(host.reports[-1]))
        host.place(launched=False)
        await until(lambda: host.reports[-1].sub in ("dead", "failed"), 10, lambda: str(host.reports[-1]))
        await host.end()

    asyncio.run(scenario())


def test_changing_on_partition_replaces_the_shim(base: Path) -> None:
    """A unit that was not fenced and now is obeys the lease."""

    async def scenario() -> None:
        keep = f"{SLEEP}[X-Argosy]\nOnPartition=keep\n"
        host = Host(base, keep)
        await host.until("running")
        host.place(content=SLEEP, hash="other")
        await until(
            lambda: host.reports[-1].hash == "other" and host.reports[-1].sub == "running",
            15,
            lambda: str(host.reports),
        )
        host.processes.set_lease(-1, -1)
        host.actor.workload.handle.remember(host.actor.workload.notes.dump())
        await until(lambda: not host.reports[-1].pid, 10, lambda: str(host.reports[-1]))
        await host.end()

    asyncio.run(scenario())


def test_invalid_notifications_are_ignored(base: Path) -> None:
    """They crash neither the shim, the supervisor nor the host, also not after a restart."""

    async def scenario() -> None:
        says = "import os, socket, time; s = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM); s.connect(chr(0) + os.environ['NOTIFY_SOCKET'][1:]); "
        words = "'READY=1\\nMAINPID=\\u00b2\\nWATCHDOG_USEC=' + '9' * 400 + '\\nEXTEND_TIMEOUT_USEC=' + '9' * 400"
        program = base / "unit.py"
        program.write_text(
            f"{says}\nfor _ in range(3): s.send(({words}).encode()); s.send(b'WATCHDOG_USEC=\\xc2\\xb2')\ntime.sleep(1000)\n"
        )
        content = f"[Service]\nType=notify\nExecStart={sys.executable} -S -E {program}\n"
        host = Host(base, content)
        pid = (await host.until("running")).pid
        await host.end()
        again = Host(base, content)
        assert (await again.until("running")).pid == pid
        await again.end()

    asyncio.run(scenario())


def test_a_stop_completes_while_the_host_is_down(base: Path) -> None:
    """A stopped unit starts on request; one that exited by itself gets the result that it would have had."""

    async def scenario() -> None:
        host = Host(base / "a", SLEEP)
        await host.until("running")
        host.place(launched=False)
        await host.until("dead")
        await asyncio.sleep(0.2)
        await host.end()
        again = Host(base / "a", SLEEP)
        await again.until("running")
        await again.end()
        slow = base / "slow.py"
        slow.write_text(
            "import signal, sys, time\nsignal.signal(15, lambda *_: (time.sleep(0.7), sys.exit(0)))\ntime.sleep(100)\n"
        )
        late = f"[Service]\nRestart=on-failure\nRestartSec=60s\nRuntimeMaxSec=500ms\nExecStart={sys.executable} -S -E {slow}\n"
        host = Host(base / "b", late)
        await host.until("stop-sigterm")
        await host.end()
        await asyncio.sleep(1.5)
        again = Host(base / "b", late)
        assert (await again.until("auto-restart")).result == "timeout"
        await again.end()

    asyncio.run(scenario())


def test_stop_commands_run_once_though_the_host_restarts(base: Path) -> None:
    """While it waits for its restart."""

    async def scenario() -> None:
        marks = base / "marks"
        content = (
            "[Service]\nRestart=always\nRestartSec=60s\nExecStart=/bin/sh -c 'sleep 0.2'\n"
            f"ExecStop=/bin/sh -c 'echo s >> {marks}'\nExecStopPost=/bin/sh -c 'echo x >> {marks}'\n"
        )
        host = Host(base, content)
        await host.until("auto-restart")
        await asyncio.sleep(0.2)
        await host.end()
        again = Host(base, content)
        await again.until("auto-restart")
        await asyncio.sleep(0.5)
        assert marks.read_text().split() == ["s", "x"]
        await again.end()

    asyncio.run(scenario())


def test_there_is_one_shim_though_its_supervisor_dies_while_it_starts(base: Path) -> None:
    """The restarted supervisor finds that shim."""

    async def scenario() -> None:
        host = Host(base, SLEEP)
        await until(lambda: host.actor.workload.runner is not None, 5, lambda: "no handle")
        host.unit.kill()
        first = (await host.until("running")).pid
        await asyncio.sleep(0.5)
        folder = host.processes.folder("u.service")
        shims = [p for p in Path("/proc").glob("[0-9]*") if _is_shim(p, folder)]
        assert len(shims) == 2, "one, and its guard"
        await host.end()
        again = Host(base, SLEEP)
        assert (await again.until("running")).pid == first
        await again.end()

    asyncio.run(scenario())


def _is_shim(process: Path, folder: Path) -> bool:
    try:
        return str(folder).encode() in (process / "cmdline").read_bytes().split(b"\0")
    except OSError:
        return False


async def _setting_up(base: Path) -> tuple[Host, list[int]]:
    """A host whose unit blocks on opening its output, and the pids of its guard, shim and process."""
    os.mkfifo(base / "pipe")
    host = Host(base, f"[Service]\nRestart=no\nStandardOutput=file:{base}/pipe\nExecStart=/bin/sleep 1000\n")
    folder = host.processes.folder("u.service")

    def family() -> list[int]:
        return sorted(int(p.name) for p in Path("/proc").glob("[0-9]*") if _is_shim(p, folder))

    def is_set_up() -> bool:
        state = folder / "state.json"
        return len(family()) == 3 and state.exists() and "start.0" in state.read_text()

    await until(is_set_up, 10, lambda: f"{family()}")
    return host, family()


def test_a_process_in_setup_dies_with_its_shim(base: Path) -> None:
    """If its guard dies, too: it must neither be taken for the shim nor run its program later, without a fence."""

    async def scenario() -> None:
        host, family = await _setting_up(base)
        for process in family[:2]:  # the guard first
            os.kill(process, signal.SIGKILL)
        await host.until("failed")
        await until(lambda: not any(map(alive, family)), 10, lambda: f"one of {family} is left")
        await host.end()

    asyncio.run(scenario())


def test_a_process_that_is_set_up_while_its_shim_dies_runs_all_the_same(base: Path) -> None:
    """Its guard adopts it and enforces the fence."""

    async def scenario() -> None:
        host, family = await _setting_up(base)
        os.kill(family[1], signal.SIGKILL)
        await until(
            lambda: (
                json.loads((host.processes.folder("u.service") / "state.json").read_text())["shim"]["pid"] == family[0]
            ),
            10,
            lambda: "no guard",
        )
        reader = os.open(base / "pipe", os.O_RDONLY | os.O_NONBLOCK)
        assert (await host.until("running")).pid == family[2]
        await until(
            lambda: b"sleep" in Path(f"/proc/{family[2]}/cmdline").read_bytes(), 10, lambda: "its program does not run"
        )
        os.close(reader)
        await host.end()

    asyncio.run(scenario())
