"""What an idle machine with ten containers spends on Argosy, and on Swarm."""

from __future__ import annotations

import time
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path

from tests.real.network import images
from tests.real.network.machine import Machine
from tests.real.network.site import Site

from ..deploy.systems import DEPLOY_S_MAX
from ..lab import Lab
from ..storage.machines import processes
from ..swarm import swarm_on
from ..table import Row
from ..traffic.sites import await_route, running_units, web_file, with_ingress
from ..usage import cpu_s, memory_mib
from ..waiting import until

CONTAINERS = 10
MEMORY_MB = 200
CPU_PERCENT = 1
#: Seconds between the start of the last container and the measurement.
SETTLE_S = 5.0
ENGINE = r"\S*(dockerd|containerd)"
#: Everything but the engine, the containers, and the machine's first processes.
ARGOSY = rf"(?!{ENGINE}|\S*(probe|docker-init) |sh -ec |cat $)."


@dataclass(frozen=True, slots=True)
class Footprint:
    """Of a group of processes."""

    memory_mb: float
    cpu_percent: float
    programs: list[str]

    def __str__(self) -> str:
        return f"{self.memory_mb:.0f} MB, {self.cpu_percent:.1f} % of a core"


def footprint(lab: Lab) -> list[Row]:
    """Memory and CPU time of one of three voters, with the ingress; then of Swarm's manager on the same engine."""
    with with_ingress(lab) as site:
        machine, files = site[1], {"web@.service": web_file("idle", site.pinned_to(1))}
        with running_units(site, files, *(f"web@{number}" for number in range(CONTAINERS))):
            await_route(site)
            ours, engine = _at_rest(lab, machine, ARGOSY, ENGINE)
            lab.say(f"footprint: {ours} ({'; '.join(ours.programs)})")
        until("no container", lambda: not containers_on(machine))
        for number in site.machines:
            site.kill(number)
        swarm = _under_swarm(lab, site)
    return [
        Row(
            f"an idle machine with {CONTAINERS} containers",
            f"{ours}; the engine {engine}",
            f"Docker Swarm with the engine {swarm}",
            f"memory with the engine {(ours.memory_mb + engine.memory_mb) / swarm.memory_mb:.2f}x",
            f"<= {MEMORY_MB} MB, <= {CPU_PERCENT} % of a core",
            ours.memory_mb <= MEMORY_MB and ours.cpu_percent <= CPU_PERCENT,
            data={"argosy": asdict(ours), "engine": asdict(engine), "swarm": asdict(swarm)},
        )
    ]


def _under_swarm(lab: Lab, site: Site) -> Footprint:
    """The image is given by its id, which Swarm does not try to pull."""
    with swarm_on(site) as manager:
        image = manager.ok("docker", "image", "inspect", "--format={{.Id}}", images.MUSL).strip()
        options = f"--no-resolve-image --endpoint-mode=dnsrr --replicas={CONTAINERS} --constraint=node.role==manager"
        manager.ok("docker", "service", "create", "--detach", *options.split(), image, "probe", "serve", "80")
        return _at_rest(lab, manager, ENGINE)[0]


def containers_on(machine: Machine) -> int:
    """Return how many containers run on a machine."""
    return len(machine.ok("docker", "ps", "--quiet").split())


def _at_rest(lab: Lab, machine: Machine, *patterns: str) -> list[Footprint]:
    """For each pattern of command lines.  A program that ends meanwhile counts towards its parent's CPU time."""
    until("the containers", lambda: containers_on(machine) == CONTAINERS, DEPLOY_S_MAX, look_s=1.0)
    time.sleep(SETTLE_S)
    shares = cpu_percents(lab, machine)
    if containers_on(machine) != CONTAINERS:
        raise RuntimeError("a container has stopped during the measurement")
    return [_total({one: shares[one] for one in processes(machine, each) if one in shares}) for each in patterns]


def cpu_percents(lab: Lab, machine: Machine) -> dict[Path, float]:
    """Watch a machine for a while, and return the share of a core that each of its processes has used."""
    before = _used_s(machine)
    begun = time.monotonic()
    time.sleep(lab.effort.idle_s)
    after = _used_s(machine)
    taken = time.monotonic() - begun
    return {one: 100 * (after[one] - before[one]) / taken for one in before.keys() & after.keys()}


def _used_s(machine: Machine) -> dict[Path, float]:
    used = {}
    for process in processes(machine):
        with suppress(OSError):  # it has ended
            used[process] = cpu_s([process])
    return used


def _total(shares: dict[Path, float]) -> Footprint:
    programs = [f"{(one / 'comm').read_text().strip()}: {_mb(one):.0f} MB, {shares[one]:.1f} %" for one in shares]
    return Footprint(_mb(*shares), sum(shares.values()), programs)


def _mb(*group: Path) -> float:
    return memory_mib(list(group)) * 2**20 / 1e6
