"""Finds the jobs that are due again, because a release replaces a service that they have prepared.  Pure.

A job that creates topics, buckets or a schema loses its work when that service starts empty. A migration or a seed may
depend on such a service too, but its work is in a database that keeps its data, so it is only named.
So is a service that has exited with success, since only its author knows whether it is a job.
"""

from __future__ import annotations

import shlex
from collections.abc import Collection, Iterable, Mapping
from functools import cache
from typing import NamedTuple

from ...graph import reachable
from ...unitfile import names
from ...unitfile.spec import RESTART_WITH, UnitSpec
from ...volumes import of_images, writes
from ...wording import first_of
from ..data.storage import mounts
from ..parts import Seen
from ..records import Contents, Part, Release
from ..replicas import instance_spec
from ..service_names import ServiceNames
from .predecessors import predecessor

#: The most services that one sentence names.
_NAMED_MAX = 5


class Due(NamedTuple):
    """Why a job is due, and what speaks against running it."""

    #: The services that start without the data that they had.
    emptied: tuple[str, ...]
    #: The other replaced services that it names in ``RestartWith=``.
    followed: tuple[str, ...]
    #: The services that keep data, so that its work may still be there.
    keepers: tuple[str, ...]


class _Fate(NamedTuple):
    """What becomes of a service's data if it is replaced. With several volumes, it may both lose and keep some."""

    loses: bool
    keeps: bool
    is_database: bool = False


def replaced_by(new: Contents, changed: Iterable[str], seen: Mapping[str, Seen], stopping: Collection[str]) -> set[str]:
    """Return those of the ``changed`` parts of which no present run outlasts the release."""
    return {
        name
        for name in changed
        if name in new.parts
        if name in stopping or seen[name].differs(new.parts[name]) or not any(map(seen[name].is_up, seen[name].runs))
    }


def find(
    goal: Contents, other: Contents, replaced: Collection[str], seen: Mapping[str, Seen], is_return: bool = False
) -> dict[str, Due]:
    """Return the jobs of ``goal`` that are due if its parts ``replaced`` take the place of those of ``other``.

    ``is_return`` tells that ``goal`` has run before, so that its volumes have their data.
    """
    parts = goal.parts
    scheduled = {job for name, part in parts.items() if name.endswith(".timer") for job in part.after}
    services = {name for name, part in parts.items() if part.units and not part.is_job and not name.endswith(".timer")}
    # A service that is new has nothing to lose, and starts before the jobs that need it in any case.
    successors = {
        name for name in services.intersection(replaced) if name in other.parts or predecessor(name, goal, other)
    }
    fate = cache(lambda name: _fate(name, goal, other, seen, is_return))
    found = {}
    for job, part in parts.items() if successors else ():
        if not part.units or job in scheduled or not (part.is_job or _has_completed(part, seen.get(job, Seen()))):
            continue
        needed = sorted(reachable(job, lambda name: parts[name].after) & services)
        candidates = [name for name in needed if name in successors]
        emptied = tuple(name for name in candidates if fate(name).loses)
        updated = (name for name in candidates if name not in other.parts or other.parts[name].hash != parts[name].hash)
        followed = tuple(name for name in updated if name not in emptied and follows(job, name, goal))
        if emptied or followed:
            others = (name for name in needed if name not in emptied + followed or fate(name).is_database)
            found[job] = Due(emptied, followed, tuple(name for name in others if fate(name).keeps))
    return found


def find_in_copy(contents: Contents, seen: Mapping[str, Seen]) -> dict[str, Due]:
    """Return the jobs that are due if all services start anew, with copied or restored volumes."""
    return find(contents, contents, contents.parts, seen, is_return=True)


def _has_completed(part: Part, seen: Seen) -> bool:
    return all(seen.is_up(unit) and seen.runs[unit].has_ended for unit in part.units)


