"""One run of a backup's service: dumps, the capture, and the upload."""

from __future__ import annotations

import logging
import os
import stat
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Protocol
from uuid import uuid4

from fleet.apps.backups import catalog
from fleet.storage.snapshots import time_of
from fleet.volumes import backups, presence
from fleet.volumes.backup_jobs import (
    DUMP_TAG,
    MOMENT_TAG,
    RUN_TAG,
    SAFE_TAG,
    UNSAFE_TAG,
    BackupJob,
    Flaw,
    NotCaptured,
    Unsafe,
    exit_status,
    host_name,
)
from fleet.volumes.backup_notes import Fact
from fleet.volumes.backup_policy import POLICY_TAG
from fleet.volumes.writers import Writer
from kernel.backups import Snapshot
from kernel.ports import VolumeError

from ..restic import layout
from ..volumes.paths import VolumeDirectory, VolumeLocator, path_of, size_of
from ..volumes.presence import has_disappeared
from . import processes, repository, upkeep
from .capture import capture
from .mirror import TREE
from .scratch import Scratch
from .snapshots import Snapshots, take
from .tree import fingerprint

logger = logging.getLogger("argosy.backup")

#: Seconds for which a backup waits for its host process at the beginning, and around the pause.
HOST_S, HOST_AGAIN_S = 60.0, 0.5
#: A dump may have so many bytes, and so many times the size of its volume more: an endless one fills the repository.
DUMP_BYTES, DUMP_FACTOR = 2**30, 100


class Host(Protocol):
    """What a backup asks of its host process.  The methods raise :class:`VolumeError`."""

    def writers(self, volumes: tuple[str, ...], seconds: float) -> dict[str, list[Writer]]:
        """The units of this machine that can change each volume."""

    def dump(self, writer: Writer) -> Iterator[bytes]:
        """The output of a unit's dump command, which must succeed."""


