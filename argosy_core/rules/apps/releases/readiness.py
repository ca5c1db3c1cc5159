"""Decides which units must accept connections before a release is live, or its rollback closes its window.  Pure.

A unit without a health check counts as healthy once it runs, which can be minutes before its site answers.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from .. import replicas
from ..parts import Seen
from ..records import Contents, Deployment, Phase, Stage
from .history import unreturned


def is_due(deployment: Deployment) -> bool:
    """Return whether all parts of a release are done or undone, so that it can wait only for their ports."""
    if deployment.phase is Phase.RETURNING:
        return deployment.maintenance is not None and not unreturned(deployment.progress)
    done = {name for name, progress in deployment.progress.items() if progress.stage is Stage.DONE}
    return deployment.phase is Phase.ROLLING and done.issuperset(deployment.waits)


def forwarded(name: str, contents: Contents) -> set[str]:
    """Return the routes whose requests a part gets."""
    routes = replicas.instance_spec(name, contents.parts[name].content).routes
    return {route.name for route in routes if not route.options.redirect}


def awaited(changed: Iterable[str], contents: Contents, seen: Mapping[str, Seen]) -> dict[str, str]:
    """Return the changed units that have a route and no health check, each with the name of its part."""
    found = {}
    for name in changed:
        part = contents.parts[name]
        if part.is_job or name.endswith(".timer") or not replicas.instance_spec(name, part.content).routes:
            continue
        for unit, run in seen[name].runs.items():
            if run.is_launched and run.is_placed and not run.is_checked:
                found[unit] = name
    return found
