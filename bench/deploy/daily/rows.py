"""Releases on a single server.  Compose and Swarm run on the workstation that builds the images."""

from __future__ import annotations

import json
import os
import resource
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from dataclasses import asdict

from tests.image_archives import write_archive
from tests.real.network.site import Site

from ...lab import Lab, in_turns, median
from ...table import Row
from ...traffic.long_link import routed_over_long_link
from ...traffic.sites import server_and_workstation
from ...usage import cpu_s
from . import images
from .deployments import RELEASE_S_MAX, Argosy, Compose, Deployment, Swarm
from .project import CHECK, Project, Release
from .visitors import Experience, Visitors

EXTRA_WAIT_S_MAX = 1.0
STOP_FIRST_S_MAX = 3.0
DISTANCE_S_MAX = 5.0
CPU_RATIO_MAX = 1.3
ROUND_TRIP_S = 0.04
BITS_PER_S = 20_000_000
UPLOAD_BYTES = 25_000_000
#: The most good and bad releases of a peer in the first row.  Swarm needs 40 s for a good one, and 130 s for a bad one.
PEER_GOOD_MAX, PEER_BAD_MAX = 5, 2
_SYSTEMS = (Argosy, Compose, Swarm)
_KINDS = {
    Release.GOOD: "good releases",
    Release.EXITING: "releases that exit",
    Release.UNHEALTHY: "releases that never get healthy",
}


@contextmanager
def with_workstation(lab: Lab, agents: int = 0) -> Iterator[Site]:
    """A voter with an ingress, and a client with an engine.  Both have the base images."""
    with server_and_workstation(lab, agents) as site:
        images.load(site.client, images.LARGE, images.SMALL, images.POSTGRES)
        lab.say("pushing the base images")
        for image in (images.LARGE, images.POSTGRES):
            site.client.ok(*Argosy(site, Project("base")).command("image", "push", image), seconds=RELEASE_S_MAX)
        yield site


@contextmanager
def _one_server(lab: Lab) -> Iterator[Site]:
    with with_workstation(lab) as site:
        site.client.ok("docker", "swarm", "init", "--advertise-addr", site.client.address)
        yield site


@contextmanager
def _running(deployments: Sequence[Deployment]) -> Iterator[None]:
    """Deploy the first version of each, and remove them afterwards."""
    with ThreadPoolExecutor(len(deployments)) as threads:
        list(threads.map(Deployment.release, deployments))
        yield
        list(threads.map(lambda deployment: deployment.remove(), deployments))


def _visited(deployment: Deployment, release: Release, count: int) -> Experience:
    with Visitors(deployment.visit) as visitors:
        for _ in range(count):
            deployment.release(release)
    return visitors.experience()


def _figures(experience: Experience) -> dict[str, object]:
    return asdict(experience) | {"failures": experience.failures[:20], "failed": len(experience.failures)}


def releases(lab: Lab) -> list[Row]:
    """Good and bad releases under visitors, with Docker's default health check and with none, all side by side."""
    site = lab.shared(_one_server)
    counts = dict(zip(Release, lab.effort.releases, strict=True))
    cases = [(kind, True) for kind in Release] + [(Release.GOOD, False), (Release.EXITING, False)]
    lanes: dict[Deployment, tuple[Release, int]] = {}
    by_work: dict[str, list[Deployment]] = {}
    for kind, has_check in (case for case in cases if counts[case[0]]):
        name = f"{kind.name.lower()}-{'checked' if has_check else 'readme'}"
        project = Project(name, {"healthcheck": CHECK} if has_check else {})
        ours, *peers = (system(site, project) for system in _SYSTEMS)
        of_peers = min(counts[kind], PEER_GOOD_MAX if kind is Release.GOOD else PEER_BAD_MAX)
        lanes |= {ours: (kind, counts[kind])} | dict.fromkeys(peers, (kind, of_peers))
        subject = "Django with the default health check" if has_check else "the README's example"
        by_work[f"{counts[kind]} {_KINDS[kind]} of {subject}"] = [ours, *peers]

    def measure(deployment: Deployment) -> Experience:
        experience = _visited(deployment, *lanes[deployment])
        lab.say(f"{deployment.name}: {experience}; load average {os.getloadavg()[0]:.1f}")
        return experience

    with _running(list(lanes)), ThreadPoolExecutor(len(lanes)) as threads:
        seen = dict(zip(lanes, threads.map(measure, lanes), strict=True))
    return [
        Row(
            work,
            str(seen[ours]),
            "; ".join(f"{peer.system}, in {lanes[peer][1]}: {seen[peer]}" for peer in peers),
            goal=f"none fails, or waits {EXTRA_WAIT_S_MAX:g} s longer than usual",
            met=not seen[ours].failures and seen[ours].longest_wait_s < seen[ours].usual_wait_s + EXTRA_WAIT_S_MAX,
            note="; ".join([f"a request usually takes {seen[ours].usual_wait_s:.3f} s", *seen[ours].failures[:3]]),
            data={one.system: _figures(seen[one]) for one in (ours, *peers)},
        )
        for work, (ours, *peers) in by_work.items()
    ]


