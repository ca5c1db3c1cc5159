"""One machine runs more Compose containers than a subnet holds, and a second one runs a client of each application."""

from __future__ import annotations

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from typing import NamedTuple

from tests import docker_compose
from tests.real.network import images
from tests.real.network.site import Site, missing, running_site

from ..lab import Lab, MissingError
from ..table import Row

APPLICATIONS = 100
SERVICES = ("web", "db", "cache")
#: The service that runs on the second machine.
CLIENT = "client"
_DEPLOY_S_MAX = 600


class _Container(NamedTuple):
    machine: int
    id: str
    address: str


def containers(lab: Lab) -> list[Row]:
    """Count the containers that reach all services of their own application, and none of the next."""
    if reason := missing():
        raise MissingError(reason)
    folder = lab.folder / "full-machine"
    folder.mkdir()
    names = [f"site{number}" for number in range(APPLICATIONS)]
    with running_site(folder) as site, ThreadPoolExecutor(16) as threads:
        site.operator = tuple(site.client.command("env", f"ARGOSY_COMPOSE={docker_compose.program()}"))
        site.ok("network", "enable")
        list(threads.map(lambda name: _deploy(site, name), names))
        running = _running(site)
        pairs = zip(names, [*names[1:], names[0]], strict=True)
        askers = [(service, name, other) for name, other in pairs for service in (*SERVICES, CLIENT)]
        faults = [fault for fault in threads.map(lambda asker: _fault(site, running, *asker), askers) if fault]
        subnets = 1 + len(site.json("network", "status")[0]["further_subnets"])
    count = sum(container.machine == 1 for container in running.values())
    work = f"{count} real containers on one machine, in {APPLICATIONS} applications"
    found = f"{len(askers) - len(faults)} of {len(askers)}"
    goal = "all reach their own services by name, also from a second machine, and no other's"
    note = f"the machine has {subnets} subnets; {APPLICATIONS} more containers ask from the second machine"
    is_met = not faults and count == APPLICATIONS * len(SERVICES)
    return [Row(work, found, "-", "-", goal, is_met, note, {"faults": faults})]


def _deploy(site: Site, name: str) -> None:
    services = {
        service: {
            "image": images.MUSL,
            "pull_policy": "never",
            "command": ["probe", "serve", "80", f"{name}-{service}"],
            "restart": "always",
            "deploy": {"placement": {"constraints": [f"node.hostname == {'h2' if service == CLIENT else 'h1'}"]}},
        }
        for service in (*SERVICES, CLIENT)
    }
    file = site.folder / name / "compose.yaml"
    file.parent.mkdir()
    file.write_text(json.dumps({"services": services}))
    site.ok("--timeout", str(_DEPLOY_S_MAX), "app", "deploy", "--name", name, str(file))


def _running(site: Site) -> dict[str, _Container]:
    """Return the containers by the names of their units, without the suffix."""
    found = {}
    for number, machine in site.machines.items():
        with closing(machine.engine()) as client:
            for one in client.containers(filters={"label": "argosy.unit"}):
                (network,) = one["NetworkSettings"]["Networks"].values()
                unit = one["Labels"]["argosy.unit"].removesuffix(".service")
                found[unit] = _Container(number, one["Id"], network["IPAddress"])
    return found


def _fault(site: Site, running: dict[str, _Container], service: str, name: str, other: str) -> str:
    """Return the answers that a container gets, unless they are exactly those of its own application."""
    asker = running[f"{name}-{service}"]
    foreign = [f"web.{other}.internal", *(running[f"{other}-{one}"].address for one in SERVICES)]
    own = "".join(f"probe get {one} 80; echo; " for one in SERVICES)
    script = own + "".join(f"timeout 1 probe get {host} 80 & " for host in foreign) + "wait"
    output = site[asker.machine].run("docker", "exec", asker.id, "sh", "-c", script).stdout
    answers = [line.split()[0] for line in output.splitlines() if line.strip()]
    return "" if answers == [f"{name}-{one}" for one in SERVICES] else f"{name}-{service}: {answers}"
