"""Makes one backup of the cluster's own state.

1. Read a snapshot of the store into memory, and encrypt it.
2. Save it as a single restic snapshot, which appears only when it is complete.
3. Check the repository if that is due, and delete the backups that have expired.

A crash before the end of step 2 leaves no new backup, and the earlier ones intact. After that the backup is complete,
and the next run makes up for step 3.
"""

from __future__ import annotations

import logging
import os
import time
from uuid import uuid4

from actors.operator.verbs.backups import rebuild as verbs
from argosy.drivers.backup import repository, upkeep
from argosy_core.rules.backups.jobs import RUN_TAG, SAFE_TAG, Flaw, exit_status, host_name
from argosy_core.rules.backups.policy import POLICY_TAG
from argosy_core.rules.backups.tasks import BackupTask
from argosy_core.rules.rebuild import envelope
from argosy_core.rules.rebuild.catalog import CLUSTER_STATE, KEY_TAG
from argosy_core.rules.records import NONCE_BYTES
from argosy_core.rules.version import VERSION
from kernel.errors import Failed
from kernel.ports.backups import Snapshot
from kernel.ports.protocols import VolumeError

from ...commands.clusters.recovery import snapshot_pieces
from ...session import ClientSession

logger = logging.getLogger("argosy.backup")


def back_up_cluster(session: ClientSession, task: BackupTask) -> int:
    """Take all steps, and return the service's exit status. The backup is repeated after a repair of the repository."""
    repository.restic().remove_dead_locks()
    was_repaired = False
    try:
        _save(session, task)
    except VolumeError as error:
        was_repaired = upkeep.repairs_cause(task.rules, str(error))
        if not was_repaired and not (task.is_frequent and upkeep.makes_room(task.rules, _is_own, str(error))):
            raise
        _save(session, task)
    flaw = upkeep.after_backup(task.rules, _is_own, lambda: _save(session, task), task.is_frequent)
    if was_repaired and flaw is not Flaw.DAMAGED:
        flaw = Flaw.REPAIRED
    return exit_status(None, flaw)


def _is_own(snapshot: Snapshot) -> bool:
    return snapshot.volume == CLUSTER_STATE


def _save(session: ClientSession, task: BackupTask) -> None:
    """Save an encrypted snapshot of the store in the repository (steps 1 and 2)."""
    now = round(time.time(), 3)
    try:
        snapshot = b"".join(snapshot_pieces(session))
    except Failed:  # A host keeps one snapshot at a time, and somebody else may have asked for one.
        snapshot = b"".join(snapshot_pieces(session))
    # The key is read after the snapshot, so that no secret in the snapshot has a newer key.
    key = session.fetch(verbs.BACKUP_KEY.query())
    header = envelope.Header(os.environ[repository.CLUSTER_VARIABLE], now, key.id, VERSION)
    content = envelope.encrypt(header, key.value, os.urandom(NONCE_BYTES), snapshot)
    tags = [SAFE_TAG, f"{RUN_TAG}{uuid4().hex}", f"{POLICY_TAG}{task.rules}", f"{KEY_TAG}{key.id}"]
    options = [f"--host={host_name(CLUSTER_STATE, '', is_dump=False)}", repository.time_option(now)]
    repository.save_dump(lambda: [content], [*options, *(f"--tag={tag}" for tag in tags)])
    logger.info("the cluster's state is saved, encrypted with its key %s", key.id)