def follows(job: str, service: str, contents: Contents) -> bool:
    """Return whether a job names a service in ``RestartWith=``, which is Compose's ``restart: true``."""
    named = instance_spec(job, contents.parts[job].content).related.get(RESTART_WITH, ())
    return any(service in (unit, names.parse(unit).template) for unit in named)


def _fate(name: str, goal: Contents, other: Contents, seen: Mapping[str, Seen], is_return: bool) -> _Fate:
    spec = instance_spec(name, goal.parts[name].content)
    if spec.container is None:  # A process can keep data anywhere on its machine.
        return _Fate(loses=False, keeps=True)
    if spec.container.is_pod:
        return _Fate(loses=False, keeps=False)
    data = _data_of(spec)
    is_database = of_images.is_database(spec.container.image, data)
    former = predecessor(name, goal, other) or name
    if any(run.has_loose_data for run in seen.get(former, Seen()).runs.values()):
        return _Fate(False, True, is_database)
    if is_return or former not in other.parts:
        return _Fate(not data, bool(data), is_database)
    before = _data_of(instance_spec(former, other.parts[former].content))
    keeps = not set(before.values()).isdisjoint(data.values())
    is_exchanged = any(target in data and source not in data.values() for target, source in before.items())
    return _Fate(is_exchanged or not keeps, keeps, is_database)


def _data_of(spec: UnitSpec) -> dict[str, str]:
    """Return the volumes and paths in which a container's data outlasts it, by their mount points."""
    assert spec.container is not None
    lasting = set(writes.written(spec))
    for mount in spec.container.volumes + spec.container.mounts:
        if mount.get("VolumeOptions", {}).get("DriverConfig", {}).get("Options", {}).get("type") == "tmpfs":
            lasting.discard(mount.get("Source", ""))
    written = (use for use in mounts(spec) if use.writes and not writes.beyond([use.source], lasting))
    data = {use.target: use.source for use in written if of_images.may_hold_database(use.target)}
    return {target: source for target, source in data.items() if of_images.is_database("", [target])} or data


def about_run(names: ServiceNames, job: str, due: Due) -> str:
    """Return the line of a plan for a job that the release runs after its services."""
    services = _listed(names, due.emptied + due.followed)
    return f"note: {names.of(job)} runs after {services}, because {_cause(names, due)}"


def about_omission(names: ServiceNames, job: str, due: Due, units: Iterable[str], why: str = "") -> str:
    """Return the line of a plan for a job that is due, and is left to a person. Without ``why``, it has keepers."""
    command = shlex.join(["argosy", "unit", "restart", *units])
    level = "warning" if why or due.followed else "note"
    why = why or f"its work may be in the data of {_listed(names, due.keepers)}"
    return (
        f"{level}: {_cause(names, due)}, but {names.of(job)} does not run after that, because "
        f"{why}; if it has to, run '{command}' afterwards"
    )


def about_failures(application: str, release: Release) -> str:
    """Return the warning about the setup jobs without which a release has gone on; empty if there are none."""
    failed = list(release.failed_setups.items())
    if not failed:
        return ""
    names = ServiceNames(application, {}, release.service_names)
    jobs = ", ".join(f"{names.of(job)} ({why})" for job, why in failed[:_NAMED_MAX])
    command = shlex.join(["argosy", "unit", "restart", *release.failed_setups])
    return (
        f"release {release.number} has gone on without the job {jobs}, so a service may be unprepared. "
        f"'argosy app logs {application}' shows why; to try again, run '{command}'"
    )


def _cause(names: ServiceNames, due: Due) -> str:
    services = due.emptied or due.followed
    if due.emptied:
        verb = "starts without its data" if len(services) == 1 else "start without their data"
    else:
        verb = "is replaced" if len(services) == 1 else "are replaced"
    return f"{_listed(names, services)} {verb}"


def _listed(names: ServiceNames, parts: tuple[str, ...]) -> str:
    return first_of([names.of(name) for name in parts], _NAMED_MAX)
