"""Makes one backup of the cluster's own state."""

from __future__ import annotations

import logging
import os
import time
from uuid import uuid4

from actors.operator.verbs import rebuild as verbs
from fleet.apps.backups.tasks import BackupTask
from fleet.rebuild import envelope
from fleet.rebuild.catalog import CLUSTER_STATE, KEY_TAG
from fleet.records import NONCE_BYTES
from fleet.version import VERSION
from fleet.volumes.backup_jobs import RUN_TAG, SAFE_TAG, Flaw, exit_status, host_name
from fleet.volumes.backup_policy import POLICY_TAG
from kernel.errors import Failed
from kernel.ports import VolumeError
from runners.backup import repository, upkeep

from ...commands.recovery import snapshot_pieces
from ...session import ClientSession

logger = logging.getLogger("argosy.backup")


def back_up_cluster(session: ClientSession, task: BackupTask) -> int:
    """Make a backup, check the repository and delete old backups; returns the exit status."""
    repository.restic().remove_dead_locks()
    was_damaged = False
    try:
        _save(session, task)
    except VolumeError as error:
        if not (was_damaged := upkeep.repairs_cause(task.rules, str(error))):
            raise
        _save(session, task)
    flaw = upkeep.after_backup(
        task.rules, lambda snapshot: snapshot.volume == CLUSTER_STATE, lambda: _save(session, task)
    )
    return exit_status(None, Flaw.REPAIRED if was_damaged and flaw is not Flaw.DAMAGED else flaw)


def _save(session: ClientSession, task: BackupTask) -> None:
    now = round(time.time(), 3)
    try:
        snapshot = b"".join(snapshot_pieces(session))
    except Failed:  # a host keeps one snapshot at a time, and somebody else may have asked for one
        snapshot = b"".join(snapshot_pieces(session))
    key = session.fetch(verbs.BACKUP_KEY.query())  # afterwards, so that no secret in the snapshot has a newer key
    header = envelope.Header(os.environ[repository.CLUSTER_VARIABLE], now, key.id, VERSION)
    content = envelope.encrypt(header, key.value, os.urandom(NONCE_BYTES), snapshot)
    tags = [SAFE_TAG, f"{RUN_TAG}{uuid4().hex}", f"{POLICY_TAG}{task.rules}", f"{KEY_TAG}{key.id}"]
    options = [f"--host={host_name(CLUSTER_STATE, '', is_dump=False)}", repository.time_option(now)]
    repository.save_dump(lambda: [content], [*options, *(f"--tag={tag}" for tag in tags)])
    logger.info("the cluster's state is saved, encrypted with its key %s", key.id)
