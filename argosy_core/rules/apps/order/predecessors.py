"""Tells what a release replaces, and whether that could start again if it has to stop first.  Pure.

A Compose service that gains or loses ``deploy.replicas`` gets a unit of another name. Its old unit is then its
*predecessor*, which the release has to stop or restrain itself.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping

from ...files.layout import writable_owners
from ...graph import reachable
from ...scheduling.ordering import start_order
from ...scheduling.ordering.start_order import Instance
from ...unitfile import dialect, names
from ..differences import Version, other_form, written_changes
from ..records import Change, Contents, Part
from ..replicas import instance_spec
from . import start_first

#: The option with which a person deploys in spite of an obstacle.
OVERRIDE = "--ignore-obstacles"


def predecessor(name: str, goal: Contents, other: Contents) -> str:
    """Return the part of ``other`` whose place a part of ``goal`` takes under a new name, or an empty string."""
    former = other_form(name)
    is_renamed = name in goal.parts and name not in other.parts and former in other.parts and former not in goal.parts
    return former if is_renamed and not goal.parts[name].is_job else ""


def must_be_alone(name: str, part: Part, former: Part) -> bool:
    """Return whether a part may start only after its predecessor ``former`` has ended.

    That is so if it is exclusive or writes to a file. The scheduler keeps the users of a volume apart. Otherwise the
    service keeps the order of its other releases, unless it merely gains replicas: those get requests only when ready.
    """
    spec = instance_spec(name, part.content)
    if (spec.on_partition == "stop" and not spec.is_stop_implied) or writable_owners(spec):
        return True
    if start_first.is_concerned(spec) and not start_first.declares_stop_first(spec, part.content):
        return False
    old = Version(spec.application, dialect.unmarked(former.content), spec.is_compose_service)
    new = Version(spec.application, dialect.unmarked(part.content), spec.is_compose_service)
    return not names.parse(name).is_template or bool(written_changes(old, new))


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
