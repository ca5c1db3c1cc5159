"""Finds the instances on stalled machines that accept requests and answer none.  Pure.

Nobody checks their health during the stall, and HAProxy's own check only connects, which the kernel answers.  So they
are judged by the requests of real visitors, and get no probe.
"""

from __future__ import annotations

from collections.abc import Mapping
from collections.abc import Set as AbstractSet

from ..proxy import Server, Traffic

#: Seconds after a request in which an instance must answer that or any other.
SILENT_S = 3.0

#: A route, and the id of one of its instances.
Target = tuple[str, str]


class SilentInstances:
    """Follows the proxy's counters of the instances on stalled machines."""

    def __init__(self) -> None:
        self._silent: set[Target] = set()
        self._counted: dict[Target, Traffic] = {}
        self._asked_at: dict[Target, float] = {}  # when the oldest request without any answer since was noticed

    def note(self, now: float, suspects: AbstractSet[str], traffic: Mapping[Target, Traffic]) -> bool:
        """Take the counters; returns whether a verdict has changed.  ``suspects``: the instances on stalled machines.

        A verdict lasts until the instance answers or its stall ends, even if the proxy has forgotten its counters.
        """
        before = self._silent
        counted = self._counted
        asked_at = self._asked_at
        self._silent = {target for target in before if target[1] in suspects}
        self._counted = {target: counts for target, counts in traffic.items() if target[1] in suspects}
        self._asked_at = {}
        for target, counts in self._counted.items():
            last = counted.get(target, counts)
            if counts.responses > last.responses:
                self._silent.discard(target)
            elif counts.responses == last.responses and (target in asked_at or counts.requests > last.requests):
                self._asked_at[target] = asked_at.get(target, now)
                if now - self._asked_at[target] >= SILENT_S:
                    self._silent.add(target)
        return self._silent != before

    def remaining(self, servers: Mapping[str, frozenset[Server]]) -> dict[str, frozenset[Server]]:
        """For each route that has silent instances, the others.  If it has no others, it keeps them all."""
        found = {}
        for route in {route for route, _ in self._silent}:
            others = frozenset(
                server for server in servers.get(route, ()) if (route, server.instance) not in self._silent
            )
            if others:
                found[route] = others
        return found
