"""Chooses which of an application's services start first in a release or a restart, as the cluster is now."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from msgspec.structs import replace

from actors.pace import Pace
from argosy_core.rules.apps.order import start_first as rules
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.spec import UnitSpec

from .call import Call
from .fleet_mirror import FleetMirror
from .fleet_view import view_of

_IN_WINDOW = "the application is in a maintenance window"


@dataclass(frozen=True, slots=True)
class Replacement:
    """The launched units of one service, and the file with which they are to run again."""

    units: Sequence[str]
    content: str
    #: A route of another service needs it.
    is_needed: bool = False


@dataclass(slots=True)
class StartOrder:
    """The services whose new runs start first, and why the others to which that matters do not."""

    starts_first: list[str] = field(default_factory=list)
    obstacles: dict[str, str] = field(default_factory=dict)
    #: Whether :func:`awaits_choice` holds for any service.
    awaits_choice: bool = False
    #: The services with an obstacle that ``order: start-first`` in their own files would remove.
    may_overlap: set[str] = field(default_factory=set)


async def choose(call: Call, application: str, services: Mapping[str, Replacement], has_window: bool) -> StartOrder:
    """Return the order for each service. ``has_window`` tells that the change opens a maintenance window."""
    order = StartOrder()
    record = call.fleet.find(AppRecord, APPS, application)
    if record is None:
        return order
    pace = Pace(call.actor)
    candidates: dict[str, UnitSpec] = {}
    for name, replacement in services.items():
        content = replacement.content
        if not replacement.units or not (replacement.is_needed or "Route" in content or rules.START_FIRST in content):
            continue
        spec = parser.load_shared(replacement.units[0], content)
        await pace.spend(len(content) + len(replacement.units))
        if not (replacement.is_needed or rules.is_concerned(spec)):
            continue
        if why := _IN_WINDOW if has_window else _obstacle(call.fleet, record, spec, replacement):
            order.obstacles[name] = why
            order.awaits_choice |= not has_window and awaits_choice(call.fleet, record, spec, replacement)
            if not (has_window or _fixed_obstacle(call.fleet, record, spec, replacement, shares_data=True)):
                order.may_overlap.add(name)
        else:
            candidates[name] = spec
    if not candidates:
        return order
    async with view_of(call) as view:
        room = rules.Room(view.state)
        for name, spec in candidates.items():
            if why := room.obstacle(spec, services[name].units):
                order.obstacles[name] = why
            else:
                order.starts_first.append(name)
    return order


def awaits_choice(fleet: FleetMirror, record: AppRecord, spec: UnitSpec, replacement: Replacement) -> bool:
    """Return whether a routed service stops first only because nobody has chosen an order for its application."""
    if record.starts_first is not None or spec.update.order == rules.START_FIRST:
        return False
    return not _obstacle(fleet, replace(record, starts_first=True), spec, replacement)


def _obstacle(fleet: FleetMirror, record: AppRecord, spec: UnitSpec, replacement: Replacement) -> str:
    """Return why a service stops first whatever room there is, or an empty string.

    A reason that a person has chosen comes last, so that no advice is given that would not help.
    """
    if why := _fixed_obstacle(fleet, record, spec, replacement, shares_data=spec.update.order == rules.START_FIRST):
        return why
    if not rules.is_concerned(spec):
        return "it has no route of its own"
    return rules.choice_obstacle(spec.application, spec, replacement.content, record.starts_first)


def _fixed_obstacle(
    fleet: FleetMirror, record: AppRecord, spec: UnitSpec, replacement: Replacement, shares_data: bool
) -> str:
    """Return a reason to stop first that nobody has chosen, or an empty string."""
    if record.window is not None:
        return _IN_WINDOW
    if why := rules.obstacle(spec, _running(fleet, replacement.units), shares_data):
        return why
    if any(state.has_unnamed_volumes for unit in replacement.units for state in fleet.states_of(unit).values()):
        return "its image has a volume without a name"
    return ""


def _running(fleet: FleetMirror, units: Sequence[str]) -> list[UnitSpec]:
    """Return the different files with which these units run, including those of previous runs."""
    files: dict[str, str] = {}
    for unit in units:
        record = fleet.unit(unit)
        for run in (record, record.previous) if record is not None else ():
            if run is not None:
                files[run.hash] = run.content
    return [parser.load_shared(units[0], content) for content in files.values()]
