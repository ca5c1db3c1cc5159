"""Containers in a real engine: single start, adoption, exit reporting and fencing."""

from __future__ import annotations

import asyncio
import os
import signal
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from functools import partial
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import pytest

from argosy.drivers import container_guard
from argosy.drivers.container_guard import RECORD_FILE
from argosy.drivers.containers import port as containers
from argosy.drivers.containers.engine.calls import EngineCalls
from argosy.drivers.containers.port import Containers
from argosy.drivers.fence import LEASE, boottime
from argosy.drivers.units.labels import kill_marked
from argosy_core.rules.container import arguments
from argosy_core.rules.unitfile import dialect, parser
from argosy_core.rules.workloads import (
    Empty,
    Ended,
    EngineSilent,
    Event,
    Failed,
    HealthChanged,
    Hello,
    Inside,
    Lost,
    Pulled,
    Pulling,
    Started,
)

from ...waiting import wait_until
from ..engine import IMAGE, EngineHere, missing

before_merge = pytest.mark.slow("It adds little to the merge check.")
#: The engine's client leaves a socket unclosed if the engine stops just before it connects.
_LEAK = "ignore:Exception ignored in. <socket.socket:pytest.PytestUnraisableExceptionWarning"
pytestmark = [
    pytest.mark.skipif(bool(missing()), reason=missing() or "everything is there"),
    pytest.mark.filterwarnings(_LEAK),
]
#: A shell that exits at once on SIGTERM.
WAITING = "Exec=/bin/sh -c 'trap \"exit 0\" TERM; echo up; while :; do sleep 0.1; done'"


@pytest.fixture
def engine(shared_engine: EngineHere) -> Iterator[EngineHere]:
    """The module's engine, running and empty."""
    if shared_engine.process is None:
        shared_engine.start()
    yield shared_engine
    shared_engine.signal(signal.SIGCONT)
    if shared_engine.process is not None:
        shared_engine.remove_all()


class Unit:
    """A handle, and the events that it reported."""

    def __init__(self, host: Host, name: str, fenced: bool = False) -> None:
        self.host = host
        self.name = name
        self.events: list[Event] = []
        self.handle = host.on_loop(lambda: host.containers.open(name, fenced, self.events.append))

    def seen[E: Event](self, kind: type[E]) -> list[E]:
        return [event for event in list(self.events) if isinstance(event, kind)]

    def await_[E: Event](self, kind: type[E], count: int = 1) -> E:
        def poll() -> list[E] | None:
            found = self.seen(kind)
            return found if len(found) >= count else None

        try:
            return wait_until(f"{kind} of {self.name}", poll)[count - 1]
        except AssertionError as error:
            raise AssertionError(f"{error}; events: {self.events}") from None

    def run(self, *lines: str, invocation: str = "a" * 32, ports: dict[str, int] | None = None) -> None:
        network = [] if any(line.startswith("Network=") for line in lines) else ["Network=none"]
        own = ["[X-Argosy]", *(f"Port={name}" for name in ports or ())]
        text = "\n".join(("[Container]", f"Image={IMAGE}", "Pull=never", *network, *lines, *own))
        spec = parser.load(self.name, dialect.marked(text))[0].container
        assert spec is not None
        asked = arguments.run_arguments(spec, self.name, {"ARGOSY_UNIT": self.name}, {}, ports or {}, {})

        def go() -> None:
            self.handle.remember({"invocation": invocation, "fence": 7, "hash": "h"})
            self.handle.run("start.0", asked)

        self.host.on_loop(go)

    def start(self, *lines: str, **rest: Any) -> Started:
        self.run(*lines, **rest)
        return self.await_(Started)

    def kill(self, number: int) -> None:
        self.host.on_loop(lambda: self.handle.kill(number, True))

    def log(self) -> list[str]:
        path = self.host.containers.folder(self.name) / "log"
        try:
            return [line.split(" ", 1)[1] for line in path.read_text().splitlines()]
        except FileNotFoundError:
            return []


