"""Makes one backup of an application."""

from __future__ import annotations

import logging
import time
from contextlib import suppress
from functools import partial
from itertools import count
from uuid import uuid4

import msgspec

from actors.operator.arguments import UnitFile
from actors.operator.verbs import app_backup as verbs
from actors.operator.verbs import unit as unit_verbs
from actors.operator.verbs.app_backup import BackupMoment, Task
from actors.storage import moments
from fleet.apps.backups import catalog, tasks
from fleet.apps.backups.catalog import IMAGE, MANIFEST, AppBackup
from fleet.apps.backups.manifest import FORMAT, Inventory, Manifest
from fleet.apps.backups.tasks import BackupTask
from fleet.files.archive import PIECE_BYTES
from fleet.version import VERSION
from fleet.volumes.backup_jobs import MOMENT_TAG, RUN_TAG, SAFE_TAG, BackupJob, Flaw, Unsafe, exit_status, host_name
from fleet.volumes.backup_policy import KEEP_ALL, POLICY_TAG, Policy
from kernel.backups import Snapshot
from kernel.errors import Failed
from kernel.ports import VolumeError
from runners.backup import repository, upkeep

from ...session import ClientSession
from .images import read_image
from .session import answer, wait

logger = logging.getLogger("argosy.backup")

#: Attempts at a backup during which no release begins.
ATTEMPTS_MAX = 3
#: Seconds to wait for the end of a deployment, and for a machine to begin reading its volumes.
DEPLOYMENT_S, START_S = 3600.0, 300.0
#: The lines of a failed capture's log that are repeated.
_LOG_LINES = 5


def back_up(session: ClientSession, task: BackupTask, unit: str) -> int:
    """Make a backup as the service ``unit``, check the repository and delete old backups; returns the exit status."""
    repository.restic().remove_dead_locks()
    series, was_damaged = catalog.series_of(task.application), False
    try:
        made = [_make(session, task, unit)]
    except (Failed, VolumeError) as error:
        if not (was_damaged := upkeep.repairs_cause(task.rules, str(error))):
            raise
        made = [_make(session, task, unit)]
    flaw = upkeep.after_backup(
        task.rules, lambda one: one.series == series, lambda: made.append(_make(session, task, unit))
    )
    flaw = Flaw.REPAIRED if was_damaged and flaw is not Flaw.DAMAGED else flaw
    reasons = {one.unsafe for one in made[-1].volumes.values()}
    return exit_status(next((cause for cause in Unsafe if cause.reason in reasons), None), flaw)


def _make(session: ClientSession, task: BackupTask, unit: str) -> AppBackup:
    for _ in range(ATTEMPTS_MAX):
        if (backup := _Attempt(session, task, unit).make()) is not None:
            break
        logger.info("%s was deployed meanwhile, so its data may not fit the saved release", task.application)
    else:
        raise Failed(f"{task.application} was deployed during each of {ATTEMPTS_MAX} attempts; no backup was made")
    logger.info("backup %s of %s is made", backup.id[:8], task.application)
    if backup.unsafe:
        logger.warning("warning: it is unsafe: %s", backup.unsafe)
    return backup


