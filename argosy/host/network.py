"""Decides whether a host may change its machine's network."""

from __future__ import annotations

import os
import socket
from ipaddress import ip_address

from kernel.util.host_port import split_host_port

from .config import HostConfig


def network_address(config: HostConfig) -> str:
    """The IP address with which this host takes part in a private network; empty if it leaves the machine alone.

    The hosts of ``argosy up`` have loopback addresses, so they never change it.
    """
    if not config.private_network or os.geteuid() != 0:
        return ""
    try:
        found = socket.getaddrinfo(*split_host_port(config.transport), type=socket.SOCK_DGRAM)
        addresses = sorted((ip_address(entry[4][0]) for entry in found), key=lambda own: (own.version, int(own)))
    except OSError, ValueError:
        return ""
    return next((str(own) for own in addresses if not own.is_loopback and not own.is_unspecified), "")