class BackupRun:
    """Makes one backup of each volume of a job; the failure of one does not keep the others from being saved."""

    def __init__(
        self, job: BackupJob, base: Path, locator: VolumeLocator, host: Host, snapshots: Snapshots | None = None
    ) -> None:
        self._job = job
        self._base = base
        self._locator = locator
        self._host = host
        self._snapshots = snapshots
        self._replicated: dict[str, int] = {}  # their sizes
        self._moment = ""  # the snapshots that they are read from, if those were taken for the whole application
        self._id = uuid4().hex
        self._writers: dict[str, list[Writer]] = {}
        self._unsafe: list[Unsafe] = []
        self._failed: dict[str, str] = {}  # the error of each volume
        self._has_saved = False

    def run(self) -> int:
        """Returns the service's exit status; raises :class:`VolumeError`."""
        job, flaw = self._job, None
        repository.ensure()
        self._save()
        if not catalog.application_of(job.series):  # an application's own service does the rest
            if was_damaged := upkeep.repairs_cause(job.rules, " ".join(self._failed.values())):
                self._save()
            flaw = upkeep.after_backup(job.rules, self._is_own, self._save) if self._has_saved else None
            flaw = Flaw.REPAIRED if was_damaged and flaw is not Flaw.DAMAGED else flaw
        return 1 if self._failed else exit_status(next(iter(self._unsafe), None), flaw)

    def _is_own(self, snapshot: Snapshot) -> bool:
        return snapshot.volume in self._job.volumes and snapshot.series == self._job.series

    def _save(self) -> None:
        job, self._id = self._job, uuid4().hex
        self._unsafe.clear()
        self._failed.clear()
        self._writers = self._host.writers(job.volumes, HOST_S)
        self._replicated = self._snapshots.sizes(job.volumes) if self._snapshots else {}
        self._moment = self._adopt_moment()  # first, because the dumps may take hours
        volumes = [volume for volume in job.volumes if not self._save_dumps(volume) or job.with_files]
        with self._saving_snapshots([volume for volume in volumes if volume in self._replicated]):
            self._save_files([volume for volume in volumes if volume not in self._replicated])

    def _adopt_moment(self) -> str:
        """Return the job's moment if its snapshots exist.  An earlier run of the service may have deleted them."""
        if not self._job.moment or self._snapshots is None or not self._replicated:
            return ""
        try:
            self._snapshots.adopt(list(self._replicated), self._job.moment)
        except VolumeError as error:
            logger.warning("taking new snapshots: %s", error)
            return ""
        return self._job.moment

    def _save_dumps(self, volume: str) -> bool:
        """Save the dumps of a volume; returns whether they replace its files, because no other unit writes to it."""
        writers = self._writers[volume]
        for writer in {writer.dump: writer for writer in writers if writer.dump}.values():  # replicas need only one
            with self._reporting(volume):
                options = self._options(volume, SAFE_TAG, DUMP_TAG + writer.unit, is_dump=True)
                repository.save_dump(partial(self._dump, volume, writer), options)
                self._has_saved = True
                logger.info("%s: saved the dump of %s", volume, writer.unit)
        return bool(writers) and all(writer.dump for writer in writers) and volume not in self._failed

    def _dump(self, volume: str, writer: Writer) -> Iterator[bytes]:
        with ExitStack() as cleanup:
            left = DUMP_BYTES + DUMP_FACTOR * (
                self._replicated.get(volume) or size_of(self._open(volume, cleanup).folder)
            )
        for piece in self._host.dump(writer):
            if (left := left - len(piece)) < 0:
                raise VolumeError(f"the dump of {writer.unit} is over {DUMP_FACTOR} times as large as the volume")
            if self._moment and self._snapshots is not None:
                self._snapshots.check_room()
            yield piece

    @contextmanager
    def _saving_snapshots(self, volumes: list[str]) -> Iterator[None]:
        """Take snapshots before the block, so that they are close to its capture, and save them after it."""
        if self._snapshots is None or not volumes:
            yield
            return
        try:
            began = time_of(self._moment) if self._moment else time.time()
            writers = {volume: self._writers[volume] for volume in volumes}
            apart = {} if self._moment else take(self._base, self._snapshots, writers, self._job.max_pause)
            yield
            for volume in volumes:
                with self._reporting(volume):
                    self._save_snapshot(
                        volume, self._snapshots.mount(volume), apart.get(volume), began, self._snapshots.check_room
                    )
        finally:
            with suppress(VolumeError):  # the host deletes them later
                self._snapshots.release(volumes)

    def _save_snapshot(
        self, volume: str, folder: str, why: NotCaptured | None, taken: float, check: Callable[[], None]
    ) -> None:
        if os.path.islink(folder):  # the guard below a mount
            raise VolumeError("this service does not see new mounts; run 'mount --make-rshared /', as systemd does")
        if not self._upload(volume, folder, UNSAFE_TAG + why.cause.name if why else SAFE_TAG, True, taken, check):
            return
        logger.info("%s: saved a snapshot", volume)
        if why:
            self._unsafe.append(why.cause)
            logger.warning("%s: it may not fit the other volumes of its units, because %s", volume, why)

    def _save_files(self, volumes: list[str]) -> None:
        with ExitStack() as cleanup:
            opened: dict[str, VolumeDirectory] = {}
            for volume in volumes:
                with self._reporting(volume):
                    opened[volume] = self._open(volume, cleanup)
            before = {volume: _fingerprint(directory) for volume, directory in opened.items()}
            copies = capture(self._base, opened, self._find_writers, self._job.max_pause, cleanup)
            for volume, why in self._save_copies(copies).items():
                with self._reporting(volume):
                    self._save_live(volume, opened[volume], why, before[volume])

    def _find_writers(self, volumes: list[str]) -> Callable[[], set[int]]:
        with suppress(VolumeError):  # a backup outlives its host process
            self._writers = self._host.writers(self._job.volumes, HOST_AGAIN_S)
        units = {writer.unit for volume in volumes for writer in self._writers[volume]}
        return partial(processes.of_units, self._base, units)

    def _save_copies(self, copies: dict[str, Scratch | NotCaptured]) -> dict[str, NotCaptured]:
        """Save and delete the copies, but give them up if their units need the space; returns what is not saved."""
        left = {volume: copy for volume, copy in copies.items() if isinstance(copy, NotCaptured)}
        waiting = {volume: copy for volume, copy in copies.items() if isinstance(copy, Scratch)}

        def check_room() -> None:
            for copy in waiting.values():
                copy.check_room()

        for volume, copy in list(waiting.items()):
            try:
                with self._reporting(volume):
                    if self._upload(volume, f"{path_of(copy.folder)}/{TREE}", SAFE_TAG, True, copy.instant, check_room):
                        logger.info("%s: saved one instant", volume)
            except NotCaptured as error:
                left[volume] = error
            waiting.pop(volume).close()
        return left

    def _save_live(self, volume: str, directory: VolumeDirectory, why: NotCaptured, before: bytes | None) -> None:
        """Save the files as they are found.  That is safe only if none has changed since before the capture."""
        logger.warning("%s: reading live files, because %s", volume, why)
        tag = UNSAFE_TAG + why.cause.name
        may_be_safe = before is not None and before == _fingerprint(directory)
        if not (snapshot := self._upload(volume, path_of(directory.folder), tag, may_be_safe, time.time())):
            return
        if may_be_safe and before == _fingerprint(directory):
            repository.note_fact(snapshot, Fact.SAFE)
            logger.info("%s: saved one instant, since no file has changed", volume)
        else:
            self._unsafe.append(why.cause)
            logger.warning("%s: the backup is unsafe. %s", volume, why.cause.remedy)

    def _upload(
        self,
        volume: str,
        folder: str,
        tag: str,
        reads_all: bool,
        instant: float,
        check: Callable[[], None] = lambda: None,
    ) -> str:
        """Returns the backup's id, if one is made.  Unless it ``reads_all``, restic trusts the times of files."""
        info = os.stat(folder)
        root = f"{backups.ROOT_TAG}{info.st_uid}:{info.st_gid}:{stat.S_IMODE(info.st_mode):o}"
        options = [*self._options(volume, tag, root, *_layout_tags(folder)), repository.time_option(instant)]
        if reads_all:
            options.append("--force")
        if any(not name.startswith(backups.STAGING_PREFIX) for name in os.listdir(folder)):
            snapshot, self._has_saved = repository.save_files(folder, options, check), True
            return snapshot
        if self._job.series:  # it needs every volume; restic refuses an empty directory, and restores skip this name
            with tempfile.TemporaryDirectory() as other:
                Path(other, f"{backups.STAGING_PREFIX}empty").touch()
                return repository.save_files(other, options, check)
        if any(one.volume == volume and not one.series for one in repository.snapshots()):
            raise VolumeError("it is empty, but has had data; its backups are kept")
        logger.info("%s: the volume has no data yet", volume)
        return ""

    def _options(self, volume: str, *tags: str, is_dump: bool = False) -> list[str]:
        host = host_name(volume, self._job.series, is_dump)
        tags += (RUN_TAG + self._id, f"{POLICY_TAG}{self._job.rules}", *self._job.tags)
        migration = max((writer.failed_migration for writer in self._writers[volume]), default=0)
        if migration and catalog.migration_tag(migration) not in tags:
            tags += (catalog.migration_tag(migration),)
        if self._moment and volume in self._replicated and not is_dump:
            tags += (MOMENT_TAG + self._moment,)
        return [f"--host={host}", *(f"--tag={tag}" for tag in tags)]

    def _open(self, volume: str, cleanup: ExitStack) -> VolumeDirectory:
        if has_disappeared(self._base, volume):  # an empty one in its place must not become the latest backup
            raise VolumeError(f"it has disappeared from this machine; {presence.remedy(volume)}")
        if not volume.startswith("/") and (path := Path(self._locator.path(volume))).is_mount():  # also by a driver
            folder, parent = (os.open(one, os.O_DIRECTORY) for one in (path, path.parent))
            cleanup.callback(os.close, folder)
            cleanup.callback(os.close, parent)
            return VolumeDirectory(folder, parent, path.name, is_new=False)
        try:
            return cleanup.enter_context(self._locator.open(volume))
        except NotADirectoryError:
            raise VolumeError(f"it leads to {os.path.realpath(volume)}: links are not followed") from None

    @contextmanager
    def _reporting(self, volume: str) -> Iterator[None]:
        try:
            yield
        except (VolumeError, OSError) as error:
            logger.warning("%s: %s", volume, error)
            self._failed[volume] = str(error)


def _layout_tags(folder: str) -> list[str]:
    try:
        return layout.scan(folder).tags()
    except (OSError, RecursionError) as error:  # restic reports the files that cannot be read
        logger.warning("warning: holes and the attributes of the top directory are not saved: %s", error)
        return []


def _fingerprint(directory: VolumeDirectory) -> bytes | None:
    return fingerprint(directory.folder, processes.mapped_inodes(processes.all_processes()))
