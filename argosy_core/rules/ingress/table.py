"""The servers of each route, kept up to date from single changes of routes and endpoints.

Near instances are preferred, in ways that let HAProxy fall back on distant ones without the host's help.
"""

from __future__ import annotations

from collections.abc import Mapping
from collections.abc import Set as AbstractSet
from itertools import takewhile

from sortedcontainers import SortedList

from kernel.util.host_port import is_loopback

from ..cluster.geography import Geography
from ..records import EndpointRecord
from ..unitfile.ingress.routes import DISCARD_PORT, is_stream
from . import offers
from .proxy import Server, short_digest
from .records import RouteRecord
from .servers import target

#: HAProxy's highest weight. Distant instances keep the lowest that still takes requests.
NEAR_WEIGHT = 256


def prefer_near(route: str, servers: frozenset[Server], distant: AbstractSet[Server]) -> frozenset[Server]:
    """Return the servers of a route, changed so that the ``distant`` ones are spared.

    An HTTP route uses weights, because its backup server is the waiting room. A TCP route uses backups, because
    ``leastconn`` chooses an idle server whatever its weight.
    """
    near = servers - distant
    if not near or not distant:
        return servers
    if is_stream(route):
        return near.union(server._replace(is_backup=True) for server in distant)
    return frozenset(server._replace(weight=NEAR_WEIGHT) for server in near).union(distant)


def instance_id(endpoint_key: bytes) -> str:
    """What the proxy calls an instance."""
    return short_digest(endpoint_key)


