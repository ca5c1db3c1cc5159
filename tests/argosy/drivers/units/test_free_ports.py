"""The ports that ``Port=`` assigns."""

import asyncio
import socket
from contextlib import closing

from argosy.drivers.processes import port
from argosy.drivers.processes.port import Processes


def test_hosts_on_one_computer_never_assign_the_same_port(tmp_path, monkeypatch):
    """The kernel chooses among some 7,000 ports at random, so 400 choices would all but certainly repeat one."""
    monkeypatch.setattr(port, "PORT_RESERVED_S", 0.0)
    with closing(asyncio.new_event_loop()) as loop:
        hosts = [Processes(loop, tmp_path / name) for name in ("m1", "m2")]
        assigned = [host.free_port() for host in hosts for _ in range(200)]
        loop.run_until_complete(asyncio.sleep(0.001))  # The reservations end.
    assert len(set(assigned)) == 400


def test_a_program_can_bind_its_port_without_socket_options(tmp_path, monkeypatch):
    monkeypatch.setattr(port, "PORT_RESERVED_S", 0.0)
    with closing(asyncio.new_event_loop()) as loop, socket.socket() as server:
        assigned = Processes(loop, tmp_path).free_port()
        server.bind(("127.0.0.1", assigned))
        assert server.getsockname()[1] == assigned
        loop.run_until_complete(asyncio.sleep(0.001))
