"""Describes what a release would change, as ``app plan`` and ``app deploy`` show it."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from msgspec.structs import replace

from actors.operator.verbs.apps.app import AppPlan, ServiceChange
from actors.operator.verbs.rows import PlanRow
from actors.pace import Pace
from argosy_core.rules.apps import differences, parts
from argosy_core.rules.apps.data_search import Search
from argosy_core.rules.apps.notes import HAS_ROUTES, digest_of, facts_of, parse_note
from argosy_core.rules.apps.order import due_jobs, order_notes
from argosy_core.rules.apps.order.start_first import START_FIRST
from argosy_core.rules.apps.project import Note
from argosy_core.rules.apps.records import Change, Provenance, Reading
from argosy_core.rules.apps.replicas import instance_spec
from argosy_core.rules.troubles.costs import ONE_SERVER
from argosy_core.rules.unitfile import diff, parser
from argosy_core.rules.unitfile.dialect import unmarked
from argosy_core.rules.volumes import partitions

from ... import accepted_advice
from ...call import Call
from ...changes.edits import CheckedFiles
from ...state.app_records import contents
from ...state.app_services import about_routes
from ...state.starts_at_work import start_warnings
from ...state.units import is_timer
from ...troubles.plans import other_networks, shared_names, tunnels
from ..unit.closing_keys import closing_keys
from ..unit.plans import DIFF_LINES_MAX, predict
from .app_drafts import Draft
from .private_changes import PrivateChanges


async def plan_of(
    call: Call,
    draft: Draft,
    files: CheckedFiles,
    is_rollback: bool = False,
    no_snapshot: bool = False,
    is_backed_up: bool = False,
    warns: bool = True,
) -> AppPlan:
    """The rows of a plan: one for each file, with the machines of its units."""
    fleet = call.fleet
    pace = Pace(call.actor)
    rows = {}
    for name in sorted({*draft.new.parts, *draft.changes}):
        part = draft.new.parts.get(name)
        change = draft.changes.get(name)
        stored = fleet.unit(name)
        rows[name] = row = PlanRow(name, change or "none")
        if part is not None and change is not None:
            row.reason = _usual_reason(draft, name, is_rollback)
            if change is Change.UPDATE and stored is not None:
                reread = [f"! {line}" for line in partitions.changes(name, stored.content, part.content)]
                row.diff = [*reread, *diff.lines(unmarked(stored.content), unmarked(part.content))][:DIFF_LINES_MAX]
                await pace.spend(len(part.content))
    evictions: list[str] = []
    if draft.is_new:
        owner = {unit: name for name, part in draft.new.parts.items() if name in draft.changes for unit in part.units}
        gone = [unit for name in draft.changes if name not in draft.new.parts for unit in draft.seen[name].runs]
        placed = [PlanRow(unit, "update") for unit in owner]
        evictions = await predict(
            call,
            [*placed, *(PlanRow(unit, "destroy") for unit in gone)],
            files,
            draft.data.homes,
            {draft.name: draft.platforms},
        )
        for placement in placed:
            row = rows[owner[placement.unit]]
            row.machine = ",".join(sorted({*row.machine.split(","), placement.machine} - {""}))
            row.reason = placement.reason or row.reason
    warnings = [] if is_rollback else list(_about_early_jobs(draft))
    warnings += evictions
    if draft.is_new and not is_rollback:  # The command of a rollback has warned before.
        warnings += await start_warnings(call, "this release", draft.changes)
    warnings += draft.left_data
    warnings += await other_networks.warnings(call, files.services.values())
    warnings += await shared_names.warnings(call, draft.name, draft.new)
    data = draft.data
    notes = [*(f"note: {note}" for note in data.notes), *(f"warning: {warning}" for warning in data.warnings)]
    notes += _about_due_jobs(draft)
    for unit, sentence in closing_keys(call, files).items():
        notes.append(f"note: {draft.names.of(unit)} {sentence}")
    if draft.maintenance is not None:
        stopped = ", ".join(draft.maintenance.stops[:10]) or "no service, because none depends on a job that runs"
        notes.append(f"note: after the pulls, the release opens a maintenance window, and stops {stopped}")
        warnings += about_routes(draft.name, draft.new.by_name())
        if is_backed_up and data.precautions.local:
            notes.append(
                "warning: the backup is made before the maintenance window opens, so 'app rollback --data' would lose "
                f"the writes in between; to lose none, run 'argosy app maintenance on {draft.name}' before you deploy"
            )
    notes += await tunnels.notes(call, files.services.values())
    runs_job = draft.runs_job and not is_rollback
    snapshots = tuple[str, ...]()
    if draft.room is not None and not no_snapshot:
        snapshots = data.precautions.snapshots(draft.room.ledger, runs_job)
    is_quiet = is_rollback or not warns
    if data.precautions.local and not runs_job and ONE_SERVER in await accepted_advice.in_effect(call):
        is_quiet = True  # Snapshots need more servers. A job may be a migration, so its warning stays.
    notes += data.precautions.lines(draft.name, draft.number, snapshots, runs_job, is_backed_up, is_quiet)
    warnings += filter(None, [draft.snapshot_refusal] if snapshots and runs_job else [])
    homes = {volume: fleet.machine_name(machine) for volume, machine in data.homes.items()}
    return AppPlan(
        app=draft.name,
        release=draft.number,
        rows=list(rows.values()),
        changes=len(draft.changes),
        warnings=files.warnings + warnings,
        notes=notes,
        copies=data.copies,
        homes=homes,
        snapshots=snapshots,
        overlap_by_default=[name for name in draft.order.starts_first if not _asks_to_start_first(draft, name)],
        could_start_first=draft.order.awaits_choice,
    )


def _about_early_jobs(draft: Draft) -> Iterator[str]:
    """Yield a warning for each job that runs against an old version, if that service could be deployed without it."""
    for job, outdated in parts.outdated_for(draft.new, draft.changes, draft.waits).items():
        services = [name for name in outdated if job not in draft.due or not due_jobs.follows(job, name, draft.new)]
        if services:
            yield (
                f"{job} runs before {', '.join(services[:5])} {'is' if len(services) == 1 else 'are'} updated, so that "
                "its failure changes no service; if it needs the new version, deploy that first"
            )


def _about_due_jobs(draft: Draft) -> Iterator[str]:
    """Yield a line for each job that has prepared a service which the release replaces."""
    for job, due in draft.due.items():
        units = draft.new.parts[job].units
        if job in draft.setup_jobs:
            yield due_jobs.about_run(draft.names, job, due)
        elif draft.is_proven and not due.keepers:
            yield due_jobs.about_omission(draft.names, job, due, units, "a rollback or a conversion runs no job")
        elif not due.keepers and not draft.new.parts[job].is_job:
            if _runs_too_early(draft, job, due):
                why = "it is not declared as a job, as with 'deploy: {mode: replicated-job}' or Type=oneshot"
                yield due_jobs.about_omission(draft.names, job, due, units, why)
        elif not draft.is_proven and _runs_too_early(draft, job, due):
            yield due_jobs.about_omission(draft.names, job, due, units)


def _runs_too_early(draft: Draft, job: str, due: due_jobs.Due) -> bool:
    """Return whether a job's last run precedes one of its services. One that nothing depends on runs last anyway."""
    return not set(draft.waits.get(job, ())).issuperset(due.emptied + due.followed)


