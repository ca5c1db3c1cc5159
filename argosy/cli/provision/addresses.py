"""The addresses of machines behind 1:1 NAT: those that they advertise, and those that the context file keeps."""

from __future__ import annotations

import socket
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from ipaddress import ip_address, ip_network

from kernel.util.host_port import host_of, is_loopback, join_host_port, split_host_port
from transport.context import Context
from transport.ssh_tunnel import Tunnel

from .. import reach


@dataclass(frozen=True, slots=True)
class Login:
    """How ssh has reached the machine of a host."""

    advertised: str  # the host's transport address
    destination: str
    ssh_host: str  # the name or address to which ssh connects
    answered_on: str  # the machine's own address, on which sshd has answered

    def tunnel(self) -> Tunnel:
        """The way to the host; a machine behind NAT may not reach its own public address.  Raises ``ValueError``."""
        host, port = split_host_port(self.advertised)
        with suppress(ValueError):
            if host == public_address(self.ssh_host, self.answered_on):
                return Tunnel(self.destination, join_host_port(self.answered_on, port))
        return Tunnel(self.destination, self.advertised)


def public_address(ssh_host: str, own: str) -> str:
    """The address that is translated to ``own``, on which sshd has answered; empty without NAT.

    Raises ``ValueError``.
    """
    try:
        entries = socket.getaddrinfo(ssh_host, None, socket.AF_INET6 if ":" in own else socket.AF_INET)
    except OSError:
        entries = []
    found = {str(entry[4][0]) for entry in entries}
    if any(map(is_loopback, found)) or (own not in found and len(found) != 1):
        raise ValueError(f"--public: {ssh_host} does not resolve to one routable address; name its public IP address")
    return "" if own in found else found.pop()


def private_address(interfaces: Sequence[tuple[str, str]], choice: str) -> str:
    """Return a machine's address on the interface or in the subnet ``choice``; IPv4 is preferred.

    ``interfaces`` has each of its addresses after the name of its interface.  Raises ``ValueError``.
    """
    try:
        subnet = ip_network(choice, strict=False)
        found = [address for _, address in interfaces if ip_address(address) in subnet]
    except ValueError:
        found = [address for name, address in interfaces if name == choice]
    if not found:
        present = ", ".join(f"{name} ({address})" for name, address in interfaces) or "none that 'ip address' lists"
        raise ValueError(f"--private-interface: it has no address on {choice}; it has {present}")
    return min(found, key=lambda address: ":" in address)


def with_machines(context: Context, ssh_hosts: Mapping[str, str], are_voters: bool) -> Context:
    """A context that reaches these machines; ``ssh_hosts`` has ssh's name for each transport address."""
    outer = {
        address: join_host_port(host, split_host_port(address)[1])
        for address, host in ssh_hosts.items()
        if not is_loopback(host)
    }
    if not context.reached_at and all(host_of(address) == host for address, host in ssh_hosts.items()):
        return context
    accepting = reach.reachable([*outer, *outer.values()])
    # also if the port is closed at both addresses: it may be opened later, and until then ssh carries the connection
    found = {address: other for address, other in outer.items() if address not in accepting and other != address}
    if not found and not context.reached_at:
        return context
    found |= {address: address for address in outer if address in accepting}
    endpoints = [*(found.get(one, one) for one in context.endpoints), *(found.values() if are_voters else ())]
    return replace(context, endpoints=tuple(dict.fromkeys(endpoints)), reached_at=context.reached_at | found)


def with_logins(context: Context, logins: Sequence[Login], are_voters: bool) -> Context:
    """A context that reaches these machines, through ssh where their port is closed."""
    context = with_machines(context, {login.advertised: login.ssh_host for login in logins}, are_voters)
    tunnels = {}
    for login in logins:
        with suppress(ValueError):  # a destination with unusual characters gets no tunnel
            tunnels[login.advertised] = login.tunnel()
    return replace(context, ssh=context.ssh | tunnels)
