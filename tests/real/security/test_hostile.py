"""Hostile clients on every listener of a cluster must not affect a normal client."""

from __future__ import annotations

import socket
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from argosy.gateway.v3.watch import CONNECTION_WATCHES_MAX

from ...attacks import (
    Attacker,
    bodies_behind_a_long_poll,
    floods,
    garbage,
    guests,
    half_requests,
    watch_request,
    watched_writes,
    watches,
    window_updates,
)
from ...waiting import wait_until
from ..cluster import Cluster, request
from ..hosts import Hosts

#: Megabytes of memory that a host may have while it is attacked; it starts with about 80.
HOST_MB_MAX = 400


def memory_mb(pid: int) -> int:
    """Resident memory of a process."""
    fields = dict(line.split(":", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines())
    return int(fields["VmRSS"].split()[0]) // 1024


@pytest.fixture
def attacker(cluster: Cluster) -> Iterator[Attacker]:
    made = Attacker(cluster.client_port(1), int(cluster.transport(1).rpartition(":")[2]))
    yield made
    made.close()


@pytest.mark.parametrize(
    "attack",
    [
        half_requests,
        window_updates,
        watched_writes,
        *(attack for attack in (bodies_behind_a_long_poll, floods, watches, guests, garbage)),
    ],
)
def test_a_normal_client_is_served_beside_a_hostile_one(
    cluster: Cluster, attacker: Attacker, attack: Callable[[Attacker], None]
) -> None:
    """No host loses its lease, is started again or grows beyond the limit."""
    hosts = [cluster.host_pid(machine) for machine in cluster.names()]
    leases = leases_of(cluster)
    with cluster.writer(f"/beside/{attack.__name__}") as writer:
        writer.await_more(5)
        attack(attacker)
        assert max(map(memory_mb, hosts)) < HOST_MB_MAX
        writer.await_more(50)
    assert leases_of(cluster) == leases
    assert [cluster.host_pid(machine) for machine in cluster.names()] == hosts
    cluster.assert_kept(writer, f"/beside/{attack.__name__}")


def leases_of(cluster: Cluster) -> list[str]:
    """The leases that the hosts had so far, as they log them."""
    logs = [(cluster.dir / machine / "host.log").read_text() for machine in cluster.names()]
    return [line.partition(": machine ")[2] for log in logs for line in log.splitlines() if "holds lease" in line]


def test_the_watches_of_a_connection_are_bounded(cluster: Cluster) -> None:
    """The watch beyond the limit is refused with the limit's name, and the others stay."""
    with socket.create_connection(("127.0.0.1", cluster.client_port(1)), timeout=120) as connection:
        connection.sendall(watch_request(CONNECTION_WATCHES_MAX + 1))
        told = b""
        while b"connection_watches_max" not in told:
            data = connection.recv(1_000_000)
            assert data, told[-1000:]
            told = told[-1000:] + data
        assert request(cluster.client_port(1), "PUT", "/v2/keys/b", {"value": "1"}).status in (200, 201)


def test_idle_connections_do_not_exhaust_file_descriptors(tmp_path: Path) -> None:
    """A host with a limit of 1,024 descriptors survives 1,100 connections; units get the host's original limit."""
    unit = tmp_path / "limit.service"
    unit.write_text("[Service]\nExecStart=/bin/sh -c 'ulimit -n; exec sleep 999'\n")
    with Hosts.at_free_ports(tmp_path, 1, "prlimit", "--nofile=300:1024", "--") as hosts:
        hosts.found()
        http_port, link = hosts.port(1), int(hosts.address(1).rpartition(":")[2])
        with ExitStack() as stack:
            for port in [http_port] * 1100 + [link] * 300:
                stack.enter_context(socket.create_connection(("127.0.0.1", port), timeout=60))
            assert request(http_port, "PUT", "/v2/keys/a", {"value": "1"}, 60).status == 201
            assert len(list(Path(f"/proc/{hosts.running[1].pid}/fd").iterdir())) < 900
            hosts.ok("unit", "submit", str(unit))
            hosts.ok("unit", "start", "limit")
        wait_until("the unit's limit", lambda: "300" in hosts.ok("unit", "logs", "limit").split())
        hosts.ok("unit", "destroy", "limit")
