"""What must be proved before a restore empties a volume: that its backup and its present data can both come back."""

from __future__ import annotations

import os
import re
import stat
import tarfile
import tempfile
import time
from contextlib import suppress
from pathlib import Path

from msgspec.structs import replace

from argosy_core.rules.backups import expiry, holds
from argosy_core.rules.backups.jobs import CLUSTER_TAG, SAFE_TAG, host_name
from argosy_core.rules.backups.notes import AWAITS_PROOF_TAG, Fact
from argosy_core.rules.backups.staging_names import PLACEHOLDER
from argosy_core.rules.backups.volume_backups import BEFORE_RESTORE, ROOT_TAG
from argosy_core.rules.storage.snapshots import KEPT_S
from kernel.ports.backups import Repository, Snapshot
from kernel.ports.protocols import NotSaved, VolumeError

from ..restic import layout, temporary
from ..restic.process import Check, Damaged
from ..restic.reads import Reader
from ..storage.lineage import read_lineage
from . import restic
from .footprint import Footprint
from .paths import path_of
from .staging import entries

_PIECE_BYTES = 1024 * 1024
#: Seconds for which the backup of the present data waits for a lock, while the volume's units are stopped.
_LOCK_S = 300.0
_RETRY_S = 1.0
#: Seconds for which a hold must still last, or it is renewed.
_HOLD_S_MIN = KEPT_S - 86400.0
#: The errors that restic would retry for minutes in vain.
_HOPELESS = re.compile("no space left on device|read-only file system|Access Denied")
#: The exit status of a restic that has received SIGINT or SIGTERM.
_INTERRUPTED = 130


class Safeguards:
    """The steps in one repository. They block, and raise :class:`VolumeError`."""

    def __init__(self, repository: Repository, base: Path | None, cluster: str) -> None:
        """``base`` is the host's directory, and ``cluster`` the id of its cluster."""
        self._repository = repository
        self._base = base
        self._cluster = cluster
        self._restic = restic.driver(repository, base)

    def hold(self, snapshot: str) -> None:
        """Keep retention from deleting a backup.

        A repository that is read-only, full or locked takes no note. The backup must then be one that its rules keep.
        """
        listed = self._snapshots()
        backup = _chosen(listed, snapshot)
        soon = time.time() + _HOLD_S_MIN
        if backup.id in holds.held(listed, soon):
            return
        try:
            restic.note_about(self._restic, backup, [Fact.HELD])
        except VolumeError as error:
            as_owner = [replace(one, is_own=one.is_own or one.cluster == backup.cluster) for one in listed]
            if any(one.id == backup.id for one in expiry.expired(as_owner, soon)):
                raise VolumeError(
                    f"backup {snapshot[:8]} has expired, and cannot be kept from being deleted ({error}); "
                    "correct that, or choose another with --snapshot"
                ) from None

    def read_through(self, snapshot: str, block_bytes: int, check: Check) -> Footprint:
        """Read every file of a backup, which restic verifies. Return what it takes besides the files' data."""
        footprint = Footprint(block_bytes)
        self._restic.remove_dead_locks()
        reader = Reader(self._restic, snapshot, lambda: check)
        with restic.marking_damage(self._restic, snapshot):
            for member, read in reader.members(reader.find("/")):
                footprint.add(member.name, member.isdir(), len(os.fsencode(member.linkname)), member.size)
                check()
                with suppress(tarfile.TarError):  # The next entry reports that.
                    while read(_PIECE_BYTES):
                        check()
        return footprint

    def save(self, volume: str, folder: int, check: Check) -> str:
        """Back up an unused volume, read that back, hold it, and return its id.

        :class:`NotSaved` means that restic could not do it. Any other error is an interruption.
        An empty volume has nothing to lose, so it then gets no backup, and the id is empty.
        """
        self._forget_expired(volume)
        if entries(folder):
            return self._save(volume, folder, os.readlink(path_of(folder)), check)
        # The undo has to empty it again, but restic refuses an empty directory. Restores skip this file.
        with suppress(NotSaved), tempfile.TemporaryDirectory(dir=temporary.substitute()) as other:
            Path(other, PLACEHOLDER).touch()
            return self._save(volume, folder, other, check)
        return ""

    def _save(self, volume: str, folder: int, path: str, check: Check) -> str:
        """Save the files in ``path`` as those of the volume that is open as ``folder``."""
        snapshot = self._back_up(volume, folder, path, check)
        try:  # restic uploads nothing that its index lists, even if that is damaged.
            self.read_through(snapshot, layout.BLOCK_BYTES, check)
        except Damaged as error:
            raise NotSaved(f"{error}; the next backup repairs the repository") from None
        restic.note_about(self._restic, _chosen(self._snapshots(), snapshot), [Fact.PROVED, Fact.HELD])
        return snapshot

    def _back_up(self, volume: str, folder: int, path: str, check: Check) -> str:
        info = os.fstat(folder)
        root = f"{ROOT_TAG}{info.st_uid}:{info.st_gid}:{stat.S_IMODE(info.st_mode):o}"
        layout_tags = layout.scan(path_of(folder)).tags()
        owner = [CLUSTER_TAG + self._cluster] if self._cluster else []
        options = [f"--tag={tag}" for tag in (*owner, SAFE_TAG, AWAITS_PROOF_TAG, root, *layout_tags)]
        options += restic.staging_exclusions(path)
        arguments = ["backup", "--force", f"--host={host_name(volume, BEFORE_RESTORE, is_dump=False)}", *options, "."]
        deadline = time.monotonic() + _LOCK_S
        result = self._restic.attempt(arguments, path, check, gives_up=_HOPELESS)
        while result.status and "already locked" in result.errors and time.monotonic() < deadline:
            time.sleep(_RETRY_S)
            check()
            result = self._restic.attempt(arguments, path, check, gives_up=_HOPELESS)
        check()
        has_met_signal = "received, cleaning up" in result.errors + result.output.decode(errors="replace")
        if result.status < 0 or result.status == _INTERRUPTED or has_met_signal:
            raise VolumeError("the backup of the present data was interrupted")
        found = re.search(rb"^snapshot (\w+) saved", result.output, re.MULTILINE)
        if result.status or not found:
            raise NotSaved(result.message)
        return found[1].decode()

    def _forget_expired(self, volume: str) -> None:
        """Delete the volume's old ways back if the repository allows that now. The next pruning frees their space."""
        listed = self._snapshots()
        held = holds.held(listed, time.time())
        own = (one for one in listed if (one.volume, one.series) == (volume, BEFORE_RESTORE) and one.is_own)
        if expired := [one.id for one in own if one.id not in held and time.time() - one.time > KEPT_S]:
            with suppress(VolumeError):
                self._restic.run(["forget", "--quiet", *expired], gives_up=_HOPELESS)

    def _snapshots(self) -> list[Snapshot]:
        """All snapshots, with the notes."""
        ids = restic.snapshot_ids(self._repository)
        listed = restic.read_snapshots(self._repository, ids, self._cluster, self._base)
        return read_lineage(self._base, self._cluster).applied(listed)


def _chosen(listed: list[Snapshot], snapshot: str) -> Snapshot:
    for one in listed:
        if one.id.startswith(snapshot):
            return one
    raise VolumeError(f"backup {snapshot[:8]} has been deleted meanwhile; choose another with --snapshot")
