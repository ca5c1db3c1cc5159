"""Starts the services that back up and restore applications, and tells how they are doing."""

from __future__ import annotations

from msgspec.structs import replace

from brain import commands
from fleet.apps.backups import tasks
from fleet.apps.records import APPS, AppRecord
from fleet.records import UNITS, Desired, key_of
from fleet.unitfile import parser
from kernel.errors import Failed

from ...stored_units import new_record
from ..arguments import FilesArguments, UnitArguments, UnitFile
from ..call import Call
from ..fleet_mirror import FleetMirror
from ..verbs.app_backup import Task
from .edits import check_files, finished_run, is_timer
from .explanations import in_short


def task_of(fleet: FleetMirror, unit: str) -> Task:
    """The present run of a job."""
    record = fleet.unit(unit)
    if record is None or record.desired is not Desired.LAUNCHED:
        return Task(unit, "failed", f"it was {'destroyed' if record is None else 'stopped'}")
    if finished_run(fleet, unit, record) is not None:
        return Task(unit, "done")
    for state in fleet.states_of(unit).values():
        if state.run_id == record.run_id:
            if state.active == "failed":
                return Task(unit, "failed", state.problem or state.last_exit or state.result)
            return Task(unit, "waiting", state.problem) if state.problem else Task(unit, "running")
    return Task(unit, "waiting")


async def show(call: Call, args: UnitArguments) -> Task:
    """The present run of a job, and what it waits for."""
    await call.read(lambda store: None)
    await call.actor.events_taken()
    task = task_of(call.fleet, args.unit)
    if task.state == "waiting" and not task.reason:
        return replace(task, reason="".join(await in_short(call, [args.unit])))
    return task


def is_restoring(fleet: FleetMirror, application: str) -> bool:
    """Whether an application's restore is under way."""
    return not task_of(fleet, tasks.restore_unit(application)).is_over


def refuse_during_restore(fleet: FleetMirror, application: str) -> None:
    """Raise :class:`Failed` while an application is being restored."""
    if is_restoring(fleet, application):
        unit = tasks.restore_unit(application)
        raise Failed(
            f"{application} is being restored: 'argosy unit logs {unit}' shows the progress, "
            f"and 'argosy unit stop {unit}' cancels it"
        )


def refuse_half_restored(fleet: FleetMirror, application: str) -> None:
    """Raise :class:`Failed` while an application's volumes are of two moments."""
    if (record := fleet.find(AppRecord, APPS, application)) is not None and record.half_restored is not None:
        raise Failed(
            f"a rollback has restored only {', '.join(list(record.half_restored.copies)[:5])}, so the volumes of "
            f"{application} do not fit each other. Repeat 'argosy app rollback {application} --data', with "
            f"--leave VOLUME if one is to stay as it is, or run 'argosy app restore {application}'"
        )


async def checked(call: Call, files: dict[str, str]) -> dict[str, str]:
    """The texts to store for unit files; raises an error if one is invalid."""
    return (await check_files(call, FilesArguments([UnitFile(unit, text, unit) for unit, text in files.items()]))).texts


async def launch(call: Call, texts: dict[str, str], *more: commands.Operation) -> Task:
    """Store a job and perhaps its timer, and begin a new run, in one transaction with ``more``."""
    known, steps, since = call.fleet.stored_units(), list(more), call.wall()
    for unit, text in texts.items():
        before = known[unit].record if unit in known else new_record(text)
        record = replace(before, content=text, hash=parser.content_hash(text), next=None, desired=Desired.LAUNCHED)
        steps.append(commands.put(key_of(UNITS, unit), replace(record, run=record.run + (not is_timer(unit))).dump()))
    job = next(iter(texts))
    revision = await call.transaction([known.guard(unit) for unit in texts], steps)
    if not revision:
        raise Failed(f"another command is changing {job}; try again")
    await call.fleet.catch_up(UNITS, revision)
    return Task(job, "waiting", since=since)
