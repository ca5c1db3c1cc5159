"""Decides which units must accept connections before their release is live.  Pure.

A unit without a health check counts as healthy once it runs, which can be minutes before its site answers.
"""

from __future__ import annotations

from collections.abc import Mapping

from . import replicas
from .parts import Seen
from .records import Contents, Deployment, Phase, Stage


def is_due(deployment: Deployment) -> bool:
    """Return whether all parts of a release are done, so that only their ports can still keep it from being live."""
    done = {name for name, progress in deployment.progress.items() if progress.stage is Stage.DONE}
    return deployment.phase is Phase.ROLLING and done.issuperset(deployment.waits)


def awaited(deployment: Deployment, new: Contents, seen: Mapping[str, Seen]) -> dict[str, str]:
    """Return the changed units that have a route and no health check, each with the name of its part."""
    found = {}
    for name in deployment.waits:
        part = new.parts[name]
        if part.is_job or name.endswith(".timer") or not replicas.instance_spec(name, part.content).routes:
            continue
        for unit, run in seen[name].runs.items():
            if run.is_launched and run.is_placed and not run.is_checked:
                found[unit] = name
    return found
