"""This version, the previous release and Docker Compose, each of which runs the same commands on a real engine."""

from __future__ import annotations

import json
import socket
import time
from abc import ABC, abstractmethod
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass
from enum import Enum, auto
from http.client import HTTPConnection
from pathlib import Path
from typing import ClassVar, NamedTuple

from argosy.cli.demo.lab.machine import Machine
from argosy.cli.demo.lab.network import in_network
from tests import docker_compose
from tests.previous import is_earlier, python_for, version_of
from tests.real.cluster import argosy_command
from tests.real.network import clients, current_engine
from tests.real.network.site import Site

from ..deploy.daily.visitors import PATIENCE_S
from ..lab import Lab
from ..programs import children_cpu_s
from ..sources import programs_from, uncompiled_sources
from ..traffic.long_link import RoundTrips, routed_over_long_link
from ..traffic.sites import server_and_workstation
from ..waiting import until
from .projects import BASE, Builder, Project, Service

ROUND_TRIP_S = 0.05
#: Seconds that any command may take.
_COMMAND_S_MAX = 600
_COMPOSE_PORT = 8080


class Action(Enum):
    """What a user does with a project."""

    DEPLOY = auto()
    BUILD = auto()
    ROLLBACK = auto()
    RESTART = auto()
    STATUS = auto()
    LOGS = auto()
    EXEC = auto()
    REMOVE = auto()


_ARGOSY_WORDS = {
    Action.DEPLOY: "deploy .",
    Action.BUILD: "plan --push .",
    Action.ROLLBACK: "rollback {app}",
    Action.RESTART: "restart {app}",
    Action.STATUS: "status {app}",
    Action.LOGS: "logs {app}",
    Action.EXEC: f"exec -T {{app}} {BASE} true",
    Action.REMOVE: "remove {app}",
}
#: The Python package has no calls for the other actions.
PACKAGE_CALLS = {
    Action.DEPLOY: "deploy('.')",
    Action.ROLLBACK: "rollback('{app}')",
    Action.RESTART: "restart('{app}')",
    Action.STATUS: "status('{app}')",
}
_COMPOSE_WORDS = {
    Action.DEPLOY: "up --build --detach",
    Action.BUILD: "build",
    Action.ROLLBACK: "up --build --detach",  # The folder has the earlier edition again.
    Action.RESTART: "restart",
    Action.STATUS: "ps",
    Action.LOGS: "logs --tail=10",
    Action.EXEC: f"exec -T {BASE} true",
    Action.REMOVE: "down",
}


class Way(NamedTuple):
    """How the workstation reaches Argosy."""

    is_package: bool = False
    is_distant: bool = False

    def __str__(self) -> str:
        interface = "Python package" if self.is_package else "command line"
        return f"{interface} at {ROUND_TRIP_S * 1000:g} ms" if self.is_distant else interface


COMMAND_LINE = Way()
PACKAGE = Way(is_package=True)
DISTANT = Way(is_distant=True)


@dataclass(frozen=True, slots=True)
class Cost:
    """What one command has taken."""

    wall_s: float
    #: With its child programs. It also includes any other command that has ended meanwhile.
    cpu_s: float
    #: Those in sequence, including TCP's and TLS's. They are counted only on the long link.
    round_trips: int


