"""The routes that the stored units claim, by host name, so that a command checks only those of its own hosts."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable

from actors.ingress.route_keeper import stored_claims
from actors.pace import Pace
from argosy_core.rules.ingress.claims import MARK, Claim
from argosy_core.rules.records import UNITS, key_of, name_in
from argosy_core.rules.scheduling.edges import Edges
from argosy_core.rules.unitfile.ingress.routes import TLS, host_of

from .fleet_mirror import FleetMirror
from .marked_units import MarkedUnits


def _host(claim: Claim) -> str:
    """Return what two claims must have in common to conflict."""
    return host_of(claim.route.removeprefix(TLS))


class RouteIndex:
    """It is built at its first use.  A change only marks its unit, which the next use reads."""

    def __init__(self, fleet: FleetMirror) -> None:
        self._fleet = fleet
        self._marked = MarkedUnits(fleet, lambda record: MARK.encode() in record, self._read)
        self.reset()

    def reset(self) -> None:
        """Forget everything."""
        self._marked.mark_all()
        self._claims: dict[str, list[Claim]] = {}  # by unit
        self._hosts = Edges()  # from each unit to the hosts of its claims
        self._claimed = Edges()  # from each unit to its routes
        self._routes = Counter[str]()  # the number of claims of each

    def changed(self, prefix: bytes, key: bytes) -> None:
        """Mark a unit that has or had a route."""
        if prefix == UNITS:
            unit = name_in(UNITS, key)
            self._marked.mark(unit, unit in self._claims)

    async def refresh(self, pace: Pace) -> None:
        """Catch up with the mirror."""
        await self._marked.catch_up(pace)

    def _read(self, unit: str) -> int:
        """Bring the claims of a unit up to date, and return the size of its record."""
        item = self._fleet.items(UNITS).get(key_of(UNITS, unit))
        for claim in self._claims.pop(unit, ()):
            self._routes[claim.route] -= 1
            if not self._routes[claim.route]:
                del self._routes[claim.route]
        claims = stored_claims(unit, item)
        if claims:
            self._claims[unit] = claims
        self._routes.update(claim.route for claim in claims)
        self._hosts.replace(unit, map(_host, claims))
        self._claimed.replace(unit, (claim.route for claim in claims))
        return len(item.value) if item is not None else 0

    @property
    def route_count(self) -> int:
        """The number of routes that are claimed."""
        return len(self._routes)

    def claims(self, beside: Iterable[Claim] | None = None) -> list[Claim]:
        """Return the claims of the units that could conflict with the given ones, or else those of all units."""
        units = set(self._claims) if beside is None else set[str]()
        for host in set(map(_host, beside or ())):
            units |= self._hosts.sources(host)
        return [claim for unit in sorted(units) for claim in self._claims[unit]]

    def routes_after(self, after: str) -> list[str]:
        """Return the claimed routes that sort after the given one, in order."""
        return sorted(route for route in self._routes if route > after)

    def claims_to(self, route: str) -> list[Claim]:
        """Return the claims to one route."""
        units = sorted(self._claimed.sources(route))
        return [claim for unit in units for claim in self._claims[unit] if claim.route == route]

    async def distinct_claims(self, pace: Pace, is_wanted: Callable[[Claim], bool]) -> list[Claim]:
        """Return the wanted claims, in short turns.  The first unit stands for all that make the same claim."""
        first: dict[Claim, Claim] = {}
        for claims in list(self._claims.values()):
            for claim in filter(is_wanted, claims):
                kind = claim._replace(unit="")
                if claim.unit < first.setdefault(kind, claim).unit:
                    first[kind] = claim
            await pace.count(len(claims))
        return sorted(first.values(), key=lambda claim: claim.unit)
