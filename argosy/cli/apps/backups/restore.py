"""Restores an application from a backup, as the service ``restore.APP.service``.

``app restore`` stores a *request* and launches this service. The service drives the steps below, whose handlers are in
``argosy/control/handlers/backup/app_restores.py``. The leader restores each volume in an *operation* of its own (see
``argosy_core/rules/volumes/operations.py``).

1. Clear up after an interrupted run: cancel its held operations, wait for the others, and start the units that the
   request lists as stopped.
2. Check that the backup may be restored, and choose a machine for each volume.
3. Store the backup's images, secrets and files in the cluster, and have the machines begin to fetch the images.
4. *Stage* each volume: copy its backup to its machine, beside the present data. The operation is *held* there.
5. Wait for the images. Check again, list the running units in the request, and stop them.
6. *Switch*: empty that list, and let the operations put the staged data in place. This is the point of no return.
7. Begin the backup's release, or with ``--keep-release`` the live one, and wait for it. ``--data-only`` skips this.
8. Delete the request. After an error this is done too, once held operations are canceled and listed units started.

With ``--in-place``, step 4 only reads each backup. Step 5 ends by saving the present data, so no volume is emptied
before all are ready. Step 6 empties them, and fetches the data. A run that follows one which was interrupted in that
step waits for it without a limit, and goes on with step 7 if it has succeeded.

A crash or a power cut leaves this behind:

- In steps 1 to 4: the application as it was, on its present data. There may be staged data, which is deleted when its
  operation is canceled or expires, and the images, secrets and files of step 3.
- In step 5: the present data, and an application that is partly or wholly stopped until the service runs again.
- In step 6: a stopped application. The leader continues the operations without this service. Each succeeds or fails by
  itself, so some volumes may have the backup's data and others the former. The leader then marks the application
  ``half_restored``, so that it cannot be deployed or started. Steps 1 and 8 mark it already while the outcome is open.
  One that the cluster does not have yet gets no mark.
- In step 7, once the release is stored: restored data, and a release that the leader continues. If the release fails,
  the data stays restored.
- After step 8, before the service has exited: a restore that is over. The next run changes nothing. It succeeds if the
  release is live, and otherwise fails, also after ``--data-only``, because nothing else records the outcome.

The service then runs again, on another voter if its machine is lost. If the release has begun, it only waits for it.
Otherwise it begins at step 1, and copies every volume again, even one that was switched. But if the request has had no
sign of life for ``tasks.RESUME_S``, it fails and goes to step 8. An application that was interrupted in step 5 then
starts on its present data, and one that was interrupted in step 6 stays stopped until the operator repeats the restore.

Losing the client changes nothing. If the leader is lost, each command is repeated for ``session.PATIENCE_S``. If a
volume's machine is down when step 6 begins, no volume is switched, and the application starts on its present data.
"""

from __future__ import annotations

import logging
import math
import shlex
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress

from msgspec.structs import replace

from actors.operator.verbs import volume as volume_verbs
from actors.operator.verbs.apps import app as app_verbs
from actors.operator.verbs.apps.app import ReleaseRow
from actors.operator.verbs.backups import app_backup as verbs
from actors.operator.verbs.backups.app_backup import Checked, Fetch
from actors.operator.verbs.volume import OperationRow
from argosy.control.handlers.backup.app_restores import FETCH_S
from argosy_core.rules.apps import way_back
from argosy_core.rules.apps.restore_record import RestoreRecord
from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.deploy.stops import long_grace_periods
from argosy_core.rules.files.records import GRACE_S, owner_of
from argosy_core.rules.records import VolumePhase
from argosy_core.rules.unitfile import secrets
from argosy_core.rules.url_passwords import without_password
from argosy_core.rules.volumes.emptying import undo_command
from argosy_core.rules.volumes.operations import STOP_WAIT_S
from kernel.errors import ArgosyError, Failed

from ...files.shipping import send_archive
from .opened import OpenedBackup
from .session import PatientSession, answer, wait

logger = logging.getLogger("argosy.backup")

#: Seconds between two signs of life.
RENEW_S = 60.0
#: Seconds between two lines about the progress of a volume.
PROGRESS_S = 10.0


def restore(session: PatientSession, name: str, address: str) -> None:
    """Carry out the stored request to restore the application ``name`` from the repository at ``address``."""
    may_resume = False
    try:
        request, release = answer(session, verbs.RENEW(name), tuple[RestoreRecord, int])
        if not release:
            with _signs_of_life(session, name):
                release = _Restore(session, name, address, request).carry_out()
        if release:
            _await_release(session, name, release)
    except KeyboardInterrupt:  # The service is being stopped, perhaps to run elsewhere, so the request must stay.
        may_resume = True
        raise
    finally:
        session.call(verbs.END(name, may_resume))


