"""What a machine is to set up for the private network, and what it reports back."""

from __future__ import annotations

from ..records import Record
from .ranges import bridge_address
from .records import BRIDGES, NetworkConfig, SubnetRecord

#: What the names of tunnel interfaces begin with.
WIREGUARD_PREFIX = "argosy-wg"
VXLAN_INTERFACE = "argosy-vxlan"
#: A larger MTU of an interface says little about the path to other machines.
ETHERNET_MTU = 1500
#: Bytes that WireGuard adds to a packet over IPv6; no mode adds more.
OVERHEAD = 80


class Plan(Record, frozen=True):
    """The network as one machine sees it.  The machine saves it, and can so repair it without a quorum."""

    config: NetworkConfig
    subnet: str
    peers: tuple[SubnetRecord, ...]  # the other machines
    metrics_port: int = 0  # of the metrics listener on the bridge; 0 while that is off
    further: tuple[str, ...] = ()  # as in SubnetRecord

    @property
    def subnets(self) -> tuple[str, ...]:
        """All subnets of this machine."""
        return (self.subnet, *self.further)

    @property
    def bridges(self) -> dict[str, str]:
        """The subnet of each of this machine's bridges."""
        return dict(zip(BRIDGES, self.subnets, strict=False))

    @property
    def bridge_address(self) -> str:
        """This machine's own address in its subnet."""
        return bridge_address(self.subnet)


class Applied(Record, frozen=True):
    """The outcome of applying a plan, once the bridge and its rules exist."""

    driver: str = ""  # as in PeerRecord
    mtu: int = 0
    problem: str = ""  # what an operator has to repair
    engine_problem: str = ""  # as in NetworkState; it is no fault of the network that an engine does not run
    repaired: tuple[str, ...] = ()  # the parts that something else had changed
    lost_tables: tuple[str, ...] = ()  # of other actors
    engine_rules: str = ""  # a problem of the machine: what is wrong with the engine's own firewall rules
    has_foreign_change: bool = False  # another program has changed some table of nftables
    lacks_programs: bool = False  # as in NetworkState


class Survey(Record, frozen=True):
    """Whether a machine could apply a configuration."""

    missing: str = ""  # a program or a feature of the kernel, with the remedy
    collision: str = ""  # with a route of the machine
    has_engine: bool = False
    containers: int = 0  # that are attached to the network now


def container_mtu(interface_mtu: int) -> int:
    """The MTU of containers.  The engine cannot change it later, so it leaves room for every mode."""
    return min(interface_mtu, ETHERNET_MTU) - OVERHEAD


def path_mtu(config: NetworkConfig, interface_mtu: int) -> int:
    """The largest packet that a machine sends to the containers of another."""
    return min(config.mtu or ETHERNET_MTU, container_mtu(interface_mtu))
