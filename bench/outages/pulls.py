"""A failover on machines that lack the service's image, beside Docker Swarm on the same machines afterwards."""

from __future__ import annotations

import io
import json
import math
import os
import signal
import tarfile
import time
from collections.abc import Callable
from contextlib import closing
from datetime import datetime
from functools import partial
from typing import Any

from tests.real.apps.project import Project
from tests.real.network import site as sites
from tests.real.network.machine import Machine
from tests.real.network.registries import SiteRegistry, registry_on
from tests.real.registry import Layer

from ..lab import Lab, MissingError, median
from ..swarm import swarm_on
from ..table import Row
from ..waiting import OverdueError, until

_IMAGE_BYTES = 500_000_000
_BYTES_PER_S = 100_000_000 / 8
_GOAL = 1.2
#: Seconds that a download may take, and after which a container counts as not replaced while the registry refuses.
_PATIENCE_S = 300.0
_REFUSED_S = 60.0
_LABEL = "measured=yes"
_COMPOSE = """\
services:
  web:
    image: {image}
    command: [sleep, "100000"]
    restart: always
    stop_grace_period: 1s
    labels: [{label}]
"""
_EVERYWHERE, _SLOW, _REFUSING = (
    "every machine has the image",
    "the registry sends 100 Mbit/s",
    "the registry answers 429",
)


class _Trial:
    """Five machines, of which one runs the measured container."""

    def __init__(self, lab: Lab, site: sites.Site, registry: SiteRegistry) -> None:
        self._lab = lab
        self._site = site
        self._registry = registry
        self._image = f"{registry.host}/large:1"

    def of_argosy(self) -> dict[str, list[float]]:
        """Each loss follows the verdict that the application survives it."""
        site = self._site
        project = Project(site, "cache", "shop")
        (project.folder / "compose.yaml").write_text(_COMPOSE.format(image=self._image, label=_LABEL))
        project.deploy()
        seconds = self._measure("Argosy", (_SLOW, _REFUSING, _EVERYWHERE), self._await_argosy)
        site.ok("app", "remove", "shop")
        until("the end of the container", lambda: not self._running())
        return seconds

    def _await_argosy(self) -> None:
        """Wait for the verdict. The lost machine must not lead, in either system."""
        site = self._site
        victim = self._await_container()
        if self._answer("cluster", "status")["leader"] == site[victim].name:
            os.kill(site.pid(victim), signal.SIGTERM)  # It hands over the leadership, and its container stays.
            site.running[victim].wait(_PATIENCE_S)
            site.start(victim)
        until("all machines", lambda: len(site.ready()) == len(site.machines), _PATIENCE_S, 1.0)
        status = partial(self._answer, "app", "status", "shop")
        until("the verdict", lambda: status()["survival"]["answer"] == "yes", _PATIENCE_S, 3.0)

    def _answer(self, *words: str) -> Any:
        """Return what a command prints, also if its exit status reports a problem."""
        return until("an answer", lambda: json.loads(self._site.argosy(*words, "--json").stdout))

    def of_swarm(self) -> dict[str, list[float]]:
        """It runs on the workers, at its default timings."""
        with swarm_on(self._site) as manager:
            options = ("--detach", "--constraint=node.role==worker", f"--container-label={_LABEL}")
            manager.ok("docker", "service", "create", *options, self._image, "sleep", "100000")
            return self._measure("Swarm", (_EVERYWHERE, _SLOW, _REFUSING), partial(self._await_swarm, manager))

    def _await_swarm(self, manager: Machine) -> None:
        nodes = partial(manager.ok, "docker", "node", "ls", "--format={{.Status}}")
        until("all nodes", lambda: set(nodes().split()) == {"Ready"}, _PATIENCE_S, 1.0)

    def _measure(self, system: str, cases: tuple[str, ...], settle: Callable[[], None]) -> dict[str, list[float]]:
        seconds: dict[str, list[float]] = {case: [] for case in cases}
        for case in cases:
            for _ in range(self._lab.effort.deployments):
                self._prepare(case)
                settle()
                seconds[case].append(self._cut_power(case))
                self._lab.say(f"{system}, {case}: {seconds[case][-1]:.1f} s; load average {os.getloadavg()[0]:.1f}")
        return seconds

    def _prepare(self, case: str) -> None:
        """Give the image to all machines, or take it from all but the container's."""
        home = self._await_container()
        self._registry.bytes_per_s = 0.0 if case == _EVERYWHERE else _BYTES_PER_S
        for number, machine in self._site.machines.items():
            if case == _EVERYWHERE:
                machine.ok("docker", "pull", self._image, seconds=_PATIENCE_S)
            elif number != home:
                machine.ok("docker", "container", "prune", "--force")
                machine.ok("docker", "image", "prune", "--all", "--force", seconds=_PATIENCE_S)

    def _cut_power(self, case: str) -> float:
        """Return the seconds until the container runs elsewhere, or infinity."""
        victim = self._await_container()
        os.sync()  # Or the next write of a log would wait for the images.
        self._registry.is_limited = case == _REFUSING
        self._registry.detach(self._site[victim])
        begun = time.time()
        self._site.cut_power(victim)
        try:
            started = until("a replacement", self._running, _REFUSED_S if case == _REFUSING else _PATIENCE_S, 1.0)
            return min(started.values()) - begun
        except OverdueError:
            return math.inf
        finally:
            self._registry.is_limited = False
            self._site.power_on(victim)
            self._registry.attach(self._site[victim])

    def _await_container(self) -> int:
        until("a single container", lambda: len(self._running()) == 1, _PATIENCE_S, 1.0)
        return min(self._running())

    def _running(self) -> dict[int, float]:
        """Return when the container has started, by the number of its machine."""
        started = {}
        for number, machine in self._site.machines.items():
            if machine.is_on:
                with closing(machine.engine()) as engine:
                    for container in engine.containers(filters={"label": _LABEL}):
                        state = engine.inspect_container(container["Id"])["State"]
                        started[number] = datetime.fromisoformat(state["StartedAt"]).timestamp()
        return started


