"""Network namespaces on one bridge, without a route out.  Nothing changes in this machine's own namespace."""

from __future__ import annotations

import os
import secrets
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from argosy.drivers.machine import linux

#: The name of the namespace that has the bridge.
HUB = "hub"


class LabError(Exception):
    """A network or a machine cannot be set up, or a program failed there."""


def missing() -> str:
    """What is missing here for such a network; empty for nothing."""
    if os.geteuid() != 0:
        return "network namespaces need root"
    if not shutil.which("ip") or not shutil.which("iptables"):
        return "the packages iproute2 and iptables are missing"
    name = f"argosy-{secrets.token_hex(3)}"
    if subprocess.run(["ip", "netns", "add", name], capture_output=True, check=False).returncode:
        return "network namespaces may not be made here"
    try:
        allowed = (
            subprocess.run(["ip", "netns", "exec", name, "iptables", "-L"], capture_output=True, check=False).returncode
            == 0
        )
    finally:
        subprocess.run(["ip", "netns", "del", name], capture_output=True, check=False)
    return "" if allowed else "iptables does not work in a network namespace here"


class Network:
    """``names``, each with the address SUBNET.N, N from 1 on, and all of them linked.

    With a subnet of IPv6, like ``fd77::``, N follows its colons, and no machine has an IPv4 address, not even on
    loopback.
    """

    def __init__(self, names: list[str], subnet: str = "10.77.0", tag: str = "") -> None:
        """``tag`` is part of the namespaces' names; by default it is random."""
        self._tag = tag or secrets.token_hex(2)
        self._hub = self.space(HUB)
        self.is_ipv6 = ":" in subnet
        prefix = subnet if self.is_ipv6 else f"{subnet}."
        self.addresses = {name: f"{prefix}{number}" for number, name in enumerate(names, 1)}

    def space(self, name: str) -> str:
        """The namespace of a machine."""
        return f"argosy-{self._tag}-{name}"

    def open(self) -> None:
        """Create the namespaces."""
        _run("ip", "netns", "add", self._hub)
        self._inside(self._hub, "ip", "link", "add", "bridge", "type", "bridge")
        self._inside(self._hub, "ip", "link", "set", "bridge", "up")
        for name in self.addresses:
            self.add(name)

    def add(self, name: str) -> None:
        """Create the namespace of a machine, which has the same hardware address each time."""
        space = self.space(name)
        far = self._port(name)
        address = self.addresses[name]
        hardware = f"02:77:00:00:00:{list(self.addresses).index(name) + 1:02x}"
        near = ("name", "eth0", "address", hardware, "netns", space)
        _run("ip", "netns", "add", space)
        self._inside(self._hub, "ip", "link", "add", far, "type", "veth", "peer", *near)
        self._inside(self._hub, "ip", "link", "set", far, "master", "bridge", "up")
        own = (f"{address}/64", "nodad") if self.is_ipv6 else (f"{address}/24",)
        self._inside(space, "ip", "address", "add", *own, "dev", "eth0")
        self._inside(space, "ip", "link", "set", "eth0", "up")
        self._inside(space, "ip", "link", "set", "lo", "up")
        if self.is_ipv6:
            self._inside(space, "ip", "-4", "address", "flush", "dev", "lo")

    def unplug(self, name: str) -> None:
        """Take a machine off the bridge; it does not notice."""
        self._inside(self._hub, "ip", "link", "set", self._port(name), "nomaster")

    def remove(self, name: str) -> None:
        """Remove the namespace of a machine, and its link."""
        self._inside(self._hub, "ip", "link", "delete", self._port(name))
        _run("ip", "netns", "del", self.space(name))

    def _port(self, name: str) -> str:
        """The machine's port of the bridge."""
        return f"v{self._tag}{name}"

    def close(self) -> None:
        """Remove the namespaces."""
        for space in [*map(self.space, self.addresses), self._hub]:
            subprocess.run(["ip", "netns", "del", space], capture_output=True, check=False)

    def command(self, name: str, *words: str) -> list[str]:
        """A command as it is run on a machine."""
        return ["ip", "netns", "exec", self.space(name), *words]

    def _inside(self, space: str, *words: str) -> None:
        _run("ip", "netns", "exec", space, *words)


@contextmanager
def in_network(process: Path) -> Iterator[None]:
    """Make this thread's new sockets in the network namespace of a process, given by its directory in ``/proc``."""
    with open("/proc/thread-self/ns/net", "rb") as own, open(process / "ns" / "net", "rb") as other:
        linux.enter_network(other.fileno())
        try:
            yield
        finally:
            linux.enter_network(own.fileno())


def _run(*words: str) -> None:
    done = subprocess.run(words, capture_output=True, text=True, check=False)
    if done.returncode:
        raise LabError(f"{' '.join(words)}: {done.stderr}")
