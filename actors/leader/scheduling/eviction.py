"""Eviction is the only way in which a wanted unit leaves a live machine.

A phase of the scheduler only notices that a unit should move, and asks :func:`evict`. That applies the guards, chooses
the next machine, and records the cause. So a guard against an outage or a loss of data holds for every cause of a move.

What remains to be done after a move is stored with it, as its *sequel*, so that a new leader can go on from there.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from enum import Enum, auto
from itertools import islice
from typing import NamedTuple

from argosy_core.rules.files.layout import writable_owners
from argosy_core.rules.images.usage import varies_by_machine
from argosy_core.rules.records import SECRETS, Desired, Drain, PlannedMove
from argosy_core.rules.records.units import Relief
from argosy_core.rules.scheduling import impairments, placement
from argosy_core.rules.scheduling import volume_homes as homes
from argosy_core.rules.scheduling.criteria import FAILOVER, FIRST_START
from argosy_core.rules.scheduling.image_facts import movable_image
from argosy_core.rules.scheduling.placement import Candidate, Choice, Placements
from argosy_core.rules.scheduling.ties import WRITES_REPORTED_S
from argosy_core.rules.scheduling.volume_homes import Group
from argosy_core.rules.troubles.applications.starts_at_work import describe_starts, interruption
from argosy_core.rules.unitfile import needed_secrets
from argosy_core.rules.unitfile.draft import MachineSpecifiers
from argosy_core.rules.unitfile.spec import UnitSpec

from . import pauses, sidecars
from .arrivals import starting_client
from .decisions import Pass, Reason
from .movable import move_along
from .relations import awaited_job
from .reliefs import describe_relief, drop_failed_relief, recent_failure, starts_first
from .replicated import group_of, move_group
from .running_work import RunningWork, is_running_job
from .served import is_being_updated
from .starts_at_work import is_reboot_forced, starts_at_work
from .view import View

_NOWHERE = "no other machine qualifies"


class Urgency(Enum):
    """The urgency says what it costs if a unit stays, and decides which guards apply."""

    #: It works here, so it is stopped only if it can start on its next machine at once.
    OPTIONAL = auto()
    #: It is down, so it only needs a next machine, its secrets and its data.
    RESCUE = auto()
    #: A rule or a deadline forbids it to stay, so no guard applies.
    FORCED = auto()


class Takes(Enum):
    """This says which volumes are moved so that their unit can leave."""

    NONE = auto()
    BLOCK = auto()
    #: Those in ``MovableVolumes=`` too, which have to be copied.
    BLOCK_OR_MOVABLE = auto()


@dataclass(frozen=True, slots=True)
class Eviction:
    """An eviction requests that a unit leaves a machine. ``why`` and ``reason`` are recorded with the move."""

    spec: UnitSpec
    machine: str
    urgency: Urgency
    why: str
    reason: Reason
    takes: Takes = Takes.NONE
    #: Whether the move is worth it if the scheduler chooses this machine.
    is_better: Callable[[Candidate], bool] = lambda _: True
    #: The drain that asks for it.
    drain: Drain | None = None
    #: The move is not written if the machine claims the unit first.
    if_unclaimed: bool = False


class Stay(NamedTuple):
    """This says why a unit does not leave."""

    why: str
    #: Whether the cluster is about to remove the obstacle by itself.
    is_brief: bool = False


def evict(turn: Pass, request: Eviction) -> Stay | None:
    """Begin the move, or return why the unit stays. ``unit why`` shows that answer."""
    unit = request.spec.name.full
    if (request.machine, unit) not in turn.view.places:
        return None  # It has left with another user of its volumes.
    relief = turn.view.machine_of_relief(unit)
    if relief == request.machine:
        turn.remove(unit, relief)  # The old instance still serves.
        return None
    is_relieved = bool(relief) or unit in turn.relieved
    if request.urgency is Urgency.FORCED or (is_relieved and request.urgency is Urgency.RESCUE):
        drop_failed_relief(turn, unit)
        if starts := starts_at_work(turn.view, [unit], request.machine):
            request = replace(request, why=f"{request.why}; {interruption('that', starts)}")
        _begin(turn, request, "")
        return None
    stay = Stay(describe_relief(turn.view, unit), is_brief=True) if is_relieved else _move(turn, request)
    if stay is not None:
        turn.staying[unit] = stay.why
    return stay


def _begin(turn: Pass, request: Eviction, target: str) -> None:
    """Begin a move that no guard holds up, by stopping the unit. ``target`` is empty if the move is forced."""
    unit = request.spec.name.full
    if target:
        turn.view.unassume(unit, request.machine)
        turn.view.assume(unit, target)  # The next unit must not count on this room.
    turn.leave(unit, request.machine, request.why, request.reason, request.if_unclaimed)


def _move(turn: Pass, request: Eviction) -> Stay | None:
    view = turn.view
    spec = request.spec
    volumes = homes.block_volumes(spec, view.placements) if request.takes is not Takes.NONE else []
    group = group_of(view, volumes[0]) if volumes else None
    leaving = [spec] if group is None else [user for user in group.units if _is_here(view, user, request)]
    if stay := _guard(turn, request, leaving):
        return stay
    if group is not None:
        return _move_with_block_volumes(turn, request, group, leaving)
    target, refusals = next_machine(view, spec, request.machine, request.reason)
    if not target:
        if request.takes is Takes.BLOCK_OR_MOVABLE and move_along(turn, spec, request.machine, request.is_better):
            return None  # The unit stops when the operation needs that.
        if refusals:
            return Stay(f"{_NOWHERE} ({'; '.join(sorted(set(refusals.values()))[:3])})")
    if not target or not request.is_better(view.placements.machines[target]):
        return Stay("no other machine would be better")
    if request.urgency is Urgency.OPTIONAL and request.drain is None:
        if stay := _await_images(turn, request, target):
            return stay
    if request.urgency is Urgency.OPTIONAL and starts_first(view, spec, request.machine):
        return _relieve(turn, request, target)
    _begin(turn, request, target)
    return None


def _relieve(turn: Pass, request: Eviction, target: str) -> Stay | None:
    """Begin a move by starting the unit on its next machine. ``follow_reliefs`` stops it here when that works."""
    view = turn.view
    unit = request.spec.name.full
    if view.states(unit).keys() - {request.machine}:
        return Stay("an instance on another machine is still stopping", is_brief=True)
    if request.drain is None and (why := recent_failure(view, unit)):
        return Stay(why)
    turn.place(unit, target, relief=Relief(request.machine, round(view.now, 3), request.why, request.reason))
    turn.relieved.add(unit)
    turn.waiting.add(unit)
    return None


def _is_here(view: View, spec: UnitSpec, request: Eviction) -> bool:
    return (request.machine, spec.name.full) in view.places


# -- the guards ---------------------------------------------------------------------------------------


def _guard(turn: Pass, request: Eviction, leaving: list[UnitSpec]) -> Stay | None:
    """Return the first reason not to stop these units. That applies to those that would have to follow them, too."""
    stopping = _with_companions(turn.view, request, leaving)
    if starts := _awaited_starts(turn.view, request, stopping):
        return Stay(f"it waits for {describe_starts(starts)}", is_brief=True)
    for spec in leaving:
        if why := _awaited_turn(turn, request, spec):
            return Stay(why, is_brief=True)
    for spec in stopping:
        if why := _loss(turn.view, spec, request.machine) or _interruption(turn, request, spec):
            is_own = spec.name.full == request.spec.name.full
            return Stay(why if is_own else f"{spec.name.full} would have to move too, and {why}")
    return None


def _with_companions(view: View, request: Eviction, leaving: list[UnitSpec]) -> list[UnitSpec]:
    """Add the units that share movable volumes with these, and those that run beside any of them."""
    units = {spec.name.full for spec in leaving}
    units.update(
        user for spec in leaving for name in spec.movable_volumes for user in view.volume_users.by_volume.get(name, ())
    )
    units |= view.dependencies.followers(units)
    return [view.specs[unit] for unit in sorted(units) if (request.machine, unit) in view.places]


def _awaited_starts(view: View, request: Eviction, stopping: list[UnitSpec]) -> set[str]:
    """Return the starts at work that a move by choice lets finish."""
    is_for_reboot = request.drain is not None and request.drain.by is not None
    if request.urgency is not Urgency.OPTIONAL or (is_for_reboot and is_reboot_forced(view, request.machine)):
        return set()
    return starts_at_work(view, (spec.name.full for spec in stopping), request.machine)


def _awaited_turn(turn: Pass, request: Eviction, spec: UnitSpec) -> str:
    """Return what has to happen first, so that a unit's stop disturbs as little as possible."""
    view = turn.view
    drain = request.drain
    if drain is not None:
        if awaits_image(spec, drain):
            reasons = drain.images.waiting if drain.images is not None else {}
            return reasons.get(spec.name.full, "other machines may have to fetch images first")
        if pauses.awaits_address(view, request.machine, drain.since):
            return "the floating address leaves its machine first"
        if writable_owners(spec) and abs(view.now - drain.since) < WRITES_REPORTED_S:
            return "its machine is checking whether it has written to a file"
    if request.urgency is Urgency.OPTIONAL and view.units[spec.name.full].previous is not None:
        return "its new version is on trial"
    is_start_given_up = is_reboot_forced(view, request.machine) and not view.is_well(spec.name.full)
    if request.urgency is Urgency.OPTIONAL and is_being_updated(view, spec) and not is_start_given_up:
        # An old version must not start again behind the new one, and a new one may have no deadline left for a move.
        return "a release is updating its service"
    if request.urgency is Urgency.OPTIONAL and pauses.awaits_chain(view, spec.name.full, turn.paused):
        return "another service on its chain of dependencies is moving"
    if request.urgency is Urgency.OPTIONAL and (client := starting_client(view, spec, turn.relieved)):
        return f"the new instance of {client} may need it, and does not work yet"
    return too_many_down(view, spec.name.full)


