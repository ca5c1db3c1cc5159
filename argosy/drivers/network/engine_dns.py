"""Reads the name servers that Docker's own settings give to containers.  The engine's API does not show them."""

from __future__ import annotations

from ipaddress import ip_address
from pathlib import Path

import msgspec

from argosy_core.rules.network.resolv_conf import DNS_PORT, SERVERS_MAX
from kernel.util.text import decode

from ..resolver.protocol import Address

ENGINE_SETTINGS = Path("/etc/docker/daemon.json")


class _Settings(msgspec.Struct):
    dns: list[str] = []


def engine_servers() -> tuple[Address, ...]:
    """Return the servers of ``dns``, except for loopback addresses, which would be those of a container."""
    try:
        settings = msgspec.json.decode(decode(ENGINE_SETTINGS.read_bytes()), type=_Settings)
        servers = [(server, DNS_PORT) for server in settings.dns if not ip_address(server).is_loopback]
    except OSError, ValueError, msgspec.DecodeError:
        return ()  # Docker refuses to start with an invalid file.
    return tuple(servers[:SERVERS_MAX])
