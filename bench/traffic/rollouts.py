"""Rolling updates and drains under steady POST requests, of which none may fail."""

from __future__ import annotations

import csv
import socket
import time
from contextlib import chdir
from functools import partial

from argosy_core.rules.ingress.haproxy.config import WORKER_SOCKET
from tests.real.network.clients import Steady
from tests.real.network.site import Site

from ..lab import Lab
from ..table import Row
from .sites import MACHINES, await_route, running_units, to_ingress, web_file, with_ingress

CLIENTS = 8
#: Each request takes so long in the server, so that some are open whenever an instance is withdrawn.
_PATH = "/sleep/20"
_HEALTH = "Port=http\nHealthCheck=http://:PORT/\nHealthInterval=500ms\n"
_POLICY = "Update=parallel 1, monitor 0s\n"


def rollouts(lab: Lab) -> list[Row]:
    """Three instances behind the ingress of the first machine; the other two machines are drained."""
    site, sizes = lab.shared(with_ingress), lab.effort.traffic
    with running_units(site, {"web@.container": _file(0)}, f"web@{{1..{MACHINES}}}"):
        tls = await_route(site)
        begun, retried = time.monotonic(), _retries(site)
        with Steady(partial(to_ingress, site, tls), CLIENTS, 0.005, _PATH) as load:
            for version in range(1, sizes.updates + 1):
                (site.folder / "web@.container").write_text(_file(version))
                site.ok("--timeout", "120", "unit", "update", "web@.container")
                if version % 10 == 0 or version == sizes.updates:
                    lab.say(f"{version} updates, {len(load.failures)} failed requests")
            moved = sum(_drain_one(site) for _ in range(sizes.drains))
        seconds, retried = time.monotonic() - begun, _retries(site) - retried
    versions, failed = len({answer.split()[0] for answer in load.answers}), len(load.failures)
    return [
        Row(
            f"{sizes.updates} rolling updates and {sizes.drains} drains under POSTs",
            f"{failed} of {len(load.answers) + failed:,} failed, {retried} retried by HAProxy",
            goal="none",
            met=not failed and not retried and versions == sizes.updates + 1,
            note="; ".join(
                [f"{versions} versions answered, drains moved {moved}, {seconds:.0f} s", *load.failures[:3]]
            ),
            data={"failures": load.failures[:100]},
        )
    ]


def _file(version: int) -> str:
    text = web_file(f"v{version}", _HEALTH + _POLICY)
    return text.replace("[Service]", "PublishPort=${PORT}:80\n[Service]")


def _drain_one(site: Site) -> int:
    """Drain the machine with most instances, and let it take units again; returns how many it had."""
    homes = [row["machine"] for name, row in site.units().items() if name.startswith("web@")]
    name = max(("h2", "h3"), key=homes.count)
    site.ok("--timeout", "120", "machine", "drain", name)
    site.ok("machine", "undrain", name)
    return homes.count(name)


def _retries(site: Site) -> int:
    """The connections to instances that the first machine's HAProxy has tried again."""
    pid = site[1].ok("pgrep", "--oldest", "--exact", "haproxy").strip()
    with socket.socket(socket.AF_UNIX) as link:
        with chdir(site[1].process / "root/proc" / pid / "cwd"):
            link.connect(WORKER_SOCKET)
        link.sendall(b"show stat -1 2 -1\n")  # all backends
        return sum(int(row["wretr"] or 0) + int(row["wredis"] or 0) for row in csv.DictReader(link.makefile()))
