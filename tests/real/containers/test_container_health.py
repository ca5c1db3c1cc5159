"""When a container is ready in a real engine, whose proxy accepts connections whether the container listens or not."""

from __future__ import annotations

import asyncio
import json
import os
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from argosy.drivers.units.probes import Prober
from argosy_core.rules.workloads import Instance, Probe

from ...waiting import wait_until
from ..cluster import STAYS, Cluster, running
from ..engine import IMAGE, EngineHere, missing

pytestmark = pytest.mark.skipif(bool(missing()), reason=missing())

NOBODY = 65534
PUBLISHED = "PublishPort=127.0.0.1:sql:3306"
LISTENS, DEAF = "Exec=httpd -f -p 3306", "Exec=sleep 3000"
#: Units by name: their lines of [Container].
HEALTHY = {
    "bridge": f"{PUBLISHED}\n{LISTENS}",
    "ipv4-only": f"{PUBLISHED}\nExec=httpd -f -p 0.0.0.0:3306",
    "own-network": f"{PUBLISHED}\n{LISTENS}\nNetwork=own",
    "host": "Network=host\nExec=httpd -f -p 127.0.0.1:${PORT}",
}
DEAD = {
    "deaf": f"{PUBLISHED}\n{DEAF}",
    "loopback-only": f"{PUBLISHED}\nExec=httpd -f -p 127.0.0.1:3306",
    "other-port": f"{PUBLISHED}\nExec=httpd -f -p 3307",
}


def file_of(cluster: Cluster, name: str, lines: str) -> Path:
    own = (
        f"{STAYS}\nPort=sql\nAnnounce=/services/{name}\nHealthCheck=tcp://:PORT\nHealthTimeout=60s\nHealthStartPeriod=0"
    )
    text = f"[Container]\nImage={IMAGE}\nPull=never\nStopSignal=KILL\n{lines}\n[X-Argosy]\n{own}\nWithdrawDelay=0\nUpdate=monitor 0s, deadline 10s\n"
    return cluster.write_unit(f"{name}.container", text)


@pytest.fixture(scope="module")
def engine(shared_engine: EngineHere) -> Iterator[EngineHere]:
    """The module's engine, with a user-defined network."""
    with shared_engine.client() as client:
        client.create_network("own", ipam={"Config": [{"Subnet": f"198.19.{os.getpid() % 256}.0/24"}]})
        try:
            yield shared_engine
        finally:
            shared_engine.remove_all()
            client.remove_network("own")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory, engine: EngineHere) -> Iterator[Cluster]:
    """One machine on which all the units are started."""
    with running(tmp_path_factory.mktemp("cluster"), 1, engine=engine.url) as made:
        units = HEALTHY | DEAD
        made.ok("unit", "submit", *(str(file_of(made, name, lines)) for name, lines in units.items()))
        made.ask("unit.start", units=list(units), no_block=True)
        yield made


def checked(cluster: Cluster, name: str) -> str:
    """The health of a unit, once a check of it has ended."""

    def poll() -> str:
        health = str(cluster.row(name)["health"])
        reason = cluster.ask("unit.why", unit=name)
        return health if health != "none" and "not checked yet" not in json.dumps(reason) else ""

    return wait_until(f"a check of {name}", poll)


def is_announced(cluster: Cluster, name: str) -> bool:
    return bool(cluster.ask("kv.ls", key=f"/services/{name}/")["items"])


@pytest.mark.parametrize("name", HEALTHY)
def test_a_container_that_listens_is_healthy_and_announced(cluster: Cluster, name: str) -> None:
    wait_until("it is announced", lambda: is_announced(cluster, name))
    assert cluster.row(name)["health"] == "passing"


@pytest.mark.parametrize("name", DEAD)
def test_an_unreachable_container_is_neither_healthy_nor_announced(cluster: Cluster, name: str) -> None:
    assert checked(cluster, name) == "failing"
    assert "port 3306 of the container" in cluster.ok("unit", "why", name)
    assert not is_announced(cluster, name)


def start_routed(cluster: Cluster, name: str, lines: str) -> None:
    """Start a unit with a route to its port 3306, and wait until it runs."""
    own = f"{STAYS}\nPort=sql\nRoute={name}.test\nWithdrawDelay=0"
    text = f"[Container]\nImage={IMAGE}\nPull=never\nStopSignal=KILL\n{PUBLISHED}\n{lines}\n[X-Argosy]\n{own}\n"
    cluster.ok("unit", "submit", str(cluster.write_unit(f"{name}.container", text)))
    cluster.ask("unit.start", units=[name], no_block=True)
    wait_until("it runs", lambda: any(row["active"] == "active" for row in cluster.rows(name)))


