"""Follows the new services that run, but have yet to open a port.  Pure.

Without a health check or a route, a container is ready as soon as it runs. But MariaDB, for example, initializes its
files first, and its clients may exit until it listens. A release waits for that, within the deadlines of those clients.
"""

from __future__ import annotations

import math
from collections.abc import Mapping

from ...deploy.health import spec_of
from ...deploy.replacement import HELD_EXITS
from ...volumes import databases
from ..parts import Seen
from ..records import AppRecord, Change, Contents, Part


def opening_times(record: AppRecord, new: Contents, seen: Mapping[str, Seen], now: float) -> dict[str, float]:
    """Return, for each new part that has been seen without its port, when that has ended. It is infinite until then."""
    assert record.deployment is not None
    times = {name: opened or now for name, opened in record.deployment.late_ports.items()}
    changes = record.releases[-1].changes
    needed = {first for part in new.parts.values() for first in part.after}
    for name in record.deployment.progress:
        if changes.get(name) is not Change.CREATE or name not in new.parts:
            continue
        if _lacks_port(new.parts[name], seen[name], name in needed):
            times[name] = math.inf
    return times


def reopening_times(record: AppRecord, seen: Mapping[str, Seen], now: float) -> dict[str, float]:
    """Return the same for a rollback, whose parts count as lacking a port if they had one before the release."""
    assert record.deployment is not None
    times = {name: opened or now for name, opened in record.deployment.late_ports.items()}
    for name, served in record.deployment.replaces.items():
        if served.ports and name in seen and any(not run.state.may_listen for run in seen[name].runs.values()):
            times[name] = math.inf
    return times


def stored(times: Mapping[str, float]) -> dict[str, float]:
    """Return these times as ``Deployment.late_ports``."""
    return {name: 0.0 if time == math.inf else time for name, time in times.items()}


def may_be_needed(other: str, name: str, parts: Mapping[str, Part]) -> bool:
    """Return whether the part ``name`` may need a port of ``other``: it depends on that, or that is a server."""
    part = parts[other]
    return other in parts[name].after or any(_is_server(unit, part.content) for unit in part.units[:1])


def _lacks_port(part: Part, seen: Seen, is_dependency: bool) -> bool:
    """A service that keeps crashing itself is not awaited, or two of them would excuse each other."""
    runs = {unit: run for unit, run in seen.runs.items() if run.restarts < HELD_EXITS and not part.is_job}
    if is_dependency and any(not run.state.may_listen and not run.is_checked for run in runs.values()):
        return True
    return any(run.has_only_closed_ports and _is_server(unit, part.content) for unit, run in runs.items())


def _is_server(unit: str, content: str) -> bool:
    """Return whether a container is meant to listen. The ports of an image say nothing about a worker's command."""
    spec = spec_of(unit, content)
    if spec is None or spec.container is None:
        return False
    container = spec.container
    command = [*container.entrypoint, *container.exec]
    if not command or container.expose or container.publish:
        return True
    return databases.is_server(command[0]) or bool(databases.written(spec))
