"""Gives a clone the images, secrets, files and release of a backup.  The cluster then restores the volumes."""

from __future__ import annotations

from actors.operator.verbs import app_clone as verbs
from fleet.unitfile import secrets
from fleet.volumes.backups import without_password
from kernel.errors import ArgosyError

from ...files.shipping import send_archive
from .opened import OpenedBackup
from .session import PatientSession, answer

#: Seconds in which the cluster plans a clone.
_PLAN_S = 120.0


def supply_clone(session: PatientSession, name: str, address: str) -> None:
    """After an interruption this starts over.  A failure becomes the reason for the clone's removal."""
    record = answer(session, verbs.SHOW(name), verbs.Clone).record
    if record.copier or not record.is_live:
        return
    is_read = False
    try:
        opened = OpenedBackup(record.source, record.backup, clone=name)
        opened.push_images(session)
        is_read = True
        for secret, value in opened.manifest.secrets.items():
            if not secrets.is_login(secret):
                session.call(verbs.PUT_SECRET(name, record.id, secret, value))
        for version, data in opened.manifest.files.items():
            send_archive(session, name, version.partition("/")[2], data)
        backups = {volume: part.id for volume, part in opened.backup.volumes.items()}
        session.call(verbs.FILL(name, record.id, opened.inventory, address, backups), _PLAN_S)
    except (ArgosyError, ValueError) as error:
        session.call(verbs.FAIL(name, record.id, without_password(str(error)), is_unreadable=not is_read))
