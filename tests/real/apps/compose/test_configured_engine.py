"""The comparison with Compose, on engines with a moved data-root, a log driver, a proxy and containerd's images."""

from __future__ import annotations

import json
import shutil
import socket
import threading
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from socketserver import StreamRequestHandler, TCPServer

import pytest

from argosy.cli.demo.lab.network import in_network

from .... import docker_compose
from ....waiting import wait_until
from ...engine import SEARCH_PATH
from ...network import current_engine
from ...network.machine import CONTAINERD, Machine
from ...network.site import Site, missing, running_site
from ..differential.reasons import unexplained
from ..differential.test_everything import look
from ..differential.verdict import differences
from ..differential.views import Containers, compose_on
from ..project import Project

pytestmark = [pytest.mark.timeout(1800), pytest.mark.skipif(bool(missing()), reason=missing())]

LOG_PORT = 5514
PROXY_PORT = 3128
SETTINGS = {
    "features": {"containerd-snapshotter": True},
    "log-driver": "syslog",
    "log-opts": {"syslog-address": f"udp://127.0.0.1:{LOG_PORT}"},
    "proxies": dict.fromkeys(("http-proxy", "https-proxy"), f"http://127.0.0.1:{PROXY_PORT}"),
    "dns-opts": ["attempts:3"],
}
#: Stops Docker, and copies its directory to a file system of its own.
_MOVE = """pid=$(cat /run/docker.pid); kill $pid; while [ -e /run/docker.pid ]; do sleep 0.1; done
mkdir $0/second; mount -t tmpfs tmpfs $0/second; cp -a $0/docker $0/second/; rm -r $0/docker"""


class Refusal(StreamRequestHandler):
    def handle(self) -> None:
        self.server.requests.append(self.rfile.readline().decode())
        self.wfile.write(b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n")


class Services:
    """A log server and a proxy that forwards nothing, on the loopback interface of a machine."""

    def __init__(self, machine: Machine, stack: ExitStack) -> None:
        with in_network(machine.process):
            self._log = stack.enter_context(socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK))
            proxy = stack.enter_context(TCPServer(("127.0.0.1", PROXY_PORT), Refusal))
        self._log.bind(("127.0.0.1", LOG_PORT))
        self._lines = b""
        self.requests = proxy.requests = []
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        stack.callback(proxy.shutdown)

    def logged(self) -> bytes:
        with suppress(BlockingIOError):
            while True:
                self._lines += self._log.recv(65536)
        return self._lines


def reconfigure(machine: Machine) -> None:
    """Restart the engine as an administrator would, while the host keeps running."""
    arguments = machine.ok("sh", "-c", "cat /proc/$(cat /run/docker.pid)/cmdline").split("\0")[:-1]
    machine.ok("sh", "-ec", _MOVE, str(machine.disk))
    (machine.disk / "daemon.json").write_text(json.dumps(SETTINGS | {"data-root": f"{machine.disk}/second/docker"}))
    kept = (word for word in arguments if not word.startswith("--data-root"))
    machine.spawn("env", "-i", f"PATH={current_engine.search_path()}:{SEARCH_PATH}", *kept, log="engine")
    wait_until("the engine", lambda: not machine.run("docker", "info").returncode, look_s=1)


@pytest.fixture
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    docker_compose.program()
    with running_site(tmp_path_factory.mktemp("configured"), 1, 0, CONTAINERD) as made:
        made.client.start_engine(CONTAINERD)
        yield made


def test_each_setting_is_honoured_or_named(site: Site) -> None:
    def watched_disks() -> str:
        return site.ok("machine", "show", "h1", "--json")

    with ExitStack() as stack:
        services = [Services(machine, stack) for machine in (site.client, site[1])]
        wait_until("the first disk of the engine", lambda: '"engine"' in watched_disks(), look_s=2)
        reconfigure(site.client)
        reconfigure(site[1])
        wait_until("its second disk", lambda: f"{site[1].disk}/second" in watched_disks(), look_s=2)

        twins = Project(site, "twins")
        folder = shutil.copytree(twins.folder, site.folder / "compose/twins")
        assert "Docker on h1 has dns-opts" in twins.deploy()
        compose_on(site.client, folder, "up", "--wait")
        sides = [Containers(machine, twins.name) for machine in (site.client, site[1])]
        for side in sides:
            side.write(1)
        compose, argosy = map(look, sides)
        # This store identifies an image by its manifest, which a push does not keep.
        found = [one for one in unexplained(differences(compose, argosy)) if not one.aspect.startswith("Image")]
        assert not found, "\n".join(map(str, found))
        assert {view["HostConfig.LogConfig.Type"] for view in argosy.values()} == {"syslog", "local"}

        for machine, side, own in zip((site.client, site[1]), sides, services, strict=True):
            machine.ok("docker", "exec", side.id_of("copies@1"), "sh", "-c", "echo audited >/proc/1/fd/1")
            wait_until("the line at the log server", lambda: b"audited" in own.logged())
        twins.await_log("copies", "audited")

        site.submit({"far.container": "[Container]\nImage=registry.test/far:1\nRetry=0\n"})
        site.ok("unit", "start", "--no-block", "far")
        wait_until("a pull through the proxy", lambda: any("registry.test" in one for one in services[1].requests))
        assert "engine-setting/dns-opts" in site.argosy("doctor", "--json").stdout
