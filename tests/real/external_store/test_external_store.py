"""Clusters whose log is in a real etcd."""

from __future__ import annotations

import base64
import os
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from ...conformance import servers
from ...waiting import wait_until
from ..cluster import STAYS, Cluster, alive, port_offset

SLEEPS = f"[Service]\nExecStart=/bin/sleep 1000\n[X-Argosy]\n{STAYS}\n"


@contextmanager
def etcd(folder: Path, members: int) -> Iterator[servers.Server]:
    """Debian's etcd."""
    with servers.running(servers.debian_program("etcd"), members, folder / "etcd") as server:
        yield server


@contextmanager
def hosts(folder: Path, store: servers.Server) -> Iterator[Cluster]:
    """Three machines that keep their log in this etcd."""
    with port_offset() as offset:
        cluster = Cluster(folder, offset)
        try:
            cluster.create(store="etcd://" + ",".join(f"127.0.0.1:{port}" for port in store.client_ports))
            cluster.up()
            yield cluster
        finally:
            cluster.down()


@pytest.fixture(scope="module")
def store(tmp_path_factory: pytest.TempPathFactory) -> Iterator[servers.Server]:
    with etcd(tmp_path_factory.mktemp("store"), 1) as server:
        yield server


@pytest.fixture(scope="module")
def cluster(store: servers.Server, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with hosts(tmp_path_factory.mktemp("hosts"), store) as made:
        yield made


def copies(store: servers.Server, prefix: bytes) -> dict[bytes, bytes]:
    """Keys of etcd below a prefix."""

    def text(data: bytes) -> str:
        return base64.b64encode(data).decode()

    end = prefix[:-1] + bytes([prefix[-1] + 1])
    found = store.v3("kv/range", {"key": text(prefix), "range_end": text(end)}).json().get("kvs", [])
    return {base64.b64decode(pair["key"]): base64.b64decode(pair.get("value", "")) for pair in found}


def running(cluster: Cluster) -> list[dict[str, Any]]:
    """The rows of units that run."""
    return [row for row in cluster.units() if row["active"] == "active"]


def test_one_host_is_enough(cluster: Cluster) -> None:
    """Two of three are lost: writes go on, nothing acknowledged is lost, and the others catch up."""
    cluster.submit("s@", "[Service]\nExecStart=/bin/sleep 1000\n")
    cluster.start("s@1", "s@2", "s@3")
    with cluster.writer("/one") as writer:
        writer.await_more(20)
        first = cluster.leader()
        cluster.local("kill", first)
        wait_until("another leader", lambda: cluster.leader() != first)
        wait_until(
            "its units elsewhere",
            lambda: len(machines := [row["machine"] for row in running(cluster)]) == 3 and first not in machines,
        )
        second = cluster.leader()
        writer.await_more(5)
        cluster.local("kill", second)
        (last,) = set(cluster.names()) - {first, second}
        wait_until("all units on the last host", lambda: [row["machine"] for row in running(cluster)] == [last] * 3)
        writer.await_more(20)
    cluster.assert_kept(writer, "/one")
    for machine in (first, second):
        cluster.local("boot", machine)
    cluster.await_ready()
    cluster.assert_kept(writer, "/one")
    wait_until("all hosts to count again", lambda: cluster.ask("cluster.status")["quorum_margin"] == 2)
    cluster.destroy_all()


@pytest.mark.slow("It adds little to the merge check.")
def test_keys_are_stored_in_etcd(cluster: Cluster, store: servers.Server) -> None:
    prefix = f"/argosy/{cluster.ask('cluster.status')['name']}/keys".encode()
    cluster.http(1, "PUT", "/v2/keys/services/api", {"value": "10.0.0.1:80"})
    copy = prefix + b"/services/api"
    wait_until("its copy", lambda: copies(store, prefix).get(copy) == b"10.0.0.1:80")
    assert any(key.startswith(prefix + b"/_argosy/machines/") for key in copies(store, prefix))
    cluster.http(1, "DELETE", "/v2/keys/services/api")
    wait_until("its end", lambda: copy not in copies(store, prefix))


def test_the_store_moves_while_units_run(cluster: Cluster) -> None:
    """To the hosts and back: no unit is restarted, and fences and revisions never decrease."""
    cluster.submit("steady", SLEEPS)
    cluster.start("steady")
    before, revision = cluster.row("steady"), cluster.ask("cluster.status")["revision"]
    with cluster.writer("/moved") as writer:
        for place in ("built-in", "etcd"):
            writer.await_more(5)
            cluster.ok("cluster", "move-store", place)
            assert cluster.ask("cluster.status")["store"] == place
            writer.await_more(5)
    cluster.assert_kept(writer, "/moved")
    after = cluster.row("steady")
    assert (after["pid_or_container"], after["restarts"]) == (before["pid_or_container"], 0)
    assert cluster.ask("cluster.status")["revision"] > revision
    cluster.destroy_all()


def test_units_outlive_a_loss_of_etcd(cluster: Cluster, store: servers.Server) -> None:
    cluster.submit("steady", SLEEPS)
    cluster.start("steady")
    pid = cluster.row("steady")["pid_or_container"]
    found = subprocess.run(
        ["pgrep", "-f", f"listen-client-urls {store.url}"], capture_output=True, text=True, check=True
    )
    (process,) = map(int, found.stdout.split())
    os.kill(process, signal.SIGSTOP)
    try:
        wait_until("a write to fail", lambda: cluster.http(1, "PUT", "/v2/keys/x", {"value": "1"}).status >= 500)
        assert alive(pid)
    finally:
        os.kill(process, signal.SIGCONT)
    wait_until("a write", lambda: cluster.http(1, "PUT", "/v2/keys/x", {"value": "2"}).status in (200, 201))
    wait_until("the unit's state", lambda: cluster.row("steady")["active"] == "active")
    assert cluster.row("steady")["pid_or_container"] == pid
    cluster.destroy_all()


def test_members_of_etcd_and_hosts_are_killed(tmp_path: Path) -> None:
    """Three members of etcd and three hosts: one of each is killed or frozen at a time, while clients write."""
    with etcd(tmp_path, 3) as store, hosts(tmp_path, store) as cluster:
        cluster.submit("steady", SLEEPS)
        cluster.start("steady")
        with cluster.writer("/chaos") as writer:
            for port in store.client_ports:
                pattern = f"listen-client-urls http://127.0.0.1:{port}"
                found = subprocess.run(["pgrep", "-f", pattern], capture_output=True, text=True, check=True)
                os.kill(int(found.stdout), signal.SIGSTOP)
                writer.await_more(10)
                leader = cluster.leader()
                cluster.await_new_host(leader, cluster.kill_host(leader))
                writer.await_more(10)
                os.kill(int(found.stdout), signal.SIGCONT)
        cluster.await_ready()
        cluster.assert_kept(writer, "/chaos")
