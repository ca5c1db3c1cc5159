"""Builds the one transaction that stores a checked release. This is a stage of ``app_releases.py``.

The transaction writes the unit files of the release, and the application's record. That record gets a
:class:`Release`, which is the lasting entry in the history, and a :class:`Deployment`, which is the leader's work list.
The transaction also carries what must not exist without the release: the homes of new volumes, the reservation of the
routes, and the operations that replace data. Nothing here waits or commits.
"""

from __future__ import annotations

from msgspec.structs import replace

from actors.leader.leader_actor import Transaction
from actors.operator.verbs.apps.app import AppPlan
from actors.operator.verbs.rows import PlanRow
from argosy_core.rules.apps import maintenance, parts, wording
from argosy_core.rules.apps.data.precautions import Backup
from argosy_core.rules.apps.records import (
    APPS,
    AppRecord,
    Change,
    Contents,
    Deployment,
    Moment,
    PendingBackup,
    Release,
    release_key,
)
from argosy_core.rules.apps.rehearsals.records import REHEARSALS, Purpose, Run
from argosy_core.rules.apps.releases import history, relapses
from argosy_core.rules.apps.remembered import REMEMBERED, Remembered, at_first_attempt
from argosy_core.rules.apps.service_names import recorded_in
from argosy_core.rules.records import key_of
from argosy_core.store import commands

from ...call import Call
from ...changes.admission import admit_update
from ...fleet_mirror import FleetMirror
from ...state.app_records import unchanged
from . import old_containers
from .app_data import homes_transaction
from .app_drafts import Draft
from .backups import schedule_to_resume
from .release_orders import ConversionOrder, DataRollbackOrder, DeployOrder, Order, RestoreOrder


def transaction_for(
    call: Call, order: Order, draft: Draft, answer: AppPlan, remembered: Remembered | None, rehearsed: Run | None
) -> Transaction:
    """Return the guards and writes that begin a checked release. Notes for the user are added to ``answer``.

    ``remembered`` is what the cluster has kept of the application while it had no live release. ``rehearsed`` is the
    rehearsal that the release has passed.
    """
    name = order.name
    begun = _with_release(call.fleet, draft, _history_entry(call, order, draft), answer)
    if draft.record is None and remembered is not None:  # A maintenance window outlives a removal.
        begun = replace(begun, window=remembered.window)
    if begun.failed_migration and not order.terms.has_window and not order.replaces_data:
        answer.notes.append(f"warning: {maintenance.outlasts_release(name, begun)}")

    if isinstance(order, ConversionOrder):  # Its operation creates the volume, so the release must not.
        draft.data.replication.records.pop(order.data.operations[0].volume, None)
    guards, steps = homes_transaction(call, draft.data)

    attempt = _attempt_to_remember(call, order, draft, remembered)
    if attempt is not None:
        steps = [*steps, commands.put(key_of(REMEMBERED, name), attempt.dump())]
    resumes = schedule_to_resume(call.fleet, name, remembered)
    if resumes is not None:
        answer.notes.append(f"note: the release resumes the backups that {name} had before it was removed")
    deployment = replace(
        _deployment_of(begun, draft, answer, order),
        ends_remembering=attempt is not None or ends_remembering(call, order, draft, remembered),
        resumes=resumes,
    )

    if rehearsed is not None:
        if rehearsed.purpose is Purpose.UPDATE:  # Nobody watches an automatic update, so it must be reversible.
            admit_update(call, name)
            deployment = replace(deployment, snapshots_yield=False, needs_way_back=True)
        guards = [*guards, unchanged(call.fleet, REHEARSALS, name)]  # The rehearsal may still be canceled.
    if isinstance(order, DataRollbackOrder | ConversionOrder):
        data_guards, data_steps = order.data.transaction
        guards = guards + data_guards
        steps = steps + data_steps

    begun = replace(
        begun,
        checkout=order.checkout or begun.checkout,
        deployment=deployment,
        platforms=draft.platforms,
        retired=old_containers.to_put_back(draft),
    )
    record_guards, record_steps = _record_transaction(name, draft, begun, order.new)
    return guards + record_guards, steps + record_steps


def ends_remembering(call: Call, order: Order, draft: Draft, remembered: Remembered | None) -> bool:
    """Return whether the release applies what is remembered of the application, so that it can be forgotten."""
    if remembered is None or call.keeps_rights:
        return False
    return draft.is_first or order.checkout is not None or isinstance(order, RestoreOrder)


def _attempt_to_remember(call: Call, order: Order, draft: Draft, remembered: Remembered | None) -> Remembered | None:
    """Return the choices of an administrator's first release, which the next attempt needs if this one fails."""
    is_attempt = draft.is_first and not order.terms.is_copy and not call.keeps_rights
    return at_first_attempt(order.new, order.checkout, remembered) if is_attempt else None


