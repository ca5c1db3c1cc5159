"""Recognizes the jobs that back up and restore data, which the scheduler must neither repeat nor interrupt.  Pure."""

from __future__ import annotations

import re
from shlex import quote

from ..operation_row import Operation
from ..unitfile.spec import UnitSpec
from ..volumes import usage

_VOLUMES = re.compile(r"^WithVolumes=(.+)", re.MULTILINE)
#: A command that is in no directory: the host replaces it with the program of its own version.
PROGRAM = "argosy-app-backup"
#: Stands in the place of an application in the backups of the cluster's own state.  No application has this name.
WHOLE_CLUSTER = "_cluster"


def of_task(unit: str, content: str, phase: str, reason: str) -> Operation | None:
    """The operation of a service that has not ended; None for other units, and for parts of an application's backup."""
    cancel = f"argosy unit stop {quote(unit)}"
    if is_task(content) and unit.startswith(("backup.", "restore.")):
        kind, subject = unit.split(".")[:2]
        if subject == WHOLE_CLUSTER:
            return Operation(kind, "cluster", phase, reason, cancel=cancel)
        return Operation(kind, subject, phase, reason, cancel=cancel, application=subject)
    if (
        f"\nExecStart={usage.BACKUP_PROGRAM} " in content
        and unit.startswith("backup-")
        and (found := _VOLUMES.search(content))
    ):
        return Operation("backup", found[1], phase, reason, cancel=cancel, volumes=tuple(found[1].split()))
    return None


def release_backup_unit(application: str) -> str:
    """The service that backs an application up before a release."""
    return f"backup.{application}.release.service"


def restore_unit(application: str) -> str:
    """The service that restores an application."""
    return f"restore.{application}.service"


def is_backup(spec: UnitSpec) -> bool:
    """Return whether a service runs one of the programs that back up or restore."""
    return any(command.words[0] in (PROGRAM, usage.BACKUP_PROGRAM) for command in spec.exec_start)


def is_task(text: str) -> bool:
    """Return whether this is the file of a service that backs up or restores an application."""
    return f"\nExecStart={PROGRAM} " in text
