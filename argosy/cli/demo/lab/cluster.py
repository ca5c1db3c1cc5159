"""A cluster as it runs in production: three voters, each root on a machine with its own engine and firewall.

A fourth machine is the workstation, which builds images and runs the command line.
"""

from __future__ import annotations

import hashlib
import os
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from argosy_core.rules.storage.packages import PACKAGES

from ..engine import SEARCH_PATH
from . import network
from .machine import Machine
from .network import Network

NAMES = ("m1", "m2", "m3")
WORKSTATION = "desk"
#: A free address in the machines' network.
FLOATING_ADDRESS = "10.77.0.100"
#: The programs that the machines need, and their Debian packages.
_PACKAGES = {
    "dockerd": "docker.io",
    "ip": "iproute2",
    "iptables": "iptables",
    "nft": "nftables",
    "conntrack": "conntrack",
    "wg": "wireguard-tools",
    "wireguard-go": "wireguard-go",
    "haproxy": "haproxy",
    "keepalived": "keepalived",
    "pgrep": "procps",
}


def missing() -> str:
    """What is missing here for such machines; empty for nothing."""
    if packages := [package for name, package in _PACKAGES.items() if not shutil.which(name, path=SEARCH_PATH)]:
        return f"missing Debian packages; as root: apt-get install {' '.join(packages)}"
    return network.missing()


def missing_for_storage() -> str:
    """The same for their replicated storage."""
    if all(map(shutil.which, ("ceph-mon", "ceph-osd", "ceph-mds", "ceph-mgr", "ceph-fuse", "qemu-storage-daemon"))):
        return ""
    return f"missing Debian packages; as root: apt-get install --no-install-recommends {' '.join(PACKAGES)}"


class Cluster:
    """The machines keep their disks in ``folder``.  One folder has one cluster at a time."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        names = [*NAMES, WORKSTATION]
        #: part of the names of its namespaces
        self.tag = hashlib.sha256(bytes(folder)).hexdigest()[:6]
        self._network = Network(names, tag=self.tag)
        resolver = self._network.addresses[WORKSTATION]  # nothing answers there
        self.machines = {name: Machine(folder, self._network, name, resolver) for name in names}
        self.workstation = self.machines[WORKSTATION]
        self.context = self.machines[NAMES[0]].disk / "argosy" / "context.toml"
        self.endpoints = ",".join(map(self.transport, NAMES))
        #: Further options for every start of a host, and the latest process of each.
        self.host_options: tuple[str, ...] = ()
        self.hosts: dict[str, subprocess.Popen[bytes]] = {}

    def transport(self, name: str) -> str:
        """Where a host listens for the others."""
        return f"{self.machines[name].address}:7001"

    def power_on(self) -> None:
        """Start the machines and their engines, but no host."""
        self.remove()  # what a process that was killed has left
        self._network.open()
        for machine in self.machines.values():
            machine.power_on()
        with ThreadPoolExecutor(len(self.machines)) as threads:
            list(threads.map(Machine.start_docker, self.machines.values()))

    def start_host(self, name: str, *options: str) -> subprocess.Popen[bytes]:
        """Run ``argosy start`` on a machine."""
        machine = self.machines[name]
        settings = (f"--data-dir={machine.disk}/argosy", f"--transport={self.transport(name)}", "--supervisor=built-in")
        command = (*_argosy(), "start", f"--name={name}", *settings, *self.host_options, *options)
        self.hosts[name] = machine.spawn(*command, log="host")
        return self.hosts[name]

    def command_line(self, **variables: str) -> list[str]:
        """The program ``argosy`` on the workstation, with additional environment variables."""
        own = {"ARGOSY_CONTEXT": str(self.context), "ARGOSY_ENDPOINT": self.endpoints}
        own["TMPDIR"] = str(self.workstation.disk)  # a push that is killed leaves its archive
        return self.workstation.command(*_argosy(**own, **variables))

    def cut_power(self, name: str) -> None:
        """The machine falls silent, and loses its processes."""
        self._network.unplug(name)  # or the kernel would close its connections
        self.machines[name].power_off()

    def restore_power(self, name: str) -> None:
        """Boot a machine whose power was cut, with its engine and its host."""
        self._network.remove(name)  # with the interfaces and firewall rules of its last boot
        self._network.add(name)
        self.machines[name].power_on()
        self.machines[name].start_docker()
        self.start_host(name)

    def save_logs(self) -> None:
        """Copy the logs of hosts and engines from the disks into the folder."""
        for name, machine in self.machines.items():
            for log in machine.disk.glob("*.log"):
                shutil.copyfile(log, self.folder / f"{name}-{log.name}")

    def remove(self) -> None:
        """Remove the machines with their processes, disks and namespaces."""
        for machine in self.machines.values():
            machine.power_off()
        for machine in self.machines.values():
            machine.discard()
        self._network.close()


def _argosy(**variables: str) -> list[str]:
    """This installation's program, without the user's settings for other clusters, engines and projects."""
    foreign = [name for name in os.environ if name.startswith(("ARGOSY_", "DOCKER_", "BUILDX_", "COMPOSE_"))]
    programs = {name: os.environ[name] for name in ("PATH", "ARGOSY_COMPOSE") if name in os.environ}
    settings = {"DOCKER_HOST": "unix:///run/docker.sock", "BUILDX_BUILDER": "default", **programs, **variables}
    unset = (f"--unset={name}" for name in foreign)
    return ["env", *unset, *map("=".join, settings.items()), sys.executable, "-P", "-m", "argosy"]