class _Attempt:
    def __init__(self, session: ClientSession, task: BackupTask, unit: str) -> None:
        self._session = session
        self._task = task
        self._unit = unit
        self._series = catalog.series_of(task.application)
        self._tag = f"argosy-app-backup={uuid4().hex}"  # of all snapshots that it makes

    def make(self) -> AppBackup | None:
        """The backup; None if another release has begun."""
        wait(lambda: "" if self._inventory() else "the application is still being deployed", DEPLOYMENT_S)
        if (inventory := self._inventory()) is None:
            return None
        manifest = self._manifest(inventory).dump()
        self._save_images(inventory)
        is_apart = self._save_volumes(inventory)
        if (later := self._inventory()) is None or later.release != inventory.release:
            return None
        tags = catalog.manifest_tags(inventory.release, self._parts(inventory), bool(inventory.omitted), is_apart)
        if migration := inventory.failed_migration or later.failed_migration:
            tags.append(catalog.migration_tag(migration))
            logger.warning("warning: the backup is marked, because the migration of release %d has failed", migration)
        logger.info("saving release %d, with its files and secrets", inventory.release)
        self._save(MANIFEST, lambda: [manifest], [*tags, f"{POLICY_TAG}{self._task.rules}", *inventory.settings.tags()])
        for text in inventory.omitted:
            logger.warning("warning: not in the backup: %s", text)
        if inventory.beyond:
            reasons = "; ".join(inventory.beyond)
            logger.warning("warning: a restore in a new cluster will need --trust (%s)", reasons)
        for text in inventory.notes:
            logger.info("note: %s", text)
        snapshots = repository.snapshots()
        own = next(one for one in snapshots if one.volume == MANIFEST and self._tag in one.tags and one.is_complete)
        return catalog.choose(snapshots, self._task.application, own.id)

    def _inventory(self) -> Inventory | None:
        found = self._session.call(verbs.INVENTORY(self._task.application))
        return msgspec.convert(found, Inventory) if found is not None else None

    def _manifest(self, inventory: Inventory) -> Manifest:
        files = {version: self._read_file(version) for version in inventory.files}
        secrets = {name: answer(self._session, verbs.READ_SECRET(name), bytes) for name in inventory.secrets}
        return Manifest(FORMAT, VERSION, inventory, files, secrets)

    def _read_file(self, version: str) -> bytes:
        pieces: list[bytes] = []
        while not pieces or len(pieces[-1]) == PIECE_BYTES:
            pieces.append(answer(self._session, verbs.READ_FILE(version, len(pieces)), bytes))
        return b"".join(pieces)

    def _save(self, kind: str, source: repository.Source, tags: list[str]) -> None:
        tags = [*tags, self._tag, SAFE_TAG, f"{RUN_TAG}{uuid4().hex}"]
        host = host_name(kind, self._series, is_dump=False)
        repository.save_dump(source, [f"--host={host}", *(f"--tag={tag}" for tag in tags)])

    def _own_snapshots(self) -> list[Snapshot]:
        """Those that a new backup may be made of.  Another cluster could delete its images at any time."""
        usable = (one for one in repository.snapshots() if one.is_complete and not one.is_damaged)
        return [one for one in usable if one.series == self._series and (one.is_own or self._tag in one.tags)]

    def _save_images(self, inventory: Inventory) -> None:
        saved = {tag for one in self._own_snapshots() for tag in one.tags}
        for image in inventory.images:
            if (tag := catalog.image_tag(image.digest)) not in saved:
                logger.info("saving the image %s", image.tag)
                self._save(IMAGE, partial(read_image, self._session, image), [tag])

    def _save_volumes(self, inventory: Inventory) -> bool:
        """Save all volumes; returns whether the replicated ones have failed to be of one moment."""
        self._destroy_captures()  # of a run that was killed
        replicated = inventory.settings.replicated
        if len(replicated) < 2:
            self._capture(inventory)
            return False
        moment, unused = self._take_moment(replicated), replicated
        try:
            self._capture(inventory, moment.snapshot)
            unused = self._saved_otherwise(replicated, moment.snapshot)
        finally:
            if moment.snapshot and unused:
                with suppress(Failed):  # the leader deletes them later
                    self._session.call(verbs.DROP_MOMENT(unused, moment.snapshot))
        if not unused:
            logger.info("the replicated volumes are of one moment: %s", ", ".join(replicated))
            return False
        problem = moment.problem or f"the snapshot of {unused[0]} could not be used"
        logger.warning("warning: each machine took its own snapshots, which may not fit each other (%s)", problem)
        return True

    def _take_moment(self, volumes: tuple[str, ...]) -> BackupMoment:
        limit = self._task.max_pause
        try:
            return answer(self._session, verbs.TAKE_MOMENT(volumes, limit), BackupMoment, moments.longest_s(limit) + 30)
        except Failed as error:
            return BackupMoment(problem=str(error))

    def _saved_otherwise(self, volumes: tuple[str, ...], moment: str) -> tuple[str, ...]:
        """The volumes whose files were not read from the snapshots of a moment; the last run of a capture counts."""
        made = (snapshot for snapshot in self._own_snapshots() if self._tag in snapshot.tags and not snapshot.dump)
        tags = {snapshot.volume: snapshot.tags for snapshot in made}
        return tuple(volume for volume in volumes if MOMENT_TAG + moment not in tags.get(volume, ()))

    def _capture(self, inventory: Inventory, moment: str = "") -> None:
        """Have each machine capture its volumes, all at the same time."""
        task, files = self._task, list[UnitFile]()
        policy = Policy(KEEP_ALL, dump_s=task.rules.dump_s)
        tags = (self._tag, *repository.cluster_tags())  # a machine of version 0.4.0 does not add the second
        if inventory.failed_migration:  # for whoever restores a single volume
            tags += (catalog.migration_tag(inventory.failed_migration),)
        for number, (machine, volumes) in enumerate(sorted(inventory.volumes.items()), 1):
            logger.info("saving %s on %s", ", ".join(volumes), machine)
            job = BackupJob(
                tuple(volumes), task.repository, 0, task.max_pause, self._series, tags, True, policy, moment
            )
            files.append(UnitFile(tasks.capture_unit(self._unit, number), job.unit()))
        if not files:
            return
        began = time.time()
        try:
            self._session.call(unit_verbs.SUBMIT(files))
            self._session.call(unit_verbs.START([file.name for file in files], no_block=True))
            for file in files:
                self._await_capture(file.name, began)
        finally:
            self._destroy_captures()

    def _destroy_captures(self) -> None:
        with suppress(Failed):  # at the first that does not exist
            for number in count(1):
                self._session.call(unit_verbs.DESTROY([tasks.capture_unit(self._unit, number)], no_block=True))

    def _await_capture(self, unit: str, began: float) -> None:
        def task() -> Task:
            return answer(self._session, verbs.TASK(unit), Task)

        while not (last := task()).is_over:
            wait(lambda: f"{unit} still waits: {now.reason}" if (now := task()).state == "waiting" else "", START_S)
            wait(lambda: unit if task().state == "running" else "")
        if last.state == "failed":
            logs = self._session.call(unit_verbs.LOGS([unit], lines=_LOG_LINES, since=began))
            lines = [f"{stream['machine']}: {line[1]}" for stream in logs["streams"] for line in stream["lines"]]
            raise Failed("\n".join([f"no backup was made, because {unit} has failed ({last.reason})", *lines]))

    def _parts(self, inventory: Inventory) -> list[Snapshot]:
        """The snapshots that the manifest names; of a capture that was repeated, those of its last run."""
        snapshots = self._own_snapshots()
        by_tag = {tag: one for one in snapshots for tag in one.tags}
        made = {(one.volume, one.dump): one for one in snapshots if self._tag in one.tags and one.volume != IMAGE}
        for machine, volumes in inventory.volumes.items():
            if lacking := [volume for volume in volumes if (volume, "") not in made]:
                raise Failed(f"{lacking[0]} has not arrived in the repository: is that another directory on {machine}?")
        if deleted := [image.tag for image in inventory.images if catalog.image_tag(image.digest) not in by_tag]:
            raise Failed(f"the image {deleted[0]} was deleted from the repository meanwhile; repeat the backup")
        return [*made.values(), *(by_tag[catalog.image_tag(image.digest)] for image in inventory.images)]