def test_a_routed_container_is_checked_long_before_its_interval(cluster: Cluster) -> None:
    """The first check hangs and is killed. Each one notes whether another is still running."""
    check = "pidof tail && touch /overlap; [ -e /hung ] || { touch /hung; exec tail -f /hung; }; rm /ready"
    start_routed(cluster, "early", f"{DEAF}\nHealthCmd={check}\nHealthInterval=1h\nHealthTimeout=2s\nHealthRetries=1")
    assert cluster.row("early")["health"] == "failing"
    cluster.ok("unit", "exec", "early", "--", "touch", "/ready")
    wait_until("it is healthy", lambda: cluster.row("early")["health"] == "passing")
    cluster.ok("unit", "exec", "early", "--", "test", "-e", "/hung", "-a", "!", "-e", "/overlap")


def test_without_a_check_the_port_of_the_container_decides(cluster: Cluster) -> None:
    start_routed(cluster, "unchecked", DEAF)
    assert "nothing listens at port 3306" in cluster.ok("unit", "why", "unchecked")
    cluster.ok("unit", "exec", "unchecked", "--", "sh", "-c", "httpd -p 3306 </dev/null >/dev/null 2>&1")
    wait_until("it is ready", lambda: cluster.row("unchecked")["health"] == "none")


def verdict(instance: Instance, port: int, uid: int, timeout: float = 60.0) -> bool:
    """Whether a check passes in a process of this user."""
    probe = Probe("tcp", f":{port}", {}, timeout, instance=instance)

    def ask() -> bool:
        return asyncio.run(Prober(lambda _: []).run(probe))[0]

    if uid == 0:
        return ask()
    verdict(instance, port, 0, timeout)  # imports what the other user may not be allowed to read
    pid = os.fork()
    if pid == 0:
        status = 2
        try:
            os.setuid(uid)
            status = int(not ask())
        finally:
            os._exit(status)
    return {0: True, 1: False}[os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])]


def instance_of(cluster: Cluster, engine: EngineHere, name: str) -> tuple[Instance, int]:
    row = cluster.row(name)
    container, port = row["pid_or_container"], row["ports"]["sql"]
    with engine.client() as client:
        pid = client.inspect_container(container)["State"]["Pid"]
    return Instance(name, container, pid, frozenset({port}), {port: 3306}), port


def test_an_unprivileged_host_detects_whether_a_container_listens(cluster: Cluster, engine: EngineHere) -> None:
    wait_until("it is announced", lambda: is_announced(cluster, "bridge"))
    checked(cluster, "deaf")
    assert verdict(*instance_of(cluster, engine, "bridge"), NOBODY)
    assert not verdict(*instance_of(cluster, engine, "deaf"), NOBODY)


def test_listening_is_detected_in_containers_that_cannot_be_inspected(cluster: Cluster, engine: EngineHere) -> None:
    """Such as one in a virtual machine, or that of ``docker run`` in ExecStart=."""
    wait_until("it is announced", lambda: is_announced(cluster, "bridge"))
    checked(cluster, "deaf")
    healthy, port = instance_of(cluster, engine, "bridge")
    wait_until("it passes", lambda: verdict(replace(healthy, pid=0), port, 0, timeout=1.0))
    deaf, port = instance_of(cluster, engine, "deaf")
    assert not verdict(replace(deaf, pid=0), port, 0)
    assert not verdict(Instance("docker-run.service"), port, 0)


def test_the_rollout_of_a_dead_version_fails(cluster: Cluster) -> None:
    cluster.ok("unit", "start", str(file_of(cluster, "shop", HEALTHY["bridge"])))
    wait_until("it is announced", lambda: is_announced(cluster, "shop"))
    done = cluster.argosy("unit", "update", str(file_of(cluster, "shop", DEAD["deaf"])))
    assert done.returncode == 1 and "it did not become healthy" in done.stdout, done.stdout + done.stderr
    wait_until("the old version is announced", lambda: is_announced(cluster, "shop"))
    assert LISTENS in cluster.ok("unit", "cat", "shop")


def test_health_and_history_outlive_the_host_process(cluster: Cluster) -> None:
    """Those of a container, and of a process with a shim."""
    cluster.submit("process", f"[Service]\nExecStart=/bin/sleep 1000\n[X-Argosy]\n{STAYS}\n")
    cluster.start("process")
    wait_until("it is announced", lambda: is_announced(cluster, "bridge"))
    before = {unit: cluster.ask("unit.history", unit=unit) for unit in ("process", "bridge")}
    cluster.await_new_host("m1", cluster.kill_host("m1"))
    cluster.await_ready()
    cluster.ok("unit", "restart", "host")  # by then, the new host process has adopted its units
    wait_until("it is announced", lambda: is_announced(cluster, "bridge"))
    assert {unit: cluster.ask("unit.history", unit=unit) for unit in before} == before