class RouteTable:
    """A route leads to the instances that name it, if their service holds it."""

    def __init__(self, machine: str, address: str) -> None:
        """``address``: with which this machine's units are announced; other hosts may share it."""
        self.routes: dict[str, RouteRecord] = {}
        #: the instances with routes that wait for their stop, by the keys of their endpoints
        self.withdrawn: dict[bytes, EndpointRecord] = {}
        #: by instance, the protections without which it gets no requests
        self.required: dict[str, frozenset[offers.Protection]] = {}
        self._machine = machine
        self._address = address
        self._is_on_loopback = is_loopback(address)
        self._endpoints: dict[bytes, EndpointRecord] = {}
        self._by_unit: SortedList[tuple[str, bytes]] = SortedList()  # the unit and the key of each endpoint
        self._offered: dict[str, dict[Server, str]] = {}  # by route: each server, with its service
        self._servers: dict[str, frozenset[Server]] = {}
        self._failing: set[str] = set()  # the instances that routes use only for lack of healthy ones
        self._changed: set[str] = set()  # routes
        #: by route without instances, the last one, if it left unannounced
        self._last: dict[str, EndpointRecord] = {}
        self._lost: set[str] = set()  # those of their machines that are known to be lost
        self._geography = Geography()
        self._created: dict[str, int] = {}  # by route, the revision that created it
        self._hosts: dict[str, str] = {}  # by instance, its machine, unless it ignores sites

    def set_geography(self, geography: Geography) -> None:
        """Weigh all servers anew, because the distances between machines have changed."""
        self._geography = geography
        self._changed.update(self.routes)

    def set_route(self, name: str, record: RouteRecord | None, created: int = 0) -> None:
        """Add, change or remove (None) a route, which was ``created`` at a revision."""
        if record is None:
            self.routes.pop(name, None)
            self._created.pop(name, None)
        else:
            self._created[name] = created
            self.routes[name] = record
        if record is None or record.is_stopped:
            self._last.pop(name, None)
        self._changed.add(name)

    def set_endpoint(self, key: bytes, record: EndpointRecord | None) -> bool:
        """Add, change or remove (None) an endpoint; returns whether the ingress is concerned."""
        before = self._endpoints.pop(key, None)
        self.withdrawn.pop(key, None)
        if before is not None:
            self._by_unit.remove((before.unit, key))
            self.required.pop(instance_id(key), None)
            self._failing.discard(instance_id(key))
            self._hosts.pop(instance_id(key), None)
        for route, server in self._servers_of(key, before):
            del self._offered[route][server]
            if not self._offered[route]:
                del self._offered[route]
            self._changed.add(route)
        if record is None or not record.routes:
            return before is not None
        self._endpoints[key] = record
        self._by_unit.add((record.unit, key))
        if required := offers.required(record.routes):
            self.required[instance_id(key)] = required
        if not record.ignores_sites:
            self._hosts[instance_id(key)] = record.machine
        if record.fallback_for or record.is_slow:
            self._failing.add(instance_id(key))
        if record.withdrawal:
            self.withdrawn[key] = record
        for route, server in self._servers_of(key, record):
            self._offered.setdefault(route, {})[server] = record.service
            self._last.pop(route, None)
            self._changed.add(route)
        return True

    def remember(self, removed: EndpointRecord) -> bool:
        """Note a removed endpoint for the routes that have no other; returns whether there are any.

        Not one whose volumes a successor takes away, because its open requests would fail then.
        """
        routes = [
            route
            for route, _ in self._servers_of(removed.key, removed)
            if route not in self._offered and route in self.routes and not self.routes[route].is_stopped
            if not removed.follows_storage
        ]
        self._last.update(dict.fromkeys(routes, removed))
        return bool(routes)

    def set_lost(self, machine: str) -> list[str]:
        """Send requests to a machine's remembered instances again.  Return their routes, unless the loss was known."""
        routes = [route for route, last in self._last.items() if last.machine == machine]
        was_known = machine in self._lost
        self._lost.add(machine)
        self._changed.update(routes)
        return [] if was_known else routes

    def routes_of_lost(self) -> list[str]:
        """Return the routes whose last instances are on machines that are known to be lost."""
        return [route for route, last in self._last.items() if last.machine in self._lost]

    def forget(self, machine: str) -> list[str]:
        """Drop the remembered instances of a machine; returns the routes that they have served."""
        served = [route for route, last in self._last.items() if last.machine == machine and machine in self._lost]
        self._last = {route: last for route, last in self._last.items() if last.machine != machine}
        self._lost.discard(machine)
        self._changed.update(served)
        return served

    def protections(self) -> dict[str, frozenset[offers.Protection]]:
        """A snapshot of :attr:`required`, with the remembered instances."""
        return {instance_id(last.key): offers.required(last.routes) for last in self._last.values()} | self.required

    def _kept(self, route: str) -> dict[Server, str]:
        last = self._last.get(route)
        if last is None or last.machine not in self._lost:
            return {}
        return {dict(self._servers_of(last.key, last))[route]._replace(is_lost=True): last.service}

    def endpoint(self, key: bytes) -> EndpointRecord | None:
        """An endpoint, if it has routes."""
        return self._endpoints.get(key)

    def endpoint_keys(self) -> list[bytes]:
        """The keys of the endpoints that have routes."""
        return list(self._endpoints)

    def endpoints_of(self, prefix: str) -> dict[bytes, EndpointRecord]:
        """Return the endpoints with routes of the units whose names have a prefix, by key."""
        entries = takewhile(lambda entry: entry[0].startswith(prefix), self._by_unit.irange((prefix, b"")))
        return {key: self._endpoints[key] for _, key in entries}

    def forwarded(self, key: bytes) -> list[str]:
        """Return the routes whose requests are sent to an endpoint.  The ingress answers a redirect itself."""
        endpoint = self._endpoints[key]
        served = (route for route, server in self._servers_of(key, endpoint) if server.port != DISCARD_PORT)
        records = ((route, self.routes.get(route)) for route in served)
        return [route for route, one in records if one and one.admits(endpoint.service) and not one.options.redirect]

    def _servers_of(self, key: bytes, record: EndpointRecord | None) -> list[tuple[str, Server]]:
        if record is None or record.withdrawal:
            return []
        servers = ((route, self.server_at(key, record, port)) for route, port in record.routes.items())
        return [(route, server) for route, server in servers if server is not None and record.offers(route)]

    def server_at(self, key: bytes, record: EndpointRecord, port: str) -> Server | None:
        """Return the server for a port of an endpoint, written as in its routes, or None if that is out of reach."""
        found = target(record, port)
        if found is None:
            return None
        is_remote = record.machine != self._machine and not self._is_on_loopback and found[0] != self._address
        return Server(instance_id(key), *found, is_remote, offers.read(port).protocol)

    def _weighed(self, route: str, servers: frozenset[Server]) -> frozenset[Server]:
        if not self._geography.distances:
            return servers
        hosts = ((server, self._hosts.get(server.instance, "")) for server in servers)
        created = self._created[route]
        distant = {server for server, host in hosts if self._geography.separates(self._machine, host, created)}
        return prefer_near(route, servers, distant)

    def servers(self) -> Mapping[str, frozenset[Server]]:
        """A snapshot; the servers of a route that has not changed are the same object as in the last one."""
        for route in self._changed:
            if (record := self.routes.get(route)) is None:
                self._servers.pop(route, None)
            else:
                offered = (self._offered.get(route) or self._kept(route)).items()
                admitted = frozenset(server for server, service in offered if record.admits(service))
                healthy = frozenset(server for server in admitted if server.instance not in self._failing)
                self._servers[route] = self._weighed(route, healthy or admitted)
        self._changed = set()
        return dict(self._servers)