def _history_entry(call: Call, order: Order, draft: Draft) -> Release:
    """Return the entry for a new release in its application's history."""
    local_volumes = draft.data.precautions.without_snapshot
    before = Moment(local=local_volumes) if local_volumes else None
    entry = Release(draft.number, call.caller, round(call.wall(), 3), draft.changes, before=before)
    return order.with_origin(call.fleet, draft, entry)


def _with_release(fleet: FleetMirror, draft: Draft, entry: Release, answer: AppPlan) -> AppRecord:
    """Return the application's record with ``entry`` as its newest release, and a deployment that carries it out."""
    rolling_back = [unit for unit, seen in draft.seen.items() if seen.active is not None and not seen.is_foreign]
    record = draft.record and relapses.noting_late(draft.record, draft.seen)
    fetch_on = _fetch_on(fleet, draft, answer.rows)
    described = _with_words(entry, draft, answer)
    begun = history.begin(record, described, draft.waits, fetch_on, rolling_back, answer.snapshots)
    is_new = not begun.current and not entry.backup  # A restored application may rely on stopping first.
    if is_new and begun.starts_first is None:
        return replace(begun, starts_first=True)
    return begun


def _with_words(entry: Release, draft: Draft, answer: AppPlan) -> Release:
    """Return a new release's entry with the summary of its plan, and the names of its services."""
    changes = [(change.service, change.details) for change in answer.summary or ()]
    names = draft.names.to_record(draft.changes, recorded_in(draft.record))
    if draft.record is not None and (restored := draft.record.find_release(entry.restores)):
        names |= restored.service_names
    return replace(wording.with_summary(entry, changes), service_names=names)


def _fetch_on(fleet: FleetMirror, draft: Draft, rows: list[PlanRow]) -> dict[str, str]:
    """Choose the machine that should pull the image of each part that may have no placed unit to pull it for.

    That is the machine of the plan if it is suitable, and otherwise the first suitable one. Newly created parts with
    units are left out, because the release places those before it pulls.
    """
    chosen = {}
    for row in rows:
        part = draft.new.parts.get(row.unit)
        machines = draft.machines.get(row.unit)
        if part is not None and part.has_image and machines and not (part.units and row.change == Change.CREATE):
            planned_names = row.machine.split(",")
            planned = (machine for machine in machines if fleet.machine_name(machine) in planned_names)
            chosen[row.unit] = next(planned, machines[0])
    return chosen


def _deployment_of(begun: AppRecord, draft: Draft, answer: AppPlan, order: Order) -> Deployment:
    """Return the work on the newest release, with what its draft has decided and what its kind adds."""
    assert begun.deployment is not None
    is_rollback = bool(begun.releases[-1].restores)
    deployment = replace(
        begun.deployment,
        snapshots_yield=bool(answer.snapshots) and (is_rollback or not draft.runs_job),
        maintenance=draft.maintenance,
        host_names=draft.data.host_names,
        replaces=draft.replaces,
        repeats={job: draft.new.parts[job].units for job in draft.setup_jobs},
        starts_first=tuple(draft.order.starts_first),
        overlaps=draft.monitoring.overlaps,
        ends_early=is_rollback and draft.may_end_early,
    )
    match order:
        case DeployOrder():
            backup = PendingBackup(is_required=order.backup is Backup.REQUIRED) if answer.backs_up else None
            return replace(deployment, backup=backup, is_forced=order.args.ignore_obstacles)
        case DataRollbackOrder():
            return replace(deployment, restores=order.data.ids, leaves_damage=order.leaves_damage)
        case ConversionOrder():  # It changes only where the data is, so what a person has stopped stays stopped.
            return replace(deployment, restores=order.data.ids, stopped=parts.stopped_by_hand(draft.new, draft.seen))
    return deployment


def _record_transaction(name: str, draft: Draft, begun: AppRecord, new: Contents) -> Transaction:
    """Return the guards and writes that store an application's new record and the unit files of its new release.

    They also delete the releases that drop out of the history, and make the draft's reservation.
    """
    key = key_of(APPS, name)
    guards = [commands.modified_at(key, draft.revision)]
    if draft.room is not None and draft.data.replication.records:
        guards += draft.room.guards
    steps = [commands.put(key, begun.dump()), commands.put(release_key(name, draft.number), new.dump())]
    dropped = draft.record.kept - begun.kept if draft.record is not None else set()
    steps += [commands.delete(release_key(name, number)) for number in sorted(dropped)]
    if draft.reservation is not None:
        guards.append(draft.reservation.guard)
        steps.append(draft.reservation.step)
    return guards, steps
