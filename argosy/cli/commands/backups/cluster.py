"""Commands that back up the cluster's own state, and rebuild a lost cluster."""

from __future__ import annotations

import click

from actors.operator.verbs.backups import rebuild as verbs
from argosy.control.seen import Seen
from argosy_core.rules.apps.data_jobs import WHOLE_CLUSTER
from argosy_core.rules.backups.policy import KEEP, PolicyChange
from argosy_core.rules.rebuild.catalog import key_of_backup
from kernel.ports.backups import Snapshot

from ...output import show
from ...output.show import Answer, ColumnsOf, Table
from ...session import USAGE, ClientSession, die
from ..options import answers, lists, no_block_option, pass_session
from .app import ENDS_ALONE, NEVER, REPOSITORY_S, end_schedule, task_outcome, warn_of_password
from .options import (
    cluster_label,
    confirm_takeover,
    keep_option,
    new_repository_option,
    print_warnings,
    repository_options,
)

_COLUMNS: ColumnsOf[Snapshot] = [
    ("SNAPSHOT", lambda row: row.id[:8]),
    ("TIME", lambda row: show.stamp(row.time)),
    ("CLUSTER", lambda row: cluster_label(row.cluster, row.is_own)),
    ("KEY", key_of_backup),
    ("STATE", lambda row: "damaged" if row.is_damaged else "safe"),
]


@click.command("backup")
@click.argument("repository", default="", required=False)
@click.option("--every", default="", help="Back up on this schedule: 15m, 6h, daily, a value of OnCalendar=, or never.")
@keep_option(None, f"as before, or {KEEP}")
@repository_options
@new_repository_option
@no_block_option
@answers
@pass_session
def cluster_backup(
    session: ClientSession,
    repository: str,
    every: str,
    change: PolicyChange,
    yes: bool,
    no_block: bool,
    new_repository: bool = False,
) -> Answer:
    """Back up the cluster's state and settings, for `argosy cluster rebuild`.

    REPOSITORY is a restic repository, usually that of the applications' backups. It defaults to the repository of the
    last backup. The backup can be read only with the output of `argosy secret recovery-key`, so keep a copy of that.
    """
    if every == NEVER:
        if repository or change != PolicyChange() or new_repository:
            die(ENDS_ALONE, USAGE)
        return end_schedule(session, WHOLE_CLUSTER, "the cluster")
    warn_of_password(repository)
    request = verbs.BackupArguments(repository, every, change, new_repository=new_repository)
    if change.take_over:
        view = verbs.PLAN_TAKEOVER.query_of(request)
        takeover = session.fetch(view, REPOSITORY_S)
        confirm_takeover(session, verbs.BACKUP.name, Seen.of(view.command, takeover), takeover, yes)
    begun = session.fetch(verbs.BACKUP.query_of(request), REPOSITORY_S)
    print_warnings(begun.warnings)
    return task_outcome(session, begun.task, no_block, f"the cluster is {'being backed' if no_block else 'backed'} up")


@click.command("backups")
@click.argument("repository", default="", required=False)
@lists
@pass_session
def cluster_backups(session: ClientSession, repository: str) -> Answer:
    """List the backups of clusters in a repository, oldest first.

    KEY is the ID of the line in the recovery key that opens a backup.
    """
    backups = session.fetch(verbs.BACKUPS.query(repository), REPOSITORY_S)
    rows = [
        {
            "snapshot": backup.id[:8],
            "id": backup.id,
            "time": backup.time,
            "cluster": backup.cluster,
            "own": backup.is_own,
            "key": key_of_backup(backup),
            "damaged": backup.is_damaged,
        }
        for backup in backups
    ]
    return Answer(rows, Table.of(backups, _COLUMNS))
