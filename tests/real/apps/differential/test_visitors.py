"""During a deployment, visitors wait no longer than under Compose.

The test decides when the new version listens, so a wait is measured in steps and not in seconds.
"""

from __future__ import annotations

import shutil
import socket
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from dataclasses import dataclass
from enum import IntEnum, auto
from http.client import HTTPConnection
from pathlib import Path

import pytest

from argosy.cli.demo.lab.network import in_network

from ....waiting import PATIENCE_S, wait_until
from ...network import clients
from ...network.machine import Machine
from ...network.site import Site
from ..project import Project
from .views import compose_on

pytestmark = pytest.mark.timeout(1200)
_HOST = "gated.test"


class Answered(IntEnum):
    """When a visitor gets the page.  One who had to wait for the health check's interval would fail the test."""

    BY_THE_OLD_VERSION = auto()
    WHEN_THE_NEW_VERSION_LISTENS = auto()


@dataclass
class Side:
    """The project under one system, and the requests that have failed during its second deployment."""

    site: Site
    machine: Machine
    port: int
    folder: Path
    mount: str
    deploy: Callable[[], object]
    failures: int = 0

    def visit_during_a_deployment(self) -> Answered:
        """A visitor comes while the new container runs but does not listen, and tries again after a failure."""
        self._write("first")
        self.deploy()
        wait_until("the first version", self._page)
        self.failures = 0
        self._write("second")
        with ThreadPoolExecutor(2) as threads:
            deployment = threads.submit(self.deploy)
            (new,) = wait_until("the new container", lambda: self._containers("second"))
            try:
                connection = self._request()
                visit = threads.submit(lambda: self._answer(connection) or wait_until("the page", self._page))
                if self._containers("first"):
                    # The old version must answer while the new one cannot.
                    wait_until("the visitor", visit.done)
            finally:
                self.machine.ok("docker", "exec", new, "touch", "/tmp/go")
            version = visit.result()
            deployment.result()
        wait_until("the second version", lambda: self._page() == "second")
        return Answered.BY_THE_OLD_VERSION if version == "first" else Answered.WHEN_THE_NEW_VERSION_LISTENS

    def _write(self, version: str) -> None:
        (self.folder / ".env").write_text(f"VERSION={version}\nMOUNT={self.mount}\n")

    def _containers(self, version: str) -> list[str]:
        with closing(self.machine.engine()) as engine:
            return [found["Id"] for found in engine.containers(filters={"label": f"version={version}"})]

    def _page(self) -> str:
        return self._answer(self._request())

    def _request(self) -> HTTPConnection | None:
        """Send a request, unless the connection is refused."""
        connection = HTTPConnection(_HOST)
        try:
            with in_network(self.site.client.process):
                connection.sock = socket.create_connection((self.machine.address, self.port), PATIENCE_S)
            connection.request("GET", "/")
        except clients.FAILURES:
            connection.close()
            return None
        return connection

    def _answer(self, connection: HTTPConnection | None) -> str:
        """The version that answers; empty if the request fails."""
        if connection is not None:
            with closing(connection), suppress(*clients.FAILURES):
                response = connection.getresponse()
                if response.status == 200:
                    return response.read().decode().split()[0]
        self.failures += 1
        return ""


@pytest.mark.parametrize(
    ("mount", "expected"),
    [
        pytest.param("data:/data", Answered.WHEN_THE_NEW_VERSION_LISTENS, id="stops-first"),
        pytest.param("data:/data:ro", Answered.BY_THE_OLD_VERSION, id="starts-first"),
    ],
)
def test_visitors_wait_no_longer_than_under_compose(site: Site, mount: str, expected: Answered) -> None:
    project = Project(site, "gated", f"gated{expected.value}")
    folder = shutil.copytree(project.folder, site.folder / "compose" / project.name)
    compose = Side(site, site.client, 8090, folder, mount, lambda: compose_on(site.client, folder, "up", "--detach"))
    argosy = Side(site, site[1], 80, project.folder, mount, lambda: project.deploy(f"--route=web={_HOST},tls=none"))
    site.ok("ingress", "enable")
    try:
        under_compose = compose.visit_during_a_deployment()
        under_argosy = argosy.visit_during_a_deployment()
    finally:
        compose_on(site.client, folder, "down", "--volumes")
        site.argosy("app", "remove", project.name, "--volumes")
        site.ok("ingress", "disable")
    assert under_argosy == expected and under_argosy <= under_compose
    assert not argosy.failures