def _about_order(draft: Draft, is_compose: bool) -> Iterator[str]:
    """Yield a note for each changed service that visitors need, unless it gets surge instances."""
    order = draft.order
    for name in sorted((*order.starts_first, *order.obstacles)):
        service = draft.names.of(name)
        spec = instance_spec(name, draft.new.parts[name].content)
        if name in order.starts_first:
            yield order_notes.about_starting_first(service, spec, is_compose)
        elif not ("@." in name and _asks_to_start_first(draft, name)):
            why = order.obstacles[name]
            yield order_notes.about_stopping_first(service, spec, why, name in order.may_overlap, is_compose)


def _about_monitoring(draft: Draft, is_rollback: bool) -> Iterator[str]:
    """Yield a note if a rollback ends before its monitoring, and one for each reason why monitor times add up."""
    if is_rollback and draft.may_end_early and draft.record is not None:
        monitor_s = max(draft.new.parts[name].policy.monitor for name in draft.replaces)
        yield order_notes.about_ending_early(monitor_s, draft.record.current)
    services: dict[str, list[str]] = {}
    for name, why in sorted(draft.monitoring.obstacles.items()):
        services.setdefault(why, []).append(draft.names.of(name))
    for why, waiting in services.items():
        yield order_notes.about_monitoring_in_turn(waiting, why)


def _asks_to_start_first(draft: Draft, name: str) -> bool:
    return draft.new.parts[name].policy.order == START_FIRST


def _usual_reason(draft: Draft, name: str, is_rollback: bool) -> str:
    """Return the detail of a changed file's row, unless one of its units has to move or finds no machine."""
    part = draft.new.parts[name]
    if part.replicas is not None and part.replicas != draft.seen[name].replicas:
        return f"{part.replicas} instances"
    if part.is_job:
        return "a job" if part.units and not is_rollback else "a job that is not run now"
    return ""


