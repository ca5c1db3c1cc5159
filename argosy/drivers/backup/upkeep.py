"""What follows each backup: a check of the repository, and the deletion of old backups.  Neither undoes its success."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable
from contextlib import suppress

from argosy_core.rules.backups import expiry, holds
from argosy_core.rules.backups import notes as backup_notes
from argosy_core.rules.backups.jobs import Flaw
from argosy_core.rules.backups.policy import KEEP_ALL, Policy
from argosy_core.rules.backups.volume_backups import BEFORE_RESTORE
from kernel.ports.backups import Snapshot
from kernel.ports.protocols import VolumeError

from ..restic.process import Locked
from . import integrity, repository

logger = logging.getLogger("argosy.backup")

#: With so many expired backups of one volume, a repository that is always in use is reported.
OVERDUE_MAX = 10
#: Seconds for which a frequent schedule leaves an expired backup in the repository.
PRUNE_INTERVAL_S = 23 * 3600.0


def after_backup(
    policy: Policy, is_own: Callable[[Snapshot], bool], back_up_again: Callable[[], None], is_frequent: bool = False
) -> Flaw | None:
    """Returns the worst flaw.  ``is_own``: whether a snapshot is of the volumes or the application just saved.

    With ``is_frequent``, both steps are taken about once a day, but a changed policy is applied at once.
    """

    def may_clear(snapshot: Snapshot) -> bool:  # A restore's way back has no schedule that would do it.
        return is_own(snapshot) or snapshot.series == BEFORE_RESTORE

    snapshots = repository.snapshots()
    flaw = _check(snapshots, policy, is_frequent=is_frequent)
    if flaw is Flaw.REPAIRED and _has_marks(repository.snapshots(), is_own):
        logger.info("repeating the backup, to save the damaged data again")
        back_up_again()
    if flaw is Flaw.REPAIRED or (flaw is None and policy.check_days and _has_marks(snapshots, may_clear)):
        with suppress(VolumeError):  # the next backup tries again
            integrity.clear_mended(repository.snapshots(), may_clear)
            snapshots = repository.snapshots()
    if flaw in (Flaw.REPAIRED, Flaw.DAMAGED) or policy.keep == KEEP_ALL:  # the oldest backups may be the best now
        return flaw
    return _delete_expired(snapshots, policy, is_own, is_frequent) or flaw


def repairs_cause(policy: Policy, error: str) -> bool:
    """Whether a backup has failed because of damage, and that is repaired now."""
    return integrity.suggests_damage(error) and _check(repository.snapshots(), policy, True) is Flaw.REPAIRED


def makes_room(policy: Policy, is_own: Callable[[Snapshot], bool], error: str) -> bool:
    """After a frequent backup has failed for lack of room: delete the expired ones now, and return whether any went.

    If none has expired, only the data that no backup needs is deleted. That includes what the failed backup has
    uploaded, so repeating it at once would usually fill the repository again.
    """
    if policy.keep == KEEP_ALL or not repository.FULL.search(error):
        return False
    try:
        snapshots = repository.snapshots()
        if backup_notes.last_check(snapshots, time.time())[1].outcome is backup_notes.Outcome.DAMAGED:
            raise VolumeError("its last check found damage, so the oldest backups may be the best; give it more space")
        expired = expiry.expired(snapshots, time.time(), lambda one: policy if is_own(one) else Policy.of_snapshot(one))
        if _check(snapshots, policy, is_urgent=True) is not None:
            return False  # The newest backups of a frequent schedule have not been checked before.
        if expired := _not_held(expired):
            repository.forget(expired)
        else:
            repository.prune()
    except VolumeError as refusal:
        why = str(refusal)
        if repository.FULL.search(why):
            why += "; restic needs room even to delete, so free a few megabytes or raise the quota, and back up again"
        logger.warning("warning: no room could be made in the full repository: %s", why)
        return False
    if expired:
        logger.info("the repository was full, so the backup is repeated")
    return bool(expired)


def _check(
    snapshots: list[Snapshot], policy: Policy, is_urgent: bool = False, is_frequent: bool = False
) -> Flaw | None:
    try:
        return integrity.check(snapshots, policy.check_days, is_urgent, is_frequent) if policy.check_days else None
    except VolumeError as error:
        logger.warning("warning: the repository could not be checked: %s", error)
        return Flaw.NOT_CHECKED


def _not_held(expired: list[Snapshot]) -> list[Snapshot]:
    """A check may have taken hours since the listing, in which a restore may have chosen one of these backups."""
    held = holds.held(repository.snapshots(), time.time()) if expired else set()
    if held.isdisjoint(one.id for one in expired):
        return expired
    return [one for one in expired if one.id not in held and one.volume != backup_notes.NOTE]


def _has_marks(snapshots: list[Snapshot], is_own: Callable[[Snapshot], bool]) -> bool:
    return any(one.is_damaged and is_own(one) for one in snapshots)


def _delete_expired(
    snapshots: list[Snapshot], policy: Policy, is_own: Callable[[Snapshot], bool], is_frequent: bool
) -> Flaw | None:
    def policy_of(snapshot: Snapshot) -> Policy:
        return policy if is_own(snapshot) else Policy.of_snapshot(snapshot)

    now = time.time()
    if any(is_own(one) and not policy.owns(one) for one in snapshots):
        logger.info("note: backups by other clusters or earlier versions are kept; --take-over lets them expire")
    may_wait = is_frequent and not expiry.is_new_policy(list(filter(is_own, snapshots)), policy)
    if may_wait and not expiry.overdue(snapshots, now, PRUNE_INTERVAL_S, policy_of):
        logger.info("%s are kept; the others are deleted once a day", policy.in_words())
        return None
    expired = _not_held(expiry.expired(snapshots, now, policy_of))
    try:
        repository.forget(expired)
        logger.info("%s are kept", policy.in_words())
    except Locked:
        late = expiry.overdue(snapshots, now, PRUNE_INTERVAL_S, policy_of) if is_frequent else expired
        volumes = [(one.volume, one.dump) for one in late if is_own(one)]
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
