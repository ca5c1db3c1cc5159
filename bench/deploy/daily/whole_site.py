"""What the visitors of a whole site get: an own nginx, Django with uploads, a worker, PostgreSQL and Redis."""

from __future__ import annotations

import json
import os
import socket
import tempfile
import time
from collections.abc import Callable
from contextlib import closing
from functools import partial
from http.client import HTTPConnection
from itertools import cycle
from pathlib import Path

from argosy.cli.demo.lab.network import in_network
from argosy_core.rules.deploy.replacement import CALM_S
from tests import docker_compose
from tests.real.apps import stock_images
from tests.real.apps.project import RELEASE_S, Project
from tests.real.network import clients
from tests.real.network import site as sites
from tests.real.network.site import Site
from tests.real.storage.site import load_images

from ...lab import Lab, MissingError
from ...storage.sites import site_for_storage
from ...table import Row
from ...waiting import until
from .rows import EXTRA_WAIT_S_MAX, STOP_FIRST_S_MAX
from .visitors import PATIENCE_S, Experience, Visitors

_IMAGES = (stock_images.NGINX, stock_images.DJANGO, stock_images.POSTGRES, stock_images.REDIS)
_PUBLISHED_PORT = 8099
_FLOATING_ADDRESS = "10.77.0.100"
_UPLOADS_MB = 200
_VISITORS = 20
#: The seconds before a power cut in which nothing happens, so that no ingress expects a gap.
_QUIET_S = 300.0
#: The seconds for which visitors go on after a command has ended.
_AFTER_S = 3.0
_GOOD_RELEASES = {"nginx": "NGINX_EDITION", "the database": "DB_EDITION", "the framework": "EDITION"}
_CRASH = {"MIGRATION": "select pg_sleep(5); select 1/0"}


class _Entrance:
    """An address at which visitors read and upload in turn."""

    def __init__(self, site: Site, address: str, port: int = 80) -> None:
        self._site = site
        self._address = address, port
        self._paths = cycle(("/read", "/upload"))

    def connect(self) -> HTTPConnection:
        connection = HTTPConnection("gallery.test")
        connection.auto_open = 0
        with in_network(self._site.client.process):
            connection.sock = socket.create_connection(self._address, PATIENCE_S)
        return connection

    def visit(self) -> str:
        with closing(self.connect()) as connection:
            return clients.post(connection, next(self._paths))

    def await_site(self) -> None:
        until("the site", self.visit, RELEASE_S, 0.2)

    def during(self, operation: Callable[[], object]) -> Experience:
        """Return what visitors get from the beginning of an operation until the site works after it."""
        with Visitors(self.visit) as visitors:
            operation()
            self.await_site()
            time.sleep(_AFTER_S)
        return visitors.experience()


class _Compose:
    """The same folder under Compose, on the client's own engine."""

    def __init__(self, project: Project) -> None:
        self._client = project.site.client
        self._folder = project.folder
        self._variables: dict[str, str] = {}
        self._ports = project.site.folder / "ports.yaml"
        self._ports.write_text(json.dumps({"services": {"nginx": {"ports": [f"{_PUBLISHED_PORT}:80"]}}}))

    def up(self, *options: str, **variables: str) -> None:
        self._variables |= variables
        own = {"DOCKER_HOST": "unix:///run/docker.sock", **self._variables}
        program = ("env", *map("=".join, own.items()), str(docker_compose.program()))
        files = (f"--file={self._folder}/compose.yaml", f"--file={self._ports}")
        self._client.run(*program, *files, "up", "--detach", *options, seconds=RELEASE_S)

    def crash_and_return(self) -> None:
        """Deploy the previous version as soon as ``up --wait`` has failed."""
        self.up("--wait", "--wait-timeout=120", **_CRASH)
        self.up(MIGRATION="")


def releases(lab: Lab) -> list[Row]:
    """Releases on one server. Compose repeats each of them on the workstation."""
    if missing := sites.missing():
        raise MissingError(missing)
    lab.unshare()
    with sites.running_site(Path(tempfile.mkdtemp(dir=lab.folder)), 1, 0) as site:
        site.client.start_engine()
        for machine in (site[1], site.client):
            stock_images.load(machine.engine(), *_IMAGES)
        project = _deploy(site)
        compose = _Compose(project)
        compose.up()
        ours = _Entrance(site, site[1].address)
        theirs = _Entrance(site, site.client.address, _PUBLISHED_PORT)
        ours.await_site()
        theirs.await_site()
        rows = []
        for subject, name in _GOOD_RELEASES.items():
            seen = ours.during(partial(project.deploy, **{name: "second"}))
            peer = theirs.during(partial(compose.up, **{name: "second"}))
            rows.append(_beside_compose(f"a good release of {subject}", seen, peer))
        seen = ours.during(partial(project.run, 0, "rollback"))
        rows.append(_beside_compose("a rollback", seen, theirs.during(partial(compose.up, EDITION="first"))))
        time.sleep(CALM_S)
        seen = ours.during(partial(project.run, 1, "deploy", **_CRASH))
        rows.append(_row("a release that exits 5 s after each start", seen, theirs.during(compose.crash_and_return)))
        rows.append(_overlapping(ours.during(partial(project.deploy, EDITION="third", ORDER="start-first"))))
        return rows


