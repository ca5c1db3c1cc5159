"""Makes one backup of an application, as the service ``backup.APP.service``.

A backup is a set of restic snapshots. Its *parts* hold the volumes, their dumps and the pushed images. Its *manifest*
holds the release with its files and secrets, and names the parts. The steps are:

1. Wait until no release is being deployed. Read the *inventory*, which lists what to save, and the files and secrets.
2. Save the images that the repository lacks.
3. If there are several replicated volumes, snapshot them all in the storage during one pause. This is the *moment*.
4. Run a *capture* on each machine with volumes: a service that saves them (see ``argosy/drivers/backup/job.py``).
5. If a release or a restore began before the data was captured, it may not fit the release, so return to step 1.
   One that began during the upload does no harm.
6. Save the manifest. The backup exists from this point on, and not before.
7. Check the repository if that is due, and delete the backups that have expired.
8. Tell the cluster how far back the remaining backups reach, and what this one has cost.

The service ``backup.APP.release.service`` takes the same steps while a release waits for it, and reports its backup to
that release after step 6. See ``argosy_core/rules/apps/releases/release_backups.py``.

A run that cannot make its backup during a restore is *skipped*: it stops its own service, which so neither succeeds nor
fails. One that has made it leaves out step 7, which could delete the backup that is being restored.

No step writes to a volume or stops the application. A run never resumes an earlier one, but begins at step 1. A crash
or a power cut leaves this behind:

- After step 1: nothing.
- In steps 2 to 5: parts without a manifest, which ``app backups`` does not list and ``app restore`` cannot choose.
  Earlier backups are intact. The next run reuses the images. A later step 7 deletes the other parts once they are older
  than ``catalog.ORPHAN_S``, unless the policy keeps everything.
- In steps 3 and 4, also: snapshots in the storage, which the leader deletes when they expire, and captures, which may
  go on until the next run destroys them. No unit stays paused, because each pause has a time limit.
- After step 6: a complete backup that can be restored, although the service has not reported success. The next run
  makes up for step 7.

That list is about the machine that runs this service. Losing the client changes nothing. If the leader is lost, each
command is repeated for ``session.PATIENCE_S``. If a capture waits for its machine for ``START_S``, the run fails.

A restic that was killed also leaves its lock in the repository, so each run first removes dead locks.
"""

from __future__ import annotations

import logging
import math
import time
from contextlib import suppress
from functools import partial
from itertools import count
from uuid import uuid4

import msgspec

from actors.operator.arguments import UnitFile
from actors.operator.verb import is_unknown_verb
from actors.operator.verbs import unit as unit_verbs
from actors.operator.verbs.backups import app_backup as verbs
from actors.operator.verbs.backups.app_backup import BackupMoment, Task
from actors.storage import moments
from actors.volume_worker import ROOM_S
from argosy.drivers.backup import repository, upkeep
from argosy_core.rules.backups import catalog, changes, tasks
from argosy_core.rules.backups.catalog import IMAGE, MANIFEST, AppBackup
from argosy_core.rules.backups.changes import Changes
from argosy_core.rules.backups.history import BackupCost, cost_of, summary
from argosy_core.rules.backups.jobs import (
    MOMENT_TAG,
    RUN_TAG,
    SAFE_TAG,
    BackupJob,
    Flaw,
    Unsafe,
    exit_status,
    host_name,
)
from argosy_core.rules.backups.known_repositories import key_of_address
from argosy_core.rules.backups.manifest import FORMAT, Inventory, Manifest
from argosy_core.rules.backups.policy import KEEP_ALL, POLICY_TAG, Policy
from argosy_core.rules.backups.tasks import BackupTask
from argosy_core.rules.files.archive import PIECE_BYTES
from argosy_core.rules.version import VERSION
from kernel.errors import Failed
from kernel.ports.backups import Snapshot
from kernel.ports.protocols import VolumeError

from ...session import ClientSession
from .images import read_image
from .session import answer, wait

logger = logging.getLogger("argosy.backup")

#: How many times a backup is attempted if new releases keep interrupting it.
ATTEMPTS_MAX = 3
#: Seconds to wait for the end of a deployment.
DEPLOYMENT_S = 3600.0
#: Seconds to wait for a machine to start its capture.
START_S = 300.0
#: The lines of a failed capture's log that are repeated.
_LOG_LINES = 5


class _NotAwaited(Failed):
    """Raised when a backup is made for a release that has stopped waiting for it."""


