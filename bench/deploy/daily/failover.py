"""A failover of the web service with Docker's default health interval, beside one that is checked every second."""

from __future__ import annotations

import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from typing import Any

from argosy_core.rules.images import names
from tests.real.network.site import Site

from ...lab import Lab, median
from ...swarm import swarm_on
from ...table import Row
from ...waiting import until
from . import images
from .deployments import RELEASE_S_MAX, Argosy, Deployment, Swarm
from .project import CHECK, Project
from .rows import with_workstation
from .visitors import Experience, Visitors

RATIO_MAX = 1.2
_CHECKS = {"default": CHECK, "second": CHECK | {"interval": "1s", "retries": 30}}
#: The machines that take turns in running the web services.  The first one leads, and has the databases.
_WORKERS = (2, 3)


def _placed(constraint: str) -> dict[str, Any]:
    return {"deploy": {"placement": {"constraints": [constraint]}}}


def failovers(lab: Lab) -> list[Row]:
    """Each power cut hits the four web services of both intervals and both systems."""
    lab.unshare()
    with with_workstation(lab, len(_WORKERS)) as site, swarm_on(site):
        deployments = _deploy(site)
        seen: dict[str, list[Experience]] = {name: [] for name in deployments}
        victim, survivor = _WORKERS
        for turn in range(lab.effort.edits):
            if turn:
                site.power_on(survivor)
            _await_spare(site, survivor)
            for name, experience in _cut_power(site, deployments, victim, survivor).items():
                seen[name].append(experience)
                lab.say(f"{name}: {experience}; load average {os.getloadavg()[0]:.1f}")
            victim, survivor = survivor, victim
    seconds = {name: [one.down_s for one in rounds] for name, rounds in seen.items()}

    def both(system: str) -> str:
        rounds = seen[f"{system} default"]
        failed = sum(len(one.failures) for one in rounds)
        visits = f"{failed:,} of {sum(one.requests for one in rounds):,} failed"
        longest_s = max(one.longest_wait_s for one in rounds)
        times = " and ".join(f"{median(seconds[f'{system} {check}']):.1f} s" for check in _CHECKS)
        return f"{times}; with the default, {visits}, longest wait {longest_s:.1f} s"

    ratio = median(seconds["Argosy default"]) / median(seconds["Argosy second"])
    return [
        Row(
            "a power cut until visitors are answered, with the default health interval and with 1 s",
            both("Argosy"),
            f"Swarm {both('Swarm')}; Compose has no failover",
            f"{ratio:.2f}x",
            f"<= {RATIO_MAX:g}x",
            ratio <= RATIO_MAX,
            data={"seconds": seconds},
        )
    ]


def _deploy(site: Site) -> dict[str, Deployment]:
    """Start all web services on the first worker, and then allow the second one too."""
    images.load(site[1], images.POSTGRES)
    for number in _WORKERS:
        images.load(site[number], images.LARGE)
    deployments: dict[str, Deployment] = {}
    for name, check in _CHECKS.items():
        web = {"healthcheck": check} | _placed("node.labels.tier == web")
        project = Project(name, web, _placed(f"node.hostname == {site[1].name}"))
        swarm = Swarm(site, project, site[1])
        swarm.builders = [site[number] for number in _WORKERS]
        swarm.server = site[_WORKERS[0]]
        deployments |= {f"Argosy {name}": Argosy(site, project), f"Swarm {name}": swarm}
    _allow(site, _WORKERS[0])
    with ThreadPoolExecutor(len(deployments)) as threads:
        list(threads.map(Deployment.release, deployments.values()))
    _allow(site, _WORKERS[1])
    return deployments


def _allow(site: Site, number: int) -> None:
    site.ok("machine", "metadata", site[number].name, "tier=web")
    site[1].ok("docker", "node", "update", "--label-add=tier=web", site[number].name)


def _await_spare(site: Site, number: int) -> None:
    """Wait until both systems count on a machine, and it has Argosy's images."""

    def is_ready() -> bool:
        with closing(site[number].engine()) as engine:
            tags = [tag for image in engine.images() for tag in image["RepoTags"] or ()]
            is_empty = not engine.containers()
        nodes = site[1].ok("docker", "node", "ls", "--format={{.Status}}").split()
        is_known = site[number].name in site.ready() and set(nodes) == {"Ready"}
        spares = [tag for tag in tags if tag.startswith(f"{names.CLUSTER}/") and "/web:" in tag]
        return len(spares) == len(_CHECKS) and is_empty and is_known

    until(f"the images on {site[number].name}", is_ready, RELEASE_S_MAX, look_s=1.0)


def _cut_power(site: Site, deployments: dict[str, Deployment], victim: int, survivor: int) -> dict[str, Experience]:
    """Swarm's visitors go straight to the survivor, because its routing mesh needs IPVS."""

    def visit(deployment: Deployment) -> Experience:
        with Visitors(deployment.visit) as visitors:
            deployment.await_live()
        return visitors.experience()

    for deployment in deployments.values():
        if isinstance(deployment, Swarm):
            deployment.server = site[survivor]
    os.sync()  # Or the next write of a log would wait for the images.
    site.network.unplug(site[victim].name)
    with ThreadPoolExecutor(len(deployments)) as threads:
        seen = threads.map(visit, deployments.values())
        site.cut_power(victim)
        return dict(zip(deployments, seen, strict=True))
