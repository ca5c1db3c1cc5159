"""The handler with which a service reports the backup for which a release waits."""

from __future__ import annotations

from brain import commands
from fleet.apps import release_backups
from fleet.apps.records import APPS
from fleet.records import key_of
from kernel.errors import Failed

from ..._changes.edits import EDIT_TRIES
from ..._state.app_records import catch_up, find_app, unchanged
from ...call import Call
from ...verbs.app_backup import ReleaseBackupArguments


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