class Host:
    """The part of a host process that runs containers, with a loop of its own."""

    def __init__(self, engine: EngineHere, base: Path, machine: str = "m" * 32, **rest: Any) -> None:
        self.loop = asyncio.new_event_loop()
        self.thread = threading.Thread(target=self.loop.run_forever, daemon=True)
        self.thread.start()
        self.base = base
        self.containers: Containers = self.on_loop(
            lambda: Containers(engine.url, self.loop, base, machine, "c" * 32, **rest)
        )
        self.open = True

    def on_loop[T](self, work: Callable[[], T]) -> T:
        async def call() -> T:
            return work()

        return asyncio.run_coroutine_threadsafe(call(), self.loop).result(30)

    def unit(self, name: str = "web.service", fenced: bool = False) -> Unit:
        """A unit whose handle has said hello."""
        out = Unit(self, name, fenced)
        out.await_(Hello)
        return out

    def sweep(self, known: set[str], dry_run: bool) -> list[str]:
        return asyncio.run_coroutine_threadsafe(self.containers.sweep(known, dry_run), self.loop).result(60)

    def end(self) -> None:
        """Stop as a host process does: containers keep running."""
        if not self.open:
            return
        self.open = False

        async def rest() -> None:
            self.containers.close()
            mine = {task for task in asyncio.all_tasks() if task is not asyncio.current_task()}
            if mine:
                await asyncio.wait(mine, timeout=70)

        asyncio.run_coroutine_threadsafe(rest(), self.loop).result(80)
        self.loop.call_soon_threadsafe(self.loop.stop)
        self.thread.join(30)
        self.loop.close()


@pytest.fixture
def make_host(engine: EngineHere, tmp_path: Path) -> Iterator[Callable[..., Host]]:
    made: list[Host] = []

    def make(machine: str = "m" * 32, base: Path | None = None, **rest: Any) -> Host:
        host = Host(engine, base or tmp_path, machine, **rest)
        made.append(host)
        return host

    yield make
    for host in made:
        host.end()
        kill_marked(str(host.base))


@pytest.fixture
def host(make_host: Callable[..., Host]) -> Host:
    return make_host()


def all_containers(engine: EngineHere) -> list[dict[str, Any]]:
    client = engine.client()
    try:
        return [client.inspect_container(found["Id"]) for found in client.containers(all=True)]
    finally:
        client.close()


# -- run, output, end ---------------------------------------------------------------------------------


def test_a_container_runs_prints_and_ends(host: Host, engine: EngineHere) -> None:
    """The start, timestamped log lines and the exit code are reported, and nothing is left behind."""
    unit = host.unit()
    hello = unit.seen(Hello)[0]
    assert (hello.processes, hello.ends, hello.empty, hello.notes) == ({}, {}, True, {})
    before = time.time()
    started = unit.start("Exec=/bin/sh -c 'echo one; echo two >&2; exit 7'")
    assert started.step == "start.0" and started.main and len(started.container) == 64
    ended = unit.await_(Ended)
    assert ended == Ended("start.0", True, 7)
    unit.await_(Empty)
    assert sorted(unit.log()) == ["one", "two"]
    stamps = [
        float(line.split(" ")[0]) for line in (host.containers.folder(unit.name) / "log").read_text().splitlines()
    ]
    assert all(before - 5 < stamp < time.time() + 5 for stamp in stamps)
    wait_until("the container is removed", lambda: not all_containers(engine))
    assert [type(event) for event in unit.events] == [Hello, Started, Ended, Empty]


def test_labels_name_and_environment(host: Host, engine: EngineHere) -> None:
    """What identifies a container, for Argosy and for users of the engine."""
    unit = host.unit("web@1.service")
    unit.start(WAITING, "Label=tier=front", "Environment=A=1")
    (found,) = all_containers(engine)
    assert found["Name"] == "/argosy-web.at.1"
    assert found["Config"]["Labels"] == {
        "argosy.cluster": "c" * 32,
        "argosy.machine": "m" * 32,
        "argosy.unit": "web@1.service",
        "argosy.generation": "7",
        "argosy.invocation": "a" * 32,
        "argosy.fenced": "false",
        "argosy.side": "0",
        "argosy.step": "start.0",
        "tier": "front",
    }
    assert {"A=1", "ARGOSY_UNIT=web@1.service"} <= set(found["Config"]["Env"])
    assert found["HostConfig"]["RestartPolicy"]["Name"] == "no"


