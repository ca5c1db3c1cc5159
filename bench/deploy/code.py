"""One line of code changes: the time from the command until the new version answers, with its build."""

from __future__ import annotations

import json
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass, field
from http.client import HTTPConnection
from pathlib import Path

import pytest

from argosy.cli.demo.lab.network import in_network
from tests import docker_compose
from tests.real.cluster import argosy_command
from tests.real.network import clients, images
from tests.real.network import site as sites

from ..lab import Lab, MissingError, median
from ..table import Row
from ..traffic.sites import HOST, three_voters
from ..waiting import until
from .single import CLIENTS, PATIENCE_S, START_S

EDITS_MAX, RATIO_MAX = 3, 1.5
_COMPOSE_PORT = 8083
_DOCKERFILE = f'FROM {images.MUSL}\nCOPY main /main\nCMD ["sh", "/main"]\n'


@dataclass(slots=True)
class _Subject:
    """A project, the command that deploys it on the first machine, and the port at which it serves there."""

    site: sites.Site
    folder: Path
    command: tuple[str, ...]
    port: int
    seconds: list[float] = field(default_factory=list)  # until the new version answers
    command_seconds: list[float] = field(default_factory=list)
    requests: int = 0
    failures: list[str] = field(default_factory=list)

    def create(self, keys: dict[str, object]) -> None:
        self.folder.mkdir()
        (self.folder / "Dockerfile").write_text(_DOCKERFILE)
        (self.folder / "compose.yaml").write_text(json.dumps({"services": {"web": {"build": ".", **keys}}}))
        self._deploy(0)

    def edit(self, version: int) -> None:
        with clients.Steady(self._connect, CLIENTS, 0.05) as load:
            begun = time.monotonic()
            answered, ended = self._deploy(version)
        self.seconds.append(answered - begun)
        self.command_seconds.append(ended - begun)
        self.requests += len(load.answers) + len(load.failures)
        self.failures += load.failures

    def __str__(self) -> str:
        return f"{median(self.seconds):.1f} s, {len(self.failures):,} of {self.requests:,} requests failed"

    def _deploy(self, version: int) -> tuple[float, float]:
        """When the version first answered, and when the command ended."""
        (self.folder / "main").write_text(f"sleep {START_S}\nexec probe serve 80 {self.folder.name}-{version}\n")
        with ThreadPoolExecutor(1) as thread:
            answered = thread.submit(until, f"version {version}", lambda: self._answers(version), look_s=0.05)
            self.site[1].ok("env", f"--chdir={self.folder}", "DOCKER_HOST=unix:///run/docker.sock", *self.command)
            ended = time.monotonic()
            return answered.result(), ended

    def _answers(self, version: int) -> float:
        """The time if this version answers; otherwise 0."""
        try:
            with closing(self._connect()) as connection:
                return time.monotonic() if clients.post(connection).split()[0].endswith(f"-{version}") else 0.0
        except clients.FAILURES:
            return 0.0

    def _connect(self) -> HTTPConnection:
        connection = HTTPConnection(HOST)
        connection.auto_open = 0
        with in_network(self.site.client.process):
            connection.sock = socket.create_connection((self.site[1].address, self.port), PATIENCE_S)
        return connection


def one_line(lab: Lab) -> list[Row]:
    """Both build with the engine of the first of three machines, and take turns."""
    try:
        compose = str(docker_compose.program())
    except pytest.skip.Exception as error:
        raise MissingError(str(error)) from None
    with three_voters(lab, sites.ENGINE) as site:
        site.ok("ingress", "enable")
        variables = (f"ARGOSY_COMPOSE={compose}", f"ARGOSY_CONTEXT={site.folder}/h1/context.toml")
        ours = _Subject(site, site.folder / "ours", (*variables, argosy_command(), "app", "deploy", "."), 80)
        plain = _Subject(site, site.folder / "plain", (compose, "up", "--build", "--wait"), _COMPOSE_PORT)
        ours.create({"x-argosy": {"route": f"{HOST},tls=none"}})
        plain.create({"ports": [f"{_COMPOSE_PORT}:80"]})
        for version in range(1, min(lab.effort.replacements, EDITS_MAX) + 1):
            ours.edit(version)
            plain.edit(version)
    commands = f"{median(ours.command_seconds):.1f} s and {median(plain.command_seconds):.1f} s"
    return [
        Row(
            "one line of code changed, until the new version answers",
            str(ours),
            f"Docker Compose {plain}",
            goal=f"{RATIO_MAX} times Compose's time, and no failed request",
            met=median(ours.seconds) <= RATIO_MAX * median(plain.seconds) and ours.requests > 0 and not ours.failures,
            note=f"the service needs {START_S} s to start; the commands return after {commands}",
            data={"seconds": {"argosy": ours.seconds, "compose": plain.seconds}, "failures": ours.failures[:100]},
        )
    ]
