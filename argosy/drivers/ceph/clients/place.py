"""A volume's directory on this machine: its mount point, the guard below that, and the record of its client."""

from __future__ import annotations

import threading
import time
from contextlib import suppress
from functools import cache
from pathlib import Path

import msgspec

from kernel.ports.replicated import StorageError, Stored
from kernel.util import presence
from kernel.util.atomic_file import write_atomically

from .mount_table import mount_at, mount_table
from .programs import FORCED_S, Programs

#: Seconds for which a failed unmount is repeated, and between two attempts.
_BUSY_S = 2.0
_AGAIN_S = 0.25


class ClientRecord(msgspec.Struct):
    """What the next host process needs in order to adopt a client."""

    volume: Stored
    boot: str
    in_kernel: bool
    image: str  # the volume's name, or that of a snapshot's clone: ``IMAGE+RANDOM``
    address: str = ""  # empty until it is attached
    pid: int = 0  # of a FUSE client,
    started: str = ""  # and its start time
    was_mounted: bool = False
    sync: bool = True
    is_relaxed: bool = False
    flusher: tuple[int, str] | None = None  # the id and the start time of the process of ``writeback.py``


@cache
def boot_id() -> str:
    """What tells this boot from all others."""
    return Path("/proc/sys/kernel/random/boot_id").read_text().strip()


class Place:
    """``mount/data`` has the files; ``runtime`` lasts as long as the client, and ``source`` is its own mount."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.runtime = folder / "client"
        self.mount = folder / "mount"
        self.data = self.mount / "data"
        self.source = self.runtime / "source"
        self.programs = Programs()
        #: held while the attachment changes
        self.lock = threading.RLock()

    def load(self) -> ClientRecord | None:
        """The record of a client that was made since the machine booted."""
        try:
            record = msgspec.json.decode((self.runtime / "client.json").read_bytes(), type=ClientRecord)
        except FileNotFoundError, msgspec.DecodeError:
            return None
        return record if record.boot == boot_id() else None

    def save(self, record: ClientRecord) -> None:
        """Replace the record."""
        self.runtime.mkdir(0o700, exist_ok=True)
        write_atomically(self.runtime / "client.json", msgspec.json.encode(record))

    def guard(self) -> None:
        """Make ``data`` a link to itself, which nobody can open or take for a missing folder.  Nothing is mounted."""
        self.folder.parent.mkdir(0o700, parents=True, exist_ok=True)
        self.mount.mkdir(parents=True, exist_ok=True)
        if not self.data.is_symlink():
            with suppress(FileNotFoundError):
                self.data.rmdir()
            self.data.symlink_to(self.data.name)

    def unmount(self, folder: Path, force: bool) -> None:
        """Unmount a file system wherever it is bound, except at ``source`` unless that is the folder."""
        if (own := mount_at(folder)) is None:
            return
        same = [one.folder for one in mount_table().values() if one.device == own.device]
        for path in (*(one for one in reversed(same) if one not in (own.folder, str(self.source))), own.folder):
            self._unmount_path(path, force)

    def _unmount_path(self, path: str, force: bool) -> None:
        """A mount is busy for a moment whenever anything looks at it, such as the measurement of its usage."""
        command = ("umount", "--internal-only", "--no-canonicalize", path)
        deadline = time.monotonic() + _BUSY_S
        while True:
            try:
                if force:
                    self.programs.run(*command, "--lazy", timeout_s=FORCED_S)
                else:
                    self.programs.run(*command)
                return
            except StorageError:
                if not mount_at(Path(path)):  # it went with a peer, or only its last writes hang
                    return
                if force or time.monotonic() > deadline:
                    raise
            time.sleep(_AGAIN_S)

    def drop_copies(self) -> None:
        """Unmount the copies that other mount namespaces have inherited, by replacing the unused mount point."""
        self.guard()
        self.data.unlink()
        self.mount.rmdir()
        self.guard()

    def drop_source(self) -> None:
        """Remove the unused mount point ``source``, and with it the copies in other mount namespaces."""
        if presence.is_dir(self.source):
            self.source.rmdir()
        else:
            self.source.unlink(missing_ok=True)