class System(ABC):
    """Runs commands on the workstation of a site, in a folder for each project."""

    #: The exit status of a successful action, unless it is 0.
    _statuses: ClassVar[dict[Action, int]] = {}

    def __init__(self, name: str, site: Site, server: Machine, port: int) -> None:
        """Visitors connect to ``port`` of ``server``, which runs the containers."""
        self.name = name
        self._site = site
        self._server = server
        self._port = port

    def write(self, project: Project, edition: int) -> None:
        """Put an edition into the project's folder."""
        folder = self._folder(project)
        folder.mkdir(parents=True, exist_ok=True)
        services = project.services_of(edition)
        if project.front:
            services[project.front] |= self._publishing(project)
        (folder / "compose.yaml").write_text(json.dumps({"services": services}))
        (folder / "Dockerfile").write_text(project.dockerfile(edition))

    def run(self, action: Action, project: Project, way: Way = COMMAND_LINE) -> Cost:
        """Run a command that must succeed."""
        engine = ("DOCKER_HOST=unix:///run/docker.sock", *self._choosing(project.builder))
        command = ("env", f"--chdir={self._folder(project)}", *engine, *self._command(action, project, way))
        round_trips = RoundTrips()
        with ExitStack() as link:
            if way.is_distant:
                link.enter_context(routed_over_long_link(self._site.client, self._server, ROUND_TRIP_S, round_trips))
            cpu_before_s = children_cpu_s()
            begun = time.monotonic()
            done = self._site.client.run(*command, seconds=_COMMAND_S_MAX)
            cost = Cost(time.monotonic() - begun, children_cpu_s() - cpu_before_s, round_trips.count)
        if done.returncode != self._statuses.get(action, 0):
            problem = f"status {done.returncode}: {done.stderr[-1000:]}"
            raise RuntimeError(f"{self.name}, {way}: {action.name.lower()} of {project.name}: {problem}")
        return cost

    @contextmanager
    def deployed(self, project: Project) -> Iterator[None]:
        """Deploy the first edition, wait until it answers, and remove it afterwards."""
        self.write(project, 1)
        self.run(Action.DEPLOY, project)
        self.await_answer(project)
        yield
        self.run(Action.REMOVE, project)

    def visit(self, project: Project, path: str = "/") -> str:
        """Send a request that nobody repeats.

        It uses the server's loopback, so it never takes the long link. The ingress would not hold one that came from
        the server's own address, because that may be a service which calls its site while it starts.
        """
        with closing(HTTPConnection(f"{project.name}.test")) as connection:
            with in_network(self._server.process):
                connection.sock = socket.create_connection(("127.0.0.1", self._port), PATIENCE_S)
            return clients.post(connection, path)

    def await_answer(self, project: Project) -> None:
        """Wait until a visit succeeds."""
        until(f"{project.name} under {self.name}", lambda: self.visit(project), look_s=0.1)

    def containers(self) -> set[str]:
        """Return the ids of the containers that run."""
        with closing(self._server.engine()) as engine:
            return {container["Id"] for container in engine.containers()}

    def _choosing(self, builder: Builder) -> list[str]:
        """Return the variables that select a builder, whichever plugins this machine has."""
        config = self._site.folder / f"docker-{builder.name.lower()}"
        if builder is Builder.BUILDKIT:
            plugins = current_engine.unpacked("buildx", "docker-buildx") / "usr/libexec/docker/cli-plugins"
            config.mkdir(exist_ok=True)
            with suppress(FileExistsError):
                (config / "cli-plugins").symlink_to(plugins)
        return [f"DOCKER_CONFIG={config}", f"DOCKER_BUILDKIT={int(builder is Builder.BUILDKIT)}"]

    def _folder(self, project: Project) -> Path:
        return self._site.folder / type(self).__name__.lower() / project.name

    @abstractmethod
    def _publishing(self, project: Project) -> Service:
        """Return the keys that let visitors reach a service."""

    @abstractmethod
    def _command(self, action: Action, project: Project, way: Way) -> list[str]:
        """Return the arguments of ``env``."""


class Argosy(System):
    """The release in a source tree, on one server with an ingress."""

    _statuses: ClassVar[dict[Action, int]] = {Action.BUILD: 1}  # The plan has changes.

    def __init__(self, site: Site, source: Path, compose: Path) -> None:
        super().__init__(f"Argosy {version_of(source)}", site, site[1], 80)
        self._source = source
        self._compose = compose

    def _publishing(self, project: Project) -> Service:
        return {"x-argosy": {"route": f"{project.name}.test,port=80,tls=none"}}

    def _command(self, action: Action, project: Project, way: Way) -> list[str]:
        context = self._site.folder / "h1" / "context.toml"
        variables = [f"PYTHONPATH={self._source}", f"ARGOSY_COMPOSE={self._compose}", f"ARGOSY_CONTEXT={context}"]
        if way.is_package:
            call = PACKAGE_CALLS[action].format(app=project.name)
            return [*variables, python_for(self._source), "-P", "-c", f"import argosy; argosy.connect().apps.{call}"]
        # The previous release applies its timeout to a whole restart. This version must manage with its default.
        options = [f"--timeout={_COMMAND_S_MAX}"] if is_earlier(self._source) else []
        words = _ARGOSY_WORDS[action].format(app=project.name).split()
        return [*variables, argosy_command({"PYTHONPATH": str(self._source)}), *options, "app", *words]


class Compose(System):
    """Docker Compose on the workstation's own engine."""

    def __init__(self, site: Site, program: Path) -> None:
        super().__init__("Compose", site, site.client, _COMPOSE_PORT)
        self._program = program

    def _publishing(self, project: Project) -> Service:
        return {"ports": [f"{_COMPOSE_PORT}:80"]}

    def _command(self, action: Action, project: Project, way: Way) -> list[str]:
        return [str(self._program), *_COMPOSE_WORDS[action].split()]


class Systems(NamedTuple):
    """Each version of Argosy has a server and a workstation of its own."""

    ours: System
    previous: System
    compose: System

    @contextmanager
    def deployed(self, project: Project) -> Iterator[None]:
        """Deploy a project with all of them at the same time, and remove it afterwards."""
        with ExitStack() as stack:
            with ThreadPoolExecutor(len(self)) as threads:
                list(threads.map(lambda system: stack.enter_context(system.deployed(project)), self))
            yield


@contextmanager
def three_systems(lab: Lab) -> Iterator[Systems]:
    """Start the machines. Both versions of Argosy run uncompiled, with byte code."""
    compose = docker_compose.program()
    current, previous = uncompiled_sources(lab)
    with ExitStack() as stack:
        with programs_from(current):
            ours = stack.enter_context(server_and_workstation(lab))
        with programs_from(previous):
            theirs = stack.enter_context(server_and_workstation(lab))
        yield Systems(Argosy(ours, current, compose), Argosy(theirs, previous, compose), Compose(ours, compose))