def _loss(view: View, spec: UnitSpec, machine: str) -> str:
    """Return what a unit has on its machine, and would lack on any other."""
    unit = spec.name.full
    state = view.placements
    if why := state.ties.explain_data(unit, state.machines):
        return why
    specifiers = MachineSpecifiers(machine, state.machines[machine].name)
    content = view.units[unit].content
    missing = needed_secrets.missing(unit, content, specifiers, lambda name: view.kept(SECRETS, name) is not None)
    return f"it could not start again without the secret {missing[0]}" if missing else ""


def _interruption(turn: Pass, request: Eviction, spec: UnitSpec) -> str:
    """Return why a unit that works would not simply go on working after a move."""
    view = turn.view
    unit = spec.name.full
    drain = request.drain
    if request.urgency is not Urgency.OPTIONAL:
        return ""
    if awaited := awaited_job(view, unit, request.machine):
        return f"it could not start again without {awaited}"
    if drain is not None and drain.by is not None:
        return ""  # An updater's clearance waits for all work, unless a person has ordered the reboot.
    if is_running_job(view, unit, request.machine):
        return "it is a job, and finishes its run first"
    if drain is not None and drain.retires is True:
        turn.work = turn.work or RunningWork(view)
        return next((f"{job} may need it" for job in turn.work.jobs_of([unit])), "")
    return ""


