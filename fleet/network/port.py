"""The port through which actors change a machine's network, and what they know about its state."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Network
from typing import Protocol

from kernel.errors import ArgosyError

from .records import NetworkConfig

#: Gets the output of a program, or a :class:`NetworkError`.  It fits ``Actor.outcome``.
Done = Callable[[str | None, BaseException | None], None]


class NetworkError(ArgosyError):
    """The machine's network could not be read or changed; the message gives the cause, and a remedy if there is one."""


@dataclass(frozen=True, slots=True)
class NetworkState:
    """The private network on this machine.  It is published on the host whenever it changes."""

    #: False until the host has read the store, or what its previous process saved: leave the kernel as it is
    is_known: bool = False
    #: None while the cluster has no private network
    config: NetworkConfig | None = None
    #: the addresses of this machine's containers; empty until the bridge and the engine's network exist
    subnet: str = ""
    #: why there is no subnet
    reason: str = "this machine has not read the configuration of the network yet"

    @property
    def is_ready(self) -> bool:
        """Whether containers can join the network."""
        return bool(self.subnet)

    @property
    def bridge_address(self) -> str:
        """This machine's own address in its subnet; empty until the network is ready."""
        return str(IPv4Network(self.subnet)[1]) if self.subnet else ""


@dataclass(frozen=True, slots=True)
class TableLost:
    """Published on this host, every few seconds, while an nftables table is missing: its owner must load all of it."""

    table: str


class MachineNetwork(Protocol):
    """The network of this machine.  No method blocks, and ``done`` is called once, from any thread."""

    #: the latest published state, for those who cannot subscribe to it
    state: NetworkState

    def nft(self, table: str, script: str, done: Done) -> None:
        """Apply a script to the table of this name, as one transaction; scripts are applied in the order of the calls.

        From then on, :class:`TableLost` is published if the table disappears.
        """

    def run(self, argv: Sequence[str], done: Done, stdin: str = "") -> None:
        """Run a program such as ``ip`` or ``conntrack``, in order with the scripts of :meth:`nft`."""
