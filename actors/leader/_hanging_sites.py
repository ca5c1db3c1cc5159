"""Asks the ingresses whether the old run of a service still answers, while its new run is at work."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress

import msgspec

from fleet.ingress._hangs import Load, Silence
from fleet.unitfile.spec import UnitSpec
from transport.router import Router

from ..operator.verbs import _interruptions as verbs
from ..store_client import StoreClient
from .ingress_polls import BATCH_MAX, ask_ingresses, serving_machines

#: The seconds between two questions.
_POLL_S = 1.0


class HangingSites:
    """Follows the overlaps of all releases during one term."""

    def __init__(self, actor: StoreClient, router: Router, here: str) -> None:
        self._actor = actor
        self._router = router
        self._here = here
        self._silences: dict[str, Silence] = {}  # by unit
        self._due_at = 0.0

    async def poll(self, suspects: Mapping[str, UnitSpec]) -> None:
        """Follow these units from now on. One without a route of its own is judged by all routes of its application."""
        self._silences = {unit: self._silences.get(unit) or Silence() for unit in suspects}
        if not suspects or self._actor.now() < self._due_at:
            return
        self._due_at = self._actor.now() + _POLL_S
        machines = (await serving_machines(self._actor))[:BATCH_MAX]
        for unit, spec in suspects.items():
            command = verbs.LOAD_HERE(spec.application)
            answers = await ask_ingresses(self._actor, self._router, self._here, machines, command)
            own = {route.name for route in spec.routes}
            loads: dict[tuple[str, str], Load] = {}
            for machine, answer in zip(machines, answers, strict=True):
                with suppress(msgspec.ValidationError):  # The answer is an error.
                    routes = msgspec.convert(answer, verbs.Loads).routes
                    loads |= {(machine, route): load for route, load in routes.items() if route in own or not own}
            self._silences[unit].note(loads, self._actor.now())

    def hanging(self) -> set[str]:
        """Return the units whose old runs have stopped answering."""
        return {unit for unit, silence in self._silences.items() if silence.is_hanging(self._actor.now())}