def _deploy(site: Site, *ingress_options: str) -> Project:
    site.ok("network", "enable", "--mode", "routes")
    site.ok("--timeout", "150", "ingress", "enable", *ingress_options)
    project = Project(site, "gallery")
    project.deploy()
    return project


def _row(work: str, seen: Experience, peer: Experience | None = None) -> Row:
    return Row(
        f"a whole site: {work}",
        str(seen),
        f"Compose: {peer}" if peer else "-",
        goal="none fails",
        met=not seen.failures,
        note="; ".join(seen.failures[:3]),
        data={"load average": os.getloadavg()[0]},
    )


def _beside_compose(work: str, seen: Experience, peer: Experience) -> Row:
    row = _row(work, seen, peer)
    row.ratio = f"{seen.longest_wait_s - peer.down_s:+.1f} s"
    row.goal = f"<= Compose's outage + {STOP_FIRST_S_MAX:g} s, and none fails"
    row.met = row.met and seen.longest_wait_s <= peer.down_s + STOP_FIRST_S_MAX
    return row


def _overlapping(seen: Experience) -> Row:
    row = _row("a good release of the framework with order: start-first", seen)
    row.goal = f"none fails, or waits {EXTRA_WAIT_S_MAX:g} s longer than usual"
    row.met = row.met and seen.longest_wait_s < seen.usual_wait_s + EXTRA_WAIT_S_MAX
    return row


def machines(lab: Lab) -> list[Row]:
    """The site gets replicated volumes on three machines, which are then drained. Finally, one loses power."""
    lab.need("keepalived")
    lab.unshare()
    with site_for_storage(lab, has_own_disks=False) as site:
        load_images(site, *_IMAGES)
        project = _deploy(site, "--floating-address", _FLOATING_ADDRESS)
        project.read("web", f"head -c {_UPLOADS_MB * 10**6} /dev/urandom >/uploads/earlier")
        site.ok("storage", "enable", "--size", "3G")
        entrance = _Entrance(site, _FLOATING_ADDRESS)
        entrance.await_site()
        rows = []
        for measure in (_conversions, _drains, _power_cut):
            rows.append(measure(project, entrance))
            lab.say(f"{rows[-1].work}: {rows[-1].argosy}; {rows[-1].note}")
        return rows


def _conversions(project: Project, entrance: _Entrance) -> Row:
    def convert() -> None:
        for volume in ("uploads", "rows", "keys"):
            project.site.ok(f"--timeout={RELEASE_S}", "volume", "replicate", f"{project.name}.{volume}")

    return _row(f"volume replicate of all volumes, with {_UPLOADS_MB} MB", entrance.during(convert))


def _drains(project: Project, entrance: _Entrance) -> Row:
    """Besides the visitors who arrive, some stay, and use each connection for ten requests."""
    site = project.site

    def drain_each() -> None:
        for machine in site.machines.values():
            site.ok(f"--timeout={RELEASE_S}", "machine", "drain", machine.name)
            site.ok("machine", "undrain", machine.name)
            _Entrance(site, machine.address).await_site()

    with clients.Steady(entrance.connect, _VISITORS, 0.5, "/upload") as staying:
        seen = entrance.during(drain_each)
    requests = seen.requests + len(staying.answers) + len(staying.failures)
    everyone = Experience(
        requests, seen.failures + staying.failures, seen.usual_wait_s, seen.longest_wait_s, seen.down_s
    )
    return _row(f"three drains, with {_VISITORS} visitors at a floating address", everyone)


def _power_cut(project: Project, _: _Entrance) -> Row:
    """Visitors begin to arrive at another machine's ingress as the network is cut, so none is in flight."""
    site = project.site
    time.sleep(_QUIET_S)
    victim = int(project.machines()["nginx"][1:])
    other = next(machine for number, machine in site.machines.items() if number != victim)
    site.network.unplug(site[victim].name)
    seen = _Entrance(site, other.address).during(partial(site.cut_power, victim))
    return _row("a power cut of its machine after five quiet minutes", seen)
