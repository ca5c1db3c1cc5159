"""Uploads the copies that borrow files from their live volumes, and decides whether the capture must be repeated.

Such a snapshot is saved as unsafe. A note makes it safe once no borrowed file of any volume has been found changed, so
neither a crash nor a repeated capture leaves safe snapshots of different instants.
"""

from __future__ import annotations

import hashlib
import logging
import time
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

import msgspec

from argosy_core.rules.backups import readings
from argosy_core.rules.backups.cautions import Caution, Experience
from argosy_core.rules.backups.jobs import BackupJob, NotCaptured, Unsafe
from argosy_core.rules.backups.notes import Fact, fact_tags
from argosy_core.rules.backups.policy import KEEP_ALL
from argosy_core.rules.backups.readings import Reading
from kernel.ports.backups import Snapshot
from kernel.ports.protocols import VolumeError
from kernel.util.atomic_file import write_atomically

from ..volumes.paths import VolumeDirectory
from . import loans as lending
from . import mounts, repository
from .loans import Inode, Loans
from .scratch import Scratch

logger = logging.getLogger("argosy.backup")

#: The most captures that borrow files. The next one copies everything.
ATTEMPTS_MAX = 3
_BOOT_ID = Path("/proc/sys/kernel/random/boot_id")
#: The folder in the host's directory with a file for each volume whose backups have lately been repeated.
_EXPERIENCES = "backup.repeated"

#: Saves a volume's folder as unsafe, with further options of restic, its instant and a check. Returns the id.
Upload = Callable[[str, str, Sequence[str], float, Callable[[], None]], str]


