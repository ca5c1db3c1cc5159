"""The metrics of the certificates.  Judging thousands of them takes long, so scrapes share the result."""

from __future__ import annotations

import math
from collections.abc import Iterator

from argosy_core.rules.ingress.certificates.plan import Inventory
from argosy_core.rules.ingress.certificates.status import State, rows
from metrics.sample import Sample


class CertificateMetrics:
    """The samples of an inventory, until one of its records changes."""

    def __init__(self, inventory: Inventory, now: float) -> None:
        times = [time for record in inventory.certificates.values() for time in (record.renew_at, record.not_after)]
        self._since = now
        self._until = min((time for time in times if time > now), default=math.inf)
        self._ends: list[tuple[float, tuple[str, str]]] = []  # with their labels
        self._constant: list[Sample] = []
        for row in rows(inventory, now, {}):
            if row.serves and row.not_before and row.not_after:
                labels = (row.source, row.name)
                lifetime = row.not_after - row.not_before
                self._ends.append((row.not_after, labels))
                self._constant.append(Sample("argosy_ingress_certificate_lifetime_seconds", lifetime, labels))
            for host in row.hosts if row.state is State.MISSING else row.serves:
                has_problem = row.state not in (State.VALID, State.ENDING)
                self._constant.append(Sample("argosy_ingress_certificate_problem", int(has_problem), (host,)))

    def holds_at(self, now: float) -> bool:
        """Whether no certificate has expired or become due since, and the clock was not set back."""
        return self._since <= now < self._until

    def samples(self, now: float) -> Iterator[Sample]:
        """The certificates in use, and the host names with a problem."""
        for end, labels in self._ends:
            yield Sample("argosy_ingress_certificate_remaining_seconds", max(end - now, 0.0), labels)
        yield from self._constant
