"""Counts the problems that deserve an alarm, for the gauge ``argosy_problems``."""

from __future__ import annotations

from collections import Counter
from typing import NamedTuple

from ..troubles.kinds import KINDS
from ..troubles.trouble import Kind, Severity, Troubles
from .damping import END_S

#: Seconds for which a series stays at zero after its last problem, so that an alert rule sees the end at once.
ZERO_S = 300.0


class Series(NamedTuple):
    """The labels of the gauge."""

    kind: str
    severity: str
    app: str = ""


class _Sighting(NamedTuple):
    first: float
    last: float


class ProblemGauge:
    """Follows the troubles during one term of a leader."""

    def __init__(self) -> None:
        self._sightings: dict[str, _Sighting] = {}
        self._counted_at: dict[Series, float] = {}
        #: The value of each series.  A kind that could not be checked has no zeros.
        self.values: dict[Series, int] = {}

    def observe(self, troubles: Troubles, now: float) -> None:
        """Count the unplanned troubles that have outlasted the delay of their kind."""
        self._sightings = {key: seen for key, seen in self._sightings.items() if now - seen.last < END_S}
        counts = Counter[Series]()
        omitted = dict(troubles.omitted)
        for trouble in troubles.troubles:
            if trouble.is_planned:
                continue
            first = self._sightings.get(trouble.id, _Sighting(now, now)).first
            self._sightings[trouble.id] = _Sighting(first, now)
            if now - first >= KINDS[trouble.kind].delay_s:
                counts[Series(trouble.kind.value, trouble.severity.value, trouble.app)] += 1
                counts[Series(trouble.kind.value, trouble.severity.value)] += omitted.pop(trouble.kind, 0)
        self._counted_at = {series: at for series, at in self._counted_at.items() if now - at < ZERO_S}
        self._counted_at |= dict.fromkeys(counts, now)
        known = [*(Series(kind.value, severity.value) for kind in Kind for severity in Severity), *self._counted_at]
        self.values = {series: 0 for series in known if series.kind not in troubles.unchecked} | dict(+counts)
