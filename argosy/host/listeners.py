"""Where a host listens: the addresses of its HTTP and gRPC listeners, and its Unix sockets."""

from __future__ import annotations

import os
import socket
from pathlib import Path

from argosy.drivers.machine.interfaces import address_of_interface
from argosy_core.rules.cluster import server_names
from kernel.util.host_port import host_of, is_loopback, join_host_port, split_host_port
from transport.local import MACHINE_SOCKET, SOCKET_NAME
lazy from transport.ca import LOOPBACK_NAMES

from .config import HostConfig, split_address
from .membership import HostError

_EVERY_ADDRESS = ("0.0.0.0", "::")  # noqa: S104 - only compared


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
        if not _is_local(text) and not config.insecure:
            raise HostError(
                f"{flag} {text}: the network would reach this address without TLS; use a loopback address "
                f"or docker0, or --client-tls {text}, or allow it with --insecure"
            )
        addresses.append(_existing(flag, text))
    return addresses


def _is_local(text: str) -> bool:
    return is_loopback(resolve(text)[0]) or text.startswith("docker0:")


def exposed_listeners(config: HostConfig) -> tuple[str, ...]:
    """Return the listeners that other machines can use without a client certificate."""
    needs_certificate = config.tls_client_ca and config.tls_client_required
    listed = (*config.client, config.grpc, *(() if needs_certificate else config.client_tls))
    return tuple(text for text in listed if text and not _is_local(text))


def tls_addresses(config: HostConfig) -> list[tuple[str, int]]:
    """The addresses for HTTP and gRPC with TLS."""
    return [_existing("--client-tls", text) for text in config.client_tls]


def _existing(flag: str, text: str) -> tuple[str, int]:
    host, port = resolve(text)
    try:
        socket.getaddrinfo(host, port)
    except socket.gaierror:
        docker = "; 'systemctl start docker' creates it" if host == "docker0" else ""
        raise HostError(
            f"{flag} {text}: this machine has no network interface {host}{docker}, and no host has this name; "
            "'ip address' lists the interfaces"
        ) from None
    return host, port


def tls_names(config: HostConfig) -> list[str]:
    """The addresses and names by which clients reach the addresses with TLS, the advertised one first."""
    listening = [host for host, _ in tls_addresses(config) if host not in _EVERY_ADDRESS]
    names = (*config.tls_name, *listening, config.advertise, host_of(config.transport), config.name, *LOOPBACK_NAMES)
    usable = (name for name in names if server_names.is_name(name) and name not in _EVERY_ADDRESS)
    return list(dict.fromkeys(usable))[: server_names.NAMES_MAX]


def tls_url(config: HostConfig) -> str:
    """The URL that clients with TLS are told; empty if there is none."""
    if not config.client_tls:
        return ""
    return f"https://{join_host_port(tls_names(config)[0], split_host_port(config.client_tls[0])[1])}"


def member_of(config: HostConfig) -> tuple[str, str, str]:
    """This host's entry in the member list, with its URLs without and with TLS."""
    name, transport, url = config.member
    return name, transport, ",".join(filter(None, (url, tls_url(config))))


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