def test_signals(host: Host) -> None:
    """SIGKILL is reported as a signal; SIGTERM arrives as the container's own stop signal."""
    unit = host.unit()
    unit.start("Exec=/bin/sleep 1000")
    unit.kill(signal.SIGKILL)
    assert (unit.await_(Ended).code, unit.await_(Ended).signal) == (0, 9)
    unit.await_(Empty)
    unit.run(
        "Exec=/bin/sh -c 'trap \"exit 42\" USR1; echo up; while :; do sleep 0.1; done'",
        "StopSignal=USR1",
        invocation="b" * 32,
    )
    unit.await_(Started, 2)
    wait_until("it is up", lambda: "up" in unit.log())
    unit.kill(signal.SIGTERM)
    assert unit.await_(Ended, 2).code == 42


def test_a_command_runs_inside_a_container(host: Host) -> None:
    """ReloadCmd= runs in the container and ends by itself."""
    unit = host.unit()
    unit.start(WAITING)
    host.on_loop(lambda: unit.handle.run("reload.0", Inside(["/bin/sh", "-c", "echo hi $A; exit 3"], {"A": "b"})))
    ended = unit.await_(Ended)
    assert (ended.step, ended.main, ended.code) == ("reload.0", False, 3)
    assert "argosy: reload.0: hi b" in unit.log()


def test_a_container_exceeds_its_memory_limit(host: Host, engine: EngineHere) -> None:
    """The kernel's OOM killer is named; the engine itself may miss it if nothing outlives the killed process."""
    unit, begun = host.unit(), int(time.time())
    until_told = "until test -e /tmp/end; do sleep 0.1; done"
    unit.start("Memory=16M", f"Exec=/bin/sh -c 'tail /dev/zero; code=$?; {until_told}; exit $code'")
    wait_until("the engine notices", lambda: _out_of_memory(engine, begun))
    host.on_loop(lambda: unit.handle.run("reload.0", Inside(["/bin/touch", "/tmp/end"], {})))
    ended = wait_until("the end of the container", lambda: [e for e in unit.seen(Ended) if e.main])[0]
    assert ended.oom is True
    assert ended.signal == signal.SIGKILL or ended.code == 137


def _out_of_memory(engine: EngineHere, since: int) -> list[str]:
    """What the engine has seen of the OOM killer."""
    query = f"--since {since} --until {int(time.time())} --filter event=oom"
    command = ["docker", "-H", engine.url, "events", *query.split()]
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout.splitlines()


def test_health_is_reported(host: Host) -> None:
    """The engine's verdict is passed on; the supervisor decides what to do about it."""
    unit = host.unit()
    unit.start(
        "Exec=/bin/sh -c 'touch /tmp/well; sleep 1000'",
        "HealthCmd=test -e /tmp/well",
        "HealthInterval=300ms",
        "HealthRetries=1",
    )
    wait_until("healthy", lambda: [e for e in unit.seen(HealthChanged) if e.status == "healthy"])
    host.on_loop(lambda: unit.handle.run("reload.0", Inside(["/bin/rm", "/tmp/well"], {})))
    wait_until("unhealthy", lambda: [e for e in unit.seen(HealthChanged) if e.status == "unhealthy"])


def test_a_published_port_is_the_units_own(host: Host, engine: EngineHere) -> None:
    """PublishPort=http:80 with Port=http."""
    client = engine.client()
    client.create_network("front")
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port = int(probe.getsockname()[1])
    unit = host.unit()
    unit.start(
        "Network=front",
        "PublishPort=127.0.0.1:http:80",
        "Exec=/bin/sh -c 'echo hello >/www/index.html; httpd -f -h /www'",
        ports={"http": port},
    )

    def page() -> bytes:
        connection = HTTPConnection("127.0.0.1", port, timeout=5)
        try:
            connection.request("GET", "/")
            return connection.getresponse().read()
        finally:
            connection.close()

    assert wait_until("the page", page) == b"hello\n"
    unit.kill(signal.SIGKILL)
    unit.await_(Empty)
    client.remove_network("front")
    client.close()


# -- failures to start ------------------------------------------------------------------------------------


