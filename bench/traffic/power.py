"""A machine loses power: how long names and the ingress still lead to it, beside Docker Swarm on the same machines."""

from __future__ import annotations

import ssl
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path

from argosy_core.rules.cluster.leases import LEASE_S
from tests.real.network import clients, images
from tests.real.network.site import Site

from ..lab import Lab, median
from ..swarm import swarm_on
from ..table import Row
from ..waiting import OverdueError, until
from .sites import MACHINES, await_route, running_units, to_ingress, web_file, with_ingress

GOAL_S = LEASE_S + 0.5
#: Seconds between two requests on each way, and after which one counts as lost: less than any retry takes.
REQUEST_S, LOST_S = 0.04, 0.9
#: Seconds without a lost request after which a way avoids the machine, and the longest wait for that.
QUIET_S, PATIENCE_S = 3.0, 120.0

#: Sends a request on a new connection, and returns the answer.
Way = Callable[[], str]


def power_cut(lab: Lab) -> list[Row]:
    """Each machine has an instance of both systems; the one that is lost leads neither."""
    site = lab.shared(with_ingress)
    files = {
        "web.container": web_file("%H", "[X-Fleet]\nGlobal=true\n"),
        "asker.container": f"[Container]\nImage={images.MUSL}\nExec=probe serve 80\n[X-Argosy]\nService=asker\n"
        + site.pinned_to(1),
    }
    with running_units(site, files, "web", "asker"), _swarm(site) as swarm_asker:
        ways: dict[str, Way] = {
            "names": partial(_by_name, site.process_of("asker"), "web.internal"),
            "ingress": partial(_by_ingress, site, await_route(site)),
            "swarm": partial(_by_name, swarm_asker, "peer"),
        }
        taken: dict[str, list[float]] = {name: [] for name in ways}
        for _ in range(lab.effort.losses):
            for name, way in ways.items():
                until(f"all instances by {name}", partial(_reaches_all, way), PATIENCE_S, 0.5)
            victim = 2 if site.json("cluster", "status")["leader"] == "h3" else 3
            for name, seconds in _lose(site, victim, ways).items():
                taken[name].append(seconds)
            lab.say(", ".join(f"{name} {seconds[-1]:.2f} s" for name, seconds in taken.items()))
            site.power_on(victim)
        until("all machines", lambda: len(site.ready()) == MACHINES)
    return [_row("names avoid", taken["names"], taken), _row("the ingress avoids", taken["ingress"], taken)]


def _row(what: str, ours: list[float], taken: dict[str, list[float]]) -> Row:
    theirs = median(taken["swarm"])
    return Row(
        f"a machine loses power -> {what} it",
        f"p50 {median(ours):.2f} s, max {max(ours):.2f} s",
        f"Docker Swarm (dnsrr) {theirs:.2f} s",
        f"{median(ours) / theirs:.2f}x",
        f"<= {GOAL_S:g} s",
        max(ours) <= GOAL_S,
        data={"seconds": taken},
    )


def _by_name(asker: Path, name: str) -> str:
    address = clients.resolve(asker, name, LOST_S)[0]
    with closing(clients.connect(asker, address, name, seconds=LOST_S)) as connection:
        return clients.post(connection)


def _by_ingress(site: Site, tls: ssl.SSLContext) -> str:
    with closing(to_ingress(site, tls, LOST_S)) as connection:
        return clients.post(connection)


def _reaches_all(way: Way) -> bool:
    try:
        return len({way().split()[0] for _ in range(10 * MACHINES)}) == MACHINES
    except clients.FAILURES:
        return False


def _lose(site: Site, victim: int, ways: dict[str, Way]) -> dict[str, float]:
    """Seconds from the loss until the last request that is lost is sent, on each way."""
    lost: dict[str, list[float]] = {name: [] for name in ways}

    def request(name: str) -> None:
        sent = time.monotonic()
        try:
            ways[name]()
        except clients.FAILURES:
            lost[name].append(sent)

    with ThreadPoolExecutor(1 + len(ways) * round(2 * LOST_S / REQUEST_S)) as threads:
        begun = time.monotonic()
        cut = threads.submit(site.cut_power, victim)
        waiting = list(ways)
        while waiting := [name for name in waiting if not lost[name] or time.monotonic() - max(lost[name]) < QUIET_S]:
            if time.monotonic() - begun > PATIENCE_S:
                raise OverdueError(f"{', '.join(waiting)}: the lost machine is still used, or never was")
            for name in waiting:
                threads.submit(request, name)
            time.sleep(REQUEST_S)
        cut.result()
    return {name: max(times) - begun for name, times in lost.items()}


@contextmanager
def _swarm(site: Site) -> Iterator[Path]:
    """A global service ``peer``; yields a container in its network, on the first machine."""
    with swarm_on(site) as manager:
        manager.ok("docker", "network", "create", "--driver=overlay", "--attachable", "peers")
        options = "--name=peer --mode=global --endpoint-mode=dnsrr --publish=mode=host,target=80,published=8080"
        server = ("--network=peers", images.MUSL, "probe", "serve", "80")
        manager.ok("docker", "service", "create", "--detach", "--no-resolve-image", *options.split(), *server)
        try:
            yield manager.process_of(manager.ok("docker", "run", "--detach", "--rm", "--name=asker", *server).strip())
        finally:
            manager.run("docker", "kill", "asker")
