"""Supplies a clone with the contents of a backup, as the service ``clone.NAME.service``.

1. Open the backup, and store its images under tags of the clone.
2. Store its secrets, except for logins to registries, and its shipped files.
3. Hand the release and the ids of the volumes' snapshots to the cluster, which restores the volumes by itself.

No step changes the original application. After a crash before step 3, the clone has no data, and the next run of the
service begins at step 1. After step 3, another run does nothing.
"""

from __future__ import annotations

from actors.operator.verbs.apps import clone as verbs
from argosy_core.rules.unitfile import secrets
from argosy_core.rules.url_passwords import without_password
from kernel.errors import ArgosyError

from ...files.shipping import send_archive
from .opened import OpenedBackup
from .session import PatientSession, answer

#: Seconds in which the cluster plans a clone.
_PLAN_S = 120.0


def supply_clone(session: PatientSession, name: str, address: str) -> None:
    """Take the steps for the clone ``name``. A failure is reported to the cluster, which removes the clone."""
    record = answer(session, verbs.SHOW(name), verbs.Clone).record
    if record.copier or not record.is_live:
        return
    is_backup_readable = False
    try:
        opened = OpenedBackup(record.source, record.backup, clone=name)
        opened.push_images(session)
        is_backup_readable = True
        for secret, value in opened.manifest.secrets.items():
            if not secrets.is_login(secret):
                session.call(verbs.PUT_SECRET(name, record.id, secret, value))
        for version, archive in opened.manifest.files.items():
            send_archive(session, name, version.partition("/")[2], archive)
        snapshot_ids = {volume: part.id for volume, part in opened.backup.volumes.items()}
        session.call(verbs.FILL(name, record.id, opened.inventory, address, snapshot_ids), _PLAN_S)
    except (ArgosyError, ValueError) as error:
        session.call(verbs.FAIL(name, record.id, without_password(str(error)), is_unreadable=not is_backup_readable))
