"""Starts the services that back up and restore applications, and tells how they are doing.

Such a service also reports here the backup for which a release waits.
"""

from __future__ import annotations

from msgspec.structs import replace

from actors.operator.arguments import FilesArguments, UnitArguments, UnitFile
from actors.operator.verbs.backups.app_backup import SKIPPED, ReleaseBackupArguments, Task
from actors.stored_units import new_record
from argosy_core.rules.apps.data_jobs import restore_unit
from argosy_core.rules.apps.records import APPS
from argosy_core.rules.apps.releases import release_backups
from argosy_core.rules.backups.tasks import application_of
from argosy_core.rules.conflicts import Request
from argosy_core.rules.records import UNITS, Desired, key_of
from argosy_core.rules.unitfile import parser
from argosy_core.store import commands
from kernel.errors import Failed

from ...call import Call
from ...changes.admission import admit_and_commit
from ...changes.edits import EDIT_TRIES, check_files
from ...fleet_mirror import FleetMirror
from ...state.app_records import catch_up, find_app, unchanged
from ...state.task_states import STOPPED, task_of
from ...state.units import is_timer
from ..unit.explanations import in_short


async def show(call: Call, args: UnitArguments) -> Task:
    """Return the state of a job's present run, with the reason if it is waiting or was skipped."""
    await call.read(lambda store: None)
    await call.actor.events_taken()
    task = task_of(call.fleet, args.unit)
    if task.reason == STOPPED and (name := application_of(args.unit)) and is_restoring(call.fleet, name):
        return replace(task, reason=SKIPPED)
    if task.state == "waiting" and not task.reason:
        return replace(task, reason="".join(await in_short(call, [args.unit])))
    return task


def is_restoring(fleet: FleetMirror, application: str) -> bool:
    """Return whether an application's restore is under way."""
    return not task_of(fleet, restore_unit(application)).is_over


async def checked(call: Call, files: dict[str, str]) -> dict[str, str]:
    """Validate unit files, and return the texts to store for them."""
    unit_files = [UnitFile(unit, text, unit) for unit, text in files.items()]
    return (await check_files(call, FilesArguments(unit_files))).texts


async def launch(call: Call, texts: dict[str, str], *more: commands.Operation, request: Request | None = None) -> Task:
    """Store a job and begin a run of it. ``texts`` has the job's file first, and then that of its timer, if any.

    A single transaction does this, makes the writes in ``more``, and admits ``request``.
    """
    stored = call.fleet.stored_units()
    since = call.wall()
    writes = list(more)
    for unit, text in texts.items():
        before = stored[unit].record if unit in stored else new_record(text)
        record = replace(before, content=text, hash=parser.content_hash(text), next=None, desired=Desired.LAUNCHED)
        if not is_timer(unit):
            record = replace(record, run=record.run + 1)
        writes.append(commands.put(key_of(UNITS, unit), record.dump()))
    job = next(iter(texts))
    is_replacing = job.startswith("backup.") and task_of(call.fleet, job).state == "running"
    guards = [stored.guard(unit) for unit in texts]
    if request is not None:
        revision = await admit_and_commit(call, request, guards, writes)
    else:
        revision = await call.transaction(guards, writes)
    if not revision:
        raise Failed(f"another command is changing {job}; try again")
    await call.fleet.catch_up(UNITS, revision)
    warnings = ["a backup was running; it has been stopped, and this one replaces it"] if is_replacing else []
    return Task(job, "waiting", since=since, warnings=warnings, replaces=is_replacing)


async def note_backup(call: Call, args: ReleaseBackupArguments) -> None:
    """Record the backup, so that its release goes on. Do nothing if the release has stopped waiting."""
    for _ in range(EDIT_TRIES):
        await catch_up(call, args.name)
        record = find_app(call.fleet, args.name)
        if not release_backups.is_awaited(record, args.release):
            return
        updated = release_backups.with_backup(record, args.backup, args.unsafe)
        write = commands.put(key_of(APPS, args.name), updated.dump())
        if await call.transaction([unchanged(call.fleet, APPS, args.name)], [write]):
            return
    raise Failed(f"{args.name} is being changed by other commands, so the backup was not recorded")
