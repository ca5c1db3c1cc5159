"""What ``argosy doctor`` says about an unfinished rebuild, and about an outdated recovery key.  Pure."""

from __future__ import annotations

from ..troubles.report import Check, Problem
from ..troubles.trouble import argosy
from .records import CONFIRMATION, Rebuild, RebuildStage


def rebuild_command(rebuild: Rebuild) -> str:
    """Return the command that confirms or continues a rebuild."""
    return argosy("cluster", "rebuild", rebuild.repository, "--recovery-key", "FILE", CONFIRMATION)


def of_rebuild(rebuild: Rebuild) -> list[Problem]:
    """Return the problem of a rebuild that has not finished."""
    if rebuild.stage is RebuildStage.FINISHED:
        return []
    reason = "it was interrupted, or a step has failed"
    remedy = "Repeat the command"
    if rebuild.stage is RebuildStage.HELD:
        reason = "nothing is restored until an administrator confirms that the old machines are off"
        remedy = (
            "If this is a rehearsal, erase these machines afterwards. Otherwise switch the old ones off, and confirm"
        )
    return [
        Problem(
            check=Check.BACKUPS,
            id="rebuild",
            summary=f"the rebuild of the cluster {rebuild.source[:8]} is not finished",
            reason=reason,
            remedy=remedy,
            fix=rebuild_command(rebuild),
        )
    ]


def outdated_recovery_key(was_saved: bool, key: str = "") -> Problem:
    """Return the problem of cluster backups whose key has never left the cluster.

    The advised file is not in the current folder, from where it could be committed or built into an image.  It is named
    after the ID in ``key``, so that it replaces no other key.
    """
    reason = (
        "the key was rotated after it was last printed" if was_saved else "this cluster has no record of printing it"
    )
    return Problem(
        check=Check.BACKUPS,
        id="recovery-key",
        summary="the recovery key that opens the cluster's backups has not been saved",
        reason=reason,
        remedy="Save it, and keep the file outside the cluster and apart from the repository",
        fix=f"(umask 077; {argosy('secret', 'recovery-key')} > ~/argosy-recovery-{key[:8]}.key)",
    )
