"""The settings of all routes that a proxy's layout contains, kept up to date from single changes."""

from __future__ import annotations

from collections.abc import Mapping

from ..unitfile.ingress.passwords import Users
from ..unitfile.ingress.route_options import NO_OPTIONS, RouteOptions
from ..unitfile.ingress.routes import Tls, is_for_challenges, is_stream
from . import challenges
from .front import Front
from .maintenance_page import MaintenancePage
from .proxy import Layout
from .records import RouteRecord


def _originals(service: str) -> set[str]:
    """Return the services that a preview's may be a copy of, such as ``web.shop`` for ``web.shop--pr-7``."""
    return {service[:at] for at in range(len(service)) if service.startswith("--", at)}


class RouteSettings:
    """Each route is examined when it changes, so that one more route does not cost a pass over all others."""

    def __init__(self) -> None:
        #: The secret of each route that has passwords.
        self.password_secrets: dict[str, str] = {}
        self._has_tls: dict[str, bool] = {}
        self._options: dict[str, RouteOptions] = {}
        self._pages: dict[str, MaintenancePage] = {}
        self._services: dict[str, tuple[str, ...]] = {}  # of each HTTP route
        self._routes: dict[str, set[str]] = {}  # the reverse
        self._holders: dict[str, tuple[str, ...]] = {}  # the services of every route
        self._for_challenges: set[str] = set()  # routes

    def set_route(self, name: str, record: RouteRecord | None) -> None:
        """Add, change or remove (None) a route."""
        self.password_secrets.pop(name, None)
        self._options.pop(name, None)
        self._pages.pop(name, None)
        self._holders.pop(name, None)
        self._for_challenges.discard(name)
        for service in self._services.pop(name, ()):
            self._routes[service].discard(name)
            if not self._routes[service]:
                del self._routes[service]
        if record is None:
            self._has_tls.pop(name, None)
            return
        self._has_tls[name] = record.tls is not Tls.NONE
        self._holders[name] = (record.service, *record.successors)
        self._services[name] = () if is_stream(name) else self._holders[name]
        if is_for_challenges(name):
            self._for_challenges.add(name)
        for service in self._services[name]:
            self._routes.setdefault(service, set()).add(name)
        if record.options != NO_OPTIONS:
            self._options[name] = record.options
        if record.options.password_secret:
            self.password_secrets[name] = record.options.password_secret
        if record.maintenance is not None:
            self._pages[name] = record.maintenance

    def holds(self) -> dict[str, int]:
        """Return the seconds of each route that has ``hold=``."""
        return {route: options.hold_s for route, options in self._options.items() if options.hold_s}

    def challenged_hosts(self) -> set[str]:
        """Return the host names whose ACME challenges go to a service.

        Commands refuse to share such a name, but a rollout or a timer's instance can still bring that about.
        """
        holders = self._holders.items() if self._for_challenges else ()
        owners = challenges.owners((route, service) for route, services in holders for service in services)
        return {host for host, own in owners.items() if len(own) == 1}

    def layout(self, thumbprint: str, front: Front, users: Mapping[str, Users], tokens: Mapping[str, str]) -> Layout:
        """Return a layout that later changes of the routes leave as it is."""
        options = dict(self._options)
        pages = dict(self._pages)
        return Layout(dict(self._has_tls), thumbprint, front, options, users, pages, self._identities(), tokens)

    def _identities(self) -> dict[str, tuple[str, ...]]:
        """A service cannot tell by which of its routes a request has come, so all of them guard its headers.

        So do the routes of its previews, which trust the same headers.
        """
        trusted: dict[str, set[str]] = {}
        for route, options in self._options.items():
            if options.auth and options.auth.headers:
                for service in self._services[route]:
                    trusted.setdefault(service, set()).update(options.auth.headers)
        guarded: dict[str, set[str]] = {}
        for route, options in self._options.items():
            for service in self._services[route] if options.is_preview else ():
                for original in _originals(service) & trusted.keys():
                    guarded.setdefault(route, set()).update(trusted[original])
        for service, names in trusted.items():
            for route in self._routes[service]:
                guarded.setdefault(route, set()).update(names)
        return {route: tuple(sorted(names)) for route, names in guarded.items()}
