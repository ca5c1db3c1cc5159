"""What follows each backup: a check of the repository, and the deletion of old backups.  Neither undoes its success."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable

from fleet.apps.backups import expiry
from fleet.volumes.backup_jobs import Flaw
from fleet.volumes.backup_policy import KEEP_ALL, Policy
from kernel.backups import Snapshot
from kernel.ports import VolumeError

from ..restic.process import Locked
from . import integrity, repository

logger = logging.getLogger("argosy.backup")

#: With so many expired backups of one volume, a repository that is always in use is reported.
OVERDUE_MAX = 10


def after_backup(policy: Policy, is_own: Callable[[Snapshot], bool], back_up_again: Callable[[], None]) -> Flaw | None:
    """Returns the worst flaw.  ``is_own``: whether a snapshot is of the volumes or the application just saved."""
    snapshots, flaw = repository.snapshots(), None
    try:
        flaw = integrity.check(snapshots, policy.check_days) if policy.check_days else None
    except VolumeError as error:
        logger.warning("warning: the backup is saved, but the repository could not be checked: %s", error)
        flaw = Flaw.NOT_CHECKED
    if flaw is Flaw.REPAIRED:
        newest = {(one.volume, one.dump): one for one in repository.snapshots() if one.is_own and is_own(one)}
        if any(one.is_damaged for one in newest.values()):
            logger.info("repeating the backup, to save the damaged data again")
            back_up_again()
    has_marks = any(one.is_damaged and is_own(one) for one in snapshots)
    if flaw is Flaw.REPAIRED or (flaw is None and has_marks and policy.check_days):  # never while damage is unrepaired
        integrity.clear_mended(repository.snapshots(), is_own)
        snapshots = repository.snapshots()
    if flaw in (Flaw.REPAIRED, Flaw.DAMAGED) or policy.keep == KEEP_ALL:  # the oldest backups may be the best now
        return flaw
    return _delete_expired(snapshots, policy, is_own) or flaw


def _delete_expired(snapshots: list[Snapshot], policy: Policy, is_own: Callable[[Snapshot], bool]) -> Flaw | None:
    if any(is_own(one) and not policy.owns(one) for one in snapshots):
        logger.info("note: backups by other clusters or earlier versions are kept; --take-over lets them expire")
    expired = expiry.expired(snapshots, time.time())
    try:
        repository.forget(expired)
    except Locked:
        volumes = [(one.volume, one.dump) for one in expired if is_own(one)]
        if all(volumes.count(volume) < OVERDUE_MAX for volume in set(volumes)):
            logger.info("the repository is in use, so a later backup will delete the old ones")
            return None
        why = "a backup or restore has been using the repository each time; 'restic list locks' shows its lock"
    except VolumeError as error:
        why = str(error)
        if repository.NOT_REMOVED.search(why):
            why = "the repository refuses deletions; if it is append-only, use --keep all"
        elif damaged := [one.id[:8] for one in snapshots if one.is_damaged and one not in expired]:
            why = f"restic frees no space while damaged ones exist; 'restic forget {' '.join(damaged)}' gives those up"
    else:
        return None
    logger.warning("warning: the backup is saved, but old backups could not be deleted: %s", why)
    return Flaw.NOT_DELETED