@contextmanager
def _signs_of_life(session: PatientSession, name: str) -> Iterator[None]:
    """Renew the request from another thread during the block, so that a long restore can still be resumed."""
    thread_session = PatientSession(endpoint=session.endpoint)
    is_over = threading.Event()

    def renew() -> None:
        while not is_over.wait(RENEW_S):
            with suppress(Failed):  # The restore's next step meets the same error, and reports it.
                thread_session.call(verbs.RENEW(name))

    threading.Thread(target=renew, daemon=True).start()
    try:
        yield
    finally:
        is_over.set()


class _Restore:
    """One pass from step 1 to the beginning of the release."""

    def __init__(self, session: PatientSession, name: str, address: str, request: RestoreRecord) -> None:
        self._session = session
        self._name = name
        self._address = address
        self._request = request
        self._opened = OpenedBackup(name, request.backup, request.trust)
        self._backup = self._opened.backup
        self._manifest = self._opened.manifest
        self._inventory = self._opened.inventory
        #: When :meth:`_supply` last stored anything, on the monotonic clock. At first, that is long ago.
        self._supplied_at = -GRACE_S - 1

    def carry_out(self) -> int:
        """Take the steps, and return the number of the release that has begun, or 0 with ``--data-only``."""
        self._settle_operations(math.inf if self._request.in_place else STOP_WAIT_S)
        try:
            if self._are_volumes_refilled():
                return self._begin_release(self._request.emptying)
            checked = self._check()
            self._supply()
            self._fetch_images(checked.fetches, waits=False)
            operations = [self._stage(volume, machine, checked) for volume, machine in checked.homes.items()]
            # Staging may have taken hours, in which the cluster may have changed.
            self._supply()
            self._fetch_images([one for one in checked.fetches if one.is_needed], waits=True)
            self._session.call(verbs.CHECK(self._name, self._inventory))
            logger.info(
                "stopping %s%s", self._name, "" if self._request.in_place else ", and putting its data in place"
            )
            self._stop_application()
            if self._request.in_place:
                self._save_present_data(operations)
                logger.info("emptying and restoring the volumes of %s", self._name)
        except ArgosyError as error:
            raise self._failure(error, has_switched=self._request.has_switched) from None

        self._session.call(verbs.SWITCH(self._name, operations))  # Step 6, the point of no return.
        try:
            for operation in operations:
                self._await_volume(operation, checked.is_rebuild)
            return self._begin_release(operations)
        except ArgosyError as error:
            with suppress(Failed):  # Whether the data is mixed is only known once the other operations have ended.
                self._settle_operations(STOP_WAIT_S)
                if self._request.in_place:  # Repeating it is no remedy if the backup has become unreadable.
                    self._log_undo([self._operation(operation) for operation in operations])
            raise self._failure(error, has_switched=True) from None

    def _failure(self, error: ArgosyError, has_switched: bool) -> Failed:
        """Add the state of the data to an error. ``has_switched`` says that this run or an earlier one took step 6."""
        if has_switched and self._request.in_place:
            return Failed(f"{error}; {self._name} stays stopped: repeat the restore")
        if has_switched:
            return Failed(f"{error}; {self._name} stays stopped, with data of the backup: repeat the restore")
        return Failed(f"{error}; no data was replaced")

    def _settle_operations(self, seconds: float) -> None:
        """End what an interrupted or failed run has left, and wait until its volumes are free (step 1)."""
        end = verbs.END(self._name, may_resume=True)
        wait(lambda: _obstacle("these volumes are still busy", self._session.call(end)), seconds)

    def _are_volumes_refilled(self) -> bool:
        """Return whether the operations that an earlier run has let empty the volumes have all succeeded."""
        phases = {self._operation(operation_id).phase for operation_id in self._request.emptying}
        return phases == {VolumePhase.DONE}

    def _operation(self, operation_id: str) -> OperationRow:
        return answer(self._session, volume_verbs.OPERATION(operation_id), OperationRow)

    def _check(self) -> Checked:
        """Have the cluster check the backup and choose the machines, and log its warnings (step 2)."""
        short_id = self._backup.id[:8]
        logger.info("checking backup %s, of release %d", short_id, self._inventory.release)
        checked = answer(self._session, verbs.CHECK(self._name, self._inventory), Checked)
        omissions = [f"not in the backup: {omission}" for omission in self._inventory.omitted]
        for warning in checked.warnings + omissions:
            logger.warning("warning: %s", warning)
        for note in checked.notes:
            logger.warning("%s", note)
        for volume in dict.fromkeys(part.volume for part in self._backup.parts if part.dump):
            words = ["argosy", "volume", "dump", volume, without_password(self._address), "--snapshot", short_id]
            logger.info("note: '%s' prints a dump", shlex.join(words).replace("'", '"'))
        return checked

    def _supply(self) -> None:
        """Store the images, secrets and files, unless that was done recently (step 3).

        Later steps call this again, because the cluster removes what no release has used within ``GRACE_S``.
        """
        if self._request.keep_release or time.monotonic() - self._supplied_at < GRACE_S / 4:
            return
        self._opened.push_images(self._session)
        self._supplied_at = time.monotonic()
        self._store_secrets()
        self._store_files()

    def _store_secrets(self) -> None:
        """Store the secrets that the cluster lacks. A secret that it has keeps its present value."""
        for name, value in self._manifest.secrets.items():
            has_saved_value = self._session.call(verbs.PUT_SECRET(name, value))
            if has_saved_value:
                continue
            if secrets.is_version(name):
                raise Failed(f"the cluster has another value for {name}; delete that secret")
            logger.warning("warning: the secret %s has changed; the next deployment uses its present value", name)

    def _store_files(self) -> None:
        """Store the files that were shipped with the backup's release."""
        for version, archive in self._manifest.files.items():
            send_archive(self._session, owner_of(version), version.partition("/")[2], archive)

    def _fetch_images(self, fetches: list[Fetch], waits: bool) -> None:
        """Begin the downloads or wait for them, so that a missing image ends the restore before anything is stopped."""
        if not fetches:
            return
        if waits:
            logger.info("making sure that the machines have the images")
        try:
            self._session.call(verbs.FETCH(fetches, waits), FETCH_S + 5)
        except Failed as error:
            advice = "if the image is gone, --data-only or 'argosy volume restore' brings back the data without it"
            raise Failed(f"{error}; {advice}") from None

    def _stage(self, volume: str, machine: str, checked: Checked) -> str:
        """Copy a volume's backup to its machine, and return the id of the operation, which is then held (step 4)."""
        arguments = volume_verbs.RestoreArguments(
            volume=volume,
            repository=self._address,
            snapshot=self._backup.volumes[volume].id,
            machine=machine,
            source="",
            overwrite=self._request.overwrite,
            application=self._name,
            storage=checked.storage.get(volume),
            no_keep=self._request.no_keep,
            in_place=self._request.in_place,
        )
        operation = self._session.fetch(volume_verbs.RESTORE.query_of(arguments))
        action = "reading the whole backup of %s on %s" if operation.empties else "copying %s to %s"
        logger.info(action, volume, operation.machine)
        self._await_volume(operation.id, held_in=VolumePhase.CHECKING if operation.empties else VolumePhase.COPYING)
        return operation.id

    def _stop_application(self) -> None:
        """Stop the application's units, and wait until they have ended (step 5)."""
        unit_files = ((unit, part.content) for unit, part in self._inventory.contents.parts.items())
        timeout_s = STOP_WAIT_S + long_grace_periods(unit_files)
        wait(lambda: _obstacle("these units have not stopped", self._session.call(verbs.STOP(self._name))), timeout_s)

    def _save_present_data(self, operations: list[str]) -> None:
        """Have the volumes backed up one by one, so that the last check of the room comes after all (step 5)."""
        for operation_id in operations:
            self._session.call(verbs.SAVE(self._name, [operation_id]))
            self._await_volume(operation_id)
        self._supply()
        self._session.call(verbs.CHECK(self._name, self._inventory))
        self._stop_application()  # Somebody may have started a unit meanwhile.

    def _await_volume(
        self, operation_id: str, is_rebuild: bool = False, held_in: VolumePhase = VolumePhase.COPYING
    ) -> None:
        """Wait until an operation is held in a phase, or is done. Raise :class:`Failed` if it fails."""
        report_at = time.monotonic() + PROGRESS_S

        def activity() -> str:
            nonlocal report_at
            operation = self._operation(operation_id)
            if operation.phase == VolumePhase.FAILED:
                raise Failed(f"{operation.volume}: {operation.summary}")
            if time.monotonic() > report_at:
                report_at += PROGRESS_S
                logger.info("%s: %s", operation.volume, operation.summary)
            if operation.phase == VolumePhase.DONE:
                self._note_restored(operation, is_rebuild)
                return ""
            if not operation.is_waiting or operation.phase != held_in:
                return operation.activity
            if operation.empties and held_in is VolumePhase.COPYING:
                self._log_notes(operation, is_rebuild)
            return ""

        wait(activity)

    def _note_restored(self, operation: OperationRow, is_rebuild: bool) -> None:
        """Note whether a finished operation has kept the former data, and log its warnings."""
        volume = operation.volume
        if operation.kept_as:
            undo_command = f"argosy volume restore {volume} --snapshot {operation.kept_as}"
            logger.info("%s is restored; '%s' brings its former data back", volume, undo_command)
        if not operation.empties:  # Otherwise they were logged before anything was deleted.
            self._log_notes(operation, is_rebuild)

    def _log_notes(self, operation: OperationRow, is_rebuild: bool) -> None:
        volume = operation.volume
        for note in operation.notes:
            part = self._backup.volumes[volume]
            warning = note
            if is_rebuild and note == backups.warning(part):  # A rebuild expects the backups of another cluster.
                warning = backups.warning(replace(part, is_inherited=True))
            if warning:  # The operation knows only the id of its own part, which 'argosy app backups' does not list.
                logger.warning("warning: %s: %s", volume, warning.replace(part.id[:8], self._backup.id[:8]))

    def _begin_release(self, operation_ids: Sequence[str]) -> int:
        """Begin the backup's release and return its number, or return 0 with ``--data-only`` (step 7)."""
        restored = [self._operation(operation_id) for operation_id in operation_ids]
        live = 0
        if self._request.after_release and self._request.in_place:
            live = answer(self._session, app_verbs.STATUS(self._name), app_verbs.AppProgress).release
        number = 0
        if self._request.starts_release:
            self._supply()
            begin = verbs.RELEASE(self._name, self._inventory.contents, self._inventory.commit)
            number = answer(self._session, begin, int)
        else:
            logger.info("%s stays stopped; 'argosy app deploy' starts it", self._name)
        self._log_undo(restored, live, number)
        return number

    def _log_undo(self, restored: list[OperationRow], live: int = 0, number: int = 0) -> None:
        if self._request.after_release and (undo := _undo(self._name, restored, live, number)):
            logger.info("'%s' undoes the whole restore", undo)


