"""The driver without HAProxy: what it refuses to trust, and when it writes its files."""

from __future__ import annotations

import os
import socket
from contextlib import closing
from pathlib import Path
from unittest.mock import Mock

import pytest

from argosy.drivers.ingress.addresses import Addresses
from argosy.drivers.ingress.driver import Driver
from argosy.drivers.ingress.files import Files
from argosy.drivers.machine import interfaces
from argosy.drivers.units import credentials
from argosy_core.rules.ingress.address import Address
from argosy_core.rules.ingress.haproxy import config
from argosy_core.rules.ingress.haproxy.unit import CONFIG, MASTER_SOCKET
from argosy_core.rules.ingress.proxy import Layout, Server, Wanted
from argosy_core.rules.ingress.records import RouteRecord
from argosy_core.rules.ingress.table import RouteTable
from argosy_core.rules.records import EndpointRecord, NamedPort


def test_another_machine_cannot_lead_requests_to_a_bridge_of_this_one(monkeypatch: pytest.MonkeyPatch) -> None:
    own = {"eth0": "192.0.2.1", "docker0": "198.51.100.1"}
    monkeypatch.setattr(socket, "if_nameindex", lambda: list(enumerate(own)))
    monkeypatch.setattr(interfaces, "address_of_interface", own.get)
    table = RouteTable("m1", own["eth0"])
    table.set_route("shop.test", RouteRecord("shop"))
    for number, address in enumerate((*own.values(), "192.0.2.2")):
        ports = (NamedPort("http", 4001),)
        record = EndpointRecord("shop", f"shop@{number}.service", "a1", 1, address, ports, routes={"shop.test": ""})
        table.set_endpoint(record.key, record)
    (servers,) = Addresses().backends(table.servers()).values()
    assert {server.host for server in servers.values()} == {"192.0.2.1", "192.0.2.2"}


def test_files_and_sockets_that_another_user_has_prepared_are_not_used(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    host_user = os.geteuid() + 1
    monkeypatch.setattr(credentials, "_in_memory", lambda: tmp_path)
    monkeypatch.setattr(os, "geteuid", lambda: host_user)
    files = Files(credentials.Credentials(tmp_path))
    files.directory.mkdir(parents=True)
    (files.directory / CONFIG).touch()
    monkeypatch.chdir(files.directory)
    with closing(socket.socket(socket.AF_UNIX)) as master:
        master.bind(MASTER_SOCKET)
        master.listen()
        driver = Driver(files, config.Machine(Address("127.0.0.1", 80), Address("127.0.0.1", 443)))
        assert not files.exist()
        assert not driver.apply(Wanted(Layout({}), {}, {})).is_running
    with pytest.raises(PermissionError, match="belongs to somebody else"):
        files.create()


def test_the_files_follow_servers_that_never_stop_changing(monkeypatch: pytest.MonkeyPatch) -> None:
    clock, files, layout = Mock(), Mock(), Layout({"shop.test": False})
    monkeypatch.setattr("argosy.drivers.ingress.driver.time", clock)
    driver = Driver(files, config.Machine(Address("127.0.0.1", 80), Address("127.0.0.1", 443)))
    for step in range(25):
        clock.monotonic.return_value = step / 2
        server = Server("shop", "127.0.0.1", 4000 + step)
        driver._save_when_quiet(layout, {config.backend_name("shop.test"): {config.server_name(server): server}})
    written = [call.args[1] for call in files.write.call_args_list if call.args[0] == CONFIG]
    assert len(written) == 2 and b"127.0.0.1:4010 " in written[0]
