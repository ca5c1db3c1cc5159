"""Turns the servers of routes into those of HAProxy's backends, which need IP addresses."""

from __future__ import annotations

import logging
import socket
import threading
import time
from collections.abc import Collection, Mapping
from ipaddress import ip_address

from argosy_core.rules.ingress.haproxy import config
from argosy_core.rules.ingress.proxy import Server
from argosy_core.rules.ingress.servers import is_local

from ..machine.interfaces import own_addresses
from .workers import Servers

logger = logging.getLogger("argosy.ingress")

#: Seconds after which the name of a machine is looked up again, and that a change waits for the first answers.
REFRESH_S = 10.0
FIRST_ANSWER_S = 1.0


class Addresses:
    """Resolves the host names with which some machines announce their units; a failed lookup keeps the last answer."""

    def __init__(self) -> None:
        self._known: dict[str, str] = {}  # written by the threads that look up
        self._asked: dict[str, float] = {}
        self._used: dict[str, str] = {}  # what ``_converted`` was made with
        self._converted: dict[str, tuple[frozenset[Server], Mapping[str, Server]]] = {}  # by route

    def backends(self, servers: Mapping[str, frozenset[Server]]) -> Servers:
        """The servers by backend and name; an unchanged backend is the same object as before."""
        changed = [found for route, found in servers.items() if self._converted.get(route, (None,))[0] is not found]
        self._look_up({server.host for found in changed for server in found if not _is_address(server.host)})
        if self._used != self._known:
            self._used = dict(self._known)
            self._converted = {}
        before = self._converted
        self._converted = {}
        own = own_addresses() if changed or not before else ()
        for route, found in servers.items():
            entry = before.get(route)
            self._converted[route] = entry if entry and entry[0] is found else (found, self._convert(found, own))
        return {config.backend_name(route): entry[1] for route, entry in self._converted.items()}

    def _convert(self, servers: frozenset[Server], own: Collection[str]) -> Mapping[str, Server]:
        resolved = (
            server if _is_address(server.host) else server._replace(host=self._used.get(server.host, ""))
            for server in servers
        )
        return {config.server_name(server): server for server in resolved if _is_usable(server, own)}

    def _look_up(self, names: set[str]) -> None:
        now = time.monotonic()
        first = []
        if any(now - when >= REFRESH_S for when in self._asked.values()):
            hosts = {server.host for found, _ in self._converted.values() for server in found}
            names = names | hosts.intersection(self._asked)
            for unused in self._asked.keys() - names:
                del self._asked[unused]
                self._known.pop(unused, None)
        for name in names:
            if name not in self._asked or now - self._asked[name] >= REFRESH_S:
                thread = threading.Thread(target=self._resolve, args=(name,), name="ingress-lookup", daemon=True)
                thread.start()
                first += [] if name in self._asked else [thread]
                self._asked[name] = now
        for thread in first:
            thread.join(max(0.0, now + FIRST_ANSWER_S - time.monotonic()))

    def _resolve(self, name: str) -> None:
        try:
            found = {str(entry[4][0]) for entry in socket.getaddrinfo(name, None, type=socket.SOCK_STREAM)}
        except (OSError, UnicodeError) as error:
            logger.warning("the address of %s cannot be looked up: %s", name, error)
            return
        if self._known.get(name) not in found:
            self._known[name] = min(found, key=lambda address: (":" in address, address))


def _is_usable(server: Server, own: Collection[str]) -> bool:
    """Another machine must not lead requests to what only this one can reach, such as the store's API on docker0."""
    return _is_address(server.host) and not (server.is_remote and is_local(server.host, own))


def _is_address(host: str) -> bool:
    try:
        ip_address(host)
    except ValueError:
        return False
    return "%" not in host
