"""Admits operations by the table in ``argosy_core/rules/conflicts.py``, in the transactions that begin them."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field

from msgspec.structs import replace

from actors.leader.scheduling import inventory
from argosy_core.rules import claims, conflicts
from argosy_core.rules.apps.data_jobs import restore_unit
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.apps.rehearsals.records import CANDIDATES, REHEARSALS, Outcome
from argosy_core.rules.apps.releases.live_monitoring import WAIT_S_MAX
from argosy_core.rules.conflicts import Claim, Conflict, Kind, Postponed, Request
from argosy_core.rules.records import ROLLOUTS, UNITS, VOLUME_OPERATIONS, RolloutRecord, key_of
from argosy_core.rules.standby.claims import of_takeover
from argosy_core.store import commands
from argosy_core.store.commands import Compare, Operation
from argosy_core.store.store import prefix_end

from ..call import Call
from ..fleet_mirror import FleetMirror
from ..state.app_records import find_app, rehearsals_of, unchanged
from ..state.takeovers import takeover_of
from ..state.task_states import task_of
from ..state.volumes import refuse_emptied
from .edits import EDIT_TRIES

#: The runs in a clone, which are canceled by a change of their record.
_RUNS = frozenset({Kind.REHEARSAL, Kind.DRILL, Kind.SCHEDULED_UPDATE, Kind.SCHEDULED_DRILL})


@dataclass(slots=True)
class Admission:
    """What the transaction that begins an operation must include."""

    guards: list[Compare] = field(default_factory=list)  # they fail if a conflicting operation has begun meanwhile
    steps: list[Operation] = field(default_factory=list)  # they cancel rehearsals
    canceled: list[Claim] = field(default_factory=list)


def admit(call: Call, request: Request, known: Sequence[Claim] = ()) -> Admission:
    """Decide whether an operation may begin, and raise :class:`Conflict` if it may not.

    This changes nothing, so it also serves as a check before expensive preparations.  ``known`` has the operations
    whose record the caller has read, and guards itself.
    """
    admission = Admission()
    running = list(known)
    relevant = conflicts.relevant_kinds(request)
    for kinds, read in _READERS:
        if not relevant.isdisjoint(kinds):
            running += read(call.fleet, request, admission.guards)
    admission.canceled = conflicts.decide(running, request)
    if request.kind in (Kind.CLONE, Kind.VOLUME_MOVE):
        refuse_emptied(call.fleet, request.volumes)
    for claim in admission.canceled:
        if claim.kind in _RUNS:
            _cancel_run(call, request, claim.applications[0], admission)
    return admission


async def admit_and_commit(call: Call, request: Request, guards: Sequence[Compare], steps: Sequence[Operation]) -> int:
    """Admit an operation and commit its first transaction; return the revision, or 0 if a guard keeps failing."""
    for _ in range(EDIT_TRIES):
        admission = admit(call, request)
        if revision := await call.transaction([*guards, *admission.guards], [*steps, *admission.steps]):
            return revision
        await call.read(lambda store: None)
        await call.actor.events_taken()
    return 0


async def in_turn[T](call: Call, attempt: Awaitable[T], again: Callable[[], Awaitable[T]]) -> T:
    """Return a command's answer. If a rollback is being monitored, repeat the command once its outcome is settled.

    The command starts from the top, because another release may be live by then.
    """
    try:
        return await attempt
    except Postponed as postponed:
        assert postponed.claim is not None
        request = Request(Kind.DEPLOYMENT, postponed.claim.applications)

    def is_settled() -> bool | None:
        kinds = {claim.kind for claim in _releases(call.fleet, request, [])}
        return kinds.isdisjoint({Kind.MONITORED_ROLLBACK, Kind.FAILED_RELEASE}) or None

    await call.until(is_settled, WAIT_S_MAX)
    return await again()


def admit_update(call: Call, name: str) -> None:
    """Raise :class:`Conflict` if a failed migration keeps an update of images waiting, whoever has asked for it."""
    if claim := claims.of_failed_migration(name, find_app(call.fleet, name)):
        conflicts.decide([claim], Request(Kind.SCHEDULED_UPDATE, (name,)))


def cancellation_warnings(call: Call, request: Request) -> list[str]:
    """Say which operations a request would cancel, for the plan that a person sees before confirming it."""
    try:
        return [f"this cancels {claim.name}" for claim in admit(call, request).canceled]
    except Conflict:  # the command itself reports that, unless it finds its own operation under way
        return []


def _cancel_run(call: Call, request: Request, name: str, admission: Admission) -> None:
    """Mark the active run as canceled.  The leader then stops working on it, and removes its clone."""
    record = rehearsals_of(call.fleet, name)
    reason = f"it was canceled because {call.caller} began a {request.kind}"
    if request.kind is Kind.RESTORE:
        reason = f"it was canceled because {call.caller} began to restore {name}"
    elif request.kind is Kind.VOLUME_RESTORE:
        reason = f"it was canceled because {call.caller} began to restore {request.volumes[0]}"
    run = replace(record.runs[-1], outcome=Outcome.CANCELED, reason=reason, ended=call.wall())
    admission.guards.append(unchanged(call.fleet, APPS, name))  # once its release has begun, it is too late
    admission.steps.append(commands.put(key_of(REHEARSALS, name), record.with_run(run).dump()))
    admission.steps.append(commands.delete(key_of(CANDIDATES, name)))


# -- readers: each returns the running operations of some kinds, and adds the guards for what it has read ----------


def _takeovers(fleet: FleetMirror, request: Request, guards: list[Compare]) -> list[Claim]:
    """A takeover begins with a new store, and a retry yields to what a person has done, so nothing is guarded."""
    groups = (takeover_of(fleet, name) for name in request.applications)
    return [claim for group in groups if group is not None and (claim := of_takeover(group))]


def _restores(fleet: FleetMirror, request: Request, guards: list[Compare]) -> list[Claim]:
    found = []
    for name in request.applications:
        guards.append(unchanged(fleet, UNITS, restore_unit(name)))
        if not task_of(fleet, restore_unit(name)).is_over:
            found.append(claims.of_restore(name))
    return found


def _releases(fleet: FleetMirror, request: Request, guards: list[Compare]) -> list[Claim]:
    found: list[Claim | None] = []
    for name in request.applications:
        guards.append(unchanged(fleet, APPS, name))
        if (app := fleet.find(AppRecord, APPS, name)) is not None:
            found += [claims.of_partial_rollback(name, app), claims.of_release(name, app)]
            found.append(claims.of_failed_migration(name, app))
    return [claim for claim in found if claim is not None]


def _runs(fleet: FleetMirror, request: Request, guards: list[Compare]) -> list[Claim]:
    found = []
    for name in request.applications:
        guards.append(unchanged(fleet, REHEARSALS, name))
        app = fleet.find(AppRecord, APPS, name)
        if app is not None and (run := rehearsals_of(fleet, name).active) is not None:
            found.append(claims.of_run(name, run, app))
    return found


def _rollouts(fleet: FleetMirror, request: Request, guards: list[Compare]) -> list[Claim]:
    """During a release, an application's rollouts are steps of that release, and its rules apply instead."""
    apps = (fleet.find(AppRecord, APPS, name) for name in request.applications)
    if not request.units or any(app is not None and app.deployment is not None for app in apps):
        return []
    keys = [key_of(ROLLOUTS, unit) for unit in request.units]  # a release has too many for a guard each
    guards.append(commands.compare_range(min(keys), max(keys) + b"\0", "mod", "<", fleet.revision(ROLLOUTS) + 1))
    found = []
    for unit in request.units:
        rollout = fleet.find(RolloutRecord, ROLLOUTS, unit)
        if rollout is not None and not rollout.phase.is_over and not _is_of_destroyed_unit(fleet, unit):
            found.append(claims.of_rollout(unit, rollout))
    return [claim for claim in found if claim is not None]


