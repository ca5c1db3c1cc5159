"""One copy of the project under Argosy, Compose or Swarm, which a team deploys with that system's usual commands."""

from __future__ import annotations

import itertools
import json
import socket
import time
from abc import ABC, abstractmethod
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from typing import Any, ClassVar

from argosy.cli.demo.lab.machine import Machine
from argosy.cli.demo.lab.network import LabError, in_network
from tests import docker_compose
from tests.real.cluster import argosy_command
from tests.real.network.site import Site

from ...waiting import until
from . import visitors
from .project import PORT, Project, Release

#: Seconds that one release may take, with its rollback.
RELEASE_S_MAX = 600.0
#: Seconds after which a team stops waiting for Compose; Docker's three checks take 90 s.
_COMPOSE_WAIT_S = 120
_PUBLISHED_PORTS = itertools.count(8100)


class Deployment(ABC):
    """The site's client builds the images, and is where the visitors are."""

    system: ClassVar[str]

    def __init__(self, site: Site, project: Project, server: Machine) -> None:
        """``server``: the machine that visitors connect to."""
        self.site = site
        self.project = project
        self.server = server
        self.name = f"{project.name}-{self.system.lower()}"
        self.folder = site.folder / self.name
        self.folder.mkdir(exist_ok=True)
        self.port = next(_PUBLISHED_PORTS)
        self._numbers = itertools.count(1)
        self._live = ""

    def release(self, release: Release = Release.GOOD) -> float:
        """Deploy a new version, and return the seconds until visitors get it.

        If it is bad, they are the seconds until the previous one is back.  Where the system does not see to that, the
        team deploys the previous one as soon as the command has ended.
        """
        version = f"{self.name}-{next(self._numbers)}"
        begun = time.monotonic()
        if release is not Release.GOOD:
            if not self._deploy(version, release):
                self._deploy(self._live, Release.GOOD)
            return self.await_live() - begun
        self._live = version
        with ThreadPoolExecutor(1) as thread:
            answered = thread.submit(self.await_live)
            try:
                if self._deploy(version, release):
                    raise LabError(f"{self.system} has rolled back the good release {version}")
            except BaseException:
                self._live = ""
                raise
            return answered.result() - begun

    def await_live(self) -> float:
        """Wait until the last good version answers, and return that time."""
        until(self._live, lambda: not self._live or self.visit() == self._live, RELEASE_S_MAX, look_s=0.1)
        return time.monotonic()

    def visit(self) -> str:
        """Request the page on a new connection, and return its version."""
        with closing(HTTPConnection(f"{self.name}.test")) as connection:
            with in_network(self.site.client.process):
                connection.sock = socket.create_connection((self.server.address, self.port), visitors.PATIENCE_S)
            connection.request("GET", "/")
            response = connection.getresponse()
            if response.status != HTTPStatus.OK:
                raise HTTPException(f"status {response.status}")
            return response.read().decode()

    def _deploy(self, version: str, release: Release) -> bool:
        self.project.write(self.folder, version, release)
        (self.folder / "compose.yaml").write_text(json.dumps(self.project.compose_file(self._own_keys(version))))
        return self._run(version, release)

    def _in_folder(self, *words: str) -> tuple[str, ...]:
        own = ("DOCKER_HOST=unix:///run/docker.sock", f"DOCKER_CONFIG={self.site.folder}/docker")
        return ("env", f"--chdir={self.folder}", *own, *words)

    def _own_keys(self, version: str) -> dict[str, Any]:
        """The keys with which this system builds and publishes the service."""
        return {"build": ".", "ports": [f"{self.port}:{PORT}"]}

    @abstractmethod
    def _run(self, version: str, release: Release) -> bool:
        """Build and deploy the folder, and return whether the system has rolled the release back."""

    @abstractmethod
    def remove(self) -> None:
        """Remove the containers."""


