"""Reads and writes what the store remembers of each application's backups."""

from __future__ import annotations

from msgspec.structs import replace

from actors.operator.verbs.backups.app_backup import HistoryArguments
from argosy_core.rules.backups import tasks
from argosy_core.rules.backups.history import COSTS_MAX, HISTORIES, BackupHistory
from argosy_core.rules.backups.known_repositories import key_of_address
from argosy_core.rules.backups.volume_backups import repository_in
from argosy_core.rules.records import key_of, name_in
from argosy_core.store import commands
from argosy_core.store.store import prefix_end

from ..call import Call

#: The most records of removed applications that one backup deletes.
_SWEPT_MAX = 50


async def history_of(call: Call, application: str) -> BackupHistory | None:
    """Return the history of the repository that an application is backed up to, or None if it is not known."""
    service = call.fleet.unit(tasks.backup_unit(application))
    if service is None:
        return None
    item = await call.read(lambda store: store.live.get(key_of(HISTORIES, application)), linearizable=False)
    history = BackupHistory.load(item.value) if item is not None else None
    repository = key_of_address(repository_in(service.content)).decode()
    return history if history is not None and history.repository == repository else None


async def note_history(call: Call, args: HistoryArguments) -> None:
    """Store what a backup's service has found, and drop the records whose services no longer exist."""
    fleet = call.fleet
    await fleet.wait_until_ready()
    before = await history_of(call, args.name)
    costs = (*(before.costs if before is not None else ()), *args.history.costs)
    history = replace(args.history, costs=costs[-COSTS_MAX:], noted=round(call.wall(), 3))
    own_key = key_of(HISTORIES, args.name)
    keys = await call.read(lambda store: [key for key, _ in store.range(HISTORIES, prefix_end(HISTORIES))])
    left = [key for key in keys if key != own_key and fleet.unit(tasks.backup_unit(name_in(HISTORIES, key))) is None]
    await call.transaction([], [commands.put(own_key, history.dump()), *map(commands.delete, left[:_SWEPT_MAX])])
