"""Asks the ingresses how the visitors of an application are faring, while its release replaces services."""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress
from itertools import chain

import msgspec

from argosy_core.rules.ingress.haproxy.request_log import REQUESTS_MAX, Request
from argosy_core.rules.ingress.outages.hangs import Load, Site, Visits
from argosy_core.rules.ingress.outages.lapses import has_lapsed
from transport.router import Router

from ...operator.verbs.traffic import interruptions as verbs
from ...operator.verbs.traffic.ingress import LOGS_HERE
from ...store_client import StoreClient
from ..ingress_polls import BATCH_MAX, ask_ingresses, serving_machines

#: The seconds between two questions.
_POLL_S = 1.0
#: The seconds before a route's log is searched again, which costs an ingress much more.
_SEARCH_S = 5.0


class HangingSites:
    """Follows the sites of all releases during one term, which has begun at ``since`` in seconds since 1970."""

    def __init__(self, actor: StoreClient, router: Router, here: str, since: float) -> None:
        self._actor = actor
        self._router = router
        self._here = here
        self._since = since
        self._sites: dict[tuple[str, float], Site] = {}
        self._has_polled = False
        self._due_at = 0.0
        # When the log of each route was last searched, if that was a short while ago.
        self._searched_at: dict[str, float] = {}

    async def poll(self, releases: Collection[tuple[str, float]]) -> None:
        """Follow these releases from now on. Each is given by its application and the time at which it began."""
        self._sites = {release: self._site_of(*release) for release in sorted(releases)}
        self._has_polled = True
        if not releases or self._actor.now() < self._due_at:
            return
        self._due_at = self._actor.now() + _POLL_S
        machines = (await serving_machines(self._actor))[:BATCH_MAX]
        for (application, began), site in self._sites.items():
            loads = await self._ask(machines, application)
            site.note(loads, self._actor.now())
            await self._examine_errors(machines, site, began)

    def _site_of(self, application: str, began: float) -> Site:
        return self._sites.get((application, began)) or Site(self._actor.now(), is_taken_over=began < self._since)

    async def _examine_errors(self, machines: list[str], site: Site, began: float) -> None:
        """Find out whether a route that gives only errors has worked before. Each poll searches for at most one."""
        now = self._actor.now()
        self._searched_at = {route: at for route, at in self._searched_at.items() if now - at < _SEARCH_S}
        route = next((route for route in site.lapses.suspects() if route not in self._searched_at), "")
        if not route:
            return
        self._searched_at[route] = now
        errors = await self._search(machines, route, "5xx")
        successes = [*await self._search(machines, route, "2xx"), *await self._search(machines, route, "3xx")]
        complete_since = max((log[0].time for log in errors if len(log) == REQUESTS_MAX), default=0.0)
        if has_lapsed(chain.from_iterable(successes), chain.from_iterable(errors), began, complete_since):
            site.lapses.confirm(route)

    async def _search(self, machines: list[str], route: str, status: str) -> list[list[Request]]:
        """Return the last requests of a route with a class of status, oldest first, from each ingress that answers."""
        command = LOGS_HERE(lines=REQUESTS_MAX, route=route, status=status)
        logs = []
        for answer in await ask_ingresses(self._actor, self._router, self._here, machines, command):
            with suppress(msgspec.ValidationError):  # The answer is an error.
                logs.append(msgspec.convert(answer, list[Request]))
        return logs

    async def _ask(self, machines: list[str], application: str) -> dict[tuple[str, str], Load]:
        """Return the counters of an application, by machine and route."""
        answers = await ask_ingresses(self._actor, self._router, self._here, machines, verbs.LOAD_HERE(application))
        loads: dict[tuple[str, str], Load] = {}
        for machine, answer in zip(machines, answers, strict=True):
            with suppress(msgspec.ValidationError):  # The answer is an error.
                loads |= {(machine, route): load for route, load in msgspec.convert(answer, verbs.Loads).routes.items()}
        return loads

    def visits(self, application: str, began: float) -> Visits:
        """Return how the visitors of a release's application are faring."""
        if self._has_polled and (application, began) not in self._sites:
            return Visits()
        return self._site_of(application, began).visits(self._actor.now())
