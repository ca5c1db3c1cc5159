"""Where a host listens: the addresses of its HTTP and gRPC listeners, and its Unix sockets."""

from __future__ import annotations

import os
import socket
from pathlib import Path

from kernel.host_port import is_loopback, join_host_port, split_host_port
from runners.machine.interfaces import address_of_interface
from transport.local import MACHINE_SOCKET, SOCKET_NAME

from .config import HostConfig, split_address
from .membership import HostError


def resolve(text: str) -> tuple[str, int]:
    """``HOST:PORT``, where an interface's name stands for its address."""
    host, port = split_host_port(text)
    if host not in (name for _, name in socket.if_nameindex()):
        return host, port
    address = address_of_interface(host)
    if not address:
        raise HostError(f"{text}: interface {host} has no IPv4 address, and no IPv6 address beyond its link")
    return address, port


def published(transport: str) -> str:
    """The transport address for other hosts: the name of an interface is replaced by its address."""
    host, port = resolve(transport)
    try:
        socket.getaddrinfo(host, port)
    except socket.gaierror:
        raise HostError(
            f"--transport {transport}: this machine has no network interface {host}, and no host has this name; "
            "'ip address' lists the interfaces"
        ) from None
    return join_host_port(host, port)


def listen_addresses(config: HostConfig) -> list[tuple[str, int]]:
    """The addresses for HTTP, then gRPC's; those that the network reaches without TLS need ``--insecure``."""
    listed = [("--client", text) for text in config.client]
    if config.grpc:
        listed.append(("--grpc", config.grpc))
    addresses = []
    for flag, text in listed:
        host, port = resolve(text)
        is_local = is_loopback(host) or text.startswith("docker0:")
        if not is_local and not config.insecure:
            raise HostError(
                f"{flag} {text}: the network would reach this address without TLS; use a loopback address "
                "or docker0, or allow it with --insecure"
            )
        try:
            socket.getaddrinfo(host, port)
        except socket.gaierror:
            docker = "; 'systemctl start docker' creates it" if host == "docker0" else ""
            raise HostError(
                f"{flag} {text}: this machine has no network interface {host}{docker}, and no host has this name; "
                "'ip address' lists the interfaces"
            ) from None
        addresses.append((host, port))
    return addresses


def socket_paths(folder: Path) -> tuple[Path, ...]:
    """The administrators' sockets: in the data directory, and for the machine's own host also below ``/run``."""
    own = folder / SOCKET_NAME
    if not folder.is_relative_to("/var/lib") or not os.access(MACHINE_SOCKET.parent, os.W_OK):
        return (own,)
    with socket.socket(socket.AF_UNIX) as probe:
        is_taken = probe.connect_ex(str(MACHINE_SOCKET)) == 0
    return (own,) if is_taken else (MACHINE_SOCKET, own)


def host_names(config: HostConfig) -> frozenset[str]:
    """The names that a request's ``Host`` header may have."""
    listening = [split_address(address, "--client", [])[0] for address in (*config.client, config.grpc) if address]
    return frozenset(name.lower() for name in (*listening, config.advertise, config.name) if name)


def container_endpoint(config: HostConfig, addresses: list[tuple[str, int]]) -> str:
    """The URL of this host for containers, whose loopback is their own; empty without an address on docker0."""
    for text, (host, port) in zip(config.client, addresses, strict=False):
        if text.startswith("docker0:"):
            return f"http://{join_host_port(host, port)}"
    return ""
