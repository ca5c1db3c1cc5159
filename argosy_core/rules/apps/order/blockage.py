"""Decides when a release takes Compose's order, and which old runs it stops for that.  Pure.

Compose stops all changed containers before it starts any, so no old one can hold a lock against a migration. A release
keeps them running for its visitors' sake. It is *blocked* if a new run awaits a statement, and keeping them has stopped
paying off. A wrong guess then only costs what Compose always does.

See docs/concepts/release-rules.md#the-old-version.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from ...container.database_ports import is_database_port
from ...deploy.health import Run
from ...graph import reachable
from ...ingress.outages.hangs import Visits
from ...unitfile.spec import UnitSpec
from ...volumes import databases
from ..differences import other_form, service_of
from ..parts import Seen
from ..records import AppRecord, Change, Contents, Part
from ..replicas import instance_spec


def old_runs(record: AppRecord, new: Contents, old: Contents, seen: Mapping[str, Seen]) -> dict[str, list[str]]:
    """Return the units that still have a run which the release is going to end, by part.

    Jobs are left out, because they end by themselves, and so are the services that only a timer or an event starts.
    """
    found = {}
    for name, change in record.releases[-1].changes.items():
        goal = new.parts.get(name)
        part = goal or old.parts.get(name)
        if change not in (Change.UPDATE, Change.DESTROY) or seen[name].is_foreign or name.endswith(".timer"):
            continue
        if part is not None and (part.is_job or not (part.units or part.replicas == 0)):
            continue
        runs = seen[name].runs.items()
        if units := [unit for unit, run in runs if run.has_previous or is_old(run, goal)]:
            found[name] = units
    return found


def is_old(run: Run, goal: Part | None) -> bool:
    """Return whether a unit runs with another file than that of the release, which has none for a removed part."""
    return run.is_launched and not run.has_ended and (goal is None or run.state.version != goal.hash)


class Blockage:
    """Answers for one step of a release."""

    def __init__(self, record: AppRecord, new: Contents, old: Contents, seen: Mapping[str, Seen], now: float) -> None:
        assert record.deployment is not None
        self._record = record
        self._progress = record.deployment.progress
        self._new = new
        self._old = old
        self._parts = old.parts | new.parts
        self._seen = seen
        self._now = now

    def in_the_way(self, visits: Visits) -> dict[str, list[str]]:
        """Return the units whose old runs have to stop now, by part."""
        waiting = list(self._waiting())
        if not any(self._is_blocked(name, run, visits) for name, run in waiting):
            return {}
        needed = {other for name, run in waiting for other in self._needs(name, run)}
        needed.update([other_form(name) for name in needed])
        found = old_runs(self._record, self._new, self._old, self._seen)
        return {name: units for name, units in found.items() if name not in needed and not self._is_database(name)}

    def _waiting(self) -> Iterator[tuple[str, Run]]:
        """Yield the new runs that have awaited one statement for a while, each with its part."""
        for name, part in self._new.parts.items():
            seen = self._seen[name]
            for run in (*seen.runs.values(), *seen.beside.values()) if name in self._progress else ():
                if run.state.awaits_statement and run.state.version == part.hash:
                    yield name, run

    def _is_blocked(self, name: str, run: Run, visits: Visits) -> bool:
        """Return whether a waiting run blocks the release.

        Visitors who wait decide that at once. Otherwise the run has until its deadline. Then its database tells whether
        it waits for a lock that may be theirs. If that cannot be asked, the old runs stay only if they serve somebody.
        """
        if visits.is_hanging:
            return True
        if not self._is_overdue(name):
            return False
        if run.awaits_lock is None:
            return visits.unserved_s > self._parts[name].policy.deadline
        return run.awaits_lock and not self._may_queue_behind_migration(name)

    def _may_queue_behind_migration(self, name: str) -> bool:
        """Return whether a migration that waits for no lock has run within a part's deadline.

        Containers that all migrate at their start take turns by a lock, which the first of them holds.
        """
        runs = (run for seen in self._seen.values() for run in (*seen.runs.values(), *seen.beside.values()))
        ended = max((run.state.migration_end for run in runs if not run.awaits_lock), default=0.0)
        return self._now - ended < self._parts[name].policy.deadline

    def _is_overdue(self, name: str) -> bool:
        return self._now - self._progress[name].since > self._parts[name].policy.deadline

    def _needs(self, name: str, run: Run) -> set[str]:
        """Return the other parts that a waiting run depends on, or is connected to, and those that these depend on.

        It may also need a server that its settings name. That is a guess, since services often share their settings, so
        it ends at the deadline.
        """
        used = {name}
        for other in self._parts.keys() - {name, other_form(name)}:
            ports = self._ports_of(other)
            is_client = name in reachable(other, self._dependencies)
            may_be_called = bool(ports) and not is_client and not self._is_overdue(name)
            if not ports.isdisjoint(run.peer_ports) or (may_be_called and self._names(name, other)):
                used.add(other)
        return used.union(*(reachable(one, self._dependencies) for one in used)) - {name}

    def _dependencies(self, name: str) -> tuple[str, ...]:
        return self._parts[name].after + self._parts[name].requires

    def _ports_of(self, name: str) -> set[int]:
        return {port for run in self._seen[name].runs.values() for port in run.open_ports}

    def _names(self, name: str, other: str) -> bool:
        """Return whether the command or a variable of a part has the host name of another."""
        container = self._spec(name).container
        if container is None:
            return False
        server = self._spec(other)
        hosts = {service_of(server.application, other), *(server.container.aliases if server.container else ())}
        settings = " ".join([*container.environment.values(), *container.entrypoint, *container.exec])
        return not hosts.isdisjoint(re.findall(r"[\w-]+", settings))

    def _is_database(self, name: str) -> bool:
        """Return whether a part is a known database, broker or cache, or listens like one, as a pooler does."""
        if any(map(is_database_port, self._ports_of(name))):
            return True
        files = (contents.parts[name].content for contents in (self._old, self._new) if name in contents.parts)
        specs = (instance_spec(name, content) for content in files)
        return any(
            spec.container is not None and (databases.written(spec) or databases.is_known(spec.container.image, ["/"]))
            for spec in specs
        )

    def _spec(self, name: str) -> UnitSpec:
        return instance_spec(name, self._parts[name].content)
