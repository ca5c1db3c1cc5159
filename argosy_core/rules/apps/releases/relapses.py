"""Tells whether the live release works again after the rollback of one that has failed.  Pure.

It may not: the failed one may have migrated the data.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping
from functools import cache
from typing import NamedTuple

from msgspec.structs import replace

from ...causes import Cause
from ...deploy.health import Run, settling_time
from ...deploy.replacement import HELD_EXITS, calm_since, has_failed_visitors
from ...graph import reachable
from ...ingress.outages.hangs import Visits
from ...records.units import Served
from ...storage.snapshots import KEPT_S
from ...volumes import databases
from ..order.predecessors import predecessor
from ..parts import Seen, migrations_in
from ..records import SITE_IS_DOWN, AppRecord, Contents, Part, Progress
from ..replicas import instance_spec
from . import repairs
from .late_ports import reopening_times
from .repairs import Repair

#: The most seconds for which a service is watched after its return, unless it is still starting.
WATCH_S = 30.0
#: The causes of failures that would hit any version.
_OF_THE_CLUSTER = (Cause.MACHINE, Cause.PLACEMENT, Cause.NETWORK, Cause.STORAGE)


class Relapse(NamedTuple):
    """A way in which the live release fails after a rollback."""

    #: The part that fails. It is empty if only the site does.
    part: str
    reason: str
    #: It worked before the failed release, and neither the cluster nor a service that it needs explains its failure.
    is_due_to_release: bool
    #: No visitor needs it.
    is_of_worker: bool = False


class Comeback:
    """Judges the old services in one step of a rollback. ``describe`` joins a unit and its reason."""

    def __init__(
        self,
        record: AppRecord,
        live: Contents,
        failed: Contents,
        seen: Mapping[str, Seen],
        now: float,
        describe: Callable[[str, str], str],
    ) -> None:
        assert record.deployment is not None
        self._began = record.releases[-1].began
        self._may_go_forward = record.deployment.second_try is not None and not record.deployment.is_canceled
        self._progress: Mapping[str, Progress] = record.deployment.progress
        self._parts = live.parts
        self._seen = seen
        self._now = now
        self._describe = describe
        self._calm_since = cache(self._find_calm)  # A service may have thousands of units.
        self._servers_back_at = cache(self._find_return_of_servers)
        #: The services that worked before the release, and that it was to replace, by their old names.
        replaces = record.deployment.replaces.items()
        former = ((predecessor(name, failed, live) or name, served) for name, served in replaces)
        self._worked = {name: served for name, served in former if name not in record.deployment.ailing}
        self.opening_times = reopening_times(record, seen, now)
        #: When the rollback last changed something. A run that it has never touched may be broken by the data, too.
        self.since = max((one.since for one in self._progress.values()), default=self._began)

    def plain_failures(self) -> Iterator[Relapse]:
        """Yield the old services that exit, or that have kept running and stay unhealthy.

        Neither is merely slow to start, so this is known before the rest of the rollback is done.
        """
        quiet_s = self._now - migrations_in(self._seen).quiet_since()
        for name, unit, run in self._old_runs():
            if run.state.well:
                continue
            has_kept_running = 0 < run.entered < self._began
            rollout = self._seen[name].active  # It may have turned back by itself, and checks the old run anew.
            returned_s = self._now - rollout.changed.get(unit, self._now) if rollout is not None else math.inf
            waited_s = min(quiet_s, returned_s, self._waited_s(name))
            if self._keeps_exiting(name, run) or (has_kept_running and waited_s >= WATCH_S):
                yield self.of_unit(name, unit, run.state.reason)

    def verdicts(self) -> Iterator[Relapse | None]:
        """Yield the old services that fail once all are returned, and None for each unit of which that is not known."""
        has_data = any(one.writes for one in self._seen.values())
        for name, unit, run in self._old_runs():
            part = self._parts[name]
            routes = set(self._worked.get(name, Served()).routes)
            is_closed = bool(routes) and routes.issubset(run.closed_routes or ())  # One may be an ended setup page.
            if run.state.well and not is_closed:
                if _is_new(run, part, has_data, self._now) and self._waited_s(name) < WATCH_S:
                    yield None
            elif self._is_lost(name, unit, run):
                yield self.of_unit(name, unit, "it does not listen" if run.state.well else run.state.reason)
            elif run.is_placed and not run.is_held and (name in self._worked or self._waited_s(name) < WATCH_S):
                yield None

    def of_unit(self, name: str, unit: str, reason: str) -> Relapse:
        """Return the relapse of a part's unit."""
        is_due_to_release = name in self._worked and self._calm_since(name) < math.inf and not self._is_let_down(name)
        return Relapse(name, self._describe(unit, reason), is_due_to_release, self._worked.get(name) == Served())

    def site_verdicts(self, visits: Visits) -> Iterator[Relapse | None]:
        """Yield the relapse of the site once its services look well, or None while its visitors have not shown that."""
        if not self._progress:
            return
        calm = max((self._calm_since(name) for name in self._worked if name in self._parts), default=0.0)
        ready = (run.state.since for _, _, run in self._old_runs() if not run.restarts)
        up_since = max(self.since, *ready, calm if calm < math.inf else 0.0)
        repair = repairs.judge(visits, self._now - up_since)
        if repair is Repair.OPEN:
            yield None
        elif repair is not Repair.DONE:
            is_unrelated = visits.was_down or visits.has_only_doubtful_errors
            is_explained = is_unrelated or calm == math.inf or any(map(self._is_let_down, self._parts))
            is_due_to_release = repair is Repair.FAILED and not is_explained
            if is_due_to_release and self._may_go_forward and self._may_be_booting():
                yield None
            else:
                yield Relapse("", SITE_IS_DOWN, is_due_to_release)

    def _may_be_booting(self) -> bool:
        """Return whether a server has been started again within its deadline. Many answer with errors meanwhile."""
        restarted = (name for name, _, run in self._old_runs() if run.entered >= self._began and self._serves(name))
        return any(self._now - self.since < self._parts[name].policy.deadline for name in restarted)

    def _serves(self, name: str) -> bool:
        """Return whether visitors or other services reached a part before the release."""
        return self._worked.get(name, Served()) != Served()

    def _is_let_down(self, name: str) -> bool:
        """Return whether the cluster keeps a service from working, as when its machine is lost."""
        runs = () if self._parts[name].is_job else self._seen[name].runs.values()
        return any(run.state.cause in _OF_THE_CLUSTER for run in runs if not run.state.well)

    def _old_runs(self) -> Iterator[tuple[str, str, Run]]:
        """Yield the part, name and state of each watched unit that is to run with its old file."""
        for name in sorted({*self._progress, *self._worked} if self._progress else ()):
            part = self._parts.get(name)
            if part is None or part.is_job or self._seen[name].is_foreign:
                continue
            for unit in part.units:
                run = self._seen[name].runs.get(unit)
                if run is not None and run.is_launched and not run.state.unplaced and run.state.version == part.hash:
                    yield name, unit, run

    def _keeps_exiting(self, name: str, run: Run) -> bool:
        """Return whether a unit has exited for good, or twice since the services that it needs are ready."""
        calm = max(self._calm_since(name), self._servers_back_at(name))
        return (run.has_ended and run.state.failed) or has_failed_visitors(run.state, calm)

    def _is_lost(self, name: str, unit: str, run: Run) -> bool:
        """Return whether a unit that does not work has had its time. One that is merely starting gets its deadline."""
        if self._keeps_exiting(name, run):
            return True
        if name not in self._worked:
            return run.is_ailing and (run.state.is_looping or self._waited_s(name) >= WATCH_S)
        rollout = self._seen[name].rollout
        if rollout is not None and rollout.goal == run.state.version and unit in rollout.failed and not run.restarts:
            return self._now - rollout.changed.get(unit, self.since) >= WATCH_S  # The rollout has waited for its start.
        is_starting = not run.is_troubled and self._calm_since(name) < math.inf
        return self._waited_s(name) >= (self._parts[name].policy.deadline if is_starting else WATCH_S)

    def _waited_s(self, name: str) -> float:
        """Return for how long a part has had the chance to work. That begins anew when a dependency has recovered."""
        calm = self._calm_since(name)
        return self._now - max(self.since, calm if calm < math.inf else 0.0, self._servers_back_at(name))

    def _find_return_of_servers(self, name: str) -> float:
        """Return until when the other servers of the rollback have been starting. A part may need them undeclared.

        One that fails itself or misses its deadline excuses nobody, or two of them would excuse each other.
        """
        times = [0.0]
        for other in self._progress.keys() & self._parts.keys() - {name}:
            if not self._serves(other) or name in reachable(other, lambda one: self._parts[one].after):
                continue
            limit = min(self._now, self.since + self._parts[other].policy.deadline)
            for run in self._seen[other].runs.values():
                if run.is_launched and run.state.well:
                    times.append(min(limit, max(run.state.since, self.opening_times.get(other, 0.0))))
                elif run.is_launched and not run.is_troubled and len(run.state.crashes) < HELD_EXITS:
                    times.append(limit)
        return max(times)

    def _find_calm(self, name: str) -> float:
        """Return from when a part's failures are its own: its dependencies are ready, and the databases, too."""
        needed = set(reachable(name, lambda other: self._parts[other].after))
        if not self._is_database(name):  # Many files do not declare that dependency.
            needed.update(filter(self._is_database, self._parts))
        services = [other for other in needed - {name} if not self._parts[other].is_job]
        if any(self._seen[other].differs(self._parts[other]) for other in services):
            return math.inf  # It may work as soon as that has its old version, too.
        states = (run.state for other in services for run in self._seen[other].runs.values() if run.is_launched)
        return max(self._began, calm_since(states, 0.0))

    def _is_database(self, name: str) -> bool:
        part = self._parts[name]
        return part.has_image and bool(databases.written(instance_spec(name, part.content)))


