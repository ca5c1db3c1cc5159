"""Restores an application.  It keeps running, with its data, until the whole backup is on the machines."""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from msgspec.structs import replace

from actors.operator.commands.backup.app_restores import FETCH_S
from actors.operator.verbs import app as app_verbs
from actors.operator.verbs import app_backup as verbs
from actors.operator.verbs import volume as volume_verbs
from actors.operator.verbs.app import ReleaseRow
from actors.operator.verbs.app_backup import Checked
from actors.operator.verbs.volume import OperationRow
from fleet.apps import way_back
from fleet.apps.backups.tasks import RestoreRecord
from fleet.deploy.stops import long_grace_periods
from fleet.files.records import GRACE_S, owner_of
from fleet.records import VolumePhase
from fleet.unitfile import secrets
from fleet.version import ENCRYPTS_FILES, refusal
from fleet.volumes import backups
from fleet.volumes.operations import STOP_WAIT_S
from kernel.errors import ArgosyError, Failed

from ...files.shipping import send_archive
from ...machine_versions import machines_lacking
from .opened import OpenedBackup
from .session import PatientSession, answer, wait

logger = logging.getLogger("argosy.backup")

#: Seconds between two signs of life, and between two lines about the progress of a volume.
RENEW_S, PROGRESS_S = 60.0, 10.0


def restore(session: PatientSession, name: str, address: str) -> None:
    """Carry out the stored request.  After an interruption this starts over, unless the release has begun."""
    may_resume = False
    try:
        request, release = answer(session, verbs.RENEW(name), tuple[RestoreRecord, int])
        if not release:
            with _signs_of_life(session, name):
                release = _Restore(session, name, address, request).carry_out()
        if release:
            _await_release(session, name, release)
    except KeyboardInterrupt:
        may_resume = True
        raise
    finally:
        session.call(verbs.END(name, may_resume))


@contextmanager
def _signs_of_life(session: PatientSession, name: str) -> Iterator[None]:
    own, is_over = PatientSession(endpoint=session.endpoint), threading.Event()

    def renew() -> None:
        while not is_over.wait(RENEW_S):
            with suppress(Failed):  # the next step meets the same error
                own.call(verbs.RENEW(name))

    threading.Thread(target=renew, daemon=True).start()
    try:
        yield
    finally:
        is_over.set()


