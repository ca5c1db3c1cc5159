"""Two servers that run the pinboard, and differ only in what manages its containers."""

from __future__ import annotations

import functools
import io
import tarfile
import threading
from abc import ABC, abstractmethod
from contextlib import ExitStack, closing

from argosy.cli.demo.lab.network import in_network

from .... import docker_compose
from ....waiting import wait_until
from ...disks import small_disk
from ...engine import BUSYBOX
from ...network.site import ENGINE, Site
from ...registry import Layer, Registry
from .. import stock_images
from ..project import RELEASE_S, Project

HOST = "pinboard.test"
#: A second name of the site, whose route keeps its last instance while the health check fails.
TOLERANT_HOST = "tolerant.test"


@functools.cache
def layers():
    """Return the layers of the project's image: PostgreSQL, and BusyBox as the web server."""
    with tarfile.open(stock_images.archive(stock_images.POSTGRES)) as saved:
        postgres = saved.extractfile("layer.tar").read()
    busybox = io.BytesIO()
    with tarfile.open(fileobj=busybox, mode="w") as tar:
        tar.add(BUSYBOX.resolve(), "usr/bin/busybox")
    return [Layer(postgres), Layer(busybox.getvalue())]


class Server(ABC):
    """A machine with one small disk, an engine and a registry, on a network of its own."""

    #: The port at which visitors reach the site.
    port: int

    def __init__(self, folder):
        self._folder = folder
        self._resources = ExitStack()
        self._registry = ExitStack()
        #: The entries that the database must have, whatever happens.
        self.acknowledged = set()

    def open(self):
        """Start the machine, and deploy the project."""
        disk = self._resources.enter_context(small_disk(self._folder, "size=1g"))
        self.site = Site(disk, 2, engine=None)
        self._resources.callback(self.site.stop)
        self._resources.callback(self.stop_registry)
        self.site.open()
        self.machine = self.site[1]
        self.machine.start_engine(ENGINE)
        self.start_registry()
        self.project = Project(self.site, "pinboard")
        self.install()
        self.sql("create table entries (entry text)")

    def close(self):
        self._resources.close()

    def start_registry(self):
        self.stop_registry()
        with in_network(self.machine.process):
            registry = self._registry.enter_context(Registry(port=5000))
        registry.publish("pinboard:1", layers(), {"Env": stock_images.POSTGRES.config["Env"]})
        threading.Thread(target=registry.serve_forever, daemon=True).start()
        self._registry.callback(registry.shutdown)

    def stop_registry(self):
        self._registry.close()

    def container(self, service):
        """Return the engine's description of a service's container, as soon as one runs."""

        def find():
            with closing(self.machine.engine()) as client:
                running = client.containers(filters={"label": f"role={service}", "status": "running"})
                return running and client.inspect_container(running[0]["Id"])

        return wait_until(f"a container of {service}", find)

    def shell(self, service, script):
        return self.machine.ok("docker", "exec", self.container(service)["Id"], "sh", "-c", script)

    def sql(self, statement):
        return self.shell("db", f'psql -U postgres -Atc "{statement}"').split()

    def await_health(self, service, status):
        wait_until(f"{service} to be {status}", lambda: self.container(service)["State"]["Health"]["Status"] == status)

    def end(self, service, signal_name="KILL"):
        """End a service without the engine's help, since it does not restart what it was asked to kill."""
        self._end_process(self.container(service)["State"]["Pid"], signal_name)

    def end_engine(self, signal_name):
        """End Docker, and return the command that starts it again."""
        process = self.machine.process / "root/proc" / self.engine_pid()
        variables = (process / "environ").read_text().split("\0")[:-1]
        words = (process / "cmdline").read_text().split("\0")[:-1]
        self._end_process(process.name, signal_name)
        return ["env", "-i", *variables, *words]

    def engine_pid(self):
        return (self.machine.process / "root/run/docker.pid").read_text().strip()

    def _end_process(self, pid, signal_name):
        self.machine.ok("kill", f"-{signal_name}", str(pid))
        program = self.machine.process / f"root/proc/{pid}/exe"  # a zombie has none
        wait_until(f"the end of process {pid}", lambda: not program.exists())

    def reboot(self):
        """Cut the power, and start the machine again.  The registry stays down."""
        self.stop_registry()
        self.site.cut_power(1)
        self.site.network.add(self.machine.name)
        self.machine.power_on()
        self.machine.start_engine(ENGINE)
        self.start_host()

    @abstractmethod
    def install(self):
        """Deploy the project for the first time."""

    @abstractmethod
    def deploy(self, release):
        """Replace the web server's container, and wait until the new one is healthy."""

    @abstractmethod
    def command(self, verb, service):
        """Run ``stop`` or ``start`` for a service."""

    @abstractmethod
    def stop_host(self):
        """Kill Argosy's host process."""

    @abstractmethod
    def start_host(self):
        """Start Argosy's host process."""

    @abstractmethod
    def lose_quorum(self):
        """Switch off the other machine of a cluster of two."""

    @abstractmethod
    def regain_quorum(self):
        """Switch the other machine on again."""


class ComposeServer(Server):
    port = 8080

    def install(self):
        self.deploy("1")

    def deploy(self, release):
        (self.project.folder / ".env").write_text(f"RELEASE={release}\n")
        self._compose("up", "--detach", "--wait")

    def command(self, verb, service):
        self._compose(verb, service)

    def _compose(self, *words):
        program = ("env", "-i", f"HOME={self.site.folder}", str(docker_compose.program()))
        self.machine.ok(*program, "--project-directory", str(self.project.folder), *words, seconds=RELEASE_S)

    def _unaffected(self):
        """Compose has neither a host process nor a quorum to lose."""

    stop_host = start_host = lose_quorum = regain_quorum = _unaffected


class ArgosyServer(Server):
    port = 80

    def install(self):
        self.site.found()
        self.site.ok("ingress", "enable")
        self.project.deploy("--route", f"web={HOST},tls=none", "--route", f"web={TOLERANT_HOST},tls=none,fail-open")

    def deploy(self, release):
        self.project.deploy(RELEASE=release)

    def command(self, verb, service):
        self.project.run(0, verb, service)

    def stop_host(self):
        self.site.kill(1)

    def start_host(self):
        self.site.start(1)

    def lose_quorum(self):
        if 2 not in self.site.running:
            self.site.join(2)
            self.site.promote(2)
        wait_until("two voters", lambda: self.site.voters() == 2 and len(self.site.ready()) == 2)
        self.site.cut_power(2)

    def regain_quorum(self):
        self.site.power_on(2)
