"""Ends the excuses of an outage that one piece of planned work after another has prolonged."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from itertools import islice

from msgspec.structs import replace

from ..troubles.excuses import WORK_S
from ..troubles.planned import OUTAGES
from ..troubles.trouble import Subject, Trouble, Troubles
from .damping import END_S, WAITING_MAX

#: Seconds without an excuse after which an outage has been notified, so that its repair is new work.
_TOLD_S = 120.0


@dataclass(slots=True)
class _Outage:
    """When an outage was first excused, in seconds since 1970, and the monotonic times of its latest sightings."""

    began: float
    last_seen: float
    last_excused: float


class Patience:
    """Follows the excused outages during one term of a leader."""

    def __init__(self, stored: Mapping[str, float], now: float) -> None:
        """``stored`` has the :attr:`beginnings` of the previous leader, and ``now`` is monotonic."""
        self._outages = {victim: _Outage(began, now, now) for victim, began in stored.items()}

    @property
    def beginnings(self) -> dict[str, float]:
        """When the oldest outages were first excused."""
        return {victim: outage.began for victim, outage in islice(self._outages.items(), WAITING_MAX)}

    def limit(self, troubles: Troubles, now: float, wall: float) -> Troubles:
        """Return the troubles without the excuses of outages that have lasted for ``WORK_S``."""
        limited = [self._follow(trouble, now, wall) for trouble in troubles.troubles]
        if troubles.unchecked.keys().isdisjoint(OUTAGES):
            self._outages = {
                victim: outage
                for victim, outage in self._outages.items()
                if now < outage.last_seen + END_S and now < outage.last_excused + _TOLD_S
            }
        return replace(troubles, troubles=limited)

    def _follow(self, trouble: Trouble, now: float, wall: float) -> Trouble:
        if trouble.kind not in OUTAGES:
            return trouble
        victim = _victim(trouble)
        if victim in self._outages:
            self._outages[victim].last_seen = now
        if trouble.excused_until is None:
            return trouble
        outage = self._outages.setdefault(victim, _Outage(wall, now, now))
        outage.last_excused = now
        if wall < outage.began + WORK_S:
            return trouble
        return replace(trouble, is_planned=False, excused_until=None)


def _victim(trouble: Trouble) -> str:
    """Return what is down. An instance counts by itself, because a long rollout takes one after the other down."""
    if trouble.subject is Subject.UNIT and trouble.unit != trouble.name:
        return trouble.unit
    return trouble.app or trouble.name
