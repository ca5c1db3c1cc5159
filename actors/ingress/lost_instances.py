"""Keeps the last instances of a route while their machine is lost.

See docs/decisions/failover.md#the-last-instance-keeps-its-traffic.

Keeping an instance must not turn a held request into a failed one. So the ingress uses it only once it has passed
another check, and never if a successor could take its volume away. It is dropped when its machine returns or is
removed, because other units may then get its address.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from argosy_core.rules.ingress.table import RouteTable
from argosy_core.rules.records import EndpointRecord

from ..network.absence import Absence
from ..store_client import StoreClient


class LostInstances:
    """An instance that leaves unannounced gets requests again once the store has confirmed that its machine is lost."""

    def __init__(self, owner: StoreClient, table: RouteTable, on_change: Callable[[list[str]], None]) -> None:
        """``on_change`` gets the routes that expect an instance, because their last one's machine is lost or back."""
        self._owner = owner
        self._table = table
        self._on_change = on_change
        self._absences: dict[str, Absence] = {}

    def note(self, before: EndpointRecord | None, after: EndpointRecord | None) -> None:
        """An endpoint has changed in the table."""
        if before is not None and after is None and self._table.remember(before):
            machine = before.machine
            if machine not in self._absences:
                self._absences[machine] = Absence(self._owner, machine, partial(self._on_absence, machine))

    def _on_absence(self, machine: str) -> None:
        if self._absences[machine].is_over:
            self._absences.pop(machine).close()
            self._on_change(self._table.forget(machine))
        else:
            self._on_change(self._table.set_lost(machine))

    def stop(self) -> None:
        """Stop following."""
        while self._absences:
            self._absences.popitem()[1].close()
