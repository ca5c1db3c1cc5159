"""The stored records of the private network, and the names that it uses on every machine."""

from __future__ import annotations

from enum import StrEnum
from typing import NamedTuple

from ..records import Record

#: The engine's network, and the Linux bridge behind it.
ENGINE_NETWORK = "argosy"
BRIDGE = "argosy0"
#: The most subnets that a machine takes.
MACHINE_SUBNETS_MAX = 8
#: The engine's network and the bridge for each of a machine's subnets, in their order.  They outlive upgrades.
ENGINE_NETWORKS = (ENGINE_NETWORK, *(f"{ENGINE_NETWORK}-{number}" for number in range(1, MACHINE_SUBNETS_MAX)))
BRIDGES = (BRIDGE, *(f"argosy-wg-br{number}" for number in range(1, MACHINE_SUBNETS_MAX)))
#: All bridges, as the elements of a set of nftables.
QUOTED_BRIDGES = ", ".join(f'"{bridge}"' for bridge in BRIDGES)

#: The UDP port of WireGuard or VXLAN, by default.
UDP_PORT = 7002

#: Agents may read everything below it.
NETWORK = b"/_argosy/network/"
#: :class:`NetworkConfig`; it exists once the network is enabled.
CONFIG = NETWORK + b"config"
#: The leader writes it, and hosts use further subnets only then.  Whoever follows ``CONFIG`` as a prefix gets it, too.
FURTHER_ALLOWED = NETWORK + b"config-further"
#: :class:`PeerRecord` by machine, written by that machine.
PEERS = NETWORK + b"peers/"
#: :class:`SubnetRecord` by machine, written by the leader.
SUBNETS = NETWORK + b"subnets/"
#: :class:`MemberRecord` by network, machine and unit, written by that machine.
MEMBERS = NETWORK + b"members/"


class Mode(StrEnum):
    """How packets travel between machines."""

    WIREGUARD = "wireguard"
    VXLAN = "vxlan"
    ROUTES = "routes"


class NetworkConfig(Record, frozen=True):
    """The cluster's private network; ranges are in CIDR notation."""

    mode: Mode
    container_range: str  # each machine gets a subnet of it
    service_range: str  # each service gets a virtual address of it
    port: int = UDP_PORT
    mtu: int = 0  # the largest packet between containers; 0: each machine derives it from its interface


class PeerRecord(Record, frozen=True):
    """A machine asks to take part in the network."""

    address: str  # the IP address at which other machines reach it
    public_key: str  # for WireGuard, in base64
    applied: NetworkConfig | None = None  # the configuration that it has set up last
    driver: str = ""  # what carries its packets: kernel or wireguard-go
    mtu: int = 0
    has_only_ipv6: bool = False  # it has a default route for IPv6, and none for IPv4
    has_tailscale: bool = False
    subnets_wanted: int = 1


class SubnetRecord(Record, frozen=True, omit_defaults=True):
    """A machine that takes part in the network.  Machines trust only these records, which the leader has checked."""

    subnet: str  # the addresses of its containers; the first one is that of its bridge
    address: str = ""  # as in its PeerRecord
    public_key: str = ""
    further: tuple[str, ...] = ()  # the subnets that it has taken since the first was full

    @property
    def subnets(self) -> tuple[str, ...]:
        """All subnets of the machine."""
        return (self.subnet, *self.further)


class MemberRecord(Record, frozen=True):
    """A container in the network of a ``.network`` file, from before its first packet until it has stopped.

    The record has no lease: a container may outlive that of its machine.
    """

    address: str
    aliases: tuple[str, ...] = ()  # its names in this network, in lower case


class MemberName(NamedTuple):
    """The parts of the key of a :class:`MemberRecord`."""

    network: str
    machine: str
    unit: str


def names_in_member_key(key: bytes) -> MemberName:
    """The parts of a key below ``MEMBERS``."""
    network, _, rest = key[len(MEMBERS) :].decode("ascii", "replace").partition("/")
    machine, _, unit = rest.partition("/")
    return MemberName(network, machine, unit)