def _undo(name: str, restored: list[OperationRow], live: int, number: int) -> str:
    """Return the command line that undoes a restore, if there is one. It began release ``number`` after ``live``."""
    kept = [row for row in restored if row.kept_as]
    emptied = [row for row in restored if row.empties]
    rollback = way_back.command(name, [row.volume for row in emptied], number) if kept and number else ""
    steps = list(filter(None, (undo_command(row.notes) for row in emptied)))
    if not steps:
        return "" if emptied else rollback
    if not rollback:
        steps += [f"argosy volume restore {row.volume} --snapshot {row.kept_as}" for row in kept]
        rollback = f"argosy app rollback {name} --to {live}" if number and live else ""
    confirmed = (f"{step} --yes" for step in (*steps, rollback) if step)
    return " && ".join([f"argosy app stop {name}", *confirmed, f"argosy app start {name}"])


def _obstacle(problem: str, names: list[str]) -> str:
    """Describe the units or volumes that :func:`wait` waits for. The text is empty if there are none."""
    return f"{problem}: {', '.join(names[:5])}" if names else ""


def _await_release(session: PatientSession, name: str, number: int) -> None:
    """Wait until a release has ended, and raise :class:`Failed` unless it has gone live."""

    def read_release() -> ReleaseRow:
        for release in answer(session, app_verbs.RELEASES(name), list[ReleaseRow]):
            if release.release == number:
                return release
        raise Failed(f"{name} no longer has release {number}")

    logger.info("starting %s as release %d", name, number)
    wait(lambda: "" if read_release().ended else "it is being deployed")
    ended = read_release()
    if ended.reason:
        advice = f"'argosy app status {name}' shows what runs on it"
        raise Failed(f"the data is restored, but release {number} has failed: {ended.reason}; {advice}")
    if ended.warning:
        logger.warning("warning: %s", ended.warning)
    for service in answer(session, app_verbs.STATUS(name), app_verbs.AppProgress).services:
        if service.warning:
            logger.warning("warning: %s: %s", service.unit, service.warning)
    logger.info("release %d is live", number)