def ailing_services(live: Contents, seen: Mapping[str, Seen]) -> tuple[str, ...]:
    """The services that get requests although none of their units is healthy.  No release is to blame for those."""
    down = (name for name in live.parts if not any(map(seen[name].is_up, seen[name].runs)))
    return tuple(name for name in down if any(run.state.gets_requests for run in seen[name].runs.values()))


def is_open(record: AppRecord) -> bool:
    """Whether the live release has failed after a rollback, or in spite of one, and has not been seen to recover."""
    return record.deployment is None and any(one.relapse and one.number >= record.current for one in record.releases)


def is_site_down(record: AppRecord) -> bool:
    """Whether the newest release has left a site that does not answer, although its containers look well."""
    return record.releases[-1].relapse == SITE_IS_DOWN


def after_recovery(
    record: AppRecord, live: Contents, seen: Mapping[str, Seen], visits: Visits, now: float
) -> AppRecord:
    """The record without its relapse, if all services have been well for a while, as after a restore by hand.

    A later failure has another cause, and the data from before the failed release is no longer the way back.
    """
    runs = [run for name, part in live.parts.items() if not part.is_job for run in seen[name].runs.values()]
    started = [run for run in runs if run.is_launched]
    is_well = bool(started) and all(run.state.well and now - run.state.since >= WATCH_S for run in started)
    if is_site_down(record) and not repairs.has_recovered(visits):
        is_well = False
    if not is_well and now < record.releases[-1].ended + KEPT_S:
        return record
    releases = tuple(replace(one, relapse="") if one.number >= record.current else one for one in record.releases)
    return replace(record, releases=releases)


def noting_late(record: AppRecord, seen: Mapping[str, Seen]) -> AppRecord:
    """The record as the next release begins.  A service may have failed only after the rollback had ended."""
    *earlier, last = record.releases
    runs = [(unit, run) for name in last.changes if name in seen for unit, run in seen[name].runs.items()]
    looping = (f"{unit}: {run.state.reason}" for unit, run in runs if run.is_launched and run.state.is_looping)
    if not last.failure or not last.ended or last.relapse:
        return record
    return replace(record, releases=(*earlier, replace(last, relapse=next(looping, ""))))


def _is_new(run: Run, part: Part, has_data: bool, now: float) -> bool:
    """Without a health check, a program may run for some seconds before it refuses its data."""
    needs_s = (
        part.policy.monitor if has_data and not run.is_checked else settling_time(run.is_checked, part.policy.monitor)
    )
    return not run.has_ended and 0 <= now - run.state.since < needs_s
