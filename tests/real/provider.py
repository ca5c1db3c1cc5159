"""A cloud provider around the machines of a test: its API, its firewall, and its routing of a floating address.

Nothing leaves the test's namespaces.  The API answers on each machine's loopback, so a machine that is cut off from the
others still reaches it.
"""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence

from argosy.cli.demo.lab.machine import Machine
from argosy.cli.demo.lab.network import in_network

from ..outside.clouds import CloudServer, MockHetzner

ADDRESS = "198.51.100.10"
_PORT = 8999
ENDPOINT = f"http://127.0.0.1:{_PORT}/v1"
#: The TCP ports that the README opens.
_OPEN_PORTS = (22, 80, 443, 7001)
#: A private network of plain routes has other addresses, and stands for the tunnel.
_FIREWALL = """
add table inet cloud
add chain inet cloud entry {{ type filter hook prerouting priority -150; }}
add rule inet cloud entry iifname != eth0 accept
add rule inet cloud entry ip protocol 112 drop
add rule inet cloud entry ct state established,related accept
add rule inet cloud entry tcp dport {{ {ports} }} accept
add rule inet cloud entry udp dport 7002 accept
add rule inet cloud entry ip saddr 10.77.0.0/24 ip daddr {{ {own}, {floating} }} drop
"""


class Provider:
    """Hetzner Cloud, whose server N is the Nth of ``machines``.  It routes the packets of ``visitor``."""

    def __init__(self, machines: Mapping[str, Machine], visitor: Machine, more_ports: Sequence[int] = ()) -> None:
        self._ports = ", ".join(map(str, (*_OPEN_PORTS, *more_ports)))
        self.machines, self._visitor = dict(enumerate(machines.values(), 1)), visitor
        self.routed_at = 0.0
        servers = {number: CloudServer(machine.address) for number, machine in self.machines.items()}
        self.api = MockHetzner(servers, {ADDRESS: None}, on_move=self.route)
        for machine in self.machines.values():
            self.connect(machine)

    def connect(self, machine: Machine) -> None:
        """Set up a machine that has been switched on."""
        machine.ok("nft", _FIREWALL.format(own=machine.address, floating=ADDRESS, ports=self._ports))
        with in_network(machine.process):
            self.api.listen(_PORT, machine.name)
        # A cloud drops the packets for a dead server silently, whereas a failed ARP request would tell the visitor.
        hardware = machine.ok("ip", "-brief", "link", "show", "eth0").split()[2]
        self._visitor.ok("ip", "neighbour", "replace", machine.address, "lladdr", hardware, "dev", "eth0")

    def route(self, address: str, server: int) -> None:
        """Deliver an address to a server."""
        self._visitor.ok("ip", "route", "replace", address, "via", self.machines[server].address)
        self.routed_at = time.monotonic()

    @property
    def holder(self) -> str:
        """The name of the machine that has the address."""
        server = self.api.holders[ADDRESS]
        return self.machines[server].name if server else ""

    def close(self) -> None:
        """Stop the API."""
        self.api.close()