def volume(lab: Lab) -> list[Row]:
    """Good releases of a service with a volume, which stops first.  Argosy and Compose take turns."""
    site = lab.shared(_one_server)
    project = Project("volume", {"healthcheck": CHECK, "volumes": ["media:/media"]})
    by_system = {system.system: system(site, project) for system in _SYSTEMS}

    def measure(system: str) -> Experience:
        return _visited(by_system[system], Release.GOOD, 1)

    with _running(list(by_system.values())):
        seen = in_turns(lab.effort.edits, ("Argosy", "Compose"), measure) | {"Swarm": [measure("Swarm")]}
    wait_s = median([one.longest_wait_s for one in seen["Argosy"]])
    down_s = median([one.down_s for one in seen["Compose"]])

    def summary(system: str) -> str:
        failed = sum(len(one.failures) for one in seen[system])
        requests = sum(one.requests for one in seen[system])
        longest_s = max(one.longest_wait_s for one in seen[system])
        return f"{failed:,} of {requests:,} failed, longest wait {longest_s:.2f} s"

    return [
        Row(
            f"{lab.effort.edits} good releases of the same service with a volume",
            f"visitors wait {wait_s:.1f} s; {summary('Argosy')}",
            f"Compose: down for {down_s:.1f} s; {summary('Compose')}; Swarm, in 1: {seen['Swarm'][0]}",
            f"{wait_s - down_s:+.1f} s",
            f"<= Compose's outage + {STOP_FIRST_S_MAX:g} s, and none fails",
            wait_s <= down_s + STOP_FIRST_S_MAX and not any(one.failures for one in seen["Argosy"]),
            data={system: list(map(_figures, rounds)) for system, rounds in seen.items()},
        )
    ]


@contextmanager
def _far_away(site: Site) -> Iterator[None]:
    """All traffic between the workstation and the server takes a long and narrow link."""
    with routed_over_long_link(site.client, site[1], ROUND_TRIP_S):
        for machine in (site.client, site[1]):
            machine.ok(*f"tc qdisc add dev far root tbf rate {BITS_PER_S}bit burst 32k latency 100ms".split())
        yield


def distance(lab: Lab) -> list[Row]:
    """One changed line until visitors get it, over a slow link; and how well an upload uses that link."""
    site = lab.shared(_one_server)
    project = Project("distant", {"healthcheck": CHECK})
    ours = Argosy(site, project)
    by_system = {one.system: one for one in (ours, Compose(site, project), Swarm(site, project))}
    with _running(list(by_system.values())), _far_away(site):
        seconds = in_turns(lab.effort.edits, ("Argosy", "Compose"), lambda system: by_system[system].release())
        seconds["Swarm"] = [by_system["Swarm"].release()]
        upload = _upload(ours)
    more_s = median(seconds["Argosy"]) - median(seconds["Compose"])
    line = Row(
        f"one changed line at {ROUND_TRIP_S * 1000:g} ms and {BITS_PER_S / 1e6:g} Mbit/s, until visitors get it",
        f"{median(seconds['Argosy']):.1f} s",
        f"locally: Compose {median(seconds['Compose']):.1f} s; Swarm {seconds['Swarm'][0]:.1f} s",
        f"{more_s:+.1f} s",
        f"<= Compose + {DISTANCE_S_MAX:g} s",
        more_s <= DISTANCE_S_MAX,
        data={"seconds": seconds},
    )
    return [line, upload]


def _upload(ours: Argosy) -> Row:
    """Half of the layer's bytes are zeros, so that it has to be compressed like a real one."""
    layer = b"".join(os.urandom(1000) + bytes(1000) for _ in range(UPLOAD_BYTES // 1000))
    archive = write_archive(ours.site.folder / "upload.tar", [layer])
    begun = time.monotonic()
    pushed = ours.site.client.ok(*ours.command("image", "push", "upload:1", f"--input={archive}", "--json"))
    seconds = time.monotonic() - begun
    sent = json.loads(pushed)["sent"]
    needed_s = sent * 8 / BITS_PER_S
    return Row(
        f"a push of {sent / 1e6:.0f} MB over that link, with the start of the command",
        f"{seconds:.1f} s",
        f"the link needs {needed_s:.1f} s",
        f"{seconds / needed_s:.2f}x",
    )


def _workstation_cpu_s(site: Site) -> float:
    """The CPU time of all commands that have ended, and of the workstation's engine."""
    commands = resource.getrusage(resource.RUSAGE_CHILDREN)
    daemons = []
    for process in (site.client.process / "root/proc").glob("[0-9]*"):
        with suppress(OSError):  # Other processes come and go.
            if (process / "comm").read_text().strip() in ("dockerd", "containerd"):
                daemons.append(process)
    return commands.ru_utime + commands.ru_stime + cpu_s(daemons)


def cpu(lab: Lab) -> list[Row]:
    """The workstation's CPU time for one changed line, with a small and a large image."""
    site = lab.shared(_one_server)
    bases = {"small": images.SMALL, "large": images.LARGE}
    keys = {"deploy": {"update_config": {"monitor": "1s"}}}  # Waiting costs the same with both, and would hide growth.
    by_name = {
        f"{system.system} {size}": system(site, Project(size, keys, base=base, is_static=True))
        for system in _SYSTEMS
        for size, base in bases.items()
    }

    def measure(name: str) -> float:
        before = _workstation_cpu_s(site)
        by_name[name].release()
        return _workstation_cpu_s(site) - before

    with _running(list(by_name.values())):
        seconds = in_turns(lab.effort.edits, by_name, measure)
    with closing(site.client.engine()) as engine:
        small_mb, large_mb = (engine.inspect_image(base)["Size"] / 1e6 for base in bases.values())

    def both(system: str) -> str:
        return " and ".join(f"{median(seconds[f'{system} {size}']):.2f} s" for size in bases)

    ratio = median(seconds["Argosy large"]) / median(seconds["Argosy small"])
    return [
        Row(
            f"CPU time of the client and its engine for one changed line, in {small_mb:.0f} and {large_mb:.0f} MB",
            both("Argosy"),
            f"Compose {both('Compose')}; Swarm {both('Swarm')}",
            f"{ratio:.2f}x",
            f"<= {CPU_RATIO_MAX:g}x",
            ratio <= CPU_RATIO_MAX,
            note="the engine also runs the peers' containers",
            data={"cpu_seconds": seconds},
        )
    ]
