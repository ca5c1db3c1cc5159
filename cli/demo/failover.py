"""The founding picture on one machine: two load balancers, six API servers, a lost machine, a lost quorum.

Every step is checked by what a client sees; the last line says whether all of them held.
"""

from __future__ import annotations

import http.client
import os
import shlex
import shutil
import sys
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from rich.console import Group
from rich.live import Live
from rich.panel import Panel
from rich.text import Text

from actors.operator.arguments import UnitFile
from actors.operator.verbs import cluster as cluster_verbs
from actors.operator.verbs import kv as kv_verbs
from actors.operator.verbs import machine as machine_verbs
from actors.operator.verbs import unit as unit_verbs
from transport.local import SOCKET_NAME

from .. import examples
from ..output import screen, show
from ..provision import local_cluster
from ..session import Session
from . import engine as containers
from .etcd import DemoEtcd, EtcdFailed

MACHINES = 3
#: Longest wait for one step, in seconds: a slow machine holds the steps, too.
STEP_S = 180.0
APIS = [f"api@{n}" for n in range(1, 7)]
LBS = ["lb@1", "lb@2"]
#: How a character is written between double quotes in a unit file.
_ESCAPES = str.maketrans({"\\": "\\\\", '"': '\\"', "%": "%%"})


class DemoFailed(Exception):
    """A step did not hold."""


def picture() -> Path:
    """Where the example's unit files are."""
    found = examples.folder() / "picture"
    if not found.is_dir():
        raise DemoFailed(f"{found} is missing from this installation; install Argosy again")
    return found


@dataclass(slots=True)
class Client:
    """Asks both load balancers in turn, without pause, and counts what failed."""

    ports: list[int]
    good: int = 0
    failed: int = 0
    slowest_s: float = 0.0
    served_by: dict[str, int] = field(default_factory=dict)
    last_error: str = ""
    _stop: threading.Event = field(default_factory=threading.Event)
    _thread: threading.Thread | None = None

    def start(self) -> None:
        """Begin."""
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def stop(self) -> None:
        """End, and wait for the last request."""
        self._stop.set()
        if self._thread is not None:
            self._thread.join(15)

    def _run(self) -> None:
        turn = 0
        while not self._stop.is_set():
            turn += 1
            begun = time.monotonic()
            ports = list(self.ports)
            for port in ports[turn % 2 :] + ports[: turn % 2]:
                try:
                    body = fetch(port)
                    self.good += 1
                    self.served_by[body["unit"]] = self.served_by.get(body["unit"], 0) + 1
                    break
                except (OSError, http.client.HTTPException, ValueError) as error:
                    self.last_error = f"port {port}: {error!r}"
            else:
                self.failed += 1
            self.slowest_s = max(self.slowest_s, time.monotonic() - begun)
            time.sleep(0.01)


def fetch(port: int) -> dict[str, Any]:
    """The page behind a port."""
    import json

    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=6)
    try:
        connection.request("GET", "/")
        reply = connection.getresponse()
        body = reply.read()
        if reply.status != 200:
            raise ValueError(f"HTTP {reply.status}")
        page: dict[str, Any] = json.loads(body)
        return page
    finally:
        connection.close()


