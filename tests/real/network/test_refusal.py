"""The firewall with which the container guard cuts off a container, in two network namespaces without a cluster."""

from __future__ import annotations

import os
import subprocess
import sys
from contextlib import ExitStack

import pytest

from argosy.drivers.storage_watch import Firewall

from ..namespaces import Network, missing

pytestmark = pytest.mark.slow("It checks what the simulator replaces, and needs no cluster.")
#: Says each line that a client sends, and acknowledges it.
SERVER = """
import socket, threading
def serve(link):
    for line in link.makefile():
        print(line, end="", flush=True)
        link.sendall(b"stored\\n")
with socket.create_server(("", 80)) as listener:
    print("ready", flush=True)
    while True:
        threading.Thread(target=serve, args=listener.accept()[:1], daemon=True).start()
"""
#: Sends each line of its input, on one connection for as long as that lasts, and says the outcome.
CLIENT = """
import socket, sys
link = None
for line in sys.stdin:
    try:
        link = link or socket.create_connection((sys.argv[1], 80), 30)
        link.sendall(line.encode())
        print(link.recv(100).decode().strip(), flush=True)
    except OSError as error:
        link = None
        print(type(error).__name__, flush=True)
"""


@pytest.mark.skipif(bool(missing()), reason=missing())
def test_open_and_new_connections_are_refused_until_the_refusal_is_lifted() -> None:
    network = Network(["db", "web"])
    with ExitStack() as stack:
        stack.callback(network.close)
        network.open()

        def start(name: str, *words: str) -> subprocess.Popen[str]:
            command = network.command(name, sys.executable, "-Sc", *words)
            process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
            stack.callback(stack.enter_context(process).kill)
            return process

        server, client = start("db", SERVER), start("web", CLIENT, network.addresses["db"])
        assert server.stdout.readline() == "ready\n"

        def send(text: str) -> str:
            print(text, file=client.stdin, flush=True)
            return client.stdout.readline().strip()

        firewall = Firewall(server.pid, lambda: True)
        stack.callback(firewall.close)
        assert send("before") == "stored"
        firewall.refuse()
        sibling = start("db", "print(flush=True); input()")  # in the same pod
        sibling.stdout.readline()
        other = Firewall(sibling.pid, lambda: True)
        other.refuse()
        other.lift()
        assert [send("open"), send("new")] == ["ConnectionResetError", "ConnectionRefusedError"]
        firewall.lift()
        assert send("after") == "stored"
        assert [server.stdout.readline(), server.stdout.readline()] == ["before\n", "after\n"]


def test_the_machines_own_network_is_never_cut_off(monkeypatch: pytest.MonkeyPatch) -> None:
    loaded = []
    monkeypatch.setattr(Firewall, "_load", lambda *rules: loaded.append(rules))
    with pytest.raises(OSError, match="no network of its own"):
        Firewall(os.getpid(), lambda: True).refuse()
    assert not loaded