class Argosy(Deployment):
    """``argosy app deploy --route``, with an ingress on the first machine."""

    system = "Argosy"

    def __init__(self, site: Site, project: Project) -> None:
        super().__init__(site, project, site[1])
        self._published = self.port
        self.port = 80

    def _own_keys(self, version: str) -> dict[str, Any]:
        return {"build": ".", "ports": [f"{self._published}:{PORT}"]}

    def command(self, *words: str) -> tuple[str, ...]:
        """A command of Argosy on the client."""
        own = (f"ARGOSY_COMPOSE={docker_compose.program()}", f"ARGOSY_CONTEXT={self.site.folder}/h1/context.toml")
        return self._in_folder(*own, argosy_command(), f"--timeout={RELEASE_S_MAX:g}", *words)

    def _run(self, version: str, release: Release) -> bool:
        command = self.command("app", "deploy", ".", f"--route=web={self.name}.test,tls=none")
        if release is Release.GOOD:
            self.site.client.ok(*command, seconds=RELEASE_S_MAX)
            return False
        return self.site.client.run(*command, seconds=RELEASE_S_MAX).returncode != 0

    def remove(self) -> None:
        self.site.client.ok(*self.command("app", "remove", self.name))


class Compose(Deployment):
    """``docker compose up --build`` on the client's own engine."""

    system = "Compose"

    def __init__(self, site: Site, project: Project) -> None:
        super().__init__(site, project, site.client)

    def _run(self, version: str, release: Release) -> bool:
        up = self._in_folder(str(docker_compose.program()), "up", "--build", "--detach")
        if release is Release.GOOD:
            self.site.client.ok(*up, seconds=RELEASE_S_MAX)
        else:
            self.site.client.run(*up, "--wait", f"--wait-timeout={_COMPOSE_WAIT_S}", seconds=RELEASE_S_MAX)
        return False

    def remove(self) -> None:
        self.site.client.ok(*self._in_folder(str(docker_compose.program()), "down"))


class Swarm(Deployment):
    """``docker build`` and ``docker stack deploy``, by default in a Swarm that consists of the client."""

    system = "Swarm"

    def __init__(self, site: Site, project: Project, manager: Machine | None = None) -> None:
        super().__init__(site, project, site.client)
        self._manager = manager or site.client
        #: The machines that need the image.  Each builds it, because there is no registry.
        self.builders: list[Machine] = [site.client]

    def _own_keys(self, version: str) -> dict[str, Any]:
        return {
            "image": f"localhost/{version}",
            "ports": [{"target": PORT, "published": self.port, "mode": "host"}],
            "deploy": {"update_config": {"failure_action": "rollback"}},
        }

    def _run(self, version: str, release: Release) -> bool:
        file = json.loads((self.folder / "compose.yaml").read_text())
        for service in file["services"].values():
            service.setdefault("deploy", {})["endpoint_mode"] = "dnsrr"
        (self.folder / "compose.yaml").write_text(json.dumps(file))
        for machine in self.builders:
            machine.ok(*self._in_folder("docker", "build", f"--tag=localhost/{version}", "."), seconds=RELEASE_S_MAX)
        before = self._update()
        stack = ("docker", "stack", "deploy", "--resolve-image=never", "--compose-file=compose.yaml", self.name)
        self._manager.ok(*self._in_folder(*stack))
        if before is None:
            return False

        def outcome() -> str:
            update = self._update() or {}
            state = update.get("State", "")
            return state if update != before and state.endswith(("completed", "paused")) else ""

        return until("Swarm's update", outcome, RELEASE_S_MAX, look_s=0.5).startswith("rollback")

    def _update(self) -> dict[str, str] | None:
        """The state of the last update of the service, or None if the service does not exist."""
        with closing(self._manager.engine()) as engine:
            found = engine.services(filters={"name": f"{self.name}_web"})
        return dict(found[0].get("UpdateStatus", {})) if found else None

    def remove(self) -> None:
        self._manager.ok("docker", "stack", "rm", self.name)