class Stage:
    """Shows the machines, units and steps: live in a terminal, lines when piped."""

    def __init__(self, session: Session) -> None:
        self.session = session
        self.steps: list[str] = []
        self._live: Live | None = None
        self._begun = time.monotonic()
        self._done = threading.Event()

    def __enter__(self) -> Stage:
        if sys.stdout.isatty():
            self._live = Live(self._picture(), console=screen.console, refresh_per_second=4)
            self._live.start()
            threading.Thread(target=self._refresh, daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self._done.set()
        if self._live is not None:
            self._live.update(self._picture())
            self._live.stop()

    def _refresh(self) -> None:
        viewer = Session(self.session.context, "", 2.0)
        while not self._done.wait(0.4):
            assert self._live is not None
            self._live.update(self._picture(viewer))

    def _picture(self, viewer: Session | None = None) -> Group:
        parts: list[Any] = []
        if viewer is not None:
            try:
                status = viewer.try_call(cluster_verbs.STATUS(), 2.0)
                machines = viewer.try_call(machine_verbs.LIST(), 2.0)
                units = viewer.try_call(unit_verbs.LIST(), 2.0)
                head = f"leader {status['leader'] or '-'}, term {status['term']}, tolerates {status['quorum_margin']}"
                parts.append(Panel(screen.table(show.lines(machines, show.MACHINE_COLUMNS)), title=head))
                parts.append(Panel(screen.table(show.lines(units, show.UNIT_COLUMNS)), title="units"))
            except Exception as error:
                parts.append(Panel(Text(str(error)), title="waiting"))
        parts.append(Panel(Text("\n".join(self.steps[-14:])), title="events"))
        return Group(*parts)

    def say(self, text: str) -> None:
        """One event."""
        line = f"[{time.monotonic() - self._begun:6.1f} s] {text}"
        self.steps.append(line)
        if self._live is None:
            print(line, flush=True)

    def await_(self, what: str, condition: Callable[[], Any], seconds: float = STEP_S) -> Any:
        """Wait for something to hold, or fail the demo."""
        deadline = time.monotonic() + seconds
        last: Any = None
        while time.monotonic() < deadline:
            try:
                last = condition()
                if last:
                    return last
            except Exception as error:
                last = error
            time.sleep(0.05)
        raise DemoFailed(f"{what}: not within {seconds:g} s (last seen: {last})")


def run(folder: Path, offset: int, once: bool, engine: str = "", store: str = "") -> int:
    """Play it, in containers if there is an ``engine`` (see :func:`cli.demo.engine.find`); the exit status.

    With the ``store`` etcd, one of the demo's own keeps the cluster's log.
    """
    try:
        if local_cluster.cluster_of(folder) and any(map(local_cluster.host_pid, local_cluster.homes(folder))):
            raise DemoFailed(f"a cluster runs in {folder}; stop it with 'argosy down', or use another --dir")
        return _run_with(folder, offset, once, engine, store)
    except (DemoFailed, EtcdFailed, containers.EngineError, OSError) as error:
        return failed(error)


def failed(error: Exception) -> int:
    """Say why the demo ends; the exit status."""
    print(f"argosy: demo failed: {error}", file=sys.stderr)
    return 1


def _run_with(folder: Path, offset: int, once: bool, engine: str, store: str) -> int:
    if store:
        etcd = DemoEtcd(folder.with_name(folder.name + "-store"), offset)
        try:
            return _run(folder, offset, once, "", etcd)
        finally:
            etcd.end()
    if not engine:
        return _run(folder, offset, once, "")
    started: containers.Engine | None = None
    try:
        url, started = containers.find(engine, folder.with_name(folder.name + "-engine"))
        containers.make_image(url, picture() / "containers" / "image")
        try:
            return _run(folder, offset, once, url)
        finally:
            if cluster := local_cluster.cluster_of(folder):
                containers.remove_containers(url, cluster)
    finally:
        if started is not None:
            started.end()


def _run(folder: Path, offset: int, once: bool, engine: str, etcd: DemoEtcd | None = None) -> int:
    def create() -> None:
        is_new = not local_cluster.cluster_of(folder)
        local_cluster.create(folder, MACHINES, offset, engine, store=etcd.store if etcd is not None else "")
        if is_new:
            (folder / local_cluster.DEMO_MARK).touch()
        local_cluster.make_default(folder)
        for home in local_cluster.homes(folder):
            (home / "off").unlink(missing_ok=True)

    return play(folder, offset, once, create, lambda stage, session: _play(stage, session, folder, engine, etcd))


def play(
    folder: Path, offset: int, once: bool, create: Callable[[], None], steps: Callable[[Stage, Session], None]
) -> int:
    """Create a local cluster, start it, and play a demo's steps; the exit status."""
    session = Session(str(folder / "context.toml"), "", STEP_S)
    try:
        create()
    except (DemoFailed, local_cluster.LocalError) as error:  # whatever is in the folder is not this demo's to stop
        return failed(error)
    except OSError as error:
        return failed(DemoFailed(f"no cluster can be created in {folder}: {error}; use another --dir"))
    try:
        local_cluster.detach_watcher(folder)
        local_cluster.await_cluster(session, MACHINES)
        with Stage(session) as stage:
            steps(stage, session)
    except (DemoFailed, local_cluster.LocalError, OSError) as error:
        down(folder)
        return failed(error)
    except SystemExit:  # a command that failed has said why
        down(folder)
        raise
    except KeyboardInterrupt:
        down(folder)
        return 130
    if once:
        down(folder)
        print("every step held; everything is stopped")
        return 0
    stay(session, folder, offset)
    return 0


def down(folder: Path) -> None:
    """Stop the cluster, if there is one."""
    try:
        local_cluster.down(folder)
    except local_cluster.LocalError:
        pass


def stay(session: Session, folder: Path, offset: int) -> None:
    """Say what can be opened, and wait for Ctrl-C."""
    rows = session.call(unit_verbs.LIST())
    print("\nopen:")
    for row in rows:
        if row["unit"].startswith("lb@"):
            print(f"  http://127.0.0.1:{row['ports']['http']}/   the page, through {row['unit']} on {row['machine']}")
    print(f"  http://127.0.0.1:{local_cluster.HTTP + 1 + offset}/   the machines and their units, live")
    print(f"  http://127.0.0.1:{local_cluster.HTTP + 1 + offset}/v2/keys/services?recursive=true   the store")
    print(f"  http://127.0.0.1:{local_cluster.HTTP + 1 + offset}/metrics   metrics")
    print(f"try:  argosy --context {shlex.quote(session.context)} unit list\nCtrl-C stops everything")
    try:
        while True:
            time.sleep(1)
    except KeyboardInterrupt:
        down(folder)


def _play(stage: Stage, session: Session, folder: Path, engine: str, etcd: DemoEtcd | None) -> None:
    stage.say(f"{MACHINES} machines are up; leader is {session.call(cluster_verbs.STATUS())['leader']}")
    if etcd is not None:
        stage.say(f"the cluster's log is kept by {etcd.store}")
    if engine:
        stage.say(f"everything runs in containers, in the engine at {engine}")
    elif not shutil.which("haproxy", path=os.environ.get("PATH", "") + ":/usr/sbin"):
        stage.say("HAProxy is not installed: a small proxy among the examples takes its place")
    submit(stage, session, bool(engine))
    session.call(kv_verbs.PUT(key="/config/db", value="db-1.example:5432"))
    ports = lb_ports(session)
    stage.await_("the page", lambda: all(fetch(p)["database"] == "db-1.example:5432" for p in ports))
    stage.say(f"the page answers through both load balancers (ports {ports[0]} and {ports[1]})")
    client = Client(ports)
    client.start()
    try:
        stage.await_("six servers behind the balancers", lambda: len(client.served_by) == len(APIS))
        stage.say("all six API servers are behind the load balancers")
        _change_database(stage, session, ports)
        _lose_a_machine(stage, session, folder, client)
        _bring_it_back(stage, session, folder)
        _lose_the_quorum(stage, session, folder, client, etcd)
    finally:
        client.stop()
    if client.failed:
        raise DemoFailed(f"{client.failed} of {client.good + client.failed} requests failed: {client.last_error}")
    stage.say(f"{client.good} requests, not one failed (slowest {client.slowest_s * 1000:.0f} ms)")


def submit(stage: Stage, session: Session, in_containers: bool = False) -> None:
    """Submit the unit files as an installer would: with its own paths in place."""
    here = picture()
    places = {
        "@PICTURE@": str(here),
        "@IMAGE@": containers.IMAGE,
        "@PYTHON@": sys.executable,
        "@PATH@": f"{_programs()}:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
    }
    files = []
    for name in (
        ("containers/api@.container", "containers/lb@.container") if in_containers else ("api@.service", "lb@.service")
    ):
        content = (here / name).read_text()
        for mark, value in places.items():
            content = content.replace(mark, value.translate(_ESCAPES))
        files.append(UnitFile(Path(name).name, content, str(here / name)))
    session.call(unit_verbs.SUBMIT(files=files, replace=True))
    begun = time.monotonic()
    session.call(unit_verbs.START(units=APIS, within=STEP_S), STEP_S + 10)
    session.call(unit_verbs.START(units=LBS, within=STEP_S), STEP_S + 10)
    rows = session.call(unit_verbs.LIST())
    stage.say(f"8 units run and are healthy after {time.monotonic() - begun:.1f} s")
    for machine in sorted({row["machine"] for row in rows}):
        names = ", ".join(r["unit"].removesuffix(".service") for r in rows if r["machine"] == machine)
        stage.say(f"  {machine}: {names}")
    homes = {row["machine"] for row in rows if row["unit"].startswith("lb@")}
    if len(homes) != len(LBS):
        raise DemoFailed("both load balancers are on one machine")


def _programs() -> Path:
    """The folder with the program ``argosy``; outside a virtual environment, it need not be Python's."""
    started = Path(sys.argv[0]).absolute()
    return started.parent if started.name == "argosy" else Path(sys.executable).parent


def lb_ports(session: Session) -> list[int]:
    """Where the load balancers answer."""
    return [
        row["ports"]["http"]
        for row in session.call(unit_verbs.LIST())
        if row["unit"].startswith("lb@") and row["ports"]
    ]


def _change_database(stage: Stage, session: Session, ports: list[int]) -> None:
    session.call(kv_verbs.PUT(key="/config/db", value="db-2.example:5432"))
    begun = time.monotonic()
    stage.await_(
        "the changed database address on every page",
        lambda: all(fetch(p)["database"] == "db-2.example:5432" for p in ports for _ in APIS),
    )
    stage.say(f"/config/db changed; every page shows it {time.monotonic() - begun:.2f} s later, nothing restarted")


def _lose_a_machine(stage: Stage, session: Session, folder: Path, client: Client) -> None:
    before = {r["unit"]: r["machine"] for r in session.call(unit_verbs.LIST())}
    victim = next(m for u, m in before.items() if u.startswith("lb@"))
    moved = sorted(u for u, m in before.items() if m == victim)
    stage.say(f"power cut: {victim} dies with {', '.join(u.removesuffix('.service') for u in moved)}")
    begun = time.monotonic()
    local_cluster.kill(folder, victim)
    arrived: dict[str, tuple[str, float]] = {}

    def all_moved() -> bool:
        for row in session.try_call(unit_verbs.LIST(), 3.0):
            name = row["unit"]
            if (
                name in moved
                and row["machine"] not in ("", victim)
                and row["active"] == "active"
                and row["health"] == "passing"
            ):
                arrived.setdefault(name, (row["machine"], time.monotonic() - begun))
        return len(arrived) == len(moved)

    stage.await_("the units on other machines", all_moved)
    for name, (machine, seconds) in sorted(arrived.items()):
        stage.say(f"  {name.removesuffix('.service')}: {victim} -> {machine}, healthy after {seconds:.1f} s")
    client.ports = stage.await_("both load balancers", lambda: p if len(p := lb_ports(session)) == len(LBS) else None)
    if client.failed:
        raise DemoFailed(f"{client.failed} requests failed while {victim} was lost: {client.last_error}")
    stage.say(f"the client saw {client.good} pages and no failure")


def _bring_it_back(stage: Stage, session: Session, folder: Path) -> None:
    lost = [m["name"] for m in session.call(machine_verbs.LIST()) if m["state"] == "lost"]
    begun = time.monotonic()
    local_cluster.boot(folder, lost[0])
    stage.await_(
        f"{lost[0]} to be ready again",
        lambda: all(m["state"] == "ready" for m in session.try_call(machine_verbs.LIST(), 3.0)),
    )
    stage.say(f"{lost[0]} is back after {time.monotonic() - begun:.1f} s")
    session.call(unit_verbs.START(units=["api@7"], within=STEP_S), STEP_S + 10)
    where = next(r["machine"] for r in session.call(unit_verbs.LIST()) if r["unit"] == "api@7.service")
    if where != lost[0]:
        raise DemoFailed(f"api@7 went to {where}, not to the empty {lost[0]}")
    stage.say(f"{lost[0]} is used again: api@7 runs there")
    session.call(unit_verbs.DESTROY(units=["api@7"], within=STEP_S), STEP_S + 10)


def _lose_the_quorum(stage: Stage, session: Session, folder: Path, client: Client, etcd: DemoEtcd | None) -> None:
    """All host processes but one stand still, or etcd: nothing can be decided, and the page is served all the same."""
    before = {row["unit"]: row["pid_or_container"] for row in session.call(unit_verbs.LIST())}
    left, *stopped = [home.name for home in local_cluster.homes(folder)]
    survivor = Session("", f"unix://{folder / left / SOCKET_NAME}", STEP_S)
    what = f"the host processes of {' and '.join(stopped)} stand" if etcd is None else "etcd stands"
    stage.say(f"the control plane loses its quorum: {what} still")
    begun, served = time.monotonic(), client.good

    def pause(stop: bool) -> None:
        if etcd is not None:
            etcd.pause(stop)
            return
        for machine in stopped:
            local_cluster.pause(folder, machine, stop)

    pause(stop=True)
    try:
        stage.await_(
            f"{left} to miss {'the others' if etcd is None else 'etcd'} for longer than a lease",
            lambda: any(row["active"] == "unknown" for row in survivor.try_call(unit_verbs.LIST(), 3.0)),
        )
        outdated = client.good
        stage.await_("more pages", lambda: client.good > outdated + len(APIS))
        stage.say(f"  {client.good - served} pages in {time.monotonic() - begun:.1f} s without a quorum")
    finally:
        pause(stop=False)

    def is_whole() -> bool:
        rows = survivor.try_call(unit_verbs.LIST(), 3.0)
        return all((row["active"], row["health"]) == ("active", "passing") for row in rows)

    stage.await_("the cluster to be whole again", is_whole)
    after = {row["unit"]: row["pid_or_container"] for row in survivor.call(unit_verbs.LIST())}
    if after != before:
        raise DemoFailed("units were restarted or moved because the quorum was lost")
    if client.failed:
        raise DemoFailed(f"{client.failed} requests failed without a quorum: {client.last_error}")
    stage.say("the quorum is back; no unit was restarted or moved")