def failovers(lab: Lab) -> list[Row]:
    """The machine of a service with an image of 500 MB loses power, while the registry is slow or refuses."""
    if missing := sites.missing():
        raise MissingError(missing)
    folder = lab.folder / "pulls"
    folder.mkdir()
    with sites.running_site(folder, voters=3, agents=2) as site, registry_on(site) as registry:
        registry.publish("large:1", [registry.busybox, _ballast()], {"Env": ["PATH=/bin"]})
        trial = _Trial(lab, site, registry)
        ours = trial.of_argosy()
        theirs = trial.of_swarm()
    return [_row(case, ours, theirs) for case in (_SLOW, _REFUSING)]


def _ballast() -> Layer:
    """Return a layer of random bytes, so that the download is as large as the image."""
    archive = io.BytesIO()
    member = tarfile.TarInfo("ballast")
    member.size = _IMAGE_BYTES
    with tarfile.open(fileobj=archive, mode="w") as tar, open("/dev/urandom", "rb") as noise:
        tar.addfile(member, noise)
    return Layer(archive.getvalue(), level=0)


def _row(case: str, ours: dict[str, list[float]], theirs: dict[str, list[float]]) -> Row:
    ratio = median(ours[case]) / median(ours[_EVERYWHERE])
    return Row(
        f"a power cut -> a container of 500 MB runs elsewhere; {case}",
        _shown(ours[case]),
        f"Docker Swarm: {_shown(theirs[case])}",
        f"{ratio:.2f}x its time with the image everywhere",
        f"<= {_GOAL:g}x",
        ratio <= _GOAL,
        note=f"if {_EVERYWHERE}: {_shown(ours[_EVERYWHERE])}; Docker Swarm {_shown(theirs[_EVERYWHERE])}",
        data={"seconds": {"argosy": _finite(ours[case]), "swarm": _finite(theirs[case])}},
    )


def _shown(seconds: list[float]) -> str:
    return f"{median(seconds):.1f} s" if math.isfinite(median(seconds)) else "not replaced"


def _finite(seconds: list[float]) -> list[float | None]:
    return [value if math.isfinite(value) else None for value in seconds]