@before_merge
def test_an_image_that_must_not_be_pulled(host: Host) -> None:
    """Pull=never says what is missing."""
    unit = host.unit()
    unit.run("Image=argosy.test/nothing:1")
    failed = unit.await_(Failed)
    assert failed.error == "image argosy.test/nothing:1 is not on this machine, and Pull=never forbids pulling it"
    assert not unit.seen(Pulling)


def test_a_missing_program(host: Host, engine: EngineHere) -> None:
    """The engine's reason is reported, and no container remains."""
    unit = host.unit()
    unit.run("Exec=/bin/nothing")
    error = unit.await_(Failed).error
    assert "/bin/nothing" in error
    assert unit.log() == [f"argosy: not started: {error}"]
    assert not all_containers(engine)


@before_merge
def test_a_container_name_that_is_taken(host: Host, engine: EngineHere) -> None:
    """A foreign container is not touched."""
    client = engine.client()
    stranger = client.create_container(IMAGE, ["/bin/true"], name="argosy-web")["Id"]
    unit = host.unit()
    unit.run(WAITING)
    assert unit.await_(Failed).error == "the name argosy-web is taken by a container that Argosy does not manage"
    assert [found["Id"] for found in all_containers(engine)] == [stranger]
    client.close()


@before_merge
def test_a_stop_while_the_image_is_pulled(host: Host) -> None:
    """The start is canceled at once, and nothing was started."""
    with socket.create_server(("127.0.0.1", 0)) as registry:  # takes the call and never answers
        unit = host.unit()
        unit.run(f"Image=127.0.0.1:{registry.getsockname()[1]}/box:1", "Pull=missing")
        unit.await_(Pulling)
        unit.kill(signal.SIGTERM)
        ended = unit.await_(Ended)
    assert (ended.code, ended.signal) == (0, 15)
    unit.await_(Empty)
    assert not unit.seen(Started) and not unit.seen(Pulled)


@before_merge
def test_an_image_that_cannot_be_pulled(host: Host) -> None:
    """The reason is reported after the retries."""
    unit = host.unit()
    unit.run("Image=127.0.0.1:1/box:1", "Pull=always", "Retry=1", "RetryDelay=10ms")
    assert unit.await_(Failed).error.startswith("image 127.0.0.1:1/box:1 could not be pulled: ")


# -- adoption ------------------------------------------------------------------------------------------


def test_a_new_host_process_adopts_the_container(make_host: Callable[..., Host], engine: EngineHere) -> None:
    """The process is the same, there is no second container, and no log line is lost or duplicated."""
    old = make_host()
    unit = old.unit()
    counting = "Exec=/bin/sh -c 'n=0; while test $n -lt 3000; do n=$((n+1)); echo line $n; test $((n%%50)) = 0 && sleep 0.1; done; sleep 1000'"
    pid = unit.start(counting).pid
    wait_until("some output", lambda: len(unit.log()) > 100)
    old.end()
    new = make_host()
    again = new.unit()
    hello = again.seen(Hello)[0]
    assert {p: known.step for p, known in hello.processes.items()} == {pid: "start.0"}
    assert hello.notes["invocation"] == "a" * 32 and not hello.empty
    wait_until("all output", lambda: "line 3000" in again.log())
    assert again.log() == [f"line {n}" for n in range(1, 3001)]
    assert [found["State"]["Pid"] for found in all_containers(engine)] == [pid]
    again.kill(signal.SIGKILL)
    assert again.await_(Ended).signal == 9


def test_a_container_exits_while_the_host_is_down(make_host: Callable[..., Host], engine: EngineHere) -> None:
    """Its exit code and last output are reported, and then it is removed."""
    old = make_host()
    unit = old.unit()
    unit.start("Exec=/bin/sh -c 'echo first; while ! test -e /tmp/go; do sleep 0.05; done; echo last; exit 5'")
    wait_until("it runs", lambda: unit.log() == ["first"])
    old.end()
    client = engine.client()
    made = client.exec_create(all_containers(engine)[0]["Id"], ["/bin/touch", "/tmp/go"])
    client.exec_start(made["Id"])
    wait_until("it ended", lambda: not all_containers(engine)[0]["State"]["Running"])
    client.close()
    again = make_host().unit()
    hello = again.seen(Hello)[0]
    assert hello.empty and not hello.processes
    assert (hello.ends["main"].code, hello.ends["main"].step) == (5, "start.0")
    assert hello.pending == (hello.ends["main"],)
    assert again.log() == ["first", "last"]
    assert not all_containers(engine)