def _is_of_destroyed_unit(fleet: FleetMirror, unit: str) -> bool:
    """Return whether the record of a rollout is left over from an earlier unit of the same name."""
    stored = fleet.stored_units()
    return unit not in stored or fleet.items(ROLLOUTS)[key_of(ROLLOUTS, unit)].mod < stored.created(unit)


def _volume_operations(fleet: FleetMirror, request: Request, guards: list[Compare]) -> list[Claim]:
    if not request.volumes:
        return []
    newer = fleet.revision(VOLUME_OPERATIONS) + 1
    guards.append(commands.compare_range(VOLUME_OPERATIONS, prefix_end(VOLUME_OPERATIONS), "create", "<", newer))
    return [
        claims.of_volume(operation, fleet.is_alive(operation.target))
        for operation in inventory.volume_operations(fleet.items)
        if not operation.phase.is_over
    ]


_Reader = Callable[[FleetMirror, Request, list[Compare]], list[Claim]]
#: Each reader with the kinds that it finds.  If several operations refuse a request, the first one is named.
_READERS: tuple[tuple[set[Kind], _Reader], ...] = (
    ({Kind.TAKEOVER, Kind.PARTIAL_ROLLBACK}, _takeovers),
    ({Kind.RESTORE}, _restores),
    (
        {
            Kind.DEPLOYMENT,
            Kind.MONITORED_ROLLBACK,
            Kind.FAILED_RELEASE,
            Kind.DATA_ROLLBACK,
            Kind.PARTIAL_ROLLBACK,
            Kind.FAILED_MIGRATION,
            Kind.REMOVAL,
        },
        _releases,
    ),
    ({*_RUNS, Kind.REHEARSED_RELEASE}, _runs),
    ({Kind.ROLLOUT, Kind.FAILED_ROLLOUT}, _rollouts),
    ({Kind.VOLUME_RESTORE, Kind.VOLUME_MOVE, Kind.STRANDED_RESTORE}, _volume_operations),
)