class Borrowing:
    """The captures of one backup."""

    def __init__(self, job: BackupJob, base: Path, volumes: Mapping[str, VolumeDirectory], upload: Upload) -> None:
        self._job = job
        self._base = base
        self._volumes = volumes
        self._upload = upload
        self._attempts_left = ATTEMPTS_MAX if mounts.is_possible() else 0
        self._loans: dict[str, Loans] = {}
        #: The files that have spoiled an attempt, and are copied from then on.
        self._changed: defaultdict[str, set[Inode]] = defaultdict(set)
        self._experiences = {volume: _read_experience(base, volume).at(time.time()) for volume in volumes}
        self._cautions = {volume: experience.caution for volume, experience in self._experiences.items()}
        self._readings: dict[str, Reading] = {}
        #: The ids of the snapshots that have not become safe.
        self._unconfirmed: list[str] = []
        #: The ids of those whose borrowed files have not changed, for the caller's note.
        self.confirmed: list[str] = []
        #: The error of each volume whose upload has failed in the last attempt.
        self.errors: dict[str, VolumeError] = {}

    def choose(self, volume: str, copy: Scratch) -> Loans:
        """Return the files that the present capture need not copy."""
        if not self._attempts_left:
            return Loans()
        folder = self._volumes[volume].folder
        self._loans[volume] = lending.choose(folder, self._changed[volume], self._cautions[volume], copy.check_room)
        return self._loans[volume]

    def save(self, copies: Mapping[str, Scratch | NotCaptured]) -> list[str] | None:
        """Upload the copies with borrowed files, and return their volumes, or None if the capture must be repeated."""
        loans = self._loans
        self._loans = {}
        self.errors = {}
        self._attempts_left = max(0, self._attempts_left - 1)
        is_slow = any(isinstance(copy, NotCaptured) and copy.cause is Unsafe.TOO_SLOW for copy in copies.values())
        if is_slow and any(one.has_recalled for one in loans.values()):
            self._give_up("files that had been idle were changed just before the pause")
            return None
        made = {volume: copy for volume, copy in copies.items() if isinstance(copy, Scratch)}
        borrowers = [volume for volume in made if volume in loans and loans[volume].places]
        earlier = len(self._unconfirmed)
        saved: dict[str, str] = {}
        try:
            for volume in borrowers:
                try:
                    if changed := self._read(volume, made, loans[volume]):
                        self._repeat_with(volume, changed, loans[volume])
                        return None
                    saved[volume] = self._unconfirmed[-1]
                except VolumeError as error:
                    self.errors[volume] = error
        except (NotCaptured, OSError, RecursionError) as error:
            if not isinstance(error, NotCaptured):  # A machine that refuses mounts will do so again.
                self._cautions[volume] = Caution.ALL
            self._give_up(str(error))
            return None
        self._confirm(saved, loans)
        del self._unconfirmed[earlier:]
        return borrowers

    def remember(self) -> None:
        """Record what each volume has needed, so that not every backup pauses its units several times."""
        for volume, experience in self._experiences.items():
            _write_experience(self._base, volume, experience.after(self._cautions[volume], time.time()))

    def discard_unconfirmed(self) -> None:
        """Delete the snapshots of spoiled attempts, or mark them so that they displace no backup."""
        if not self._unconfirmed:
            return
        if self._job.rules.keep != KEEP_ALL:
            with suppress(VolumeError):  # The repository is in use, or append-only.
                repository.restic().run(["forget", "--quiet", *self._unconfirmed], gives_up=repository.NOT_REMOVED)
        with suppress(VolumeError):  # They stay unsafe.
            if left := _find(self._unconfirmed):
                repository.save_note(fact_tags(left, Fact.INCOMPLETE))

    def _read(self, volume: str, copies: Mapping[str, Scratch], loans: Loans) -> set[Inode]:
        """Upload one copy, and return its borrowed files that have changed."""

        def upload(folder: str, check_interruption: Callable[[], None]) -> None:
            def check() -> None:
                check_interruption()
                for copy in copies.values():
                    copy.check_room()

            self._upload_changes(volume, folder, copies[volume].instant, check)

        return mounts.read_with_loans(self._volumes[volume].folder, copies[volume].folder, loans, upload)

    def _upload_changes(self, volume: str, folder: str, instant: float, check: Callable[[], None]) -> None:
        boot = _BOOT_ID.read_text().strip()
        reading = self._readings.get(volume)
        if reading is None:
            reading = readings.plan(repository.snapshots(), volume, self._job.series, boot, time.time())
        try:
            snapshot = self._upload(volume, folder, _options(reading), instant, check)
        except VolumeError as error:
            if not reading.parent:
                raise
            logger.warning("%s: reading all files, in case the last backup is deleted or damaged: %s", volume, error)
            reading = Reading("", int(time.time()), boot)
            snapshot = self._upload(volume, folder, _options(reading), instant, check)
        self._unconfirmed.append(snapshot)
        # A repetition may rely on this snapshot, because it copies the files that turn out to have changed.
        self._readings[volume] = reading._replace(parent=snapshot)

    def _confirm(self, saved: Mapping[str, str], loans: Mapping[str, Loans]) -> None:
        self.confirmed += saved.values()
        for volume in saved:
            logger.info("%s: saved one instant; %d unchanged files needed no copy", volume, len(loans[volume].places))

    def _repeat_with(self, volume: str, changed: set[Inode], loans: Loans) -> None:
        self._changed[volume] |= changed
        self._cautions[volume] = self._cautions[volume].raised()
        example = loans.places[min(changed)][0]
        how = "with a copy of more files" if self._attempts_left else "with a copy of all files"
        logger.info("%s: %r has changed since the pause, so the backup is repeated %s", volume, example, how)

    def _give_up(self, why: str) -> None:
        self._attempts_left = 0
        logger.warning("repeating the backup with a copy of all files: %s", why)


def _experience_file(base: Path, volume: str) -> Path:
    return base / _EXPERIENCES / hashlib.sha256(volume.encode()).hexdigest()


def _read_experience(base: Path, volume: str) -> Experience:
    try:
        return msgspec.json.decode(_experience_file(base, volume).read_bytes(), type=Experience)
    except OSError, msgspec.DecodeError:
        return Experience()


def _write_experience(base: Path, volume: str, experience: Experience) -> None:
    path = _experience_file(base, volume)
    with suppress(OSError):  # Without the file, the next backup only costs more.
        if experience == Experience():
            path.unlink()
        else:
            path.parent.mkdir(0o700, exist_ok=True)
            write_atomically(path, msgspec.json.encode(experience))


def _options(reading: Reading) -> list[str]:
    return [f"--tag={reading.tag}", f"--parent={reading.parent}" if reading.parent else "--force"]


def _find(ids: list[str]) -> list[Snapshot]:
    return [snapshot for snapshot in repository.snapshots() if snapshot.id.startswith(tuple(ids))]
