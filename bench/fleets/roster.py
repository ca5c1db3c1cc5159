"""The names and routes that a simulated fleet should have, derived from its containers and not from the store."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping

import msgspec

from argosy_core.rules.ingress.proxy import Server
from argosy_core.rules.network.attachments import Attachment
from argosy_core.rules.network.names_table import Table

from .hollow_apps import BACKEND, FRONTEND, route_of


class Roster(msgspec.Struct):
    """The addresses to which each name and route should lead."""

    services: dict[str, set[str]] = {}
    routes: dict[str, set[str]] = {}
    #: The names of single containers, by network.
    members: dict[str, dict[str, tuple[str, ...]]] = {}

    @classmethod
    def of(cls, containers: Iterable[Attachment]) -> Roster:
        """Return the roster for the containers of all live machines."""
        roster = cls()
        holders: dict[tuple[str, str], list[str]] = defaultdict(list)
        for container in containers:
            for network in container.networks:
                for alias in set(network.aliases):
                    if alias == FRONTEND:
                        roster.routes.setdefault(route_of(container.owner), set()).add(container.address)
                    if alias in (FRONTEND, BACKEND):
                        roster.services.setdefault(f"{alias}.{container.owner}", set()).add(container.address)
                    else:
                        holders[network.name, alias].append(container.address)
        for (name, alias), addresses in holders.items():
            if len(addresses) == 1:
                roster.members.setdefault(name, {})[alias] = tuple(addresses)
        return roster

    def matches_services(self, table: Table) -> bool:
        """Return whether each service that a machine follows leads to exactly its containers."""
        return all(
            {instance.address for instance in service.serving} == self.services.get(name)
            for name, service in table.services.items()
        )

    def matches_members(self, table: Table) -> bool:
        """Return whether a machine resolves the name of each container in its networks to the current address."""
        return all(
            alias in names.services
            for network, names in table.networks.items()
            for alias, _ in self.members.get(network, {}).items() - names.addresses.items()
        )

    def matches_routes(self, servers: Mapping[str, Iterable[Server]]) -> bool:
        """Return whether an ingress sends each route's requests to exactly its containers."""
        return all(
            {server.host for server in servers.get(route, ()) if not server.is_lost} == addresses
            for route, addresses in self.routes.items()
        )
