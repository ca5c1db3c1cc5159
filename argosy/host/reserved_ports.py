"""Binds the ports of a new host before it founds or joins a cluster, so that a busy port leaves no member behind."""

from __future__ import annotations

import errno
import os
import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from kernel.util.host_port import join_host_port

from .config import HostConfig
from .listeners import listen_addresses, resolve, tls_addresses
from .membership import HostError


@contextmanager
def reserved_ports(config: HostConfig) -> Iterator[None]:
    """Hold every TCP port without which the host cannot run, or raise :class:`HostError`."""
    flags = ["--client"] * len(config.client) + ["--grpc"]
    wanted = [
        ("--transport", resolve(config.transport)),
        *zip(flags, listen_addresses(config), strict=False),
        *(("--client-tls", address) for address in tls_addresses(config)),
    ]
    with ExitStack() as held:
        for flag, (host, port) in wanted:
            # The transport listens on one family, and the API on all addresses of a name.
            family = socket.AF_INET if flag == "--transport" and ":" not in host else socket.AF_UNSPEC
            try:
                for found, *_, address in set(socket.getaddrinfo(host, port, family, socket.SOCK_STREAM)):
                    _reserve(held, found, address)
            except OSError as error:
                cause = error.strerror if isinstance(error, socket.gaierror) else os.strerror(error.errno or 0)
                remedy = "free that port, or choose" if error.errno == errno.EADDRINUSE else "choose"
                raise HostError(
                    f"{flag}: cannot listen on {join_host_port(host, port)}: {cause}; {remedy} another address with "
                    f"{flag}. No cluster was founded or joined"
                ) from None
        yield


def _reserve(held: ExitStack, family: socket.AddressFamily, address: tuple[object, ...]) -> None:
    """Keep others from an address, but refuse connections, because ``--join`` may list this host too."""
    try:
        reservation = held.enter_context(socket.create_server(address, family=family))
    except OSError as error:
        if error.errno != errno.EAFNOSUPPORT:  # The API also skips a family that the kernel lacks.
            raise
    else:
        reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 0)
        reservation.shutdown(socket.SHUT_RD)
