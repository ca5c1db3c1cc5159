"""Leaves out the TCP routes whose ports HAProxy cannot open on this machine: one would keep it from starting."""

from __future__ import annotations

import time
from collections.abc import Collection
from dataclasses import replace

from argosy_core.rules.ingress.address import Address
from argosy_core.rules.ingress.haproxy import config
from argosy_core.rules.ingress.proxy import Layout, ProxyError
from argosy_core.rules.unitfile.ingress.routes import tcp_port

from . import requirements

#: Seconds for which a port that was in use must be free: its program, perhaps sshd, may only be restarting.
FREE_S = 20.0
#: Seconds between two looks at a port that is in use.
LOOK_S = 2.0


class TcpPorts:
    """Remembers which ports were in use."""

    def __init__(self, machine: config.Machine) -> None:
        self._machine = machine
        self._taken: dict[str, tuple[float, str]] = {}  # by route: when its port was last in use, and by what
        self._routes: list[str] = []
        self._given = self._usable = Layout({})

    @property
    def problem(self) -> str:
        """Why a route is left out; empty if none is."""
        return min((f"{route} is not served: {why}" for route, (_, why) in self._taken.items()), default="")

    def usable(self, layout: Layout, frontends: Collection[str]) -> Layout:
        """The rest of a layout, as the same object while nothing changes.  ``frontends``: of the running worker."""
        if layout is not self._given:
            self._routes = list(filter(tcp_port, layout.routes))
        closed = (route for route in self._routes if route not in frontends)
        taken = {route: found for route in closed if (found := self._look(route)) is not None}
        if layout is not self._given or taken.keys() != self._taken.keys():
            self._usable = replace(layout, routes={one: tls for one, tls in layout.routes.items() if one not in taken})
        self._given = layout
        self._taken = taken
        return self._usable

    def _look(self, route: str) -> tuple[float, str] | None:
        machine = self._machine
        port = tcp_port(route)
        now = time.monotonic()
        last = self._taken.get(route)
        if last is not None and now - last[0] < LOOK_S:
            return last
        if port in (machine.http.port, machine.https.port):
            return now, f"the ingress has port {port} for HTTP; give the route another port"
        try:
            requirements.check_address(machine, Address(machine.https.host, port), "give the route another port")
        except ProxyError as error:
            return now, str(error)
        return last if last is not None and now - last[0] < FREE_S else None