def back_up(session: ClientSession, task: BackupTask, unit: str) -> int:
    """Take all steps of a backup as the service ``unit``, and return its exit status.

    If the repository turns out to be damaged and can be repaired, the backup is repeated.
    """
    repository.restic().remove_dead_locks()
    series = catalog.series_of(task.application)
    backups: list[tuple[AppBackup, BackupCost | None]] = []

    def is_own(snapshot: Snapshot) -> bool:
        return snapshot.series == series

    def add_backup() -> None:
        backups.append(_make_backup(session, task, unit))
        if _has_made_room(session, backups[-1][0]):
            logger.info("old images have given way, so the backup is repeated")
            backups.append(_make_backup(session, task, unit))

    def back_up_again() -> None:
        if not task.before_release:  # Otherwise the release has gone on, so this is left to the next backup.
            add_backup()

    was_repaired = False
    try:
        add_backup()
    except _NotAwaited as reason:
        logger.info("the backup is skipped, because %s", reason)
        return 0
    except (Failed, VolumeError) as error:
        if _is_restoring(session, task):
            return _skip(session, task, unit)
        was_repaired = upkeep.repairs_cause(task.rules, str(error))
        if not was_repaired and not (task.is_frequent and upkeep.makes_room(task.rules, is_own, str(error))):
            raise
        add_backup()
    if task.before_release:
        made = backups[-1][0]
        session.call(verbs.NOTE_RELEASE_BACKUP(task.application, task.before_release, made.id, made.unsafe))
    flaw = None
    if not _is_restoring(session, task):
        flaw = upkeep.after_backup(task.rules, is_own, back_up_again, task.is_frequent)
    if was_repaired and flaw is not Flaw.DAMAGED:
        flaw = Flaw.REPAIRED
    backup, cost = backups[-1]
    if unit == tasks.backup_unit(task.application):
        _report_history(session, task, cost)
    # A release reports by itself that its backup is unsafe.
    return exit_status(None if task.before_release else _why_unsafe(backup), flaw)


def _is_restoring(session: ClientSession, task: BackupTask) -> bool:
    """Return whether the application is known to be in a restore."""
    with suppress(Failed):
        return answer(session, verbs.CHANGES(task.application), Changes).is_restoring
    return False


def _skip(session: ClientSession, task: BackupTask, unit: str) -> int:
    """Stop this service, so that its run counts neither as a backup nor as a failure."""
    logger.info("the backup is skipped, because %s is being restored", task.application)
    with suppress(KeyboardInterrupt):  # That is the stop signal.
        session.call(unit_verbs.STOP([unit], no_block=True))
    return 0


def _report_history(session: ClientSession, task: BackupTask, cost: BackupCost | None) -> None:
    """Tell the cluster which backups remain (step 8). A failure does not undo the backup."""
    try:
        remaining = catalog.backups_of(repository.snapshots(), task.application)
        history = summary(key_of_address(task.repository).decode(), remaining, cost)
        session.call(verbs.NOTE_HISTORY(task.application, history))
    except (Failed, VolumeError) as error:
        logger.warning("warning: the backup is saved, but 'argosy app status' will not show it: %s", error)


def _has_made_room(session: ClientSession, backup: AppBackup) -> bool:
    """If a backup has lacked room for a copy, have old images removed. Return whether there were any."""
    volumes = tuple(volume for volume, part in backup.volumes.items() if part.unsafe == Unsafe.NO_ROOM.reason)
    with suppress(Failed):  # The backup exists, and is marked as unsafe.
        return bool(volumes and session.call(verbs.MAKE_ROOM(volumes), ROOM_S))
    return False


def _why_unsafe(backup: AppBackup) -> Unsafe | None:
    """Return why a volume of the backup was not saved at a single point in time, or None if all were."""
    reasons = {part.unsafe for part in backup.volumes.values()}
    return next((cause for cause in Unsafe if cause.reason in reasons), None)


def _make_backup(session: ClientSession, task: BackupTask, unit: str) -> tuple[AppBackup, BackupCost | None]:
    """Repeat steps 1 to 6 until no release interrupts them, and return the backup with its cost."""
    for _ in range(ATTEMPTS_MAX):
        attempt = _Attempt(session, task, unit)
        backup = attempt.make()
        if backup is not None:
            logger.info("backup %s of %s is made", backup.id[:8], task.application)
            if backup.unsafe:
                logger.warning("warning: it is unsafe: %s", backup.unsafe)
            return backup, attempt.cost_of(backup)
        logger.info("%s was deployed meanwhile, so its data may not fit the saved release", task.application)
    raise Failed(f"{task.application} was deployed during each of {ATTEMPTS_MAX} attempts; no backup was made")


