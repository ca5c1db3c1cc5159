"""Tells what a database's reports on locks mean for a new container. Pure.

A ready run that waits for an advisory lock is not migrating: it is a spare scheduler, or the lock's holder shows the
work. Attempts to get a lock count as one wait until something succeeds, because a migration with a ``lock_timeout``
gives up on each.
"""

from __future__ import annotations

import math

from ..records.units import DataChanges
from ..workloads import Activity
from .database_probe import awaits_lock

#: The longest pause between two attempts to get a lock.
_RETRY_S = 60.0


def without_standby(activity: Activity, changes: DataChanges | None) -> Activity:
    """Leave out the connections on which a ready run waits for an advisory lock.

    A scheduler's spare replica does that for good. If the lock is that of a migration, its holder shows the work.
    """
    if changes is None:
        return activity
    waiting = {name for name, port in activity.client_ports.items() if port in changes.advisory_ports}
    other_ports = {name: port for name, port in activity.client_ports.items() if name not in waiting}
    return activity._replace(connections=activity.connections - waiting, client_ports=other_ports)


class LockWait:
    """Follows a run's wait for a lock across attempts, since a migration with a ``lock_timeout`` gives up on each."""

    def __init__(self) -> None:
        self._first_seen_at = -math.inf
        self._last_seen_at = -math.inf
        self._is_executing = False

    @property
    def verdict(self) -> bool | None:
        """Whether the run's statement waits for a lock. It is None if no database that can be asked knows it."""
        return self.is_on if self.is_on or self._is_executing else None

    @property
    def is_on(self) -> bool:
        """Whether the run waits for a lock, or has lately done so and has achieved nothing since."""
        return self._last_seen_at > -math.inf

    @property
    def seconds(self) -> float:
        """The time from the first look that has found it waiting to the last one."""
        return self._last_seen_at - self._first_seen_at if self.is_on else 0.0

    def note(self, activity: Activity, changes: DataChanges | None, now: float) -> None:
        """Take a look. A change of the schema ends the wait, and so does a statement of the run that gets to work."""
        changes = changes or DataChanges()
        ports = activity.client_ports.values()
        self._is_executing = not set(ports).isdisjoint(changes.busy_ports)
        if awaits_lock(ports, changes):
            if not self.is_on:
                self._first_seen_at = now
            self._last_seen_at = now
        elif changes.schema or self._is_executing or now - self._last_seen_at > _RETRY_S:
            self._last_seen_at = -math.inf