def test_a_run_that_a_reboot_has_cut_short_is_forgotten(make_host: Callable[..., Host], engine: EngineHere) -> None:
    """Its end would count as a failure of the unit, which then stays down with Restart=no."""
    old = make_host()
    old.unit().start(WAITING)
    old.end()
    with closing(engine.client()) as client:
        client.stop(all_containers(engine)[0]["Id"], timeout=0)
    record = old.containers.folder("web.service") / RECORD_FILE
    record.write_text(record.read_text().replace(Path("/proc/sys/kernel/random/boot_id").read_text().strip(), "other"))
    (hello,) = make_host().unit().seen(Hello)
    assert hello.empty and not hello.ends and not hello.notes
    assert not all_containers(engine)


def test_a_container_that_was_removed_meanwhile(make_host: Callable[..., Host], engine: EngineHere) -> None:
    """A container that an operator removes in the engine counts as killed, whether the host saw it or not."""
    old = make_host()
    unit = old.unit()
    unit.start(WAITING)
    engine.remove_all()
    assert unit.await_(Ended).signal == 9
    unit.run(WAITING, invocation="b" * 32)
    unit.await_(Started, 2)
    old.end()
    engine.remove_all()
    hello = make_host().unit().seen(Hello)[0]
    assert hello.ends["main"].signal == 9 and hello.empty


def test_a_container_of_an_older_run_is_not_adopted(make_host: Callable[..., Host], engine: EngineHere) -> None:
    """It is reported as present, is removed on request, and a new run replaces it."""
    old = make_host()
    unit = old.unit()
    unit.start(WAITING)
    old.end()
    (old.containers.folder("web.service") / "container.json").unlink()  # the record on disk is lost
    again = make_host().unit()
    hello = again.seen(Hello)[0]
    assert not hello.empty and not hello.processes
    again.kill(signal.SIGKILL)
    again.await_(Empty)
    assert not all_containers(engine)


def test_two_handles_never_make_two_containers(make_host: Callable[..., Host], engine: EngineHere) -> None:
    """Both ask for the same run at the same time: one container, adopted by both."""
    first, second = make_host().unit(), make_host().unit()
    for unit in (first, second):
        unit.run(WAITING)
    pids = {unit.await_(Started).pid for unit in (first, second)}
    assert len(pids) == 1
    (found,) = all_containers(engine)
    assert found["State"]["Pid"] in pids
    first.kill(signal.SIGTERM)
    for unit in (first, second):
        unit.await_(Ended)


def test_a_repeated_start_request(host: Host, engine: EngineHere) -> None:
    """The same run is started once."""
    unit = host.unit()
    once = "Exec=/bin/sh -c 'echo once; sleep 1000'"
    unit.run(once)
    first = unit.start(once)
    unit.run(once)
    assert unit.await_(Started, 2).container == first.container
    assert len(unit.seen(Started)) == 2
    wait_until("it speaks", lambda: unit.log())
    assert unit.log() == ["once"]


def test_quit_removes_a_running_container(host: Host, engine: EngineHere) -> None:
    """The events are ended, empty and lost, and the unit's record is removed."""
    unit = host.unit()
    unit.start(WAITING)
    host.on_loop(unit.handle.quit)
    unit.await_(Lost)
    assert [type(event) for event in unit.events] == [Hello, Started, Ended, Empty, Lost]
    assert not all_containers(engine)
    assert host.containers.existing() == []


# -- engine failures --------------------------------------------------------------------------------------


@pytest.fixture
def impatient(monkeypatch: pytest.MonkeyPatch) -> None:
    """Deadlines short enough to pass within a test."""
    monkeypatch.setattr("argosy.drivers.containers.engine.client.QUERY_S_MAX", 1.0)
    monkeypatch.setattr("argosy.drivers.containers.engine.client.CHANGE_S_MAX", 1.0)
    monkeypatch.setattr("argosy.drivers.containers.engine.client.SIGNAL_S_MAX", 1.0)


