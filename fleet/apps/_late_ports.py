"""Follows the new services that run, but have yet to open a port.  Pure.

Without a health check or a route, a container is ready as soon as it runs. But MariaDB, for example, initializes its
files first, and its clients may exit until it listens. A release waits for that, within the deadlines of those clients.
"""

from __future__ import annotations

import math
from collections.abc import Mapping

from ..deploy._replacement import HELD_EXITS
from ..deploy.health import spec_of
from ..volumes import databases
from .parts import Seen
from .records import AppRecord, Change, Contents, Part


def opening_times(record: AppRecord, new: Contents, seen: Mapping[str, Seen], now: float) -> dict[str, float]:
    """Return, for each new part that has been seen without its port, when that has ended. It is infinite until then."""
    assert record.deployment is not None
    times = {name: opened or now for name, opened in record.deployment.late_ports.items()}
    changes = record.releases[-1].changes
    for name in record.deployment.progress:
        if changes.get(name) is Change.CREATE and name in new.parts and _lacks_port(new.parts[name], seen[name]):
            times[name] = math.inf
    return times


def stored(times: Mapping[str, float]) -> dict[str, float]:
    """Return these times as ``Deployment.late_ports``."""
    return {name: 0.0 if time == math.inf else time for name, time in times.items()}


def _lacks_port(part: Part, seen: Seen) -> bool:
    """A service that keeps crashing itself is not awaited, or two of them would excuse each other."""
    closed = (unit for unit, run in seen.runs.items() if run.has_only_closed_ports and run.restarts < HELD_EXITS)
    return not part.is_job and any(_is_server(unit, part.content) for unit in closed)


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
