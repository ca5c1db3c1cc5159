"""The scheduler that a host runs: the core one, with the phases and the answers that machine updates need."""

from __future__ import annotations

from typing import ClassVar

from argosy_core.rules.updates.order import Standing
from argosy_core.rules.updates.rounds import ROUND
from argosy_core.rules.updates.soak import ServiceSighting
from kernel.actor import handles

from ..scheduling.decisions import Pass
from ..scheduling.phases import UpdatePhases
from ..scheduling.scheduler import CoreScheduler
from .canaries import CanaryServices, serve_soak, sightings
from .clearances import Clearances, divert_jobs
from .quarantined import leave_quarantined
from .standings import Standings, standings


class _Phases(UpdatePhases):
    def __init__(self) -> None:
        self._clearances = Clearances()

    def review(self, turn: Pass, now: float) -> None:
        self._clearances.review(turn, now)

    def before_drains(self, turn: Pass) -> None:
        divert_jobs(turn)

    def after_drains(self, turn: Pass) -> None:
        leave_quarantined(turn)
        serve_soak(turn)


class Scheduler(CoreScheduler):
    """Places units, and serves the rounds of reboots and security updates."""

    PREFIXES: ClassVar[tuple[bytes, ...]] = (*CoreScheduler.PREFIXES, ROUND)
    UPDATE_PHASES: ClassVar[type[UpdatePhases]] = _Phases

    @handles(Standings)
    def _on_standings(self, _: Standings) -> dict[str, Standing] | None:
        """Reply with what decides the order of a round, or with None while the view is being loaded."""
        if self._view is None or self._is_reading:
            return None
        return standings(self._view)

    @handles(CanaryServices)
    def _on_canary_services(self, message: CanaryServices) -> dict[str, ServiceSighting] | None:
        """Reply with the services that a soak has to judge, or with None while the view is being loaded."""
        if self._view is None or self._is_reading:
            return None
        self._view.begin(self._ports.clock.wall())
        return sightings(self._view, message.round)
