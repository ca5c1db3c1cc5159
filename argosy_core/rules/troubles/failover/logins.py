"""Carries the verdict on a login service over to the applications whose routes ask it. Pure.

The obstacles do not quote the login service's own, because an application's operator may not read its files.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from ...cluster.failure_domains import Domain
from .survival import Obstacle, ObstacleKind, Survival

_REMEDY = "Let it fail over too. To see what it depends on"


class Login(NamedTuple):
    """A login service of the cluster, with the command that shows it. ``survival`` is None if it has no units."""

    host: str
    command: str
    survival: Survival | None

    def of_machines(self, known: Iterable[Obstacle]) -> list[Obstacle]:
        """Return at most one obstacle to the loss of a machine. Those that the application has too do not count."""
        if self.survival is None:
            return [self._obstacle(f"its login service {self.host} has no instance", is_certain=False)]
        shared = {obstacle.reason for obstacle in known}
        own = [obstacle for obstacle in self.survival.obstacles if obstacle.reason not in shared]
        certain = [obstacle for obstacle in own if obstacle.is_certain]
        if not own:
            return []
        reason = f"its login service {self.host} {'does' if certain else 'may'} not survive the loss of a machine"
        is_chosen = all(obstacle.is_chosen for obstacle in certain or own)
        return [self._obstacle(reason, is_certain=bool(certain), is_chosen=is_chosen)]

    def of_domain(self, domain: Domain) -> list[Obstacle]:
        """Return at most one obstacle to the loss of a site or provider."""
        verdict = self.survival.wider.get(domain.level) if self.survival is not None else None
        if verdict is None:
            return []
        if domain.name in verdict.fatal:
            return [self._obstacle(f"without {domain}, its login service {self.host} would fail", is_certain=True)]
        if any(obstacle.domain == str(domain) for obstacle in verdict.obstacles):
            return [self._obstacle(f"without {domain}, its login service {self.host} may fail", is_certain=False)]
        return []

    def _obstacle(self, reason: str, is_certain: bool, is_chosen: bool = False) -> Obstacle:
        return Obstacle(ObstacleKind.LOGIN, self.host, reason, _REMEDY, self.command, is_certain, is_chosen)
