"""Deployments of a service's only instance, under POST requests and with open WebSockets."""

from __future__ import annotations

import json
import select
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from dataclasses import dataclass, field
from http.client import HTTPConnection, HTTPException
from typing import Any

from argosy.cli.demo.lab.network import in_network
from tests.real.network import clients, images

from ..lab import Lab, median
from ..table import Row
from ..traffic.sites import HOST
from ..waiting import until
from .systems import Argosy, Compose, Swarm, System, both_systems

CLIENTS, WEBSOCKETS = 4, 3
#: Seconds from the container's start until it listens, and that a client waits for an answer.
START_S, PATIENCE_S = 1, 10.0
#: Each request takes so long in the server, so that some are open whenever the instance stops.
_PATH = "/sleep/20"
_COMPOSE_PORT, _SWARM_PORT = 8081, 8082
_UPGRADE = f"Host: {HOST}\r\nConnection: upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ=="


@dataclass(slots=True)
class _Subject:
    """A system, the port of the first machine at which it serves, and the keys that publish the service there."""

    system: System
    port: int
    keys: dict[str, Any]
    seconds: list[float] = field(default_factory=list)  # of each deployment

    def write(self, version: int) -> None:
        command = ["sh", "-c", f"sleep {START_S}; exec probe serve 80 v{version}"]
        deploy = {"update_config": {"order": "stop-first", "monitor": "500ms"}, **self.keys.get("deploy", {})}
        web = {"image": images.MUSL, "command": command, **self.keys, "deploy": deploy}
        self.system.file.write_text(json.dumps({"version": "3.8", "services": {"web": web}}))

    def connect(self) -> HTTPConnection:
        site, connection = self.system.site, HTTPConnection(HOST)
        connection.auto_open = 0
        with in_network(site.client.process):
            connection.sock = socket.create_connection((site[1].address, self.port), PATIENCE_S)
        return connection

    def await_version(self, version: int) -> None:
        def answers() -> bool:
            try:
                with closing(self.connect()) as connection:
                    return clients.post(connection).split()[0] == f"v{version}"
            except clients.FAILURES:
                return False

        until(f"version {version}", answers, look_s=0.05)

    def websocket(self) -> socket.socket:
        opened: socket.socket = self.connect().sock
        opened.sendall(f"GET / HTTP/1.1\r\n{_UPGRADE}\r\n\r\n".encode())
        if not (head := opened.recv(4096)).startswith(b"HTTP/1.1 101") or select.select([opened], [], [], 0)[0]:
            raise HTTPException(f"the WebSocket is not open: {head!r}")
        return opened

    def measure(self, deployments: int) -> clients.Steady:
        self.write(0)
        self.system.deploy()
        self.await_version(0)
        with clients.Steady(self.connect, CLIENTS, 0.05, _PATH) as load:
            for version in range(1, deployments + 1):
                self.write(version)
                with ExitStack() as tabs:
                    for _ in range(WEBSOCKETS):
                        tabs.enter_context(self.websocket())
                    begun = time.monotonic()
                    self.system.update("web")
                    self.await_version(version)
                    self.seconds.append(time.monotonic() - begun)
        self.system.remove()
        return load


def single(lab: Lab) -> list[Row]:
    """The three systems deploy at the same time, each its own service, which has no health check."""
    systems, count = lab.shared(both_systems), lab.effort.replacements
    site, file = systems.site, systems.file.with_stem
    on_manager = {
        "ports": [{"target": 80, "published": _SWARM_PORT, "mode": "host"}],
        "deploy": {"endpoint_mode": "dnsrr", "placement": {"constraints": ["node.role == manager"]}},
    }
    compose = Compose(site, file("plain"), systems.compose)
    subjects = {
        "argosy": _Subject(Argosy(site, file("argosy")), 80, {"x-argosy": {"route": f"{HOST},tls=none"}}),
        "compose": _Subject(compose, _COMPOSE_PORT, {"ports": [f"{_COMPOSE_PORT}:80"]}),
        "swarm": _Subject(Swarm(site, file("swarm")), _SWARM_PORT, on_manager),
    }
    site.ok("ingress", "enable")
    with ThreadPoolExecutor(len(subjects)) as threads:
        loads = dict(zip(subjects, threads.map(lambda one: one.measure(count), subjects.values()), strict=True))
    site.ok("ingress", "disable")

    def result(name: str) -> str:
        failed, seconds = len(loads[name].failures), median(subjects[name].seconds)
        return f"{failed:,} of {failed + len(loads[name].answers):,} failed, {seconds:.1f} s each"

    ours = loads["argosy"]
    return [
        Row(
            f"{count} deployments of a single instance under POSTs, with open WebSockets",
            result("argosy"),
            f"Docker Compose {result('compose')}; Docker Swarm {result('swarm')}",
            goal="no failed POST",
            met=bool(ours.answers) and not ours.failures,
            note="; ".join(ours.failures[:3]),
            data={"seconds": {name: one.seconds for name, one in subjects.items()}, "failures": ours.failures[:100]},
        )
    ]