def too_many_down(view: View, unit: str) -> str:
    """Return why ``MaxUnavailable=`` keeps a unit running for now, or an empty string."""
    spec = view.specs[unit]
    if spec.name.template and view.units[unit].desired is Desired.LAUNCHED and view.is_well(unit):
        down = view.unavailable(spec.name.template)
        setting = f"{spec.max_unavailable_percent}%" if spec.max_unavailable_percent else spec.max_unavailable
        if down is None:
            return f"MaxUnavailable={setting}: the other instances are being checked"
        if len(down) >= spec.unavailable_of(view.launched_count(spec.name.template)):
            return f"MaxUnavailable={setting}: {', '.join(islice(down, 3))} must run first"
    return ""


def awaits_image(spec: UnitSpec, order: Drain) -> bool:
    """Return whether a unit stays on a drained machine because an image may be missing where it would go."""
    if order.images is None:
        return spec.container is not None
    return order.is_paused or spec.name.full in order.images.waiting


def _await_images(turn: Pass, request: Eviction, target: str) -> Stay | None:
    """Have the next machine fetch the images of a running unit. A drain does that for all its units at once."""
    view = turn.view
    state = view.placements
    name = state.machines[target].name
    stay = None
    for spec in (request.spec, *state.in_pod(request.spec)):
        unit = spec.name.full
        report = view.states(unit).get(request.machine)
        if report is None or not report.pid or not image_to_fetch(view, spec) or target in state.images.holders(spec):
            continue
        if target in state.images.failed_pulls(spec):
            return Stay(f"{name} cannot get its image")
        turn.awaiting_images[unit] = PlannedMove(unit, request.machine, target)
        stay = Stay(f"{name} is fetching its image", is_brief=True)
    return stay


