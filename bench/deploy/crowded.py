"""One more deployment, and the status of an application, on a real machine that is empty and on one that is full."""

from __future__ import annotations

import json
import tempfile
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

import pytest

from tests import docker_compose
from tests.real.network import images, site
from tests.real.network.site import Site

from ..lab import Lab, MissingError, median
from ..swarm import swarm_on
from ..table import Row
from ..waiting import until

_APPLICATIONS = 50
_SERVICES = ("web", "db")
_REPETITIONS = 3
#: The applications that are deployed or removed at a time, while the machine is filled or emptied.
_AT_ONCE = 5
#: The time on the full machine, relative to that on the empty one.
_RATIO = 1.5
_PATIENCE_S = 300.0


class _Seconds(NamedTuple):
    deployment: float
    status: float


class _System(ABC):
    """Deploys applications of two containers."""

    def __init__(self, made: Site) -> None:
        self.site = made
        self.file = made.folder / "crowded" / "compose.yaml"
        self.file.parent.mkdir(exist_ok=True)
        service = {
            "image": images.MUSL,
            "command": ["probe", "serve", "80", "v1"],
            # The default monitoring time would make up most of a deployment, and so hide any growth.
            "deploy": {"endpoint_mode": "dnsrr", "update_config": {"monitor": "0s"}},
        }
        self.file.write_text(json.dumps({"version": "3.8", "services": dict.fromkeys(_SERVICES, service)}))

    @abstractmethod
    def deploy(self, name: str) -> None:
        """Deploy an application, and wait until its containers run."""

    @abstractmethod
    def status(self, name: str) -> str:
        """Return what the system prints about an application."""

    @abstractmethod
    def remove(self, name: str) -> None:
        """Remove an application."""


class _Argosy(_System):
    def deploy(self, name: str) -> None:
        self.site.ok("--timeout", f"{_PATIENCE_S:g}", "app", "deploy", "--name", name, str(self.file))

    def status(self, name: str) -> str:
        return self.site.ok("app", "status", name)

    def remove(self, name: str) -> None:
        self.site.ok("--timeout", f"{_PATIENCE_S:g}", "app", "remove", name)


class _Swarm(_System):
    def deploy(self, name: str) -> None:
        self.site[1].ok("docker", "stack", "deploy", "--resolve-image", "never", "-c", str(self.file), name)
        until(f"the stack {name}", lambda: self.status(name).count("1/1") == len(_SERVICES), _PATIENCE_S, 0.2)

    def status(self, name: str) -> str:
        return self.site[1].ok("docker", "stack", "services", name)

    def remove(self, name: str) -> None:
        self.site[1].ok("docker", "stack", "rm", name)


def _timed(work: Callable[[str], object], name: str) -> float:
    begun = time.monotonic()
    work(name)
    return time.monotonic() - begun


def _sample(system: _System, prefix: str) -> _Seconds:
    deployments, statuses = [], []
    for number in range(_REPETITIONS):
        name = f"{prefix}{number}"
        deployments.append(_timed(system.deploy, name))
        statuses.append(_timed(system.status, name))
        system.remove(name)
    return _Seconds(median(deployments), median(statuses))


def _measure(lab: Lab, system: _System) -> tuple[_Seconds, _Seconds]:
    """Return the times on the empty and on the full machine, and leave it empty."""
    empty = _sample(system, "early")
    names = [f"app{number}" for number in range(_APPLICATIONS)]
    lab.say(f"on the empty machine: {empty}")
    with ThreadPoolExecutor(_AT_ONCE) as threads:
        list(threads.map(system.deploy, names))
        full = _sample(system, "late")
        lab.say(f"on the full machine: {full}")
        list(threads.map(system.remove, names))
    return empty, full


def crowded(lab: Lab) -> list[Row]:
    """Argosy and then Swarm fill the same machine."""
    if missing := site.missing():
        raise MissingError(missing)
    try:
        compose = docker_compose.program()
    except pytest.skip.Exception as error:
        raise MissingError(str(error)) from None
    with site.running_site(Path(tempfile.mkdtemp(dir=lab.folder)), 1, 0, site.ENGINE) as made:
        made.ok("network", "enable", "--mode", "routes")
        made.operator = tuple(made.client.command("env", f"ARGOSY_COMPOSE={compose}"))
        ours = _measure(lab, _Argosy(made))
        with swarm_on(made):
            theirs = _measure(lab, _Swarm(made))
    rows = []
    for index, command in enumerate(("one more deployment", "app status")):
        empty, full = (seconds[index] for seconds in ours)
        rows.append(
            Row(
                f"{command} beside {_APPLICATIONS * len(_SERVICES)} containers; the peer is an empty machine",
                f"{full:.2f} s",
                f"{empty:.2f} s",
                f"{full / empty:.1f}x",
                f"<= {_RATIO:g}x",
                full <= _RATIO * empty,
                f"Docker Swarm: {theirs[1][index]:.2f} s, and {theirs[0][index]:.2f} s on the empty machine",
            )
        )
    return rows
