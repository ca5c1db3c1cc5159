"""Machines that have a network of their own each: namespaces on one bridge, with a firewall each."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from argosy.cli.demo.lab import network as lab
from argosy.cli.demo.lab.network import HUB, in_network, missing
from argosy.cli.session import ClientSession
from kernel.util.host_port import join_host_port

from .hosts import Hosts

__all__ = ["HUB", "Apart", "Network", "missing", "voters_apart"]


class Network(lab.Network):
    """The demo's network, with faults."""

    def narrow(self, name: str, mtu: int = 1500) -> None:
        """Silently drop larger packets to and from a machine, whose own interface does not show it."""
        self._inside(self._hub, "ip", "link", "set", self._port(name), "mtu", str(mtu))
        # The kernel passes on packets of any size if it has yet to segment them.
        for other in self.addresses:
            self._inside(self.space(other), "ip", "link", "set", "eth0", "gso_max_segs", "1")

    def cut(self, name: str, *chains: str) -> None:
        """Drop what comes (INPUT) or leaves (OUTPUT), or both, but for what stays inside the machine."""
        for chain in chains or ("INPUT", "OUTPUT"):
            way = "-i" if chain == "INPUT" else "-o"
            self._inside(self.space(name), "iptables", "-A", chain, way, "eth0", "-j", "DROP")

    def heal(self, name: str) -> None:
        """Undo :meth:`cut`."""
        for chain in ("INPUT", "OUTPUT"):
            self._inside(self.space(name), "iptables", "-F", chain)


class Apart(Hosts):
    """Hosts on a network of namespaces; operators sit on a machine ``op`` of their own."""

    def __init__(self, folder: Path, network: Network) -> None:
        super().__init__(folder, 0)
        self.network = network
        self.operator = tuple(network.command("op"))
        if network.is_ipv6:
            self.loopback = "[::1]"

    def address(self, number: int) -> str:
        return join_host_port(self.network.addresses[f"h{number}"], 7001)

    def on_machine(self, number: int, *words: str) -> list[str]:
        return self.network.command(f"h{number}", *words)

    @contextmanager
    def as_operator(self) -> Iterator[None]:
        """Meanwhile this thread, and those that it starts, are on the operator's machine."""
        space = self.network.space("op")
        link = self.folder / space / "ns" / "net"
        link.parent.mkdir(parents=True, exist_ok=True)
        with suppress(FileExistsError):
            link.symlink_to(f"/run/netns/{space}")
        with in_network(self.folder / space):
            yield

    def _poll(self, *words: str) -> Any:
        with self.as_operator():
            return super()._poll(*words)

    def cut_power(self, number: int) -> None:
        """The machine falls silent: no connection is reset, and its next kernel knows none of them."""
        self.network.unplug(f"h{number}")
        self.kill(number)
        self.network.remove(f"h{number}")

    def power_on(self, number: int, *more: str) -> None:
        """Start a machine again, and its host with these options."""
        self.network.add(f"h{number}")
        self.start(number, *more)

    def session(self) -> ClientSession:
        """A connection to any of the first three hosts, for a thread on the operator's machine."""
        return ClientSession(*self._where())

    def pid(self, number: int) -> int:
        """The host process (``ip netns exec`` becomes what it runs)."""
        return self.running[number].pid


@contextmanager
def voters_apart(folder: Path) -> Iterator[Apart]:
    """Three voters; meanwhile this thread, and those that it starts, are on the operator's machine."""
    network = Network(["h1", "h2", "h3", "op"])
    hosts = Apart(folder, network)
    try:
        network.open()
        with hosts.as_operator():
            hosts.found(voters=3)
            hosts.operator = ()
            yield hosts
    finally:
        hosts.stop()
        network.close()
