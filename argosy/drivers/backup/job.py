"""Backs up the volumes of one machine, for ``volume backup`` or as a *capture* of an application's backup.

1. Save the output of the units' dump commands.
2. Snapshot the replicated volumes in the storage, unless the application's backup has done that.
3. Copy the local volumes into scratch directories, pausing their units for the last changes (see ``capture.py``).
   Files that have not changed lately are borrowed from the volume instead (see ``borrowing.py``).
4. Upload those copies. A volume that could not be copied is read while it is in use, and marked unsafe if it changes.
5. Upload the snapshots of step 2, and delete them.
6. Record in one note which uploads have succeeded.  Until then they are unproved (see
``argosy_core/rules/backups/notes.py``).
7. Check the repository and delete expired backups, unless the application's backup does that.

No step changes a volume's data. After a crash, the repository has a snapshot for each upload that had ended, and none
for the others. A pause ends with this process. Scratch directories stay until ``scratch.sweep`` finds them, and the
snapshots in the storage until the host or the leader deletes them.
"""

from __future__ import annotations

import logging
import os
import stat
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Protocol
from uuid import uuid4

from msgspec.structs import replace

from argosy_core.rules.backups import catalog, dump_checks
from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.backups.history import cost_tag
from argosy_core.rules.backups.jobs import (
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
from argosy_core.rules.backups.notes import UNCHECKED_PIPE_TAG, Fact, fact_tags
from argosy_core.rules.backups.policy import POLICY_TAG
from argosy_core.rules.backups.staging_names import PLACEHOLDER, is_staging
from argosy_core.rules.storage.snapshots import time_of
from argosy_core.rules.volumes import presence
from argosy_core.rules.volumes.writers import Writer
from kernel.ports.backups import UNCHECKED_PIPE, Snapshot
from kernel.ports.protocols import VolumeError

from ..restic import layout
from ..volumes.paths import VolumeDirectory, VolumeLocator, path_of, size_of
from ..volumes.presence import has_disappeared
from . import processes, repository, upkeep
from .borrowing import Borrowing
from .capture import capture
from .mirror import TREE
from .pause import paused_within
from .scratch import Scratch
from .snapshots import Snapshots, take
from .tree import fingerprint

logger = logging.getLogger("argosy.backup")

#: Seconds for which a backup waits for its host process at the beginning, and around the pause.
HOST_S = 60.0
HOST_AGAIN_S = 0.5
#: A dump may have so many bytes, and so many times the size of its volume more: an endless one fills the repository.
DUMP_BYTES = 2**30
DUMP_FACTOR = 100
#: Notes tell a run's snapshots of one volume apart by their milliseconds, so each repeated upload is dated later.
_APART_S = 0.002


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
        #: The sizes of the job's replicated volumes.
        self._replicated: dict[str, int] = {}
        #: The name of the snapshots that they are read from, if those were taken for the whole application.
        self._moment = ""
        self._id = uuid4().hex
        self._writers: dict[str, list[Writer]] = {}
        self._unsafe: list[Unsafe] = []
        self._failed: dict[str, str] = {}  # the error of each volume
        self._attempts: Counter[str] = Counter()  # the uploads of each volume
        self._uploads: dict[str, Snapshot] = {}  # by id, with the fields by which notes name them
        self._facts: list[tuple[str, Fact]] = []  # for the note of step 6
        self._has_saved = False
        self._dump_s = 0.0
        self._dumps_ended = time.monotonic()

    def run(self, creates_repository: bool = True) -> int:
        """Take all steps, and return the service's exit status or raise :class:`VolumeError`."""
        if creates_repository:
            repository.ensure()
        else:
            repository.require()
        self._save()
        is_capture = bool(catalog.application_of(self._job.series))
        flaw = None if is_capture else self._tend_repository()
        if is_capture:  # The application's backup reads only the last lines of this log.
            for volume, error in self._failed.items():
                logger.warning("error: the backup of %s has failed: %s", volume, error)
        if self._failed:
            return 1
        return exit_status(next(iter(self._unsafe), None), flaw)

    def _tend_repository(self) -> Flaw | None:
        """Take step 7, and return the worst flaw. The backup is repeated after a repair of the repository."""
        rules = self._job.rules
        if self._job.is_frequent and upkeep.makes_room(rules, self._is_own, "\n".join(self._failed.values())):
            self._save()
        was_repaired = upkeep.repairs_cause(rules, " ".join(self._failed.values()))
        if was_repaired:
            self._save()
        flaw = upkeep.after_backup(rules, self._is_own, self._save, self._job.is_frequent) if self._has_saved else None
        return Flaw.REPAIRED if was_repaired and flaw is not Flaw.DAMAGED else flaw

    def _is_own(self, snapshot: Snapshot) -> bool:
        return snapshot.volume in self._job.volumes and snapshot.series == self._job.series

    def _save(self) -> None:
        """Take steps 1 to 6, and note which volumes have failed or are unsafe."""
        job = self._job
        self._id = uuid4().hex
        self._unsafe.clear()
        self._failed.clear()
        self._writers = self._host.writers(job.volumes, HOST_S)
        self._replicated = self._snapshots.sizes(job.volumes) if self._snapshots else {}
        self._moment = self._adopt_moment()  # This comes first, because the dumps may take hours.
        volumes = []
        began = time.monotonic()
        for volume in job.volumes:
            dumps_suffice = self._save_dumps(volume)
            if job.with_files or not dumps_suffice:
                volumes.append(volume)
        self._dumps_ended = time.monotonic()
        has_dumps = any(writer.dump for writers in self._writers.values() for writer in writers)
        self._dump_s = self._dumps_ended - began if has_dumps else 0.0
        try:
            with self._saving_snapshots([volume for volume in volumes if volume in self._replicated]):
                self._save_files([volume for volume in volumes if volume not in self._replicated])
        finally:
            self._record_success()

    def _record_success(self) -> None:
        """Take step 6.  Without that note, the backups of all these volumes have failed."""
        facts = [(self._uploads[snapshot], fact) for snapshot, fact in self._facts]
        self._facts = []
        try:
            if facts:
                repository.save_note([tag for snapshot, fact in facts for tag in fact_tags([snapshot], fact)])
        except VolumeError as error:
            for volume in sorted({snapshot.volume for snapshot, _ in facts}):
                self._fail(volume, f"the backup does not count, because its success could not be recorded: {error}")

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
        """Save the dumps of a volume; returns whether they are reliable and cover all its writers."""
        writers = self._writers[volume]
        suffice = bool(writers) and all(writer.dump for writer in writers)
        for writer in {writer.dump: writer for writer in writers if writer.dump}.values():  # replicas need only one
            command = dump_checks.checked(writer.dump)
            if not command.is_reliable:
                suffice = False
                logger.warning("%s: saving the files too; in the dump of %s, %s", volume, writer.unit, UNCHECKED_PIPE)
            with self._reporting(volume):
                tag = SAFE_TAG if command.is_reliable else UNCHECKED_PIPE_TAG
                options = self._options(volume, tag, DUMP_TAG + writer.unit, is_dump=True)
                repository.save_dump(partial(self._dump, volume, replace(writer, dump=command.words)), options)
                self._has_saved = True
                logger.info("%s: saved the dump of %s", volume, writer.unit)
        return suffice and volume not in self._failed

    def _dump(self, volume: str, writer: Writer) -> Iterator[bytes]:
        """Yield the output of a unit's dump command, and fail if it is empty or implausibly large for its volume."""
        with ExitStack() as cleanup:
            bytes_left = DUMP_BYTES + DUMP_FACTOR * (
                self._replicated.get(volume) or size_of(self._open(volume, cleanup).folder)
            )
        head = b""
        for piece in self._host.dump(writer):
            head += piece[: dump_checks.HEAD_BYTES - len(head)]
            bytes_left -= len(piece)
            if bytes_left < 0:
                raise VolumeError(f"the dump of {writer.unit} is over {DUMP_FACTOR} times as large as the volume")
            if self._moment and self._snapshots is not None:
                self._snapshots.check_room()
            yield piece
        if dump_checks.is_empty(head):
            how = " apart from the compression" if head else ""
            raise VolumeError(f"the dump command of {writer.unit} has failed: its standard output is empty{how}")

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
        self, volume: str, folder: str, why_apart: NotCaptured | None, taken: float, check: Callable[[], None]
    ) -> None:
        """Upload a mounted snapshot. ``why_apart`` is set if it was not taken in one pause with the others."""
        if os.path.islink(folder):  # the guard below a mount
            raise VolumeError("this service does not see new mounts; run 'mount --make-rshared /', as systemd does")
        tag = UNSAFE_TAG + why_apart.cause.name if why_apart else SAFE_TAG
        if not self._upload(volume, folder, tag, reads_all=True, instant=taken, check=check):
            return
        logger.info("%s: saved a snapshot", volume)
        if why_apart:
            self._unsafe.append(why_apart.cause)
            logger.warning("%s: it may not fit the other volumes of its units, because %s", volume, why_apart)

    def _save_files(self, volumes: list[str]) -> None:
        """Copy local volumes and upload them (steps 3 and 4)."""
        with ExitStack() as cleanup:
            opened: dict[str, VolumeDirectory] = {}
            for volume in volumes:
                with self._reporting(volume):
                    opened[volume] = self._open(volume, cleanup)
            fingerprints = {volume: _fingerprint(directory) for volume, directory in opened.items()}
            borrowing = Borrowing(self._job, self._base, opened, self._upload_unconfirmed)
            for volume, why in self._save_instant(opened, borrowing).items():
                with self._reporting(volume):
                    self._save_live(volume, opened[volume], why, fingerprints[volume])
            borrowing.remember()
            borrowing.discard_unconfirmed()

    def _save_instant(self, opened: dict[str, VolumeDirectory], borrowing: Borrowing) -> dict[str, NotCaptured]:
        """Capture the volumes until no borrowed file changes, and upload them. Return as :meth:`_save_copies` does."""
        while True:
            with ExitStack() as cleanup:
                copies = capture(self._base, opened, self._find_writers, self._job.max_pause, cleanup, borrowing.choose)
                if (done := borrowing.save(copies)) is None:
                    continue
                self._facts += [(one, fact) for one in borrowing.confirmed for fact in (Fact.PROVED, Fact.SAFE)]
                for volume in done:
                    with self._reporting(volume):
                        if volume in borrowing.errors:
                            raise borrowing.errors[volume]
                return self._save_copies({volume: copy for volume, copy in copies.items() if volume not in done})

    def _upload_unconfirmed(
        self, volume: str, folder: str, options: Sequence[str], instant: float, check: Callable[[], None]
    ) -> str:
        tag = UNSAFE_TAG + Unsafe.CANNOT_COPY.name
        return self._upload_unproved(volume, folder, tag, instant, check, options)

    def _find_writers(self, volumes: list[str]) -> Callable[[], set[int]]:
        """Return a function that finds the current processes of the units that write to these volumes."""
        with suppress(VolumeError):  # a backup outlives its host process
            self._writers = self._host.writers(self._job.volumes, HOST_AGAIN_S)
        units = {writer.unit for volume in volumes for writer in self._writers[volume]}
        return partial(processes.of_units, self._base, units)

    def _save_copies(self, copies: dict[str, Scratch | NotCaptured]) -> dict[str, NotCaptured]:
        """Upload and delete the copies, and return the volumes that must be read live instead, with the reasons.

        A copy is given up if the disk runs short of space, which the units may need.
        """
        without_copy = {volume: copy for volume, copy in copies.items() if isinstance(copy, NotCaptured)}
        waiting = {volume: copy for volume, copy in copies.items() if isinstance(copy, Scratch)}

        def check_room() -> None:
            for copy in waiting.values():
                copy.check_room()

        for volume, copy in list(waiting.items()):
            try:
                with self._reporting(volume):
                    folder = f"{path_of(copy.folder)}/{TREE}"
                    if self._upload(volume, folder, SAFE_TAG, reads_all=True, instant=copy.instant, check=check_room):
                        logger.info("%s: saved one instant", volume)
            except NotCaptured as error:
                without_copy[volume] = error
            waiting.pop(volume).close()
        return without_copy

    def _save_live(self, volume: str, directory: VolumeDirectory, why: NotCaptured, before: bytes | None) -> None:
        """Save the files as they are found.  That is safe only if none has changed since before the capture."""
        logger.warning("%s: reading live files, because %s", volume, why)
        tag = UNSAFE_TAG + why.cause.name
        may_be_safe = before is not None and before == _fingerprint(directory)
        snapshot = self._upload(volume, path_of(directory.folder), tag, may_be_safe, time.time())
        if not snapshot:
            return
        if may_be_safe and before == _fingerprint(directory):
            self._facts.append((snapshot, Fact.SAFE))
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
        """As :meth:`_upload_unproved`, for a snapshot that step 6 proves.

        Unless ``reads_all`` is set, restic skips the files whose times have not changed.
        """
        if snapshot := self._upload_unproved(volume, folder, tag, instant, check, ["--force"] if reads_all else []):
            self._facts.append((snapshot, Fact.PROVED))
        return snapshot

    def _upload_unproved(
        self, volume: str, folder: str, tag: str, instant: float, check: Callable[[], None], more_options: Sequence[str]
    ) -> str:
        """Upload a folder, and return the id of its snapshot, or an empty string if the volume has no data yet."""
        info = os.stat(folder)
        root = f"{backups.ROOT_TAG}{info.st_uid}:{info.st_gid}:{stat.S_IMODE(info.st_mode):o}"
        moment = round(instant + self._attempts[volume] * _APART_S, 3)
        self._attempts[volume] += 1
        options = [*self._options(volume, tag, root, *_layout_tags(folder)), repository.time_option(moment)]
        if snapshot := self._save_folder(volume, folder, [*options, *more_options], check):
            self._uploads[snapshot] = Snapshot(snapshot, volume, moment, run=self._id, series=self._job.series)
        return snapshot

    def _save_folder(self, volume: str, folder: str, options: Sequence[str], check: Callable[[], None]) -> str:
        if any(not is_staging(name) for name in os.listdir(folder)):
            snapshot = repository.save_files(folder, options, check)
            self._has_saved = True
            return snapshot
        if self._job.series:
            # A series needs every volume, but restic refuses an empty directory. Restores skip this file.
            with tempfile.TemporaryDirectory() as other:
                Path(other, PLACEHOLDER).touch()
                return repository.save_files(other, options, check)
        if any(earlier.volume == volume and not earlier.series for earlier in repository.snapshots()):
            raise VolumeError("it is empty, but has had data; its backups are kept")
        logger.info("%s: the volume has no data yet", volume)
        return ""

    def _options(self, volume: str, *tags: str, is_dump: bool = False) -> list[str]:
        """Return the options with which restic labels a snapshot of a volume."""
        host = host_name(volume, self._job.series, is_dump)
        tags += (RUN_TAG + self._id, f"{POLICY_TAG}{self._job.rules}", *self._job.tags)
        migration = max((writer.failed_migration for writer in self._writers[volume]), default=0)
        if migration and catalog.migration_tag(migration) not in tags:
            tags += (catalog.migration_tag(migration),)
        if not is_dump:
            tags += (cost_tag(paused_within(self._base, time.monotonic() - self._dumps_ended), self._dump_s),)
        if self._moment and volume in self._replicated and not is_dump:
            tags += (MOMENT_TAG + self._moment,)
        return [f"--host={host}", *(f"--tag={tag}" for tag in tags)]

    def _open(self, volume: str, cleanup: ExitStack) -> VolumeDirectory:
        """Open a volume's directory until ``cleanup`` ends."""
        if has_disappeared(self._base, volume):  # an empty one in its place must not become the latest backup
            raise VolumeError(f"it has disappeared from this machine; {presence.remedy(volume)}")
        if not volume.startswith("/") and (path := Path(self._locator.path(volume))).is_mount():  # also by a driver
            folder, parent = (os.open(directory, os.O_DIRECTORY) for directory in (path, path.parent))
            cleanup.callback(os.close, folder)
            cleanup.callback(os.close, parent)
            return VolumeDirectory(folder, parent, path.name, is_new=False)
        try:
            return cleanup.enter_context(self._locator.open(volume))
        except NotADirectoryError:
            raise VolumeError(f"it leads to {os.path.realpath(volume)}: links are not followed") from None

    @contextmanager
    def _reporting(self, volume: str) -> Iterator[None]:
        """Record an error in the block as the failure of one volume, so that the others are still saved."""
        try:
            yield
        except (VolumeError, OSError) as error:
            self._fail(volume, str(error))

    def _fail(self, volume: str, error: str) -> None:
        logger.warning("%s: %s", volume, error)
        self._failed[volume] = error


def _layout_tags(folder: str) -> list[str]:
    try:
        return layout.scan(folder).tags()
    except (OSError, RecursionError) as error:  # restic reports the files that cannot be read
        logger.warning("warning: holes and the attributes of the top directory are not saved: %s", error)
        return []


def _fingerprint(directory: VolumeDirectory) -> bytes | None:
    return fingerprint(directory.folder, processes.mapped_inodes(processes.all_processes()))
