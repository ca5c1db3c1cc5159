"""The port through which actors change a machine's network, and what they know about its state."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Protocol

from kernel.errors import ArgosyError

from .check import Finding, Target
from .plan import Applied, Plan, Survey
from .ranges import bridge_address
from .records import ENGINE_NETWORK, ENGINE_NETWORKS, NetworkConfig, PeerRecord

#: Gets the output of a program, or a :class:`NetworkError`.  It fits ``Actor.outcome``.
Done = Callable[[str | None, BaseException | None], None]
#: Begins the problem of a unit whose machine is joining the network.
WAITING = "it waits for the private network"


class NetworkError(ArgosyError):
    """The machine's network could not be read or changed; the message gives the cause, and a remedy if there is one."""


class ProgramFailed(NetworkError):
    """A program that configures the network is missing, cannot be started, or has ended with an error."""


@dataclass(frozen=True, slots=True)
class NetworkState:
    """The private network on this machine.  It is published on the host whenever it changes."""

    #: False until the host has read the store, or what its previous process saved: leave the kernel as it is
    is_known: bool = False
    #: None while the cluster has no private network
    config: NetworkConfig | None = None
    #: the addresses of this machine's containers; empty until its bridge exists
    subnet: str = ""
    #: why there is no subnet
    reason: str = "this machine has not read the configuration of the network yet"
    #: why the engine lacks the network; a machine without an engine takes part all the same
    engine_problem: str = ""
    #: whether a subnet is expected soon, so that a unit which can run without one should wait for it all the same
    is_coming: bool = True
    #: whether one of its programs fails; what they have set up may still work, but a change may not
    lacks_programs: bool = False
    #: the further subnets that have their bridges
    further: tuple[str, ...] = ()
    #: how many subnets it can use, with those that it could still take
    subnets_max: int = 1

    @property
    def subnets(self) -> tuple[str, ...]:
        """All subnets of this machine; none until the network is ready."""
        return (self.subnet, *self.further) if self.subnet else ()

    def engine_network(self, address: str) -> str:
        """Return the name of the engine's network for an address of this machine."""
        names = dict(zip(map(bridge_address, self.subnets), ENGINE_NETWORKS, strict=False))
        return names.get(bridge_address(address), ENGINE_NETWORK)

    @property
    def is_ready(self) -> bool:
        """Whether this machine takes part in the network."""
        return bool(self.subnet)

    @property
    def bridge_address(self) -> str:
        """This machine's own address in its subnet; empty until the network is ready."""
        return bridge_address(self.subnet) if self.subnet else ""


@dataclass(frozen=True, slots=True)
class SubnetsWanted:
    """Published on this host when a container finds no free address: the machine needs so many subnets."""

    count: int


@dataclass(frozen=True, slots=True)
class TableLost:
    """Published on this host, every few seconds, while an nftables table is missing: its owner must load all of it."""

    table: str


@dataclass(frozen=True, slots=True)
class ForeignChange:
    """Published on this host after another program has changed some nftables table.  No difference would undo that."""


class Overlay(Protocol):
    """This machine's part of the private network.  ``call`` runs the methods that have no ``done``."""

    def call[T](self, work: Callable[[], T], done: Callable[[T | None, BaseException | None], None]) -> None:
        """Do something off the actor's thread, one after another; ``done(value, error)`` is called from any thread."""

    def is_founder(self) -> bool:
        """Whether this host has founded its cluster, and has yet to decide whether that gets a network."""

    def end_founding(self) -> None:
        """Note that it has decided."""

    def saved_plan(self) -> Plan | None:
        """The last plan that was applied, also by an earlier host process."""

    def identity(self) -> PeerRecord:
        """This machine's address and public key; the first call creates the private key."""

    def survey(self, config: NetworkConfig) -> Survey:
        """Find out whether a configuration would work here, without changing anything."""

    def apply(self, plan: Plan) -> Applied:
        """Change what differs from the plan in the kernel and the engine, and save the plan."""

    def retest_programs(self) -> None:
        """Let the next :meth:`apply` run every program and load the rules again, even if nothing has changed."""
        return

    def remove(self) -> None:
        """Undo the saved plan."""

    def ping_tunnels(self, subnets: Sequence[str]) -> dict[str, int]:
        """Ping these peers without waiting; returns the bytes that WireGuard has received from each, by subnet."""
        return {}

    def open_probe(self) -> bool:
        """Attach a stand-in for a container to the bridge, for a minute; False on a machine without an engine."""

    def check(
        self, targets: Sequence[Target], done: Callable[[list[Finding] | None, BaseException | None], None]
    ) -> None:
        """Test this machine's resolver, and the paths to machines whose probes are open.  It does not block."""


class MachineNetwork(Protocol):
    """The network of this machine.  No method blocks, and ``done`` is called once, from any thread."""

    #: the latest published state, for those who cannot subscribe to it
    state: NetworkState

    @property
    def overlay(self) -> Overlay:
        """The bridge, the tunnel and their rules."""

    def nft(self, table: str, script: str, done: Done) -> None:
        """Apply a script to the table of this name, as one transaction; scripts are applied in the order of the calls.

        From then on, :class:`TableLost` is published if the table is deleted or emptied.
        """

    def adopt(self, table: str, done: Callable[[bool | None, BaseException | None], None]) -> None:
        """Find out whether a table exists, and watch it as :meth:`nft` does, without changing it."""

    def run(self, argv: Sequence[str], done: Done, stdin: str = "") -> None:
        """Run a program such as ``ip`` or ``conntrack``, in order with the scripts of :meth:`nft`."""
