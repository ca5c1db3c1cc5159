"""The ingress of a local cluster, as its users see it."""

from __future__ import annotations

import json
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from argosy.cli.provision import local_cluster
from argosy.drivers.ingress.control import Control
from argosy.drivers.units.credentials import Credentials
from argosy_core.rules.ingress.proxy import ProxyError
from argosy_core.rules.ingress.records import UNIT

from ...waiting import PATIENCE_S, wait_until
from ..cluster import STAYS, Cluster, run_argosy, running, signal_process
from . import backend
from .clients import Traffic, event_stream, finish, get, hold, needs_haproxy, websocket

pytestmark = [needs_haproxy]


def unit_file(route: str, version: int = 1, more: str = "") -> str:
    program = f'ExecStart="{sys.executable}" -IS "{backend.__file__}"\nEnvironment=VERSION={version}'
    health = "HealthCheck=tcp://:PORT\nHealthInterval=200ms\nHealthRetries=100\nUpdate=parallel 1, monitor 200ms"
    return f"[Service]\n{program}\n[X-Argosy]\nRoute={route}\n{health}\n{STAYS}\n{more}"


def ports(cluster: Cluster, base: int = local_cluster.INGRESS_HTTP) -> list[int]:
    return [base + number + cluster.offset for number in range(1, cluster.machines + 1)]


def argosy(cluster: Cluster, *words: str) -> subprocess.CompletedProcess[str]:
    return run_argosy(cluster.home, "--context", str(cluster.context), "--timeout", str(PATIENCE_S), *words)


def directory(cluster: Cluster, machine: str) -> Path:
    return Credentials(cluster.dir / machine).folder("ingress")


def workers(cluster: Cluster) -> list[int]:
    return [wait_until("HAProxy", partial(_worker, cluster, name)) for name in cluster.names()]


def await_instances(cluster: Cluster, host: str, count: int) -> None:
    for port in ports(cluster):
        wait_until(host, lambda port=port: len({get(port, host).text for _ in range(count)} - NOT_SERVED) == count)


NOT_SERVED = {
    "404 Not Found: no route for this host name and path\n",
    "503 Service Unavailable: this route has no healthy instance\n",
}


