"""Finding the process that listens on a port, from the kernel's tables of real sockets."""

from __future__ import annotations

import asyncio
import os
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from argosy.drivers.processes.port import Processes
from argosy.drivers.units import listeners
from argosy_core.rules.workloads import Instance, Probe

pytestmark = pytest.mark.slow("It checks what the simulator replaces, and needs no cluster.")
#: Listens on a free port, which it prints, under the name of the engine's proxy.
PROXY = """
import socket, time
open("/proc/self/comm", "w").write("docker-proxy")
listener = socket.create_server(("127.0.0.1", 0))
print(listener.getsockname()[1], flush=True)
time.sleep(1000)
"""


def inode(listener: socket.socket) -> str:
    return str(os.fstat(listener.fileno()).st_ino)


@pytest.mark.parametrize(
    ("at", "asked"),
    [("127.0.0.1", "127.0.0.1"), ("0.0.0.0", "127.0.0.1"), ("::", "127.0.0.1"), ("::", "::1"), ("::1", "::1")],
)
def test_the_socket_that_answers_is_found(at: str, asked: str) -> None:
    """It may listen on one address or on all, in either family."""
    if ":" in at and not socket.has_dualstack_ipv6():
        pytest.skip("this machine has no IPv6")
    family = socket.AF_INET6 if ":" in at else socket.AF_INET
    with socket.create_server((at, 0), family=family, dualstack_ipv6=at == "::") as listener:
        port = listener.getsockname()[1]
        assert listeners.listening(asked, port) == {inode(listener)}
    assert not listeners.listening(asked, port)


def test_the_owner_of_a_socket_is_found() -> None:
    """The owner is a process of the unit, a foreign process, or an engine that listens for containers."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        sockets = frozenset({inode(listener)})
        assert listeners.foreign_owner(sockets, [os.getpid()]) == ""
        assert listeners.foreign_owner(sockets, []).startswith(f"process {os.getpid()} (")
    with subprocess.Popen([sys.executable, "-c", PROXY], stdout=subprocess.PIPE, text=True) as proxy:
        assert proxy.stdout is not None
        port = int(proxy.stdout.readline())
        assert listeners.foreign_owner(listeners.listening("127.0.0.1", port), []) == ""
        proxy.kill()


def test_a_container_answers_on_its_published_ports(tmp_path: Path) -> None:
    """Not at another port, and not where a process of the machine listens."""

    async def ask(port: int, published: set[int]) -> tuple[bool, str]:
        loop = asyncio.get_running_loop()
        instance = Instance("web.service", "c" * 64, 1, frozenset(published))
        return await Processes(loop, tmp_path)._prober.run(Probe("tcp", f":{port}", {}, 10.0, instance=instance))

    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
        well, told = asyncio.run(ask(port, set()))
        assert (well, told) == (False, f"port {port} is not published by this container: PublishPort= does that")
        well, told = asyncio.run(ask(port, {port}))
        assert not well and f"port {port} is answered by process {os.getpid()}" in told
