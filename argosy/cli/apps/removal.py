"""What ``app remove --volumes`` says in a terminal before it deletes data."""

from __future__ import annotations

import click

from actors.operator.verbs import cluster as cluster_verbs
from actors.operator.verbs import volume as volume_verbs
from actors.operator.verbs.apps import app as app_verbs
from actors.operator.verbs.backups import app_backup
from argosy.control.seen import Seen, picked
from argosy_core.rules.apps.project import scoped
from argosy_core.rules.troubles.report import some
from kernel.errors import Missing
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

from ..following import INTERRUPTED
from ..output import show
from ..output.countdown import COUNTDOWN_S
from ..session import ClientSession, die, warn
lazy from .. import confirmation

__all__ = ["COUNTDOWN_S", "count_down"]

#: The seconds to wait for the repository, which must not hold up a removal.
_REPOSITORY_S = 15.0


def count_down(session: ClientSession, name: str) -> None:
    """Name the cluster, the volumes and their last backup, and exit if the user presses Ctrl-C in time."""
    rows = [row for row in session.fetch(volume_verbs.LIST.query()) if row.volume.startswith(scoped(name, ""))]
    volumes = sorted({row.volume for row in rows if row.state != volume_verbs.LEFT})
    if not volumes:
        return
    members = session.fetch(cluster_verbs.STATUS.query()).members
    where = f" at {session.endpoints[0]}" if session.endpoints else ""
    try:
        warn(show.cell(f"this deletes the data of {name} in the cluster of {some(m.name for m in members)}{where}:"))
        for volume, text in _last_backups(session, name, volumes).items():
            warn(show.cell(f"  {volume}: {text}"))
    except KeyboardInterrupt:
        click.echo(err=True)
        die("nothing was removed", INTERRUPTED)
    seen = Seen.of(volume_verbs.LIST(), [picked(row, "volume") for row in rows], volume=scoped(name, "") + "*")
    confirmation.count_down(session, app_verbs.REMOVE.name, seen, "deleting", "nothing was removed")


def _last_backups(session: ClientSession, name: str, volumes: list[str]) -> dict[str, str]:
    """Describe the last backup that this cluster has made of each volume with its application."""
    try:
        backups = session.try_fetch(app_backup.BACKUPS.query(name), _REPOSITORY_S)
    except (RemoteError, ClientTimeout, UnreachableError) as error:
        if isinstance(error, RemoteError) and error.code == Missing.code:
            return dict.fromkeys(volumes, f"no backups of {name} are set up")
        return dict.fromkeys(volumes, f"its last backup is unknown ({error})")
    found = dict.fromkeys(volumes, f"no backup of {name} has it")
    for backup in (backup for backup in backups if backup.is_from_here or not backup.cluster):
        flaw = backup.unsafe or ("made after a failed migration" if backup.failed_migration else "")
        for volume in backup.volumes.keys() & found.keys():
            text = f"last backup {backup.id[:8]}, of {show.stamp(backup.volumes[volume].time)}"
            found[volume] = f"{text} ({flaw})" if flaw else text
    return found
