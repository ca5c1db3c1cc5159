"""Decides which services a release updates while their dependencies are still being monitored.  Pure.

That saves a monitor time for each level of dependencies. But if a dependency then fails, its dependents have to return
too. So the order is kept wherever that could cost data, or keep visitors waiting for longer.

A migration goes unnoticed if only the image names its database. If the old version refuses the result, the release goes
forward.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from functools import cached_property

from ...unitfile.spec import UnitSpec
from ...volumes import databases, writes
from ..records import Contents, Part
from ..replicas import instance_spec

#: The words by which a setting or a secret names a database, which may be outside the cluster.
_NAMES_DATABASE = re.compile(
    r"database|datasource|postgres|mysql|mariadb|mongo|jdbc|pghost|(?<![a-z0-9])(db|dsn|sql)(?![a-z0-9])", re.IGNORECASE
)


@dataclass(slots=True)
class MonitorOrder:
    """The parts that need not await the monitor time of others, and why the rest must."""

    overlaps: dict[str, tuple[str, ...]] = field(default_factory=dict)
    #: Each is the end of a sentence such as "web waits, because ...".
    obstacles: dict[str, str] = field(default_factory=dict)


def choose(
    new: Contents,
    old: Contents,
    waits: Mapping[str, Collection[str]],
    starts_first: Collection[str],
    behind_routes: Collection[str],
) -> MonitorOrder:
    """Return the order among the parts in ``waits``, which are the running services that get a rollout."""
    rules = _Rules(new, old, starts_first, behind_routes)
    order = MonitorOrder()
    for name, firsts in waits.items():
        reasons = {first: rules.obstacle(name, first) for first in firsts if first in waits}
        if free := tuple(first for first, why in reasons.items() if not why):
            order.overlaps[name] = free
        if why := next(filter(None, reasons.values()), ""):
            order.obstacles[name] = why
    return order


def is_early_start_covered(dependent: Part, name: str, dependency: Part) -> bool:
    """Return whether a dependent is restarted after an error, or its dependency ``name`` shows when it has booted."""
    if dependent.retries:
        return True
    spec = instance_spec(name, dependency.content)
    return spec.is_checked or bool(spec.routes)


class _Rules:
    """Judges the pairs of one release."""

    def __init__(
        self, new: Contents, old: Contents, starts_first: Collection[str], behind_routes: Collection[str]
    ) -> None:
        self._new = new.parts
        self._old = old.parts
        self._starts_first = starts_first
        self._behind_routes = behind_routes
        self._specs = {
            name: instance_spec(name, part.content) for name, part in new.parts.items() if not name.endswith(".timer")
        }
        self._may_change_data: dict[str, bool] = {}

    def obstacle(self, name: str, first: str) -> str:
        """Return why ``name`` must await the monitor time of its dependency ``first``, or an empty string."""
        if name not in self._may_change_data:
            self._may_change_data[name] = bool(writes.written(self._specs[name])) or self._may_migrate(name)
        if self._may_change_data[name]:
            return "the new version may change data"
        is_kept_too_briefly = self._new[name].policy.monitor < self._new[first].policy.monitor
        if (
            self._holds_visitors(name)
            or self._holds_visitors(first)
            or (is_kept_too_briefly and self._is_visited(name))
        ):
            return "a late failure would keep visitors waiting for longer"
        if not is_early_start_covered(self._new[name], first, self._new[first]):
            return "neither a health check nor a restart policy covers an early start"
        return ""

    def _is_visited(self, name: str) -> bool:
        """Return whether requests from outside the application may reach a service, directly or through others."""
        spec = self._specs[name]
        container = spec.container
        has_open_port = container is not None and (bool(container.publish) or "host" in container.networks)
        return name in self._behind_routes or bool(spec.routes) or has_open_port

    def _holds_visitors(self, name: str) -> bool:
        """Return whether visitors wait while a service returns. A dependency also waits for its dependents to stop."""
        return self._is_visited(name) and name not in self._starts_first

    def _may_migrate(self, name: str) -> bool:
        """Return whether a service gets another program, and has a database within its reach."""
        spec = self._specs[name]
        before = self._old.get(name)
        if before and spec.container and _program(spec) == _program(instance_spec(name, before.content)):
            return False
        return self._has_data or bool(_NAMES_DATABASE.search(self._new[name].content))

    @cached_property
    def _has_data(self) -> bool:
        """Whether any service keeps data, or there is a job, which suggests a migration."""
        return any(
            spec.type == "oneshot"
            or writes.written(spec)
            or (spec.container is not None and databases.is_known(spec.container.image, ["/"]))
            for spec in self._specs.values()
        )


def _program(spec: UnitSpec) -> tuple[object, ...]:
    """Return what decides the code that a container runs."""
    container = spec.container
    return (container.image, container.entrypoint, container.exec, spec.file_versions) if container is not None else ()
