"""Keeps the state of each application's services, so that a list of applications costs only what has changed."""

from __future__ import annotations

from collections.abc import Iterator

from actors.operator.verbs.apps.app import ServiceRow
from argosy_core.rules.apps.records import APPS, RELEASES, AppRecord
from argosy_core.rules.cluster.stalls import STALLS
from argosy_core.rules.reach.records import REACH
from argosy_core.rules.records import DONE, PLACES, ROLLOUTS, STATES, UNITS, name_in, names_in
from argosy_core.rules.scheduling.edges import Edges

from ...fleet_mirror import FleetMirror
from .service_rows import service_rows

#: The records of units on which the rows depend. Each key ends with the name of a unit or a template.
_OF_UNITS = (STATES, PLACES, UNITS, DONE, ROLLOUTS)
#: From this number of units in the cluster on, an application is examined as soon as its deployment has ended.
#: Otherwise the first list after many deployments would have to judge all their units.
_PREPARED_FROM = 100


def _stem(unit: str) -> str:
    """Return what the names of a service, its template and its instances have in common."""
    return unit.rpartition(".")[0].partition("@")[0]


class ServiceIndex:
    """A change only discards the rows of its application, which the next use computes again."""

    def __init__(self, fleet: FleetMirror) -> None:
        self._fleet = fleet
        self.reset()

    def reset(self) -> None:
        """Forget everything."""
        self._rows: dict[str, list[ServiceRow]] = {}  # by application
        self._stems = Edges()  # from each of those applications to the stems of its services
        self._is_outdated = self._fleet.is_outdated

    def changed(self, prefix: bytes, key: bytes) -> None:
        """Discard the rows that depend on a key."""
        if prefix in _OF_UNITS:
            self._discard_users(key.rpartition(b"/")[2].decode())
        elif prefix in (STALLS, REACH) and self._rows:
            for unit in self._fleet.units_on(name_in(prefix, key)):
                self._discard_users(unit)
        elif prefix == RELEASES:
            self._discard(names_in(RELEASES, key)[0])
        elif prefix == APPS:
            name = name_in(APPS, key)
            self._discard(name)
            if len(self._fleet.items(UNITS)) >= _PREPARED_FROM:
                self._fleet.in_steps(self._prepare(name))

    def has(self, name: str) -> bool:
        """Return whether the rows of an application are up to date."""
        return name in self._rows and self._is_outdated == self._fleet.is_outdated

    def rows(self, name: str, record: AppRecord) -> list[ServiceRow]:
        """Return the services of an application. The caller must not change them.

        During a deployment, their ``detail`` may be out of date, because it also depends on the time.
        """
        if self._is_outdated != self._fleet.is_outdated:
            self.reset()
        if name not in self._rows:
            self._rows[name] = service_rows(self._fleet, name, record)
            self._stems.replace(name, [_stem(row.unit) for row in self._rows[name]])
        return self._rows[name]

    def _discard_users(self, unit: str) -> None:
        for name in list(self._stems.sources(_stem(unit))):
            self._discard(name)

    def _discard(self, name: str) -> None:
        self._rows.pop(name, None)
        self._stems.replace(name)

    def _prepare(self, name: str) -> Iterator[None]:
        yield  # The other changes of the same transaction come first.
        record = self._fleet.find(AppRecord, APPS, name)
        if record is not None and record.current and record.deployment is None and self._fleet.is_indexed:
            self.rows(name, record)