async def with_summary(
    call: Call,
    draft: Draft,
    plan: AppPlan,
    reading: Reading | None,
    search: Search | None,
    is_rollback: bool = False,
    private_values: Mapping[str, bytes] | None = None,
) -> AppPlan:
    """Add what a client needs to say little: the changes in the project's terms, and which notes are old or false.

    ``private_values`` has those that a plan has not stored, as in its evidence.
    """
    private = PrivateChanges(call, draft.name, private_values or {})
    if reading is None and search is None and draft.record is not None:  # The files come from an earlier release.
        reading = draft.record.reading_of(draft.record.current)
    is_compose = reading is not None and reading.kind != "units"
    pace = Pace(call.actor)
    summary = []
    for row in (row for row in plan.rows if row.unit in draft.changes):
        summary.append(await _change_of(call, draft, private, row, is_compose, is_rollback))
        if row.change == Change.UPDATE:
            await pace.spend(2 * len(draft.new.parts[row.unit].content))
    notes = [*plan.notes, *_about_order(draft, is_compose), *_about_monitoring(draft, is_rollback)]
    known_notes = await _known_notes(call, draft)
    hidden = await private.address_warnings({unit: part.content for unit, part in draft.new.parts.items()})
    plan = replace(plan, warnings=[*plan.warnings, *(text for text in hidden if text not in plan.warnings)])
    return replace(plan, summary=summary, notes=notes, known_notes=known_notes, facts=facts_of(draft.new.texts()))


def _label(draft: Draft, unit: str) -> str:
    """Return the name of a unit's service. Its schedule has a row of its own."""
    service = draft.names.of(unit)
    return f"{service}.timer" if unit.endswith(".timer") else service


async def _change_of(
    call: Call, draft: Draft, private: PrivateChanges, row: PlanRow, is_compose: bool, is_rollback: bool
) -> ServiceChange:
    """Describe what a release does with the file in one row of its plan."""
    service = _label(draft, row.unit)
    part = draft.new.parts.get(row.unit)
    stored = call.fleet.unit(row.unit)
    other = differences.other_form(row.unit) if is_compose else ""
    if part is None and other in draft.new.parts:
        is_replaced = draft.changes.get(other) is Change.CREATE
        return ServiceChange(service, ["its instances get new names" if is_replaced else "extra instances removed"])
    if part is None:
        return ServiceChange(service, ["removed"])
    if row.change == Change.CREATE and draft.changes.get(other) is Change.DESTROY:
        return await _change_of_form(call, draft, private, row.unit, other)
    if row.change == Change.CREATE or stored is None:
        details = [f"new, on {row.machine}" if row.machine else "new", row.reason]
        return ServiceChange(service, list(filter(None, details)), HAS_ROUTES in facts_of([part.content]))
    details = []
    changes_routes = False
    if row.change == Change.UPDATE:
        old, new = await private.versions((row.unit, stored.content), (row.unit, part.content), is_compose)
        details += differences.describe(draft.names, old, new)
        details += partitions.changes(row.unit, stored.content, part.content)
        changes_routes = old.routes != new.routes
    replicas = draft.seen[row.unit].replicas
    if part.replicas is not None and part.replicas != replicas:
        details.append(f"replicas {replicas or 0} -> {part.replicas}")
    if not details and part.is_job:
        details.append("runs again" if part.units and not is_rollback else "does not run again")
    if row.reason != _usual_reason(draft, row.unit, is_rollback):
        details.append(row.reason)
    return ServiceChange(service, details or ["starts again"], changes_routes)


async def _change_of_form(call: Call, draft: Draft, private: PrivateChanges, unit: str, previous: str) -> ServiceChange:
    """Describe a Compose service that gains or loses ``deploy.replicas``, and thereby gets another unit."""
    part = draft.new.parts[unit]
    stored = call.fleet.unit(previous)
    old, new = await private.versions((previous, (stored or part).content), (unit, part.content), is_compose=True)
    details = [f"deploy.replicas {'removed' if part.replicas is None else 'added'}"]
    details += differences.written_changes(old, new)
    return ServiceChange(draft.names.of(unit), details, old.routes != new.routes)


async def _known_notes(call: Call, draft: Draft) -> list[str]:
    """Return the digests of the live release's notes: the client's as they were stored, and the host's as of now."""
    record = draft.record
    if record is None or not record.current:
        return []
    live = contents(call.fleet, draft.name, record.current).by_name()
    specs = (parser.load_shared(unit, text) for unit, text in live.items() if not is_timer(unit))
    own = [*(Note("", text) for text in draft.data.live_notes), *map(parse_note, await tunnels.notes(call, specs))]
    stored = record.provenance_of(record.current) or Provenance()
    return [*stored.notes.split(), *map(digest_of, own)]
