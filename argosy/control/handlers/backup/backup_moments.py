"""Commands with which the service of a backup gets snapshots of all its replicated volumes from one moment.

This is step 3 in ``argosy/cli/apps/backups/backup.py``, which says what a crash leaves behind.

The services that read the volumes start seconds apart, so all snapshots are taken first. If the readers coordinated the
pause, it would last until the slowest had started. A backup whose volumes are of different moments is not marked
unsafe, because a restore would then prefer an older one.
"""

from __future__ import annotations

from contextlib import suppress

from actors.images.messages import UNAVAILABLE
from actors.leader.volumes import storage_ledger
from actors.operator.verbs.backups import volume_backup as backup_verbs
from actors.operator.verbs.backups.app_backup import BackupMoment, DropMomentArguments, TakeMomentArguments
from actors.storage import moments
from actors.volume_worker import Workers
from argosy_core.rules.storage import pressure, snapshots
from argosy_core.rules.storage.status import STATUS, StorageStatus
from argosy_core.rules.storage.volumes import ReplicatedVolume
from kernel.errors import BadRequest, Failed

from ...call import Call
from ..volume.volume_operations import require_mounter
from .app_settings import replicated_among

#: Seconds in which a machine accepts a snapshot for deletion.
_DROP_S = 5.0


async def take(call: Call, args: TakeMomentArguments) -> BackupMoment:
    """Take the snapshots during one pause.  If that fails, the answer says why, and they are deleted.

    Each call has a new name for them, because snapshots of two attempts would not fit each other.
    """
    records = replicated_among(call.fleet, args.volumes)
    try:
        await _check(call, records, args.max_pause)
        users = moments.users_of(call.fleet.items, records.values())
        taker = next(iter(users), "") or require_mounter(call.fleet)
    except Failed as error:
        return BackupMoment(problem=str(error))
    name = snapshots.name_for(snapshots.BACKUP, call.host.ports.rng.token()[:6], call.wall())
    workers = Workers(call.actor, call.host.router, call.host.machine)
    try:
        problem = await moments.take(workers, taker, name, records, users, limit=args.max_pause)
    except UNAVAILABLE as error:
        problem = f"on {call.fleet.machine_name(taker)}: {str(error) or 'there was no answer'}"
    if not problem:
        return BackupMoment(name)
    await drop(call, DropMomentArguments(tuple(records), name))
    return BackupMoment(problem=f"{problem}; --max-pause is {args.max_pause:g} s")


async def _check(call: Call, records: dict[str, ReplicatedVolume], max_pause: float) -> None:
    """Raise :class:`Failed` if no unit should be paused for these snapshots."""
    if not max_pause:
        raise Failed("--max-pause is 0")
    ledger, _ = await call.read(storage_ledger.read)
    status = await call.read(lambda store: store.live.get(STATUS))
    used_bytes = sum(map(ledger.used, records.values()))
    if status is None:
        return
    shortage = pressure.backup_shortage(StorageStatus.load(status.value), used_bytes)
    if shortage:
        raise Failed(shortage)


async def drop(call: Call, args: DropMomentArguments) -> None:
    """Have the snapshots of a moment deleted, in case no capture has taken them over.

    They become loans that nobody renews.  So they go only after a backup that is being stopped has unmounted them, and
    after a slow storage has taken them.  If this fails, the leader deletes them when they expire.
    """
    if not args.snapshot.startswith(f"{snapshots.BACKUP}-"):
        raise BadRequest(f"{args.snapshot[:100]} is not the snapshot of a backup")
    with suppress(*UNAVAILABLE):
        machine = require_mounter(call.fleet)
        for volume in replicated_among(call.fleet, args.volumes):
            await call.on(machine, backup_verbs.LOAN_HERE(volume, args.snapshot, "keep"), _DROP_S)
