"""A cluster as it runs in production: each host is root on a machine of its own, with an engine and a firewall.

No machine has a route to anything outside the site.  Any number of sites can run at once.
"""

from __future__ import annotations

import os
import shutil
import signal
import ssl
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path

from argosy.drivers.units.shipped_files import root_of

from ...waiting import PATIENCE_S, wait_until
from .. import engine, namespaces
from ..namespaces import Apart, Network
from . import images
from .machine import CURRENT, INSTALLED, Machine, child_of

#: The engine of sites that name none.
ENGINE = os.environ.get("TEST_ENGINE", INSTALLED)
ENGINES = (INSTALLED, CURRENT)
_PACKAGES = {
    "nft": "nftables",
    "conntrack": "conntrack",
    "wg": "wireguard-tools",
    "wireguard-go": "wireguard-go",
    "haproxy": "haproxy",
    "curl": "curl",
    "musl-gcc": "musl-tools",
}


def missing() -> str:
    """What is missing here for a site; empty for nothing."""
    packages = [package for name, package in _PACKAGES.items() if not shutil.which(name, path=engine.SEARCH_PATH)]
    if packages:
        return f"missing Debian packages; as root: apt-get install {' '.join(packages)}"
    return engine.missing() or namespaces.missing()


class Site(Apart):
    """The machines h1, h2, ... at 10.77.0.1, 10.77.0.2, ..., and ``client``, on which the command line runs.

    The client is also the resolver in every ``/etc/resolv.conf``; nothing listens there unless a test starts it.
    """

    def __init__(self, folder: Path, machines: int, engine: str | None, network: Network | None = None) -> None:
        names = [f"h{number}" for number in range(1, machines + 1)]
        super().__init__(folder, network or Network([*names, "op"]))
        resolver = self.network.addresses["op"]
        self.client = Machine(folder, self.network, "op", resolver)
        self.machines = {n: Machine(folder, self.network, name, resolver) for n, name in enumerate(names, 1)}
        self._engine = engine

    def __getitem__(self, number: int) -> Machine:
        return self.machines[number]

    def address(self, number: int) -> str:
        """The address of a host's transport; in a small site, the command line's third endpoint is the last host."""
        return super().address(min(number, len(self.machines)))

    def port(self, number: int) -> int:
        return 4001

    def on_machine(self, number: int, *words: str) -> list[str]:
        return self[number].command(*words)

    def pid(self, number: int) -> int:
        """The host process."""
        return child_of(self.running[number])

    # -- life cycle ------------------------------------------------------------------------

    def open(self) -> None:
        """Start the machines and their engines, but no host."""
        self.network.open()
        self.client.power_on()
        for image in images.COMPILERS if self._engine else ():
            images.archive(image)
        for machine in self.machines.values():
            machine.power_on()
        with ThreadPoolExecutor(len(self.machines)) as threads:
            list(threads.map(self._start_engine, self.machines))

    def stop(self) -> None:
        """Remove the machines with all that runs on them; the hosts' logs and directories stay."""
        for number in self.machines:
            self._switch_off(number)
        for machine in (*self.machines.values(), self.client):
            machine.discard()
        self.network.close()

    def _start_engine(self, number: int) -> None:
        if self._engine:
            self[number].start_engine(self._engine)

    def _switch_off(self, number: int) -> None:
        if host := self.running.get(number):
            host.send_signal(signal.SIGCONT)  # nsenter stops when its child does
        self[number].power_off()
        if host:
            host.wait(PATIENCE_S)

    # -- faults ----------------------------------------------------------------------------

    def kill(self, number: int) -> None:
        """Send SIGKILL to a host process only; :meth:`start` starts it again."""
        if self.running[number].poll() is None:
            os.kill(self.pid(number), signal.SIGKILL)
        self.running[number].wait(PATIENCE_S)

    def cut_power(self, number: int) -> None:
        """The machine falls silent, and loses its processes, ``/run``, interfaces and firewall rules."""
        self.network.unplug(self[number].name)  # or the kernel would close its connections
        self._switch_off(number)
        self.network.remove(self[number].name)

    def power_on_without_host(self, number: int) -> None:
        """Start a machine again, with its engine."""
        self.network.add(self[number].name)
        self[number].power_on()
        self._start_engine(number)

    def power_on(self, number: int, *more: str) -> None:
        """Start a machine again, with its engine and its host; ``more`` holds options of the host."""
        self.power_on_without_host(number)
        self.start(number, *more)

    # -- units -----------------------------------------------------------------------------

    def submit(self, files: dict[str, str]) -> None:
        """Write unit files, given by name, and submit them."""
        for name, text in files.items():
            (self.folder / name).write_text(text)
        self.ok("unit", "submit", "--replace", *files)

    def container(self, unit: str) -> tuple[Machine, str]:
        """The machine and the id of a unit's container, as soon as one runs."""
        label = f"argosy.unit={unit if unit.endswith('.service') else f'{unit}.service'}"

        def find() -> tuple[Machine, str] | None:
            for machine in self.machines.values():
                if machine.is_on:
                    with closing(machine.engine()) as client:
                        for found in client.containers(filters={"label": label}):
                            return machine, found["Id"]
            return None

        return wait_until(f"a container of {unit}", find)

    def start_of(self, unit: str) -> str:
        """When a unit's container was last started, as soon as one runs. This tells the runs of a kept one apart."""
        machine, container = self.container(unit)
        return machine.ok("docker", "inspect", "--format={{.State.StartedAt}}", container).strip()

    def inside(self, unit: str, *words: str, seconds: float = PATIENCE_S) -> subprocess.CompletedProcess[str]:
        """Run a program in a unit's container."""
        machine, container = self.container(unit)
        return machine.run("docker", "exec", container, *words, seconds=seconds)

    def address_of(self, unit: str) -> str:
        """The address of a unit's container."""
        machine, container = self.container(unit)
        with closing(machine.engine()) as client:
            (network,) = client.inspect_container(container)["NetworkSettings"]["Networks"].values()
        return str(network["IPAddress"])

    def process_of(self, unit: str) -> Path:
        """The directory in ``/proc`` of a unit's container, for :mod:`.clients`."""
        machine, container = self.container(unit)
        return machine.process_of(container)

    def pinned_to(self, number: int) -> str:
        """The lines of a unit file that place it on a machine."""
        (row,) = (row for row in self.json("machine", "list") if row["name"] == self[number].name)
        return f"[X-Fleet]\nMachineID={row['id']}\n"

    def trust(self) -> ssl.SSLContext:
        """The settings of a client that trusts only the cluster's authority for routes."""
        return ssl.create_default_context(cadata=self.ok("certificate", "authority"))

    def host_logs(self) -> str:
        """The end of every host's log, for a failed assertion."""
        logs = sorted(self.folder.glob("h*.log"))
        return "\n".join(f"--- {path.stem}\n" + "\n".join(path.read_text().splitlines()[-25:]) for path in logs)


@contextmanager
def running_site(folder: Path, voters: int = 1, agents: int = 1, engine: str | None = ENGINE) -> Iterator[Site]:
    """A site whose hosts are ready, voters first; with ``engine=None`` its machines have no Docker."""
    with founded(Site(folder, voters + agents, engine), voters, agents) as site:
        yield site


@contextmanager
def founded[SiteT: Site](site: SiteT, voters: int, agents: int = 0) -> Iterator[SiteT]:
    """Start all machines, and hosts on the first ones. Everything is removed afterwards."""
    try:
        site.open()
        site.found(voters, agents)
        yield site
    finally:
        site.stop()
        for host in site.folder.glob("h*"):  # a later site in this folder would get what these services have written
            shutil.rmtree(f"{root_of(host)}-written", ignore_errors=True)
