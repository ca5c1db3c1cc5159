"""Checks that HAProxy can start on this machine, and says what to do if it cannot."""

from __future__ import annotations

import errno
import os
import pwd
import shutil
import socket
from contextlib import suppress
from pathlib import Path

from argosy_core.rules.ingress.address import Address
from argosy_core.rules.ingress.haproxy.config import Machine
from argosy_core.rules.ingress.haproxy.unit import PROGRAM
from argosy_core.rules.ingress.proxy import ProxyError
from argosy_core.rules.programs import HAPROXY
from argosy_core.rules.unitfile.execution import SEARCH_PATH

from ..machine.programs import version_of
from ..units import listeners

#: The user that Debian's package creates.
USER = "haproxy"


def this_machine(http: Address, https: Address) -> Machine:
    """What HAProxy's configuration depends on here."""
    has_ipv6 = False
    with suppress(OSError), socket.socket(socket.AF_INET6):
        has_ipv6 = True
    return Machine(http, https, USER if os.geteuid() == 0 else "", has_ipv6)


def check(machine: Machine, search_path: str = SEARCH_PATH) -> None:
    """Raise :class:`ProxyError` unless a supported HAProxy is installed and can open its ports."""
    if shutil.which(PROGRAM, path=search_path) is None:
        raise ProxyError("HAProxy is not installed; run 'apt-get install haproxy' on this machine")
    if problem := HAPROXY.problem(version_of(HAPROXY, search_path)):
        raise ProxyError(problem)
    if machine.user:
        try:
            pwd.getpwnam(machine.user)
        except KeyError:
            raise ProxyError(f"HAProxy has no user; run 'useradd --system --user-group {machine.user}'") from None
    for setting, address in (("ingress-http", machine.http), ("ingress-https", machine.https)):
        check_address(machine, address, f"choose another address with the host's setting {setting}")


def check_address(machine: Machine, address: Address, elsewhere: str) -> None:
    """Raise :class:`ProxyError` unless HAProxy can listen at an address.  ``elsewhere``: how to choose another."""
    for host in [address.host] if address.host else ["0.0.0.0", *(["::"] if machine.has_ipv6 else [])]:  # noqa: S104
        _check_port(elsewhere, host, address.port)


def _check_port(elsewhere: str, host: str, port: int) -> None:
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    try:
        with socket.socket(family) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            if family == socket.AF_INET6:
                probe.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
            probe.bind((host, port))
    except OSError as error:
        if error.errno == errno.EADDRINUSE:
            raise ProxyError(f"port {port} is in use by {_owner(host, port)}, or {elsewhere}") from None
        if error.errno == errno.EACCES:
            raise ProxyError(f"only root may open port {port}; run the host as root, or {elsewhere}") from None
        raise ProxyError(f"port {port} of {host} cannot be opened ({error.strerror}); {elsewhere}") from None


def _owner(host: str, port: int) -> str:
    """Who listens on a port, and how to stop it."""
    sockets = listeners.listening(host, port) or listeners.listening("127.0.0.1", port)
    owner = listeners.foreign_owner(sockets, ())
    words = owner.split()
    with suppress(OSError):
        if words[:1] == ["process"] and "/haproxy.service" in Path(f"/proc/{words[1]}/cgroup").read_text():
            return "Debian's own haproxy.service; run 'systemctl disable --now haproxy'"
    return f"{owner or 'a container or another program'}; stop that"
