"""Finds the backups of clusters in a repository, and chooses those for a rebuild.  Pure."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from msgspec.structs import replace

from kernel.ports.backups import AHEAD, Snapshot

from ..backups import catalog as app_catalog
from ..backups.catalog import AppBackup
from ..cluster.lineage import replaced_by

#: Stands in the place of a volume's name.  No volume can have it.
CLUSTER_STATE = ":cluster"
#: The prefix of the tag with the id of a backup's key.
KEY_TAG = "argosy-key="


def cluster_backups(snapshots: Sequence[Snapshot]) -> list[Snapshot]:
    """Return the backups of clusters, the newest last."""
    return [snapshot for snapshot in snapshots if snapshot.volume == CLUSTER_STATE and snapshot.is_complete]


def key_of_backup(backup: Snapshot) -> str:
    """Return the id of the key that a backup claims to need."""
    return next((tag.removeprefix(KEY_TAG) for tag in backup.tags if tag.startswith(KEY_TAG)), "")


def choose(snapshots: Sequence[Snapshot], keys: Collection[str], wanted: str) -> Snapshot:
    """Return the backup whose id begins with ``wanted``, or the latest of the cluster that has one of these keys.

    Raises ``ValueError``.  An older backup is never chosen silently, because everything since then would be lost.
    """
    backups = cluster_backups(snapshots)
    if not backups:
        raise ValueError(
            "the repository has no backup of a cluster; 'argosy app restore APP REPOSITORY' restores an application"
        )
    readable = [backup for backup in backups if key_of_backup(backup) in keys]
    if wanted != "latest":
        found = [backup for backup in backups if backup.id.startswith(wanted)]
        if len(found) != 1:
            known = ", ".join(backup.id[:8] for backup in backups[-5:])
            raise ValueError(f"--snapshot {wanted} matches {len(found)} backups of clusters; the latest are {known}")
        return found[0]
    if not readable:
        raise ValueError(
            "the recovery key opens no backup in this repository: it belongs to another cluster, or was saved before "
            "'argosy secret rotate'"
        )
    # Lost machines that return after a recovery still have the keys, and go on backing up their outdated state.
    replaced = {cluster for backup in readable for cluster in replaced_by(backup)}
    readable = [backup for backup in readable if backup.cluster not in replaced] or readable
    latest = [backup for backup in backups if backup.cluster == readable[-1].cluster][-1]
    if latest != readable[-1]:
        raise ValueError(
            f"the latest backup needs the key {key_of_backup(latest)[:16]}, so this recovery key was saved before "
            f"'argosy secret rotate'; give a newer one, or accept an older backup with --snapshot {readable[-1].id[:8]}"
        )
    dated = [backup for backup in readable if backup.unsafe != AHEAD]
    if latest.unsafe == AHEAD and dated:
        raise ValueError(
            f"the latest backup may be an old one ({AHEAD}): --snapshot {dated[-1].id[:8]} takes the last one with a "
            f"plausible date, and --snapshot {latest.id[:8]} the latest"
        )
    return latest


def choose_for_application(snapshots: Sequence[Snapshot], application: str, cluster: str) -> AppBackup:
    """Return the latest backup that this cluster made of an application; raises ``ValueError``.

    The repository may be shared with a staging cluster, whose backups must not replace production's data.  Backups from
    before a recovery count if they are marked as inherited, and those from after one take precedence.
    """
    series = app_catalog.series_of(application)
    manifests = [one for one in snapshots if one.volume == app_catalog.MANIFEST and one.series == series]
    successors = {one.id for one in manifests if cluster in replaced_by(one)}
    chosen = successors or {one.id for one in manifests if one.cluster == cluster or one.is_inherited}
    made = [  # They are all equal here, whichever cluster has listed them.
        replace(one, is_own=False, is_inherited=False)
        for one in snapshots
        if one.volume != app_catalog.MANIFEST or one.id in chosen
    ]
    if not app_catalog.backups_of(made, application):
        has_others = bool(app_catalog.backups_of(snapshots, application))
        raise ValueError("only other clusters have backed it up" if has_others else "it has no backup")
    return app_catalog.choose(made, application, "latest")
