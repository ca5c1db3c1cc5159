"""The addresses of machines behind 1:1 NAT: those that they advertise, and those that the context file keeps."""

from __future__ import annotations

import socket
from collections.abc import Mapping
from dataclasses import replace

from kernel.host_port import host_of, is_loopback, join_host_port, split_host_port
from transport.context import Context

from .. import reach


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
        raise ValueError(
            f"--public: {ssh_host} is not one address that other machines reach; name its public IP address"
        )
    return "" if own in found else found.pop()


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
    found = {address: other for address, other in outer.items() if other in accepting and address not in accepting}
    if not found and not context.reached_at:
        return context
    found |= {address: address for address in outer if address in accepting}
    endpoints = [*(found.get(one, one) for one in context.endpoints), *(found.values() if are_voters else ())]
    return replace(context, endpoints=tuple(dict.fromkeys(endpoints)), reached_at=context.reached_at | found)
