"""The stored records of the private network, and the names that it uses on every machine."""

from __future__ import annotations

from enum import StrEnum

from ..records import Record

#: The engine's network, and the Linux bridge behind it.
ENGINE_NETWORK, BRIDGE = "argosy", "argosy0"

#: Agents may read everything below it.
NETWORK = b"/_argosy/network/"
#: :class:`NetworkConfig`; it exists once the network is enabled.
CONFIG = NETWORK + b"config"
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


class SubnetRecord(Record, frozen=True):
    """The addresses of a machine's containers; the first one is that of its bridge."""

    subnet: str


class MemberRecord(Record, frozen=True):
    """A container in the network of a ``.network`` file, from before its first packet until it has stopped.

    The record has no lease: a container may outlive that of its machine.
    """

    address: str
    aliases: tuple[str, ...] = ()  # its names in this network, in lower case
