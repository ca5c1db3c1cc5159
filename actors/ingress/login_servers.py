"""Follows the instances of the login services that routes name with ``auth=``."""

from __future__ import annotations

from collections.abc import Mapping

from argosy_core.rules.ingress.haproxy.sign_on import login_name, login_service
from argosy_core.rules.ingress.proxy import Layout, Server, short_digest
from argosy_core.rules.ingress.servers import HTTP_PORT
from argosy_core.rules.ingress.table import RouteTable
from argosy_core.rules.records import EndpointRecord, names_in_endpoint_key
from argosy_core.rules.unitfile.ingress.route_options import SignOn
from argosy_core.store.store import Item


class LoginServers:
    """A login service needs no route, so its endpoints may be unknown to the table of routes."""

    def __init__(self, table: RouteTable) -> None:
        self._table = table
        self._logins: dict[str, SignOn] = {}  # by name
        self._endpoints: dict[str, dict[bytes, EndpointRecord]] = {}  # by each of their services
        self._servers: dict[str, frozenset[Server]] | None = None

    def follow(self, layout: Layout, items: Mapping[bytes, Item]) -> None:
        """Follow the login services of a layout.  ``items`` has all endpoints."""
        logins = {login_name(options.auth): options.auth for options in layout.options.values() if options.auth}
        if logins.keys() != self._logins.keys():
            self._logins = logins
            self.read_all(items)

    def read_all(self, items: Mapping[bytes, Item]) -> None:
        """Replace what is known of the endpoints."""
        self._endpoints = {service: {} for auth in self._logins.values() if (service := login_service(auth))}
        self._servers = None
        for key, item in items.items() if self._endpoints else ():
            self.set_endpoint(key, item)

    def set_endpoint(self, key: bytes, item: Item | None) -> bool:
        """Add, change or remove (None) an endpoint, and return whether it belongs to a login service."""
        known = self._endpoints.get(names_in_endpoint_key(key).service) if self._endpoints else None
        if known is None:
            return False
        known.pop(key, None)
        if item is not None:
            known[key] = EndpointRecord.load(item.value)
        self._servers = None
        return True

    def servers(self) -> Mapping[str, frozenset[Server]]:
        """Return the servers by the names of the login services."""
        if self._servers is None:
            self._servers = {name: self._servers_of(auth) for name, auth in self._logins.items()}
        return self._servers

    def _servers_of(self, auth: SignOn) -> frozenset[Server]:
        if not (service := login_service(auth)):
            return frozenset({Server(short_digest(auth.host.encode()), auth.host, auth.port or HTTP_PORT)})
        serving = (
            pair for pair in self._endpoints[service].items() if not (pair[1].withdrawal or pair[1].fallback_for)
        )
        found = (self._table.server_at(key, record, str(auth.port or "")) for key, record in serving)
        return frozenset(server for server in found if server is not None)
