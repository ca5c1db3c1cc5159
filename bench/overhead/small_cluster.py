"""The CPU time of an idle host and of a deploying client, beside the previous release."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.previous import version_of
from tests.real.network import images
from tests.real.network.site import Site

from ..lab import Lab, median
from ..programs import children_cpu_s
from ..sources import programs_from, uncompiled_sources
from ..table import Row
from ..traffic.sites import HOST, with_ingress
from ..usage import cpu_s
from .footprint import CONTAINERS, SETTLE_S

#: The largest share of the previous release's CPU time that meets the goal.
RATIO_MAX = 2 / 3
#: Two intervals of a health check with the default settings.
IDLE_S = 60.0
#: How often each version deploys a changed variable.
DEPLOYMENTS = 3


@dataclass(frozen=True, slots=True)
class _Subject:
    """Three voters with an ingress, and the source tree from which they and their client run."""

    site: Site
    source: Path

    def deploy(self, name: str, services: dict[str, object]) -> float:
        """Deploy a project, and return the CPU seconds of the client and the programs that it has run."""
        folder = self.site.folder / name
        folder.mkdir(exist_ok=True)
        (folder / "compose.yaml").write_text(json.dumps({"services": services}))
        with programs_from(self.source):
            before = children_cpu_s()
            self.site.ok("--timeout", "280", "app", "deploy", str(folder))
            return children_cpu_s() - before

    def fill_a_follower(self) -> Path:
        """Start containers with health checks on one follower, and return its host's directory in ``/proc``."""
        leader = self.site.json("cluster", "status")["leader"]
        number = next(number for number, machine in self.site.machines.items() if machine.name != leader)
        placement = {"constraints": [f"node.hostname == {self.site[number].name}"]}
        checked = {"healthcheck": {"test": "true"}, "deploy": {"replicas": CONTAINERS, "placement": placement}}
        self.deploy("idle", {"web": _server() | checked})
        return Path(f"/proc/{self.site.pid(number)}")

    def change_a_variable(self, value: int) -> float:
        """Deploy two services, of which one has changed, and return the client's CPU seconds."""
        web = {"environment": {"EDITION": str(value)}, "x-argosy": {"route": HOST}}
        return self.deploy("shop", {"web": _server() | web, "cache": _server()})


def small_cluster(lab: Lab) -> list[Row]:
    """Run a cluster of each version at the same time, so that both see the same load."""
    current, previous = uncompiled_sources(lab)
    with _running(lab, current) as ours, _running(lab, previous) as theirs:
        subjects = (ours, theirs)
        hosts = [subject.fill_a_follower() for subject in subjects]
        time.sleep(SETTLE_S)
        before = [cpu_s([host]) for host in hosts]
        time.sleep(IDLE_S)
        idle = [100 * (cpu_s([host]) - used) / IDLE_S for host, used in zip(hosts, before, strict=True)]
        rounds = [[subject.change_a_variable(value) for subject in subjects] for value in range(DEPLOYMENTS + 1)]
    updates = [median(list(times)) for times in zip(*rounds[1:], strict=True)]
    peer = f"Argosy {version_of(previous)}"
    return [
        _row(f"an idle host with {CONTAINERS} containers that have health checks", idle, "% of a core", peer),
        _row("the client's CPU time for deploying a changed variable", updates, "s", peer),
    ]


def _row(work: str, figures: list[float], unit: str, peer: str) -> Row:
    ours, theirs = figures
    return Row(
        work,
        f"{ours:.2f} {unit}",
        f"{peer} {theirs:.2f} {unit}",
        f"{ours / theirs:.2f}x",
        f"<= {RATIO_MAX:.2f}x",
        ours / theirs <= RATIO_MAX,
    )


def _server() -> dict[str, object]:
    return {"image": images.MUSL, "command": "probe serve 80", "restart": "always"}


@contextmanager
def _running(lab: Lab, source: Path) -> Iterator[_Subject]:
    with programs_from(source), with_ingress(lab) as site:
        yield _Subject(site, source)
