"""What one idle server spends on a Compose project under Argosy, under Swarm and under Compose itself."""

from __future__ import annotations

import json
import re
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from functools import partial
from pathlib import Path

from tests import docker_compose
from tests.real.network import images
from tests.real.network import site as sites
from tests.real.network.machine import Machine

from ..deploy.systems import APP, DEPLOY_S_MAX, Argosy, Compose, Swarm, System
from ..lab import Lab, MissingError, median
from ..programs import children_cpu_s
from ..storage.machines import processes
from ..swarm import swarm_on
from ..table import Row
from ..waiting import until
from .footprint import ARGOSY, ENGINE, containers_on, cpu_percents

_SERVICES = 5
#: Seconds between the start of the last container and the measurement. A new unit is watched more closely.
_SETTLE_S = 15.0
_CPU_GOAL = 2.0
_MEMORY_GOAL_MIB = 150
_UNCHANGED_GOAL = 3.0


@dataclass(frozen=True, slots=True)
class _Rest:
    """What a server uses while nothing happens."""

    cpu_percent: float
    #: The proportional set size of Argosy's programs, and the anonymous memory of Docker's.
    memory_mib: float
    #: The CPU time of the client, for each deployment that has changed nothing.
    unchanged_s: list[float]


class _DefaultArgosy(Argosy):
    """Names the application after the project's folder, which saves a run of Compose."""

    def deploy(self) -> None:
        self.site.ok("--timeout", f"{DEPLOY_S_MAX:g}", "app", "deploy", str(self.file.parent))


def _mib(machine: Machine, pattern: str, field: str) -> float:
    sizes = (
        re.search(rf"^{field}: +(\d+)", (one / "smaps_rollup").read_text(), re.M) for one in processes(machine, pattern)
    )
    return sum(int(size[1]) for size in sizes if size) / 1024


def _client_s(deploy: Callable[[], None]) -> float:
    before = children_cpu_s()
    deploy()
    return children_cpu_s() - before


def _at_rest(lab: Lab, system: System, containers: int, extras: dict[str, object]) -> _Rest:
    """Deploy the project, measure, and remove it. ``extras`` are further keys of its first service."""
    machine = system.site[1]
    deploy = {"replicas": containers // _SERVICES, "endpoint_mode": "dnsrr"}
    image = images.MUSL
    if isinstance(system, Swarm):  # It would try to pull an image that is given by its name.
        image = machine.ok("docker", "image", "inspect", "--format={{.Id}}", image).strip()
    service = {"image": image, "command": "probe serve 80", "deploy": deploy}
    services = {f"s{number}": service for number in range(_SERVICES)} | {"s0": service | extras}
    system.file.write_text(json.dumps({"version": "3.8", "services": services}))
    system.deploy()
    try:
        until("the containers", lambda: containers_on(machine) == containers, DEPLOY_S_MAX, look_s=1.0)
        time.sleep(_SETTLE_S)
        cpu_percent = sum(cpu_percents(lab, machine).values())
        memory_mib = _mib(machine, ARGOSY, "Pss") + _mib(machine, ENGINE, "Anonymous")
        lab.say(f"{containers} containers under {type(system).__name__}: {cpu_percent:.2f} %, {memory_mib:.0f} MiB")
        return _Rest(cpu_percent, memory_mib, [_client_s(system.deploy) for _ in range(lab.effort.few)])
    finally:
        if not isinstance(system, Swarm):  # It comes last, and ends with its machine.
            system.remove()
            until("no container", lambda: not containers_on(machine), DEPLOY_S_MAX, look_s=1.0)


@contextmanager
def _server(lab: Lab) -> Iterator[sites.Site]:
    if missing := sites.missing():
        raise MissingError(missing)
    with sites.running_site(Path(tempfile.mkdtemp(dir=lab.folder)), 1, 0) as site:
        site.operator = tuple(site.client.command("env", f"ARGOSY_COMPOSE={docker_compose.program()}"))
        site.ok("network", "enable")
        site.ok("ingress", "enable")
        yield site


def _measure(lab: Lab, containers: int) -> tuple[_Rest, _Rest, _Rest]:
    """Return the figures of Argosy, Compose and Swarm. Each begins on a machine that has just booted."""
    with _server(lab) as site:
        file = site.folder / APP / "compose.yaml"
        file.parent.mkdir()
        ours = _at_rest(lab, _DefaultArgosy(site, file), containers, {"x-argosy": {"route": "shop.test,port=80"}})
        reboot = partial(_boot_without_argosy, site)
        reboot()
        plain = _at_rest(lab, Compose(site, file, docker_compose.program()), containers, {})
        reboot()
        with swarm_on(site):
            return ours, plain, _at_rest(lab, Swarm(site, file), containers, {})


def _boot_without_argosy(site: sites.Site) -> None:
    site.cut_power(1)
    site.network.add(site[1].name)
    site[1].power_on()
    site[1].start_engine(sites.ENGINE)


def at_rest(lab: Lab) -> list[Row]:
    """CPU time and memory of all programs of one idle server, and a deployment that changes nothing."""
    rows = []
    for containers in lab.effort.idle_containers:
        ours, plain, swarm = _measure(lab, containers)
        work = f"one idle server with {containers} containers"
        ratio = ours.cpu_percent / swarm.cpu_percent
        added_mib = ours.memory_mib - plain.memory_mib
        data = {"argosy": asdict(ours), "compose": asdict(plain), "swarm": asdict(swarm)}
        peers = f"Swarm {swarm.cpu_percent:.1f} %; Compose {plain.cpu_percent:.1f} %"
        shares = (f"{ours.cpu_percent:.1f} % of a core", peers, f"{ratio:.2f}x")
        rows.append(Row(f"{work}: CPU time", *shares, f"<= {_CPU_GOAL:g}x", ratio <= _CPU_GOAL, data=data))
        sizes = (f"{added_mib:.0f} MiB", f"Swarm {swarm.memory_mib - plain.memory_mib:.0f} MiB", "-")
        goal = f"<= {_MEMORY_GOAL_MIB} MiB"
        rows.append(Row(f"{work}: memory added to Docker's", *sizes, goal, added_mib <= _MEMORY_GOAL_MIB))
        rows.append(_unchanged(containers, median(ours.unchanged_s), median(plain.unchanged_s)))
    return rows


def _unchanged(containers: int, ours_s: float, compose_s: float) -> Row:
    work = f"a deployment of {containers} containers that changes nothing: the client's CPU time"
    figures = (
        f"{ours_s:.2f} s",
        f"Compose {compose_s:.2f} s",
        f"{ours_s / compose_s:.2f}x",
        f"<= {_UNCHANGED_GOAL:g}x",
    )
    return Row(work, *figures, ours_s <= _UNCHANGED_GOAL * compose_s)