def image_to_fetch(view: View, spec: UnitSpec) -> str:
    """Return the image that a unit's next machine can fetch in advance, or an empty string."""
    return "" if varies_by_machine(view.units[spec.name.full].content) else movable_image(spec)


# -- the next machine ---------------------------------------------------------------------------------


def next_machine(view: View, spec: UnitSpec, machine: str, reason: Reason) -> Choice:
    """Return the machine that a unit would get after it has left its own. That is none if it would get the same."""
    unit = spec.name.full
    occasion = FIRST_START if spec.container is None or reason == "rebalance" else FAILOVER
    view.unassume(unit, machine)
    target, refusals = placement.choose(spec, view.placements, occasion)
    view.assume(unit, machine)
    return Choice("" if target == machine else target, refusals)


def _move_with_block_volumes(turn: Pass, request: Eviction, group: Group, leaving: list[UnitSpec]) -> Stay | None:
    view = turn.view
    state = view.placements
    machine = request.machine
    if machine not in group.homes.values():
        return Stay("it is about to follow its volumes", is_brief=True)
    for user in leaving if request.urgency is Urgency.RESCUE else ():
        is_down = user.name.full != request.spec.name.full and _is_down(view, user, machine)
        if not is_down and not is_replicated(view, user, machine):
            return Stay(f"{user.name.full} uses its block volume, and has data that is not replicated")
    with closed(state, [machine]):
        target = homes.choose(group, state)
    if not target or not request.is_better(state.machines[target]):
        return Stay(f"{_NOWHERE} for its block volumes and all their units")
    if not move_group(turn, group, target):
        return Stay("its block volumes cannot move yet", is_brief=True)
    for user in leaving:
        if not sidecars.must_wait(view, user.name.full, machine):
            _begin(turn, replace(request, spec=user), target)
    return None


def _is_down(view: View, spec: UnitSpec, machine: str) -> bool:
    return spec.container is not None and impairments.is_down(spec, view.states(spec.name.full).get(machine))


def has_unnamed_volumes(view: View, spec: UnitSpec, machine: str) -> bool:
    """Return whether a unit, or a container of a pod, has data on a machine that is in no named volume."""
    state = view.placements
    return any(state.ties.data_home(user.name.full) == machine for user in (spec, *state.in_pod(spec)))


def is_replicated(view: View, spec: UnitSpec, machine: str) -> bool:
    """Return whether all data of a unit, or of the containers of a pod, is in replicated volumes."""
    state = view.placements
    volumes = (volume for user in (spec, *state.in_pod(spec)) for volume in user.volumes)
    is_named_replicated = all(volume in state.volumes.replicated for volume in volumes)
    return is_named_replicated and not has_unnamed_volumes(view, spec, machine)


@contextmanager
def closed(state: Placements, machines: Iterable[str]) -> Iterator[None]:
    """Pretend that some machines are drained. Volumes, for one, never leave a home that accepts their units."""
    accepting = [known for machine in machines if (known := state.machines.get(machine)) and not known.draining]
    for known in accepting:
        state.set_machine(replace(known, draining=True))
    try:
        yield
    finally:
        for known in accepting:
            state.set_machine(known)
