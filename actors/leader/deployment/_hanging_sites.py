"""Asks the ingresses how the visitors of an application are faring, while its release has old runs to replace."""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress

import msgspec

from fleet.ingress._hangs import Load, Site, Visits
from transport.router import Router

from ...operator.verbs import _interruptions as verbs
from ...store_client import StoreClient
from ..ingress_polls import BATCH_MAX, ask_ingresses, serving_machines

#: The seconds between two questions.
_POLL_S = 1.0


class HangingSites:
    """Follows the sites of all releases during one term."""

    def __init__(self, actor: StoreClient, router: Router, here: str) -> None:
        self._actor = actor
        self._router = router
        self._here = here
        self._sites: dict[tuple[str, float], Site] = {}
        self._due_at = 0.0

    async def poll(self, releases: Collection[tuple[str, float]]) -> None:
        """Follow these releases from now on. Each is given by its application and the time at which it began."""
        self._sites = {release: self._sites.get(release) or Site(self._actor.now()) for release in sorted(releases)}
        if not releases or self._actor.now() < self._due_at:
            return
        self._due_at = self._actor.now() + _POLL_S
        machines = (await serving_machines(self._actor))[:BATCH_MAX]
        for (application, _), site in self._sites.items():
            loads = await self._ask(machines, application)
            site.note(loads, self._actor.now())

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
        site = self._sites.get((application, began))
        return site.visits(self._actor.now()) if site is not None else Visits()
