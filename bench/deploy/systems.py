"""Argosy and Swarm on the same three engines: they deploy the same Compose file, and the engines say what happens."""

from __future__ import annotations

import json
import sys
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from tests import docker_compose
from tests.real.network import site as sites
from tests.real.network.machine import Machine
from tests.real.network.site import Site

from ..lab import Lab, MissingError
from ..swarm import swarm_on
from ..traffic.sites import serving, three_voters
from ..waiting import until

APP = "shop"
#: The label by which a container names its service, in both systems.
LABEL = "bench.service"
STARTED, HEALTHY, ENDED = "start", "health_status: healthy", "die"
#: Seconds that a deployment may take, and between two queries of Swarm's manager.
DEPLOY_S_MAX, POLL_S = 240.0, 0.1
_STACK = "com.docker.stack.namespace"


@dataclass(frozen=True, slots=True)
class Event:
    """What an engine reported of a container; ``at`` is in seconds since 1970."""

    at: float
    action: str
    service: str
    machine: Machine
    container: str


class System(ABC):
    """Deploys the Compose file at ``file``."""

    def __init__(self, site: Site, file: Path) -> None:
        self.site = site
        self.file = file

    @abstractmethod
    def deploy(self) -> None:
        """Run its command, as a user would."""

    @abstractmethod
    def update(self, service: str) -> None:
        """Deploy a new version of a service, and return when the system calls it complete."""

    @abstractmethod
    def remove(self) -> None:
        """Remove the application, and wait until it is gone."""


class Argosy(System):
    """``argosy app deploy``, on the client's machine."""

    def deploy(self) -> None:
        self.site.ok("--timeout", f"{DEPLOY_S_MAX:g}", "app", "deploy", "--name", APP, str(self.file))

    def update(self, service: str) -> None:
        self.deploy()

    def remove(self) -> None:
        self.site.ok("--timeout", f"{DEPLOY_S_MAX:g}", "app", "remove", APP)


class Compose(System):
    """``docker compose up``, on the first machine."""

    def __init__(self, site: Site, file: Path, program: Path) -> None:
        super().__init__(site, file)
        self._command = ("env", "DOCKER_HOST=unix:///run/docker.sock", str(program), "-p", "plain", "-f", str(file))

    def deploy(self) -> None:
        self.site[1].ok(*self._command, "up", "--detach", "--pull", "never")

    def update(self, service: str) -> None:
        self.deploy()

    def remove(self) -> None:
        self.site[1].ok(*self._command, "down")


class Swarm(System):
    """``docker stack deploy``, on the manager."""

    def deploy(self) -> None:
        self.site[1].ok("docker", "stack", "deploy", "--resolve-image", "never", "-c", str(self.file), APP)

    def update(self, service: str) -> None:
        with closing(self.site[1].engine()) as manager:

            def status() -> dict[str, str]:
                return dict(manager.inspect_service(f"{APP}_{service}").get("UpdateStatus", {}))

            before = status()
            self.deploy()
            until(
                "Swarm's update",
                lambda: (now := status()) != before and now.get("State") == "completed",
                DEPLOY_S_MAX,
                POLL_S,
            )

    def remove(self) -> None:
        self.site[1].ok("docker", "stack", "rm", APP)
        own = {"label": f"{_STACK}={APP}"}
        for machine in self.site.machines.values():
            with closing(machine.engine()) as engine:
                until(
                    "Swarm's removal",
                    lambda: not engine.containers(all=True, filters=own) and not engine.networks(filters=own),
                    look_s=POLL_S,
                )


@dataclass(frozen=True, slots=True)
class Systems:
    """Both systems by name, and what they share."""

    site: Site
    by_name: dict[str, System]
    file: Path
    compose: Path  # the program
    events: list[Event]

    def write(self, services: dict[str, dict[str, Any]]) -> None:
        """Write the Compose file; JSON is YAML."""
        self.file.write_text(json.dumps({"version": "3.8", "services": services}, indent=1))

    def since(self, moment: float, *actions: str) -> list[Event]:
        """The events of these kinds, in their order."""
        found = (event for event in list(self.events) if event.at >= moment and event.action in actions)
        return sorted(found, key=lambda event: event.at)

    def await_healthy(self, moment: float, count: int) -> list[Event]:
        """Wait until so many containers have become healthy since a moment, and still run."""

        def healthy() -> list[Event]:
            ended = {event.container for event in self.since(moment, ENDED)}
            found = [event for event in self.since(moment, HEALTHY) if event.container not in ended]
            return found if len(found) >= count else []

        return until(f"{count} healthy containers", healthy, DEPLOY_S_MAX, POLL_S)

    def timeline(self, moment: float) -> list[str]:
        """What has happened to the containers since a moment, for the file of results."""
        events = self.since(moment, STARTED, HEALTHY, ENDED)
        return [f"{one.at - moment:.2f} {one.service} {one.action.split()[-1]} {one.machine.name}" for one in events]

    @contextmanager
    def deployed(self, name: str, containers: int) -> Iterator[dict[str, Event]]:
        """Deploy the file with one system, and remove it afterwards; yields a healthy container of each service."""
        begun = time.time()
        self.by_name[name].deploy()
        try:
            yield {event.service: event for event in self.await_healthy(begun, containers)}
        finally:
            if not isinstance(sys.exception(), KeyboardInterrupt):  # which has ended the machines, too
                self.by_name[name].remove()


@contextmanager
def both_systems(lab: Lab) -> Iterator[Systems]:
    """Three machines, each with a voter and a node of Swarm."""
    lab.need("dnsmasq")
    try:
        compose = docker_compose.program()
    except pytest.skip.Exception as error:
        raise MissingError(str(error)) from None
    with three_voters(lab, sites.ENGINE) as site, swarm_on(site), _upstream(site), ExitStack() as readers:
        site.operator = tuple(site.client.command("env", f"ARGOSY_COMPOSE={compose}"))
        file = site.folder / APP / "compose.yaml"
        file.parent.mkdir()
        systems = Systems(site, {"argosy": Argosy(site, file), "swarm": Swarm(site, file)}, file, compose, [])
        for machine in site.machines.values():
            readers.enter_context(_reading(machine, systems.events))
        yield systems


@contextmanager
def _upstream(site: Site) -> Iterator[None]:
    """A resolver that knows no name.  Without one, the lookup of a Swarm service that is not up yet would time out."""
    options = "--keep-in-foreground --conf-file= --pid-file= --no-resolv --no-hosts --user=root --bind-interfaces"
    with serving(site.client, "dnsmasq", *options.split(), "--address=/#/", f"--listen-address={site.client.address}"):
        yield


@contextmanager
def _reading(machine: Machine, events: list[Event]) -> Iterator[None]:
    """Collect the events of a machine's engine."""
    with closing(machine.engine()) as engine:
        filters = {"type": "container", "label": LABEL, "event": [STARTED, "health_status", ENDED]}
        stream = engine.events(filters=filters, decode=True)

        def read() -> None:
            for one in stream:
                service, container = one["Actor"]["Attributes"][LABEL], one["Actor"]["ID"]
                events.append(Event(one["timeNano"] / 1e9, one["Action"], service, machine, container))

        reader = threading.Thread(target=read, daemon=True)
        reader.start()
        try:
            yield
        finally:
            stream.close()
            reader.join()