class _Restore:
    def __init__(self, session: PatientSession, name: str, address: str, request: RestoreRecord) -> None:
        self._session = session
        self._name = name
        self._address = address
        self._request = request
        self._opened = opened = OpenedBackup(name, request.backup, request.trust)
        self._backup, self._manifest, self._saved = opened.backup, opened.manifest, opened.inventory
        self._supplied_at, self._has_kept = -GRACE_S - 1, False

    def carry_out(self) -> int:
        """Returns the number of the release that has begun; 0 if only data was asked for."""
        session, name = self._session, self._name
        wait(lambda: _listed("these volumes are still busy", session.call(verbs.END(name, True))), STOP_WAIT_S)
        try:
            checked = self._check()
            self._supply()
            self._fetch_images(checked)
            staged = [self._stage(volume, machine, checked) for volume, machine in checked.homes.items()]
            self._supply()
            session.call(verbs.CHECK(name, self._saved))  # the cluster may have changed meanwhile
            logger.info("stopping %s, and putting its data in place", name)
            files = ((unit, part.content) for unit, part in self._saved.contents.parts.items())
            stop_s = STOP_WAIT_S + long_grace_periods(files)
            wait(lambda: _listed("these units have not stopped", session.call(verbs.STOP(name))), stop_s)
        except ArgosyError as error:
            raise Failed(f"{error}; no data was replaced") from None
        session.call(verbs.SWITCH(name, staged))
        try:
            for operation in staged:
                self._await_volume(operation, checked.is_rebuild)
            return self._release()
        except ArgosyError as error:
            raise Failed(f"{error}; {name} stays stopped, with data of the backup: repeat the restore") from None

    def _check(self) -> Checked:
        logger.info("checking backup %s, of release %d", self._backup.id[:8], self._saved.release)
        checked = answer(self._session, verbs.CHECK(self._name, self._saved), Checked)
        for text in (*checked.warnings, *(f"not in the backup: {one}" for one in self._saved.omitted)):
            logger.warning("warning: %s", text)
        for line in checked.notes:
            logger.warning("%s", line)
        for volume in dict.fromkeys(part.volume for part in self._backup.parts if part.dump):
            logger.info(
                "note: 'argosy volume dump %s REPOSITORY --snapshot %s' prints a dump", volume, self._backup.id[:8]
            )
        return checked

    def _supply(self) -> None:
        """Store the images, secrets and files; again before the cluster would remove them as unused."""
        if time.monotonic() - self._supplied_at < GRACE_S / 4:
            return
        self._opened.push_images(self._session)
        self._supplied_at = time.monotonic()
        for name, value in self._manifest.secrets.items():
            if not self._session.call(verbs.PUT_SECRET(name, value)):
                if secrets.is_version(name):
                    raise Failed(f"the cluster has another value for {name}; delete that secret")
                logger.warning("warning: the secret %s has changed; the next deployment uses its present value", name)
        if self._manifest.files and (older := machines_lacking(self._session, ENCRYPTS_FILES)):
            logger.warning("warning: shipped files are stored in the clear: %s", refusal(ENCRYPTS_FILES, older))
        for version, data in self._manifest.files.items():
            send_archive(self._session, owner_of(version), version.partition("/")[2], data)

    def _fetch_images(self, checked: Checked) -> None:
        for name, machine in checked.fetch_on.items():
            part = self._saved.contents.parts[name]
            unit = part.units[0] if part.units else name.replace("@.", "@1.")
            self._session.call(verbs.FETCH(unit, part.content, machine), FETCH_S + 5)

    def _stage(self, volume: str, machine: str, checked: Checked) -> str:
        """Bring a volume's backup to its machine, beside the present data; returns the id of the operation."""
        snapshot, overwrite = self._backup.volumes[volume].id, self._request.overwrite
        command = volume_verbs.RESTORE(
            volume,
            self._address,
            snapshot,
            machine,
            "",
            overwrite,
            self._name,
            checked.storage.get(volume),
            self._request.no_keep,
        )
        row = answer(self._session, command, OperationRow)
        logger.info("copying %s to %s", volume, row.machine)
        self._await_volume(row.id)
        return row.id

    def _await_volume(self, operation: str, is_rebuild: bool = False) -> None:
        """Wait until the restore of a volume is held, or done."""
        report_at = time.monotonic() + PROGRESS_S

        def activity() -> str:
            nonlocal report_at
            row = answer(self._session, volume_verbs.OPERATION(operation), OperationRow)
            if row.phase == VolumePhase.FAILED:
                raise Failed(f"{row.volume}: {row.summary}")
            if time.monotonic() > report_at:
                report_at += PROGRESS_S
                logger.info("%s: %s", row.volume, row.summary)
            if row.phase == VolumePhase.DONE and row.kept_as:
                self._has_kept = True
                how = f"argosy volume restore {row.volume} --snapshot {row.kept_as}"
                logger.info("%s is restored; '%s' brings its former data back", row.volume, how)
            for note in row.notes if row.phase == VolumePhase.DONE else ():
                part = self._backup.volumes[row.volume]
                is_expected = is_rebuild and note == backups.warning(part)
                text = backups.warning(replace(part, is_inherited=True)) if is_expected else note
                if text:  # The operation knows only the id of its own part, which 'argosy app backups' does not list.
                    logger.warning("warning: %s: %s", row.volume, text.replace(part.id[:8], self._backup.id[:8]))
            return "" if row.is_waiting or row.phase == VolumePhase.DONE else row.activity

        wait(activity)

    def _release(self) -> int:
        if self._request.data_only:
            logger.info("the data of %s is restored; 'argosy app deploy' starts it", self._name)
            return 0
        self._supply()
        number = answer(self._session, verbs.RELEASE(self._name, self._saved.contents, self._saved.commit), int)
        if self._has_kept and self._request.after_release:
            logger.info("'%s' undoes the whole restore", way_back.command(self._name, before=number))
        return number


def _listed(what: str, names: list[str]) -> str:
    return f"{what}: {', '.join(names[:5])}" if names else ""


def _await_release(session: PatientSession, name: str, number: int) -> None:
    def row() -> ReleaseRow:
        for one in answer(session, app_verbs.RELEASES(name), list[ReleaseRow]):
            if one.release == number:
                return one
        raise Failed(f"{name} no longer has release {number}")

    logger.info("starting %s as release %d", name, number)
    wait(lambda: "" if row().ended else "it is being deployed")
    if reason := row().reason:
        how = f"'argosy app status {name}' shows what runs on it"
        raise Failed(f"the data is restored, but release {number} has failed: {reason}; {how}")
    for service in answer(session, app_verbs.STATUS(name), app_verbs.AppProgress).services:
        if service.warning:
            logger.warning("warning: %s: %s", service.unit, service.warning)
    logger.info("%s is restored, and release %d is live", name, number)
