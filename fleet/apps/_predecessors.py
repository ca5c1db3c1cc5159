"""Tells what a release replaces, and whether that could start again if it has to stop first.  Pure.

A Compose service that gains or loses ``deploy.replicas`` gets a unit of another name. Its old unit is then its
*predecessor*, which the release has to stop or restrain itself.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping

from .._graph import reachable
from ..files.layout import writable_owners
from ..scheduling import start_order
from ..scheduling.start_order import Instance
from ..unitfile import names
from .differences import other_form
from .records import Change, Contents, Part
from .replicas import instance_spec

#: The option with which a person deploys in spite of an obstacle.
OVERRIDE = "--ignore-obstacles"


def predecessor(name: str, goal: Contents, other: Contents) -> str:
    """Return the part of ``other`` whose place a part of ``goal`` takes under a new name, or an empty string."""
    former = other_form(name)
    is_renamed = name in goal.parts and name not in other.parts and former in other.parts and former not in goal.parts
    return former if is_renamed and not goal.parts[name].is_job else ""


def must_be_alone(name: str, part: Part) -> bool:
    """Return whether a part is exclusive, or writes to a file. The scheduler keeps the users of a volume apart."""
    spec = instance_spec(name, part.content)
    return (spec.on_partition == "stop" and not spec.is_stop_implied) or bool(writable_owners(spec))


def only_jobs(awaited: Callable[[str], Instance | None]) -> Callable[[str], Instance | None]:
    """Narrow what a start waits for to that which no person can override: a job is never skipped."""

    def awaited_job(service: str) -> Instance | None:
        instance = awaited(service)
        return instance if instance is not None and instance.is_job else None

    return awaited_job


def obstacle(
    name: str, contents: Contents, changes: Mapping[str, Change], awaited: Callable[[str], Instance | None]
) -> str:
    """Return why a part could not start now, unless the release changes something that may repair that."""
    parts = contents.parts
    for unit, hold in start_order.obstacles(instance_spec(name, parts[name].content), awaited, is_resumed=False):
        needed = names.parse(unit).template or unit
        causes: Collection[str] = (needed, *reachable(needed, lambda one: parts[one].after)) if needed in parts else ()
        if changes.keys().isdisjoint(causes):
            return f"it could not start again, because {hold.reason}"
    return ""
