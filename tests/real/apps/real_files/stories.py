"""The projects of this package.  To add one, write a :class:`Story`, and list it in :data:`STORIES`."""

from __future__ import annotations

import shutil
import uuid
from concurrent.futures import ThreadPoolExecutor

from .... import docker_compose
from ....waiting import wait_until
from ...engine import BUSYBOX
from ...network.site import Site
from ...pebble import Pebble
from .. import stock_images
from ..project import RELEASE_S, Project

#: What visitors know.  The first machine has it under Compose, and the ingress afterwards.
ADDRESS = "10.77.0.100"


class Story:
    """A project that stores notes at a URL.  It begins under Compose on the first machine."""

    name: str  # of its folder in ``projects/``
    url: str
    #: the service whose machine loses power
    service: str
    images: tuple[stock_images.Image, ...] = ()

    def __init__(self, site: Site, acme: Pebble) -> None:
        self.site, self.acme = site, acme
        self.project = Project(site, self.name)
        self.projects = [self.project]  # in the order in which they start
        self.acknowledged: list[str] = []
        self.authority = site.folder / "issuer.pem"  # of the certificates that visitors trust
        self.authority.write_text(acme.root())

    def compose(self, *words: str) -> None:
        for project in self.projects:
            variables = (f"{name}={value}" for name, value in project.variables.items())
            program = (str(docker_compose.program()), "--project-directory", str(project.folder))
            self.site[1].ok("env", *variables, *program, *words, seconds=RELEASE_S)

    def machine(self) -> str:
        """The one that runs :attr:`service`."""
        return self.projects[0].machines()[self.service]

    def move(self) -> None:
        """Take the stopped project over, by options and commands alone."""
        raise NotImplementedError

    def curl(self, url: str, *options: str) -> str:
        """One request of a visitor; raises ``OSError`` if it fails."""
        common = ("-qsSf", "--noproxy", "*", "--max-time", "30", "--cacert", str(self.authority))
        done = self.site.client.run("curl", *common, *options, url)
        if done.returncode:
            raise OSError(done.stderr)
        return done.stdout

    def write(self, count: int = 3) -> None:
        """Add notes; a request that fails is repeated."""
        for note in (uuid.uuid4().hex for _ in range(count)):
            wait_until(
                f"{self.url} to store a note", lambda note=note: note in self.curl(f"{self.url}?{note}", "-d", "")
            )
            self.acknowledged.append(note)

    def check(self) -> None:
        """The URL answers, with every acknowledged note."""
        listing = wait_until(f"an answer from {self.url}", lambda: self.curl(self.url))
        assert [note for note in self.acknowledged if note not in listing] == []


class PublishedPort(Story):
    name, url, service = "notes", "http://notes.test:8080/cgi-bin/notes", "web"

    def move(self) -> None:
        plan = self.project.run(1, "plan")
        assert "port 8080 of web changes its address in a failover" in plan and "--route web=tcp:8080" in plan
        assert "8080:80 is no longer published" in self.project.deploy("--route", "web=tcp:8080")


class OwnCaddy(Story):
    name, url, service = "blog", "https://blog.test/cgi-bin/notes", "caddy"
    images = (stock_images.CADDY,)

    def __init__(self, site: Site, acme: Pebble) -> None:
        super().__init__(site, acme)
        self.project.variables["ACME_DIRECTORY"] = acme.directory
        shutil.copy(acme.authority, self.project.folder / "acme-root.pem")

    def move(self) -> None:
        assert "'--route caddy=HOST' lets the ingress pass" in self.project.run(1, "deploy")
        assert "https://blog.test/" in self.project.deploy("--route", "caddy=blog.test")


class PostgresUnderOpt(Story):
    name, url, service = "stock", "http://stock.test:8081/cgi-bin/notes", "db"
    images = (stock_images.POSTGRES,)

    def __init__(self, site: Site, acme: Pebble) -> None:
        super().__init__(site, acme)
        shutil.copy(BUSYBOX, self.project.folder / "www")
        # The machines would share the /opt of the computer that runs the test.  Its Python may be installed there.
        for machine in site.machines.values():
            changes, work = machine.disk / "opt", machine.disk / "opt-work"
            changes.mkdir()
            work.mkdir()
            layers = f"lowerdir=/opt,upperdir={changes},workdir={work}"
            machine.ok("mount", "-t", "overlay", "-o", layers, "overlay", "/opt")

    def move(self) -> None:
        output = self.project.deploy("--route", "web=tcp:8081", "--adopt-path", "/opt/stock/exports")
        assert "copying /opt/stock/exports on h1 into stock.path.opt.stock.exports" in output, output
        assert self.project.status()["survival"]["answer"] == "no"
        with ThreadPoolExecutor(1) as thread:
            conversion = thread.submit(self.site.ok, "volume", "replicate", "/opt/stock/postgres")
            while not conversion.done():
                self.write(1)
        assert "now mounts the replicated volume stock.path.opt.stock.postgres" in conversion.result()
        assert (self.site[1].disk / "opt/stock/postgres/PG_VERSION").read_text() == "15\n"


class SharedDatabase(Story):
    name = "board"
    url = "http://board.test:8082/cgi-bin/notes"
    service = "redis"
    images = (stock_images.REDIS,)

    def __init__(self, site: Site, acme: Pebble) -> None:
        super().__init__(site, acme)
        self.projects.insert(0, Project(site, "shared-db"))

    def move(self) -> None:
        assert "deploy that project first" in self.project.run(1, "plan")
        output = self.projects[0].deploy()
        assert "on h1 into shared-db.data" in output, output
        assert "is a network of the application shared-db" in self.project.deploy("--route", "web=tcp:8082")


STORIES: tuple[type[Story], ...] = (PublishedPort, OwnCaddy, PostgresUnderOpt, SharedDatabase)