@pytest.mark.usefixtures("impatient")
def test_a_hanging_engine_duplicates_no_container(host: Host, engine: EngineHere) -> None:
    """Repeated start requests while the engine hangs create and start only one container."""
    other = host.unit("other.service")
    before = other.start(WAITING)
    unit = host.unit()
    engine.signal(signal.SIGSTOP)
    unit.run("Exec=/bin/sh -c 'echo once; sleep 1000'")
    unit.await_(EngineSilent, 2)
    assert not unit.seen(Started) and not unit.seen(Failed)
    engine.signal(signal.SIGCONT)
    pid = unit.await_(Started).pid
    wait_until("it speaks", lambda: unit.log())
    running = [found for found in all_containers(engine) if found["State"]["Running"]]
    assert sorted(found["State"]["Pid"] for found in running) == sorted([pid, before.pid])
    assert unit.log() == ["once"]
    assert [type(event) for event in other.events if not isinstance(event, EngineSilent)] == [Hello, Started]


@pytest.mark.usefixtures("impatient")
def test_a_signal_reaches_a_container_although_the_engine_hangs(host: Host, engine: EngineHere) -> None:
    """The process is signalled directly; its exit is reported once the engine answers."""
    unit = host.unit()
    pid = unit.start("Exec=/bin/sleep 1000").pid
    engine.signal(signal.SIGSTOP)
    unit.kill(signal.SIGKILL)
    wait_until("the process is gone", lambda: _gone(pid))
    engine.signal(signal.SIGCONT)
    assert unit.await_(Ended).signal == 9


