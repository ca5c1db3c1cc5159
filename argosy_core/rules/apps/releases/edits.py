"""The edits that a release makes to stored units, and which of them a part needs.  Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass, replace

from ...deploy.health import Run
from ...records import Desired, RolloutKind, RolloutPolicy
from ..parts import Seen
from ..records import Part


@dataclass(frozen=True, slots=True)
class Put:
    """Give a unit or template the file of a part at once; create it if necessary."""

    unit: str
    part: Part
    desired: Desired | None = None  # None: as it is
    again: bool = False  # as a new run
    is_skipped: bool = False  # that run of the job counts as completed, and does not take place
    stops_first: bool = False  # an overlap ends, so that the new run is neither on trial nor beside another


@dataclass(frozen=True, slots=True)
class Delete:
    """Destroy a unit or template."""

    unit: str


@dataclass(frozen=True, slots=True)
class Roll:
    """Begin a rollout."""

    unit: str
    part: Part
    policy: RolloutPolicy
    is_undo: bool = False
    keeps_previous: bool = False  # each new run starts before the previous one stops
    is_return: bool = False  # the file has been live, so the rollout leaves its monitoring to the release


@dataclass(frozen=True, slots=True)
class Revert:
    """Make a rollout return."""

    unit: str


@dataclass(frozen=True, slots=True)
class Halt:
    """End a rollout where it is, and destroy its extra instances."""

    unit: str


@dataclass(frozen=True, slots=True)
class Supersede:
    """Keep a unit from starting again, because its successor of another name has started; or allow it again."""

    unit: str
    is_on: bool


@dataclass(frozen=True, slots=True)
class Unblock:
    """Stop the previous run of a unit at once, because a new run may be waiting for its lock."""

    unit: str


Edit = Put | Delete | Roll | Revert | Halt | Supersede | Unblock


def needs_rollout(name: str, part: Part, seen: Seen) -> bool:
    """Whether a part is a running service that differs from its file, and so must be replaced gradually."""
    wanted = set(part.units)
    is_running = any(run.is_launched and (unit in wanted or not run.has_ended) for unit, run in seen.runs.items())
    return is_running and seen.differs(part) and not part.is_job and not name.endswith(".timer")


def stale_units(part: Part, seen: Seen) -> list[str]:
    """The units that have another file."""
    return [unit for unit, run in seen.runs.items() if run.state.version != part.hash]


def stop_edits(name: str, part: Part, seen: Seen) -> list[Edit]:
    """The edits that give a part its file, and stop the units that run with another."""
    units = dict.fromkeys([*stale_units(part, seen), name])
    return [
        Put(unit, part, Desired.LOADED if unit in seen.runs and seen.runs[unit].is_launched else None) for unit in units
    ]


def unjudged_edits(part: Part, seen: Seen, edits: Iterable[Edit]) -> list[Edit]:
    """The edits of a part, changed so that its stale units are replaced at once, as Compose does it."""
    stale = set() if part.is_job else set(stale_units(part, seen))
    # A new run of a global unit would also restart it on the machines that have kept this file.
    again = seen.rollout is None or seen.rollout.kind is not RolloutKind.GLOBAL
    return [
        replace(edit, again=again, stops_first=True) if isinstance(edit, Put) and edit.unit in stale else edit
        for edit in edits
    ]


def early_stop(unit: str, run: Run, part: Part | None) -> Edit:
    """The edit that ends the old run of a unit before its turn. What ``app scale`` has added has no part."""
    if run.has_previous:
        return Unblock(unit)
    return Put(unit, part, Desired.LOADED) if part is not None else Delete(unit)


def start_edits(
    name: str,
    part: Part,
    seen: Seen,
    skips: bool,
    retries: bool,
    stopped: Collection[str] = (),
    repeats: Collection[str] = (),
) -> list[Edit]:
    """The edits that give a part its file and start its units, except for the ``stopped`` ones.

    ``retries``: also those that have failed.  ``repeats``: the units of a job that get a new run in any case.
    """
    edits: list[Edit] = []
    if "@." in name and (seen.hash, seen.replicas) != (part.hash, part.replicas):
        edits.append(Put(name, part))
    wanted = set(part.units).difference(stopped)
    for unit in dict.fromkeys([*part.units, *seen.runs, *([] if "@." in name else [name])]):
        run = seen.runs.get(unit)
        is_stale = run is None or run.state.version != part.hash
        is_down = run is None or not run.is_launched or (retries and run.state.failed)
        if unit in wanted and (is_stale or is_down or unit in repeats):
            # as a new run: the clean end of a stopped one would count as its completion
            again = part.is_job or (run is not None and (run.state.failed or not run.is_launched))
            edits.append(Put(unit, part, Desired.LAUNCHED, again, skips))
        elif is_stale and run is not None and run.has_ended and not part.is_job:
            edits.append(Put(unit, part, Desired.LOADED))  # it must not start before its timer says so
        elif is_stale:
            was_started = part.is_job and run is not None and run.is_launched
            edits.append(Put(unit, part, None, was_started, was_started))
    return edits
