"""Judges a release as a whole: it tells which other units may be the reason why one of its units fails.  Pure.

Compose never gives up on a container, so a program that exits until its database is up, or until its schema is there,
comes up afterwards. A release therefore counts a unit's restarts only from when the others can no longer explain them.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator, Mapping

from ...container.work import LOOK_S
from ...deploy.census import Target
from ...deploy.health import Run
from ...deploy.replacement import CALM_S, HELD_EXITS, calm_since
from ...graph import reachable
from ...records.units import Served
from ..parts import Seen, migrations_in
from ..records import AppRecord, Contents
from .late_ports import may_be_needed, opening_times

#: The seconds that a machine needs to report that a new container migrates.
_FIRST_EVIDENCE_S = 3 * LOOK_S
#: The seconds after a container's first connection in which its database has told whether it changes anything.
_FIRST_FACTS_S = 5 * LOOK_S


class Excuses:
    """Answers for one step of a release. ``held`` has the units for which visitors wait."""

    def __init__(
        self, record: AppRecord, new: Contents, seen: Mapping[str, Seen], held: Collection[str], now: float
    ) -> None:
        assert record.deployment is not None
        # A failure on the way forward stops nothing, and waiting for its verdict would only refuse the next deployment.
        self.migrations = migrations_in({} if record.releases[-1].retried else seen)
        self.opening_times = opening_times(record, new, seen, now)
        self._deployment = record.deployment
        self._changes = record.releases[-1].changes
        self._is_rollback = bool(record.releases[-1].restores)
        self._parts = new.parts
        self._seen = seen
        self._held = held
        self._now = now

    def counts_from(self, name: str, unit: str) -> float:
        """Return the time from which the restarts of a part's unit count. It is infinite while none do."""
        if any(self._may_begin_to_migrate(other) for other in self._independent_of(name)):
            return math.inf
        changed = self.possible_causes(name, among=self._deployment.progress)
        late = (other for other in self._independent_of(name) if other in self.opening_times)
        opened = (self.opening_times[other] for other in late if may_be_needed(other, name, self._parts))
        return max(self.migrations.quiet_since(unit), calm_since(changed, 0.0), *opened)

    def tried_until(self, name: str) -> float:
        """Return when the unchecked dependencies have had their monitor time to boot, if a part did not await that."""
        deployment = self._deployment
        firsts = deployment.waits.get(name, ()) if self._is_rollback else deployment.overlaps.get(name, ())
        times = (
            run.state.since + self._parts[first].policy.monitor
            for first in firsts
            if first in deployment.replaces
            for run in self._seen[first].runs.values()
            if run.state.well and not run.is_checked
        )
        return max(times, default=0.0)

    def possible_causes(self, name: str, among: Collection[str] | None = None) -> Iterator[Target]:
        """Yield the units that a part may be unable to start without. Its clients and workers are not among them."""
        for other in self._independent_of(name):
            is_worker = self._deployment.replaces.get(other) == Served()
            if is_worker or self._parts[other].is_job or (among is not None and other not in among):
                continue
            for unit, run in self._seen[other].runs.items():
                if self._may_excuse(other, run) and (run.state.may_listen or unit in self._held):
                    yield run.state

    def _independent_of(self, name: str) -> Iterator[str]:
        """Yield the other parts that do not wait for a part."""
        parts = self._parts
        return (
            other for other in parts if other != name and name not in reachable(other, lambda one: parts[one].after)
        )

    def _may_excuse(self, name: str, run: Run) -> bool:
        """A changed unit that keeps crashing too is no excuse, or the two would excuse each other."""
        return run.is_launched and not (name in self._changes and len(run.state.crashes) >= HELD_EXITS)

    def _may_begin_to_migrate(self, name: str) -> bool:
        """Return whether the release has just changed a part, whose machine cannot know yet what its start does."""
        progress = self._deployment.progress.get(name)
        if progress is None or self._now - progress.since > CALM_S:
            return False
        runs = [run for run in self._seen[name].runs.values() if self._may_excuse(name, run) and not run.has_ended]
        if any(self._now - run.uses_data_since < _FIRST_FACTS_S for run in runs):
            return True
        begun = [run.entered for run in runs if run.state.version == self._parts[name].hash and run.entered]
        return bool(runs) and self._now - min(begun, default=self._now) < _FIRST_EVIDENCE_S
