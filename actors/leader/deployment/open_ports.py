"""Asks the ingresses whether the routed ports of a release's units accept connections."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress

import msgspec

from transport.router import Router

from ...operator.verbs.traffic import ingress as ingress_verbs
from ...store_client import StoreClient
from ..ingress_polls import BATCH_MAX, ask_ingresses, serving_machines

#: The seconds for which the other ingresses are waited for once one has reached a unit. It covers their next check.
_AGREEMENT_S = 3.0
#: The seconds after which a release goes on if no ingress answers.
_SILENCE_S = 10.0


class OpenPorts:
    """What the ingresses have said about the units of one release, since all of those have been running."""

    def __init__(self, actor: StoreClient, router: Router, here: str, app: str) -> None:
        self._actor = actor
        self._router = router
        self._here = here
        self._app = app
        self._answered_at = actor.now()
        # The latest answer of each ingress, or None before the first poll has a result.
        self._answers: Sequence[Mapping[str, bool]] | None = None
        # When each unit was first reached by any ingress.
        self._reached_at: dict[str, float] = {}

    async def poll(self) -> None:
        """Ask one batch of ingresses, which stands for all of them."""
        machines = (await serving_machines(self._actor))[:BATCH_MAX]
        command = ingress_verbs.CHECK_PORTS_HERE(self._app)
        answers = []
        for answer in await ask_ingresses(self._actor, self._router, self._here, machines, command):
            with suppress(msgspec.ValidationError):  # The answer is an error.
                answers.append(msgspec.convert(answer, ingress_verbs.RoutedUnits).is_open)
        now = self._actor.now()
        if answers:
            self._answered_at = now
        elif machines and now - self._answered_at < _SILENCE_S:
            return
        self._answers = answers
        reached = {unit for answer in answers for unit, is_open in answer.items() if is_open}
        self._reached_at = {unit: self._reached_at.get(unit, now) for unit in reached}

    def closed(self, units: Collection[str]) -> set[str] | None:
        """Return those of the units that do not accept connections yet, or None while that is unknown."""
        if self._answers is None:
            return None
        now = self._actor.now()
        doubted = (unit for unit in units if not all(answer.get(unit) for answer in self._answers))
        return {unit for unit in doubted if now - self._reached_at.get(unit, now) < _AGREEMENT_S}
