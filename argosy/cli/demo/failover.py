"""Two load balancers and six API servers survive the loss of a machine, and then the loss of the quorum.

Every step is checked by what a client sees; the last line says whether all of them held.
"""

from __future__ import annotations

import os
import shutil
import time
from pathlib import Path

from actors.operator.verbs import cluster as cluster_verbs
from actors.operator.verbs import kv as kv_verbs
from actors.operator.verbs import machine as machine_verbs
from actors.operator.verbs import unit as unit_verbs
from transport.local import SOCKET_NAME

from ..provision import local_cluster
from ..session import ClientSession
from . import engine as containers
from . import route
from .application import APIS, LBS, example_folder, lb_ports, submit
from .etcd import DemoEtcd, EtcdFailed
from .signals import interrupt_on_signals
from .stage import MACHINES, STEP_S, DemoFailed, Stage, failed, play
from .traffic import Traffic, fetch


def run(folder: Path, offset: int, once: bool, engine: str = "", store: str = "") -> int:
    """Run the demo, in containers if there is an ``engine`` (see :func:`argosy.cli.demo.engine.find`); the exit status.

    With the ``store`` etcd, one of the demo's own keeps the cluster's log.
    """
    interrupt_on_signals()
    try:
        if local_cluster.cluster_of(folder) and any(map(local_cluster.host_pid, local_cluster.homes(folder))):
            raise DemoFailed(f"a cluster runs in {folder}; stop it with 'argosy down', or use another --dir")
        return _run_with(folder, offset, once, engine, store)
    except (DemoFailed, EtcdFailed, containers.EngineError, OSError) as error:
        return failed(error)


def _run_with(folder: Path, offset: int, once: bool, engine: str, store: str) -> int:
    if store:
        etcd = DemoEtcd(folder.with_name(folder.name + "-store"), offset)
        try:
            return _run(folder, offset, once, "", etcd)
        finally:
            etcd.end()
    if not engine:
        return _run(folder, offset, once, "")
    started: containers.DemoEngine | None = None
    try:
        url, started = containers.find(engine, folder.with_name(folder.name + "-engine"))
        containers.make_image(url, example_folder() / "containers" / "image")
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

    def steps(stage: Stage, session: ClientSession) -> None:
        route.remove_earlier(session)
        _play(stage, session, folder, engine, etcd)
        route.serve_a_route(stage, session, offset)

    return play(folder, offset, once, create, steps)


def _play(stage: Stage, session: ClientSession, folder: Path, engine: str, etcd: DemoEtcd | None) -> None:
    stage.say(f"{MACHINES} machines are up; leader is {session.call(cluster_verbs.STATUS())['leader']}")
    if etcd is not None:
        stage.say(f"the cluster's log is kept by {etcd.store}")
    if engine:
        stage.say(f"everything runs in containers, in the engine at {engine}")
    elif not shutil.which("haproxy", path=os.environ.get("PATH", "") + ":/usr/sbin"):
        stage.say("HAProxy is not installed: using a small example proxy instead")
    submit(stage, session, bool(engine))
    session.call(kv_verbs.PUT(key="/config/db", value="db-1.example:5432"))
    ports = lb_ports(session)
    stage.await_("the page", lambda: all(fetch(p)["database"] == "db-1.example:5432" for p in ports))
    stage.say(f"the page answers through both load balancers (ports {ports[0]} and {ports[1]})")
    client = Traffic(ports)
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
    stage.say(f"{client.good} requests, none failed (slowest {client.slowest_s * 1000:.0f} ms)")


def _change_database(stage: Stage, session: ClientSession, ports: list[int]) -> None:
    session.call(kv_verbs.PUT(key="/config/db", value="db-2.example:5432"))
    begun = time.monotonic()
    stage.await_(
        "the changed database address on every page",
        lambda: all(fetch(p)["database"] == "db-2.example:5432" for p in ports for _ in APIS),
    )
    stage.say(f"/config/db changed; every page shows it {time.monotonic() - begun:.2f} s later, nothing restarted")


def _lose_a_machine(stage: Stage, session: ClientSession, folder: Path, client: Traffic) -> None:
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


def _bring_it_back(stage: Stage, session: ClientSession, folder: Path) -> None:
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


def _lose_the_quorum(
    stage: Stage, session: ClientSession, folder: Path, client: Traffic, etcd: DemoEtcd | None
) -> None:
    """Freeze all host processes but one, or etcd: nothing can be decided, but the page is still served."""
    before = {row["unit"]: row["pid_or_container"] for row in session.call(unit_verbs.LIST())}
    left, *stopped = [home.name for home in local_cluster.homes(folder)]
    survivor = ClientSession("", f"unix://{folder / left / SOCKET_NAME}", STEP_S)
    what = f"the host processes of {' and '.join(stopped)} are" if etcd is None else "etcd is"
    stage.say(f"the control plane loses its quorum: {what} frozen")
    begun = time.monotonic()
    served = client.good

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

    stage.await_("the cluster to recover", is_whole)
    after = {row["unit"]: row["pid_or_container"] for row in survivor.call(unit_verbs.LIST())}
    if after != before:
        raise DemoFailed("units were restarted or moved because the quorum was lost")
    if client.failed:
        raise DemoFailed(f"{client.failed} requests failed without a quorum: {client.last_error}")
    stage.say("the quorum is back; no unit was restarted or moved")
