"""The hold on a rebuilt cluster whose original may still be running.

Such a cluster has none of the original's units, addresses or targets.  The commands that would give it some, as
``argosy cluster apply`` with production's file does, are refused here.
See docs/decisions/backups.md#a-rebuild-copies-selected-records.
"""

from __future__ import annotations

from actors.operator.verbs import storage, volume
from actors.operator.verbs.backups import app_backup, rebuild
from actors.operator.verbs.monitoring import notify
from actors.operator.verbs.traffic import ingress, steering
from argosy_core.rules.rebuild.problems import rebuild_command
from argosy_core.rules.rebuild.records import REBUILD, Rebuild, RebuildStage, is_held
from kernel.errors import Failed

from .call import Call

HELD_VERBS = frozenset(
    verb.name
    for verb in (
        app_backup.BACKUP,
        app_backup.RESTORE,
        ingress.ENABLE,
        ingress.ENABLE_WITH_PROVIDER,
        notify.ADD,
        notify.SET_HEARTBEAT,
        rebuild.BACKUP,
        rebuild.COPY,
        steering.CONFIRM,
        steering.ENABLE_DNS,
        storage.CONNECT,
        volume.INIT_REPOSITORY,
    )
)


async def is_being_rebuilt(call: Call) -> bool:
    """Return whether this cluster has a rebuild that is not finished."""
    item = await call.read(lambda store: store.live.get(REBUILD))
    return item is not None and Rebuild.load(item.value).stage is not RebuildStage.FINISHED


async def refuse_while_held(call: Call) -> None:
    """Raise :class:`Failed` until an administrator has confirmed that the old machines are off."""
    item = await call.read(lambda store: store.live.get(REBUILD))
    if item is not None and is_held(item.value):
        raise Failed(
            "this cluster is a rebuilt copy of one that may still be running, and this command could interfere with "
            f"that one; once the old machines are off, run '{rebuild_command(Rebuild.load(item.value))}'"
        )