def _gone(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[0] == "Z"
    except OSError:
        return True


@pytest.mark.usefixtures("impatient")
def test_a_hanging_engine_does_not_hide_a_running_container(make_host: Callable[..., Host], engine: EngineHere) -> None:
    """A new host process sees the process itself, and adopts it before the engine answers."""
    old = make_host()
    unit = old.unit()
    pid = unit.start(WAITING).pid
    old.end()
    engine.signal(signal.SIGSTOP)
    again = make_host().unit()
    assert list(again.seen(Hello)[0].processes) == [pid]
    engine.signal(signal.SIGCONT)
    again.kill(signal.SIGTERM)
    again.await_(Ended)


# a connection that the engine's crash cut in the middle of a request is left to the collector by the library
@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")
@pytest.mark.parametrize("how", [EngineHere.stop, EngineHere.crash])
def test_exits_are_reported_after_a_restart_of_the_engine(
    host: Host, engine: EngineHere, how: Callable[[EngineHere], None]
) -> None:
    """Its containers ended with it: ended, not lost, and a new run starts in the new engine."""
    unit = host.unit()
    unit.start(WAITING)
    how(engine)
    engine.start()
    assert unit.await_(Ended).main
    unit.await_(Empty)
    assert not unit.seen(Lost)
    unit.run(WAITING, invocation="b" * 32)
    unit.await_(Started, 2)
    assert len(all_containers(engine)) == 1


def test_an_engine_that_stays_down(host: Host, engine: EngineHere, monkeypatch: pytest.MonkeyPatch) -> None:
    """If the process is gone too, the unit is reported lost; its exit status is found later."""
    monkeypatch.setattr(EngineCalls, "patience_s", 0.5)
    unit = host.unit()
    unit.start(WAITING)
    engine.stop()
    assert "its process is gone, and how it ended is not known" in unit.await_(Lost).error
    again = Unit(host, "web.service")
    assert "does not answer" in again.await_(Lost).error
    engine.start()
    hello = host.unit().seen(Hello)[0]
    assert hello.empty and hello.ends["main"].main


# -- the sweep ---------------------------------------------------------------------------------------------


def test_a_sweep_removes_orphaned_containers(
    make_host: Callable[..., Host], tmp_path: Path, engine: EngineHere
) -> None:
    """A container of this machine without a known unit is reported first, and removed when it is seen again."""
    old = make_host(base=tmp_path / "old")
    old.unit("orphan.service").start(WAITING)
    old.end()
    elsewhere = make_host("n" * 32, base=tmp_path / "elsewhere", prefix="argosy-n-")
    elsewhere.unit("orphan.service").start(WAITING)
    new = make_host(base=tmp_path / "new", sweep_grace_s=0.2)
    new.unit("web.service").start(WAITING)
    assert new.sweep({"web.service"}, True) == []
    assert wait_until("the grace is over", lambda: new.sweep({"web.service"}, True)) == ["argosy-orphan"]
    assert len(all_containers(engine)) == 3
    assert new.sweep({"web.service", "orphan.service"}, False) == []
    assert wait_until("again twice", lambda: new.sweep({"web.service"}, False)) == ["argosy-orphan"]
    assert sorted(found["Name"] for found in all_containers(engine)) == ["/argosy-n-orphan", "/argosy-web"]


# -- the fence ---------------------------------------------------------------------------------------------


def write_lease(base: Path, stop_in: float, kill_in: float) -> None:
    now = boottime()
    (base / "lease.new").write_bytes(LEASE.pack(now + stop_in, now + kill_in))
    os.replace(base / "lease.new", base / "lease")


def guard_pid(base: Path) -> int:
    return int((base / container_guard.LOCK_FILE).read_text())


def test_the_guard_stops_fenced_containers_when_the_lease_expires(
    make_host: Callable[..., Host], tmp_path: Path, engine: EngineHere
) -> None:
    """Without a host process: SIGTERM first, SIGKILL for those that ignore it, and nothing for unfenced ones."""
    write_lease(tmp_path, 1000, 1000)
    old = make_host()
    polite = old.unit("polite.service", fenced=True)
    deaf = old.unit("deaf.service", fenced=True)
    free = old.unit("free.service")
    polite.start("Exec=/bin/sh -c 'trap \"echo bye; exit 3\" TERM; echo up; while :; do sleep 0.1; done'")
    deaf.start("Exec=/bin/sleep 1000")
    pid = free.start("Exec=/bin/sleep 1000").pid
    wait_until("it is up", lambda: "up" in polite.log())
    old.end()
    write_lease(tmp_path, 0, 1000)
    client = engine.client()
    wait_until("the obedient one ended", lambda: not client.inspect_container("argosy-polite")["State"]["Running"])
    assert client.inspect_container("argosy-deaf")["State"]["Running"]
    write_lease(tmp_path, 0, 0)
    wait_until("the deaf one ended", lambda: not client.inspect_container("argosy-deaf")["State"]["Running"])
    assert client.inspect_container("argosy-free")["State"]["Pid"] == pid
    client.close()
    new = make_host()
    ends = {name: new.unit(f"{name}.service", fenced=True).seen(Hello)[0].ends["main"] for name in ("polite", "deaf")}
    assert ends["polite"].fenced and ends["polite"].code == 3
    assert ends["deaf"].fenced and ends["deaf"].signal == 9


def test_a_stop_by_the_guard_is_reported_as_fenced(host: Host, tmp_path: Path) -> None:
    """A running host process learns of it too, and the log records it."""
    write_lease(tmp_path, 1000, 1000)
    unit = host.unit(fenced=True)
    unit.start(WAITING)
    write_lease(tmp_path, 0, 1000)
    assert unit.await_(Ended).fenced is True
    assert "argosy: the machine's lease is over: the container was ended" in unit.log()


def test_the_guard_needs_no_engine(host: Host, tmp_path: Path, engine: EngineHere) -> None:
    """While the engine hangs, the guard ends the processes that the host recorded or that it has seen itself."""
    write_lease(tmp_path, 1000, 1000)
    unit = host.unit(fenced=True)
    pid = unit.start("Exec=/bin/sleep 1000").pid
    engine.signal(signal.SIGSTOP)
    write_lease(tmp_path, 0, 0)
    wait_until("the process is gone", lambda: _gone(pid))
    engine.signal(signal.SIGCONT)
    assert unit.await_(Ended).fenced is True


@pytest.mark.parametrize(("key", "of_image"), [("StopSignal=", "usr1"), ("StopSignal=USR1", "SIGHUP")])
def test_the_guard_sends_the_stop_signal_of_the_unit_or_else_of_the_image(
    host: Host, tmp_path: Path, engine: EngineHere, key: str, of_image: str
) -> None:
    """Through the engine, and without it."""
    with engine.client() as client:
        made = client.create_container(IMAGE, "true")
        client.commit(made, "argosy.test/signal", "1", conf={"StopSignal": of_image})
    script = "trap 'exit 4' USR1; trap 'exit 5' TERM HUP; echo up; while :; do sleep 0.1; done"
    for hangs in (False, True):
        write_lease(tmp_path, 1000, 1000)
        unit = host.unit(f"hangs-{hangs}.service", fenced=True)
        pid = unit.start("Image=argosy.test/signal:1", key, f'Exec=/bin/sh -c "{script}"').pid
        wait_until("it is up", lambda unit=unit: "up" in unit.log())
        if hangs:
            engine.signal(signal.SIGSTOP)
        write_lease(tmp_path, 0, 1000)
        wait_until("the process is gone", partial(_gone, pid))
        engine.signal(signal.SIGCONT)
        assert unit.await_(Ended).code == 4


@before_merge
@pytest.mark.parametrize(
    ("name", "number"),
    [("", 15), ("SIGQUIT", 3), ("quit", 3), ("10", 10), ("SIGRTMIN+3", 37), ("RTMAX-1", 63), ("RTMIN", 34), ("NO", 15)],
)
def test_stop_signals_are_read_as_the_engine_reads_them(name: str, number: int) -> None:
    assert container_guard.stop_signal_number(name) == number


def test_a_guard_that_died_is_replaced(host: Host, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """There is never more than one guard."""
    monkeypatch.setattr(containers, "GUARD_CHECK_S", 0.1)
    write_lease(tmp_path, 1000, 1000)
    unit = host.unit(fenced=True)
    unit.start(WAITING)
    first = guard_pid(tmp_path)
    host.on_loop(lambda: None)
    host.containers._context.fence.ensure_guard()
    assert guard_pid(tmp_path) == first
    os.kill(first, signal.SIGKILL)
    second = wait_until("another guard", lambda: guard_pid(tmp_path) != first and guard_pid(tmp_path))
    assert not _gone(second)
    write_lease(tmp_path, 0, 0)
    assert unit.await_(Ended).fenced is True


@before_merge
def test_an_idle_guard_exits(tmp_path: Path, engine: EngineHere, monkeypatch: pytest.MonkeyPatch) -> None:
    """It exits after some time without a fenced container."""
    monkeypatch.setattr(container_guard, "IDLE_S", 0.3)
    write_lease(tmp_path, 1000, 1000)
    (tmp_path / container_guard.LOCK_FILE).touch()
    guard = container_guard.Guard(engine.url.removeprefix("unix://"), str(tmp_path / "lease"), "m" * 32)
    thread = threading.Thread(target=guard.run, daemon=True)
    thread.start()
    thread.join(30)
    assert not thread.is_alive()


def test_a_signalled_container_counts_as_fenced_after_the_lease_is_renewed(host: Host, tmp_path: Path) -> None:
    """The lease may be renewed between SIGTERM and SIGKILL; the exit that follows is not a failure."""
    write_lease(tmp_path, 1000, 1000)
    unit = host.unit(fenced=True)
    unit.start("Exec=/bin/sh -c 'trap \"echo heard\" TERM; echo up; while :; do sleep 0.1; done'")
    wait_until("it is up", lambda: "up" in unit.log())
    write_lease(tmp_path, 0, 1000)
    wait_until("it heard the guard", lambda: "heard" in unit.log())
    write_lease(tmp_path, 1000, 1000)
    unit.kill(signal.SIGKILL)
    assert unit.await_(Ended).fenced


@before_merge
def test_an_exit_long_after_the_guards_signal_does_not_count_as_fenced(tmp_path: Path) -> None:
    """A container that ignored SIGTERM is treated normally once the lease has long been renewed."""
    guard = container_guard.Guard("unused", str(tmp_path / "lease"), "m")
    guard.running = {"old": (1, ""), "young": (2, "")}
    guard.write_ended(["old", "young", "gone"])
    guard.ended["old"] -= container_guard.FENCE_S_MAX + 1
    guard.rearm()
    wait_until("it is recorded", lambda: set(guard.read_ended()) == {"young", "gone"})
