"""The round trips between sites that a page with 30 queries pays, beside Docker Swarm on the same machines.

They are counted from how much longer the page takes when the sites are further apart, which tolerates load.
"""

from __future__ import annotations

import json
import time
from collections.abc import Sequence
from contextlib import closing
from functools import partial

from tests.real.apps.project import Project
from tests.real.network import clients, images, site
from tests.real.network.machine import Machine
from tests.real.sites.cluster import Sites

from ..lab import Lab, MissingError, median
from ..swarm import swarm_on
from ..table import Row
from ..waiting import until
from .sites import HOST

_QUERIES = 30
_GOAL = 2
#: The two round trips between the sites, and the pages that are timed at each.
_SHORT_S = 0.04
_LONG_S = 0.12
_PAGES = 7
_PATIENCE_S = 120.0
_SERVER = {"image": images.MUSL, "command": ["probe", "serve", "80"]}


def page(lab: Lab) -> list[Row]:
    """A web server and its database are deployed without any rule of placement, on three machines in three sites."""
    if missing := site.missing():
        raise MissingError(missing)
    folder = lab.folder / "distance"
    folder.mkdir()
    with site.founded(_DistantSites(folder, "abc"), voters=3) as cluster:
        ours = _of_argosy(cluster)
        lab.say(f"Argosy, by ingress: {ours}")
        theirs = _of_swarm(cluster)
    worst = round(max(ours))
    row = Row(
        f"round trips between sites for a page with {_QUERIES} queries, through any ingress",
        str(worst),
        f"Docker Swarm {theirs:.0f}",
        goal=f"<= {_GOAL}",
        met=worst <= _GOAL,
        note=f"by ingress: {', '.join(f'{count:.1f}' for count in ours)}; Swarm is asked at the web server's machine",
        data={"round_trips": {"argosy": ours, "swarm": theirs}},
    )
    return [row]


class _DistantSites(Sites):
    def open(self) -> None:
        """Set the distance before hosts connect, because a kernel remembers the shortest round trip for minutes."""
        super().open()
        self.set_round_trip(_SHORT_S)


def _compose_file(common: dict[str, object], web: dict[str, object]) -> str:
    services = {
        "web": {**_SERVER, **common, **web, "depends_on": ["db"]},
        "db": {**_SERVER, **common, "volumes": ["data:/www"]},
    }
    return json.dumps({"version": "3.8", "services": services, "volumes": {"data": {}}})


def _of_argosy(cluster: Sites) -> list[float]:
    cluster.ok("network", "enable")
    cluster.ok("ingress", "enable")
    project = Project(cluster, "cache", "shop")
    route = {"route": f"{HOST},port=80,tls=none"}
    (project.folder / "compose.yaml").write_text(_compose_file({"restart": "always"}, {"x-argosy": route}))
    project.deploy()
    counts = _round_trips(cluster, list(cluster.machines.values()))
    cluster.ok("app", "remove", "shop")
    cluster.ok("ingress", "disable")
    return counts


def _of_swarm(cluster: Sites) -> float:
    stack = cluster.folder / "stack.yaml"
    port = {"target": 80, "published": 80, "mode": "host"}
    stack.write_text(_compose_file({"deploy": {"endpoint_mode": "dnsrr"}}, {"ports": [port]}))

    def web_machines() -> list[Machine]:
        machines = cluster.machines.values()
        return [machine for machine in machines if machine.ok("docker", "ps", "--quiet", "--filter=name=peer_web")]

    with swarm_on(cluster) as manager:
        nodes = partial(manager.ok, "docker", "node", "ls", "--format={{.Status}}")
        until("all nodes", lambda: nodes().split() == ["Ready"] * len(cluster.machines), _PATIENCE_S, 1.0)
        manager.ok("docker", "stack", "deploy", "--resolve-image=never", f"--compose-file={stack}", "peer")
        until("a page", lambda: [_page_s(cluster, machine) for machine in web_machines()], _PATIENCE_S, 3.0)
        return _round_trips(cluster, web_machines())[0]


def _round_trips(cluster: Sites, entrances: Sequence[Machine]) -> list[float]:
    """Count them for a visitor at each of some machines."""
    for machine in entrances:
        until("a page", partial(_page_s, cluster, machine), _PATIENCE_S, 1.0)
    times = []
    for round_trip_s in (_LONG_S, _SHORT_S):
        cluster.set_round_trip(round_trip_s)
        times.append([median([_page_s(cluster, machine) for _ in range(_PAGES)]) for machine in entrances])
    return [round(max(0.0, slow - fast) / (_LONG_S - _SHORT_S), 2) for slow, fast in zip(*times, strict=True)]


def _page_s(cluster: Sites, entrance: Machine) -> float:
    """Time the first request of a new connection, for which the ingress reuses none of its own."""
    with closing(clients.connect(cluster.client.process, entrance.address, HOST)) as connection:
        begun = time.monotonic()
        clients.post(connection, f"/queries/{_QUERIES}")
        return time.monotonic() - begun
