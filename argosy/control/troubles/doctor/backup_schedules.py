"""Adds the doctor's findings about the retention and the frequency of backups."""

from __future__ import annotations

import re
from collections.abc import Iterable

from msgspec.structs import replace

from actors.pace import Pace
from argosy_core.rules.backups import tasks
from argosy_core.rules.backups.jobs import PAUSE_S, PROGRAM
from argosy_core.rules.backups.policy import Policy
from argosy_core.rules.backups.tasks import BackupTask
from argosy_core.rules.backups.timers import calendar_of, interval_of
from argosy_core.rules.backups.volume_backups import repository_in, unit_stem
from argosy_core.rules.records import Desired
from argosy_core.rules.troubles.data import backup_schedules as schedules
from argosy_core.rules.troubles.report import Check, Findings
from argosy_core.rules.url_passwords import without_password

from ...call import Call
from ...state.backup_histories import history_of

_OF_VOLUME = re.compile(rf"^ExecStart={PROGRAM} --keep=(\d+) --max-pause=([\d.]+) (\S+)$", re.MULTILINE)


async def check(call: Call, findings: Findings, services: Iterable[str]) -> None:
    """Judge the services that ``app backup``, ``cluster backup`` and ``volume backup`` have stored."""
    pace = Pace(call.actor)
    for unit in services:
        if (record := call.fleet.unit(unit)) is None:
            continue
        task = BackupTask.of_unit(record.content)
        if task is None:
            _check_volume(call, findings, unit, record.content)
        elif unit == tasks.backup_unit(task.application):
            await _check_task(call, findings, unit, task)
        await pace.spend(len(record.content))


def _interval(call: Call, unit: str) -> float:
    timer = call.fleet.unit(f"{unit.removesuffix('.service')}.timer")
    is_started = timer is not None and timer.desired is Desired.LAUNCHED
    return interval_of(calendar_of(timer.content), call.wall()) if timer is not None and is_started else 0.0


async def _check_task(call: Call, findings: Findings, unit: str, task: BackupTask) -> None:
    application = "" if task.is_of_cluster else task.application
    interval = _interval(call, unit)
    history = await history_of(call, application) if application else None
    reach = schedules.short_reach(task.rules, interval, history)
    if reach is not None:
        command = ("app", "backup", application) if application else ("cluster", "backup")
        problem = schedules.short_history(unit, task.subject, task.rules, reach, command)
        findings.add([replace(problem, app=application)])
    if history is not None:
        if note := schedules.suggestion(application, task.rules, interval, history.costs, call.wall()):
            findings.note(Check.BACKUPS, note)


def _check_volume(call: Call, findings: Findings, unit: str, content: str) -> None:
    found = _OF_VOLUME.search(content)
    if found is None or unit != f"{unit_stem(found[3])}.service":
        return
    try:
        policy = Policy.of_unit(content, int(found[1]))
    except ValueError:  # Somebody has edited the file, and its runs fail.
        return
    reach = schedules.short_reach(policy, _interval(call, unit), None)
    if reach is not None:
        address = repository_in(content)
        command = ["volume", "backup", found[3], address if without_password(address) == address else "REPOSITORY"]
        if found[2] != f"{PAUSE_S:g}":  # That command does not remember it.
            command += ["--max-pause", found[2]]
        findings.add([schedules.short_history(unit, f"volume {found[3]}", policy, reach, command)])
