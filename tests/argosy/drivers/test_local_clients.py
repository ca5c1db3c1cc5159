"""The kernel tells who has made a connection. Here that is the test's own process, on loopback."""

from __future__ import annotations

import os
import shutil
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from argosy.drivers import local_clients
from argosy.drivers.local_clients import LocalClient, LocalClients
from argosy.drivers.machine import socket_holders, tcp_sockets
from argosy.drivers.systemd import paths

CONTAINER = "c0" * 32


@pytest.fixture
def connection() -> Iterator[socket.socket]:
    with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()) as client:
        yield client


@pytest.fixture
def clients(tmp_path: Path) -> LocalClients:
    return LocalClients(tmp_path, lambda container: "", lambda pid: "")


@pytest.mark.parametrize("has_tcp_diag", [True, False])
def test_a_socket_counts_only_while_it_is_open(clients, connection, monkeypatch, has_tcp_diag: bool) -> None:
    if not has_tcp_diag:
        monkeypatch.setattr(tcp_sockets, "ask_kernel", lambda own, other: None)
    ends = (connection.getsockname(), connection.getpeername())
    assert clients.identify(*ends) == LocalClient(is_privileged=True)
    connection.shutdown(socket.SHUT_WR)
    assert clients.identify(*ends) == LocalClient(is_privileged=True)
    connection.close()
    assert clients.identify(*ends) == LocalClient()


def test_a_listener_of_the_same_port_is_not_the_client(clients, connection) -> None:
    assert clients.identify(connection.getpeername(), ("127.0.0.1", 1)) == LocalClient()


MASQUERADED = """
import socket, subprocess
from pathlib import Path
from argosy.drivers.local_clients import LocalClients

subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
subprocess.run(["nft", "table ip t { chain c { type nat hook postrouting priority 100; snat to 127.0.0.9; }; }"], check=True)
server = socket.create_server(("127.0.0.2", 0))
client = socket.create_connection(server.getsockname())
_, seen = server.accept()
print(seen[0], LocalClients(Path(), str, lambda pid: "", "127.0.0.2").identify(seen, server.getsockname()).is_privileged)
"""


@pytest.mark.skipif(os.geteuid() != 0 or not shutil.which("nft"), reason="It needs root, and nftables.")
def test_a_client_is_found_although_the_firewall_has_changed_its_address() -> None:
    command = ["unshare", "--net", sys.executable, "-c", MASQUERADED]
    assert subprocess.check_output(command, text=True, cwd=Path(__file__).parents[3]) == "127.0.0.9 True\n"


def test_the_search_is_limited(clients, connection, monkeypatch) -> None:
    monkeypatch.setattr(socket_holders, "DESCRIPTORS_MAX", 0)
    assert clients.identify(connection.getsockname(), connection.getpeername()) == LocalClient()


@pytest.mark.parametrize("service", ["api@1.service", "api@1:stop.0.service"])
def test_a_service_of_systemd_counts_only_in_the_slice_of_units(clients, connection, monkeypatch, tmp_path, service):
    monkeypatch.setattr(local_clients, "service_of", lambda pid: service)
    monkeypatch.setattr(paths, "slice_group", lambda is_fenced: tmp_path / "slice")
    (tmp_path / "units/api@1.service").mkdir(parents=True)
    (tmp_path / "units/api@1.service/systemd.json").touch()
    ends = (connection.getsockname(), connection.getpeername())
    assert clients.identify(*ends).unit == ""
    (tmp_path / "slice" / service).mkdir(parents=True)
    (tmp_path / "slice" / service / "cgroup.procs").write_text(f"{os.getpid()}\n")
    assert clients.identify(*ends).unit == "api@1.service"


@pytest.mark.parametrize(
    ("group", "is_forged"),
    [
        (f"/system.slice/docker-{CONTAINER}.scope", False),
        (f"/docker/{CONTAINER}/system.slice/inner.service", False),
        (f"/user.slice/user@{os.geteuid()}.service/docker-{CONTAINER}.scope", False),
        (f"/user.slice/user@{os.geteuid() + 1}.service/docker-{CONTAINER}.scope", True),
    ],
)
def test_another_user_cannot_name_a_group_after_a_container(group: str, is_forged: bool) -> None:
    own = "0::/system.slice/argosy.service\n"
    assert socket_holders.container_in(f"0::{group}\n", own) == CONTAINER
    assert socket_holders.is_named_by_stranger(f"0::{group}\n", CONTAINER, own) is is_forged


def test_the_container_of_the_host_itself_is_its_machine() -> None:
    assert socket_holders.container_in(f"0::/docker/{CONTAINER}\n", f"0::/docker/{CONTAINER}\n") == ""
