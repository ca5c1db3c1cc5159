"""Describes what a release would change, as ``app plan`` and ``app deploy`` show it."""

from __future__ import annotations

from msgspec import Struct

from fleet.apps import parts
from fleet.apps.data_search import Copy
from fleet.apps.records import Change
from fleet.troubles.survival import Survival
from fleet.unitfile import diff
from fleet.unitfile.dialect import unmarked
from fleet.version import UNDOES_RESTORES
from fleet.volumes import partitions

from ....pace import Pace
from ...call import Call
from ...troubles import shared_names, tunnels
from ..app.app_maintenance import about_routes
from ..unit.edits import CheckedFiles
from ..unit.plans import DIFF_LINES_MAX, PlanRow, predict
from .app_drafts import Draft


class AppPlan(Struct, frozen=True):
    """What a release changes.  ``release``: its number; that of the live one if nothing changes."""

    app: str
    release: int
    rows: list[PlanRow]
    changes: int
    warnings: list[str]
    notes: list[str] = []
    #: existing data: what must be copied before the release, and the machines of new volumes that belong beside it
    copies: list[Copy] = []
    homes: dict[str, str] = {}
    #: the volumes of which it takes a snapshot first
    snapshots: tuple[str, ...] = ()
    #: whether it would survive the loss of any one machine; only ``app.plan`` judges that
    survival: Survival | None = None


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
    fleet, pace, rows = call.fleet, Pace(call.actor), {}
    for name in sorted({*draft.new.parts, *draft.changes}):
        part, change, stored = draft.new.parts.get(name), draft.changes.get(name), fleet.unit(name)
        rows[name] = row = PlanRow(name, change or "none")
        if part is not None and change is not None:
            if part.replicas is not None and part.replicas != draft.seen[name].replicas:
                row.reason = f"{part.replicas} instances"
            elif part.is_job:
                row.reason = "a job" if part.units and not is_rollback else "a job that is not run now"
            if change is Change.UPDATE and stored is not None:
                reread = [f"! {one}" for one in partitions.changes(name, stored.content, part.content)]
                row.diff = [*reread, *diff.lines(unmarked(stored.content), unmarked(part.content))][:DIFF_LINES_MAX]
                await pace.spend(len(part.content))
    if draft.is_new:
        owner = {unit: name for name, part in draft.new.parts.items() if name in draft.changes for unit in part.units}
        gone = [unit for name in draft.changes if name not in draft.new.parts for unit in draft.seen[name].runs]
        placed = [PlanRow(unit, "update") for unit in owner]
        await predict(
            call,
            [*placed, *(PlanRow(unit, "destroy") for unit in gone)],
            files,
            draft.data.homes,
            {draft.name: draft.platforms},
        )
        for one in placed:
            row = rows[owner[one.unit]]
            row.machine = ",".join(sorted({*row.machine.split(","), one.machine} - {""}))
            row.reason = one.reason or row.reason
    warnings = [
        f"{job} runs before {', '.join(services[:5])} {'is' if len(services) == 1 else 'are'} updated, so that its "
        "failure changes no service; if it needs the new version, deploy that first"
        for job, services in parts.outdated_for(draft.new, draft.changes, draft.waits).items()
        if not is_rollback
    ]
    warnings += await shared_names.warnings(call, draft.name, draft.new)
    data = draft.data
    notes = [*(f"note: {note}" for note in data.notes), *(f"warning: {warning}" for warning in data.warnings)]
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
    runs_job, snapshots = draft.runs_job and not is_rollback, tuple[str, ...]()
    if draft.room is not None and not no_snapshot and (runs_job or not fleet.lacking(UNDOES_RESTORES)):
        snapshots = data.precautions.snapshots(draft.room.ledger, runs_job)
    notes += data.precautions.lines(
        draft.name, draft.number, snapshots, runs_job, is_backed_up, is_rollback or not warns
    )
    warnings += filter(None, [draft.snapshot_refusal] if snapshots and runs_job else [])
    homes = {volume: fleet.machine_name(machine) for volume, machine in data.homes.items()}
    return AppPlan(
        draft.name,
        draft.number,
        list(rows.values()),
        len(draft.changes),
        files.warnings + warnings,
        notes,
        data.copies,
        homes,
        snapshots,
    )
