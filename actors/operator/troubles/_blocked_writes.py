"""Remembers since when the replicated storage has accepted no writes, which its stored status does not say."""

from __future__ import annotations

from fleet.storage.status import STATUS, Health

from ...storage.access import status_of
from ..fleet_mirror import FleetMirror


class BlockedWrites:
    """Follows the storage's status. Get it from :meth:`FleetMirror.index`."""

    def __init__(self, fleet: FleetMirror) -> None:
        self._fleet = fleet
        self._since: float | None = None

    def changed(self, prefix: bytes, key: bytes) -> None:
        """Ignore a change, because each question reads the status again."""

    def reset(self) -> None:
        """Keep what was seen when the mirrors are reloaded."""

    def since(self) -> float | None:
        """Return when this host was first asked during the present blockage, or None if writes go on."""
        status = status_of(self._fleet.items(STATUS).get(STATUS))
        if status.health not in (Health.BLOCKED, Health.UNKNOWN) or not status.members:
            self._since = None
        elif self._since is None:
            self._since = self._fleet.wall()
        return self._since