@pytest.fixture(scope="module")
def shop(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Three machines with an ingress each, and two instances behind ``shop.test``."""
    with running(tmp_path_factory.mktemp("ingress"), metadata={"m1": {"edge": "yes"}}) as cluster:
        cluster.submit("shop@", unit_file("shop.test,tls=none secure.test"))
        done = argosy(cluster, "ingress", "enable")
        assert done.returncode == 0, done.stderr + cluster.host_logs()
        cluster.start("shop@1", "shop@2")
        await_instances(cluster, "shop.test", 2)
        yield cluster


def test_every_machine_serves_a_route_over_https_with_the_authority_of_the_cluster(shop: Cluster) -> None:
    authority = argosy(shop, "certificate", "authority").stdout
    for plain, secure in zip(ports(shop), ports(shop, local_cluster.INGRESS_HTTPS), strict=True):
        assert get(plain, "secure.test/a").location == f"https://secure.test:{secure}/a"
        reply = wait_until("the certificate", lambda secure=secure: get(secure, "secure.test", True, authority))
        assert reply.seen["headers"]["x-forwarded-proto"] == ["https"]
    rows = json.loads(argosy(shop, "ingress", "list", "--json").stdout)
    assert [(row["route"], row["service"], row["tls"], row["instances"]) for row in rows] == [
        ("secure.test", "shop", "internal", 2),
        ("shop.test", "shop", "none", 2),
    ]
    counted = 'argosy_ingress_requests_total{code="2xx",route="secure.test"} 1'
    wait_until("the metrics", lambda: counted in shop.http(1, "GET", "/metrics").text)


def test_a_rolling_update_loses_no_request_and_reloads_nothing(shop: Cluster) -> None:
    before = workers(shop)
    with Traffic("shop.test", *ports(shop)) as traffic:
        path = shop.write_unit("shop@.service", unit_file("shop.test,tls=none secure.test", 2))
        done = argosy(shop, "unit", "update", str(path))
        assert done.returncode == 0, done.stderr
        traffic.await_more()
    assert not traffic.failures
    assert workers(shop) == before


def test_a_destroyed_unit_finishes_its_request_and_its_route_goes(shop: Cluster) -> None:
    shop.submit("slow", unit_file("slow.test,tls=none"))
    shop.start("slow")
    await_instances(shop, "slow.test", 1)
    held = hold(ports(shop)[0], "slow.test")
    shop.ask("unit.destroy", units=["slow"], no_block=True)
    wait_until("the route to go", lambda: all(get(port, "slow.test").status == 404 for port in ports(shop)))
    assert finish(held) == "slow.service"
    wait_until("the unit to go", lambda: not shop.rows("slow"))


def test_an_only_instance_restarts_without_a_failed_request_or_a_wait_for_its_streams(shop: Cluster) -> None:
    shop.submit("only", unit_file("only.test,tls=none"))
    shop.start("only")
    await_instances(shop, "only.test", 1)
    first, second, _ = ports(shop)
    with websocket(first, "only.test"), event_stream(second, "only.test"), Traffic("only.test", *ports(shop)) as load:
        assert argosy(shop, "unit", "restart", "only").returncode == 0
        load.await_more()
    assert not load.failures
    assert "only.service is stopped, though" not in shop.host_logs()
    assert argosy(shop, "unit", "stop", "only").returncode == 0
    assert get(first, "only.test").status == 503
    shop.destroy("only")
    wait_until("the route to go", lambda: all(get(port, "only.test").status == 404 for port in ports(shop)))


def test_a_release_that_stops_first_says_for_how_long_visitors_have_waited(shop: Cluster, tmp_path: Path) -> None:
    def deploy(version: int) -> list[dict[str, object]]:
        text = unit_file("kiosk.test,tls=none", version, "WithdrawDelay=1s\n").replace("parallel 1", "order stop-first")
        (tmp_path / "web.service").write_text(text)
        return list(shop.json("app", "deploy", str(tmp_path), "--name", "kiosk")["interruptions"])

    assert not deploy(1)
    await_instances(shop, "kiosk.test", 1)
    with Traffic("kiosk.test", *ports(shop)) as load:
        [found] = deploy(2)
        load.await_more()
    assert (found["route"], found["refused_s"]) == ("kiosk.test", 0) and found["waited_s"] and not load.failures
    shop.ok("app", "remove", "kiosk")
    wait_until("the route to go", lambda: all(get(port, "kiosk.test").status == 404 for port in ports(shop)))


def test_a_restarted_host_takes_over_haproxy(shop: Cluster) -> None:
    before = workers(shop)
    with Traffic("shop.test", *ports(shop)) as traffic:
        old = shop.host_pid("m2")
        signal_process(old, signal.SIGTERM)
        shop.await_new_host("m2", old)
        shop.await_whole()
        shop.start("shop@3")
        await_instances(shop, "shop.test", 3)
        shop.destroy("shop@3")
        traffic.await_more()
    assert not traffic.failures
    assert workers(shop) == before


def test_without_a_quorum_haproxy_is_restarted_and_avoids_a_dead_instance(shop: Cluster) -> None:
    port, victim, worker = ports(shop)[0], shop.row("shop@1")["pid_or_container"], workers(shop)[0]
    for machine in ("m2", "m3"):
        local_cluster.pause(shop.dir, machine, True)
    try:
        wait_until("the quorum to be lost", lambda: shop.http(1, "GET", "/health").status != 200)
        signal_process(int(victim), signal.SIGKILL)
        signal_process(worker, signal.SIGKILL)
        wait_until("another HAProxy", lambda: _worker(shop, "m1") not in (0, worker) and get(port, "shop.test"))
        assert {get(port, "shop.test").seen["name"] for _ in range(6)} == {"shop@2.service"}
    finally:
        for machine in ("m2", "m3"):
            local_cluster.pause(shop.dir, machine, False)
    shop.close()
    shop.await_whole()


def _worker(cluster: Cluster, machine: str) -> int:
    try:
        return Control(directory(cluster, machine)).processes().worker
    except ProxyError:
        return 0


def test_disabling_leaves_no_keys_and_a_taken_port_is_named_until_it_is_free(shop: Cluster) -> None:
    assert argosy(shop, "ingress", "disable").stdout == "ingress: disabled\n"
    wait_until("the keys to go", lambda: not any(directory(shop, name).exists() for name in shop.names()))
    with socket.create_server(("127.0.0.1", ports(shop)[0])):
        done = argosy(shop, "ingress", "enable", "--machine-metadata", "edge=yes")
        assert done.returncode == 1
        assert f"m1: HAProxy cannot start: port {ports(shop)[0]} is in use by process" in done.stderr
        assert {row["state"] for row in shop.ask("ingress.list")["routes"]} == {"no ingress"}
    wait_until("HAProxy to serve", lambda: get(ports(shop)[0], "shop.test").status == 200)
    assert [row["machine"] for row in shop.rows(UNIT)] == ["m1"]
