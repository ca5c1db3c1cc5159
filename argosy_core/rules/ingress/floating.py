"""The floating address: its stored settings, and the port through which a machine takes part."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from ipaddress import ip_address
from typing import Protocol

from msgspec import Struct
from msgspec.structs import replace

from kernel.util.host_port import split_host_port

from ..records import MachineRecord, Record
from .proxy import Done
from .records import INGRESS, UNIT

#: The global unit that runs keepalived beside each HAProxy.
FLOATING_UNIT = "argosy-floating-address.service"
#: Both units of an ingress.  They stay placed on a lost machine, which may be serving.
INGRESS_UNITS = (UNIT, FLOATING_UNIT)
#: :class:`Floating`, while there is an address or a command.
FLOATING = INGRESS + b"floating"
#: The most addresses, machines that may hold them, and characters of the command.
ADDRESSES_MAX = 8
PEERS_MAX = 32
COMMAND_CHARS_MAX = 4096
#: The seconds that requests get before a planned move. Clients repeat an unanswered connection after 1 and 3 s.
FAREWELL_S = 2.0


class Floating(Record, frozen=True):
    """What one of the ingresses holds."""

    password: str  # of VRRP; without it, a container could claim the address in its machine's name
    addresses: tuple[str, ...] = ()
    command: str = ""  # a line for the shell, which each new holder runs
    secret: str = ""  # that the command may read
    #: the host of each machine that may hold it, by id.  Also of lost ones: one that hears nothing takes the address
    peers: dict[str, str] = {}


class Holding(Struct, frozen=True):
    """The part of one machine."""

    #: starting, unready (HAProxy or the link is down), standby, moving (until the command succeeds), holding, unknown
    state: str
    problem: str = ""


class Announcer(Protocol):
    """keepalived on this machine.  The unit runs the process; this port owns its files.

    No method blocks; errors are :class:`~argosy_core.rules.ingress.proxy.ProxyError`.
    """

    @property
    def directory(self) -> str:
        """Where its files are."""

    def is_set_up(self) -> bool:
        """Whether it has files, perhaps from an earlier host process."""

    def check(self, share: Share, done: Done) -> None:
        """Fail if these settings cannot work on this machine."""

    def prepare(self, share: Share | None, done: Done) -> None:
        """Check that it can start, and write its files.  None keeps those that exist, and fails without them."""

    def apply(self, share: Share | None, done: Done) -> None:
        """Change the running process, unless the settings are unknown; the result is :class:`Holding`."""

    def close_entrance(self, done: Done) -> None:
        """Ignore new connections to the addresses for some seconds. The result is whether this machine holds any."""
        done(False, None)

    def has_visitors(self, done: Done) -> None:
        """Find out whether any client is still connected to the addresses since :meth:`close_entrance`."""
        done(False, None)

    def dismiss_visitors(self, done: Done) -> None:
        """End the connections of those clients."""
        done(None, None)

    def repeat_command(self) -> None:
        """Run the command again if this machine is the holder."""

    def remove(self) -> None:
        """Delete the files."""


class Share(Struct, frozen=True):
    """The settings of one machine."""

    floating: Floating
    machine: str  # its id
    name: str
    proxy_protocol: tuple[str, ...] = ()  # the ranges from which its HAProxy expects that
    yields: bool = False  # the other ingresses reach instances that this one does not


def parse_addresses(texts: Sequence[str]) -> tuple[str, ...]:
    """The canonical form of the addresses, without empty ones; raises ``ValueError``."""
    if len(texts) > ADDRESSES_MAX:
        raise ValueError(f"--floating-address: at most {ADDRESSES_MAX} addresses")
    return tuple(sorted({_address(text) for text in texts if text}))


def _address(text: str) -> str:
    try:
        address = ip_address(text)
    except ValueError:
        raise ValueError(f"--floating-address: {text[:80]!r} is not an IP address such as 192.0.2.10") from None
    if "%" in text or address.is_loopback or address.is_multicast or address.is_unspecified or address.is_link_local:
        raise ValueError(f"--floating-address: visitors cannot reach a machine at {text[:80]!r}")
    return str(address)


def peer_host(machine: MachineRecord) -> str:
    """The host of a machine's transport; empty if an agent has stored nonsense."""
    try:
        return split_host_port(machine.address)[0]
    except ValueError:
        return ""


def with_peers(floating: Floating, machines: Mapping[str, MachineRecord]) -> Floating:
    """The settings for these machines; of too many, those that take part already stay."""
    chosen = sorted(machines, key=lambda machine: (machine not in floating.peers, machine))[:PEERS_MAX]
    return replace(floating, peers={machine: peer_host(machines[machine]) for machine in chosen})


def disagreement(states: Mapping[str, str]) -> str:
    """What is wrong if the machines, by name, are in these states; empty if exactly one holds the address."""
    holders = sorted(name for name, state in states.items() if state in ("holding", "moving"))
    if len(holders) > 1:
        return (
            f"{' and '.join(holders)} each hold the floating address, because they do not hear each other; "
            "let their firewalls accept VRRP (IP protocol 112) from each other. Where they cannot, as in a cloud, "
            "let the cluster choose the holder with 'argosy ingress enable --floating-provider'"
        )
    if holders:
        return ""
    return (
        "no machine is known to hold the floating address; a lost one that still runs keeps it with outdated routes "
        f"for a minute, or until another ingress is healthy. Otherwise see 'argosy unit logs {FLOATING_UNIT}'"
    )