def _log_caveats(inventory: Inventory) -> None:
    """Tell the operator what the backup lacks, and what its restore will need."""
    for omission in inventory.omitted:
        logger.warning("warning: not in the backup: %s", omission)
    if inventory.beyond:
        reasons = "; ".join(inventory.beyond)
        logger.warning("warning: a restore in a new cluster will need --trust (%s)", reasons)
    for note in inventory.notes:
        logger.info("note: %s", note)


class _Attempt:
    """One pass through steps 1 to 6."""

    def __init__(self, session: ClientSession, task: BackupTask, unit: str) -> None:
        self._session = session
        self._task = task
        self._unit = unit
        self._series = catalog.series_of(task.application)
        #: Every snapshot that this attempt saves has this tag, whichever machine saves it.
        self._attempt_tag = f"argosy-app-backup={uuid4().hex}"
        self._began = 0.0
        self._moment_s = 0.0
        #: When the snapshots of the moment were known to exist, in seconds since 1970.
        self._moment_taken = math.inf

    def cost_of(self, backup: AppBackup) -> BackupCost | None:
        """Return the cost of the backup that :meth:`make` has just returned, if it is known."""
        return cost_of(backup, time.monotonic() - self._began, self._moment_s)

    def make(self) -> AppBackup | None:
        """Make the backup and return it. Return None, without a manifest, if the data may not fit the release."""
        wait(lambda: "" if self._read_inventory() else "the application is still being deployed", DEPLOYMENT_S)
        self._began = time.monotonic()
        before = self._read_changes()
        inventory = self._read_inventory()
        if inventory is None:
            return None
        manifest = self._build_manifest(inventory).dump()

        self._save_images(inventory)
        is_apart = self._save_volumes(inventory)

        parts = self._find_parts(inventory)
        after = self._read_changes()
        instants = (self._captured_by(part, inventory) for part in parts if part.volume != IMAGE and not part.dump)
        if not changes.precede(instants, changes.first_since(before, after)):
            return None
        if self._task.before_release:
            self._read_inventory()  # This fails if the release has gone on, and so may have changed the data.
        self._save_manifest(manifest, inventory, parts, is_apart, after.ways_back)
        _log_caveats(inventory)
        return self._find_backup()

    # -- reading the application (step 1) ----------------------------------------------------------

    def _read_inventory(self) -> Inventory | None:
        """Return what the backup must save, or None while a release is being deployed that does not wait for it."""
        release = self._task.before_release
        reply = self._session.call(verbs.INVENTORY(self._task.application, before_release=release))
        if reply is None and release:
            raise _NotAwaited(f"release {release} no longer waits for it")
        return msgspec.convert(reply, Inventory) if reply is not None else None

    def _read_changes(self) -> Changes:
        try:
            return answer(self._session, verbs.CHANGES(self._task.application), Changes)
        except Failed as error:
            if not is_unknown_verb(error):
                raise
        # A voter of 0.11.0 does not tell when a release began, so any new one discards the backup.
        live = self._read_inventory()
        return Changes([(live.release if live else 0, 0.0)], {}, False, live.ways_back if live else [])

    def _build_manifest(self, inventory: Inventory) -> Manifest:
        """Read the shipped files and the secrets into a manifest, which stays in memory until step 6."""
        files = {version: self._read_file(version) for version in inventory.files}
        secrets = {name: answer(self._session, verbs.READ_SECRET(name), bytes) for name in inventory.secrets}
        return Manifest(FORMAT, VERSION, inventory, files, secrets)

    def _read_file(self, version: str) -> bytes:
        """Read the archive of a shipped file. It ends with the first piece that is not full."""
        pieces: list[bytes] = []
        while not pieces or len(pieces[-1]) == PIECE_BYTES:
            pieces.append(answer(self._session, verbs.READ_FILE(version, len(pieces)), bytes))
        return b"".join(pieces)

    # -- saving the parts (steps 2 to 4) -----------------------------------------------------------

    def _save_images(self, inventory: Inventory) -> None:
        """Save the pushed images that have no usable snapshot yet. Backups share these snapshots."""
        saved_tags = {tag for snapshot in self._usable_snapshots() for tag in snapshot.tags}
        for image in inventory.images:
            tag = catalog.image_tag(image.digest)
            if tag not in saved_tags:
                logger.info("saving the image %s", image.tag)
                self._save_stream(IMAGE, partial(read_image, self._session, image), [tag])

    def _save_volumes(self, inventory: Inventory) -> bool:
        """Save all volumes. Return True if the replicated volumes were snapshotted at different times."""
        self._destroy_captures()  # A run that was killed may have left some.
        replicated = inventory.settings.replicated
        if len(replicated) < 2:
            self._run_captures(inventory)
            return False
        began = time.monotonic()
        moment = self._take_moment(replicated)
        self._moment_s = time.monotonic() - began
        self._moment_taken = time.time()
        # A capture deletes the snapshots that it has read. Those of the other volumes must be dropped here.
        unread_volumes = replicated
        try:
            self._run_captures(inventory, moment.snapshot)
            unread_volumes = self._not_read_from(moment.snapshot, replicated)
        finally:
            if moment.snapshot and unread_volumes:
                with suppress(Failed):  # The leader deletes the snapshots when they expire.
                    self._session.call(verbs.DROP_MOMENT(unread_volumes, moment.snapshot))
        if not unread_volumes:
            logger.info("the replicated volumes are of one moment: %s", ", ".join(replicated))
            return False
        problem = moment.problem or f"the snapshot of {unread_volumes[0]} could not be used"
        logger.warning("warning: each machine took its own snapshots, which may not fit each other (%s)", problem)
        return True

    def _take_moment(self, volumes: tuple[str, ...]) -> BackupMoment:
        """Snapshot replicated volumes during one pause. A failure is returned, because the backup can go on."""
        max_pause = self._task.max_pause
        timeout_s = moments.longest_s(max_pause) + 30
        try:
            return answer(self._session, verbs.TAKE_MOMENT(volumes, max_pause), BackupMoment, timeout_s)
        except Failed as error:
            return BackupMoment(problem=str(error))

    def _not_read_from(self, moment: str, volumes: tuple[str, ...]) -> tuple[str, ...]:
        """Return the volumes that the last run of their capture has not read from the snapshots named ``moment``."""
        tags_by_volume = {
            snapshot.volume: snapshot.tags
            for snapshot in self._usable_snapshots()
            if self._has_saved(snapshot) and not snapshot.dump
        }
        return tuple(volume for volume in volumes if MOMENT_TAG + moment not in tags_by_volume.get(volume, ()))

    def _run_captures(self, inventory: Inventory, moment: str = "") -> None:
        """Start the captures of all machines at once, wait for them, and destroy them whatever the outcome."""
        captures = []
        for number, (machine, volumes) in enumerate(sorted(inventory.volumes.items()), 1):
            logger.info("saving %s on %s", ", ".join(volumes), machine)
            job = self._capture_job(tuple(volumes), moment, inventory.failed_migration)
            captures.append(UnitFile(tasks.capture_unit(self._unit, number), job.unit()))
        if not captures:
            return
        began = time.time()
        try:
            self._session.call(unit_verbs.SUBMIT(captures))
            self._session.call(unit_verbs.START([capture.name for capture in captures], no_block=True))
            for capture in captures:
                self._await_capture(capture.name, began)
        finally:
            self._destroy_captures()

    def _capture_job(self, volumes: tuple[str, ...], moment: str, failed_migration: int) -> BackupJob:
        """Describe the capture of one machine's volumes. It deletes no backups, since step 7 does that."""
        tags = (self._attempt_tag, *repository.cluster_tags())
        if failed_migration:  # This warns an operator who restores a single volume.
            tags += (catalog.migration_tag(failed_migration),)
        return BackupJob(
            volumes=volumes,
            repository=self._task.repository,
            keep=0,
            max_pause=self._task.max_pause,
            series=self._series,
            tags=tags,
            with_files=True,
            policy=Policy(KEEP_ALL, dump_s=self._task.rules.dump_s),
            moment=moment,
        )

    def _await_capture(self, unit: str, began: float) -> None:
        """Wait for a capture to end, and raise :class:`Failed` with the end of its log if it has failed.

        It may run for any length of time, but may wait for only ``START_S`` before each start.
        """

        def read_task() -> Task:
            return answer(self._session, verbs.TASK(unit), Task)

        def why_waiting() -> str:
            current = read_task()
            return f"{unit} still waits: {current.reason}" if current.state == "waiting" else ""

        task = read_task()
        while not task.is_over:
            wait(why_waiting, START_S)
            wait(lambda: unit if read_task().state == "running" else "")
            task = read_task()
        if task.state == "failed":
            logs = self._session.fetch(unit_verbs.LOGS.query([unit], lines=_LOG_LINES, since=began))
            lines = [f"{stream.machine}: {line.text}" for stream in logs.streams for line in stream.lines]
            raise Failed("\n".join([f"no backup was made, because {unit} has failed ({task.reason})", *lines]))

    def _destroy_captures(self) -> None:
        """Destroy the captures in the order of their numbers, up to the first that does not exist."""
        with suppress(Failed):
            for number in count(1):
                self._session.call(unit_verbs.DESTROY([tasks.capture_unit(self._unit, number)], no_block=True))

    def _captured_by(self, part: Snapshot, inventory: Inventory) -> float:
        """Return a time after which no write has entered the files of a volume's part."""
        if part.unsafe:  # It may have been read during the whole upload.
            return math.inf
        if any(tag.startswith(MOMENT_TAG) for tag in part.tags):
            return self._moment_taken
        is_replicated = part.volume in inventory.settings.replicated  # Its time is from before its snapshot.
        return part.time + (moments.longest_s(self._task.max_pause) if is_replicated else 0.0)

    # -- saving the manifest (step 6) --------------------------------------------------------------

    def _save_manifest(
        self, manifest: bytes, inventory: Inventory, parts: list[Snapshot], is_apart: bool, ways_back: list[str]
    ) -> None:
        """Save the manifest with tags that name the parts, which turns them into a backup."""
        tags = catalog.manifest_tags(inventory.release, parts, omits_data=bool(inventory.omitted), is_apart=is_apart)
        if failed_migration := inventory.failed_migration:
            tags.append(catalog.migration_tag(failed_migration))
            logger.warning(
                "warning: the backup is marked, because the migration of release %d has failed", failed_migration
            )
        logger.info("saving release %d, with its files and secrets", inventory.release)
        tags += [f"{POLICY_TAG}{self._task.rules}", *inventory.settings.tags()]
        tags += map(catalog.way_back_tag, ways_back)
        if self._task.before_release:
            tags.append(catalog.before_release_tag(self._task.before_release))
        self._save_stream(MANIFEST, lambda: [manifest], tags)

    def _find_parts(self, inventory: Inventory) -> list[Snapshot]:
        """Return the snapshots that the manifest must name, and raise :class:`Failed` if one is missing.

        If a capture has run more than once, the snapshots of its last run are taken.
        """
        snapshots = self._usable_snapshots()
        volume_parts = {
            (snapshot.volume, snapshot.dump): snapshot
            for snapshot in snapshots
            if self._has_saved(snapshot) and snapshot.volume != IMAGE
        }
        for machine, volumes in inventory.volumes.items():
            for volume in volumes:
                if (volume, "") not in volume_parts:
                    raise Failed(f"{volume} has not arrived in the repository: is that another directory on {machine}?")
        parts = list(volume_parts.values())
        snapshots_by_tag = {tag: snapshot for snapshot in snapshots for tag in snapshot.tags}
        for image in inventory.images:
            image_part = snapshots_by_tag.get(catalog.image_tag(image.digest))
            if image_part is None:
                raise Failed(f"the image {image.tag} was deleted from the repository meanwhile; repeat the backup")
            parts.append(image_part)
        return parts

    def _find_backup(self) -> AppBackup:
        """Return this attempt's backup as a restore would find it."""
        snapshots = repository.snapshots()
        manifest = next(
            snapshot
            for snapshot in snapshots
            if snapshot.volume == MANIFEST and self._has_saved(snapshot) and snapshot.is_complete
        )
        self._keep_images(catalog.backups_of(snapshots, self._task.application))
        return catalog.choose(snapshots, self._task.application, manifest.id)

    def _keep_images(self, backups: list[AppBackup]) -> None:
        """Tell the cluster which releases have backups, so that the engines keep their images."""
        releases = tuple(sorted({backup.release for backup in backups if backup.is_from_here}))
        with suppress(Failed):  # The backup is valid anyway.
            self._session.call(verbs.KEEP_IMAGES(self._task.application, self._task.repository, releases))

    # -- the repository ----------------------------------------------------------------------------

    def _save_stream(self, kind: str, source: repository.Source, tags: list[str]) -> None:
        """Save an image or the manifest. No snapshot appears unless the whole stream was read."""
        tags = [*tags, self._attempt_tag, SAFE_TAG, f"{RUN_TAG}{uuid4().hex}"]
        host = host_name(kind, self._series, is_dump=False)
        repository.save_dump(source, [f"--host={host}", *(f"--tag={tag}" for tag in tags)])

    def _usable_snapshots(self) -> list[Snapshot]:
        """Return the snapshots that may become parts. Another cluster's may not, since it could delete them."""
        intact = (snapshot for snapshot in repository.snapshots() if snapshot.is_complete and not snapshot.is_damaged)
        return [
            snapshot
            for snapshot in intact
            if snapshot.series == self._series and (snapshot.is_own or self._has_saved(snapshot))
        ]

    def _has_saved(self, snapshot: Snapshot) -> bool:
        """Return whether this attempt, or one of its captures, has saved a snapshot."""
        return self._attempt_tag in snapshot.tags
