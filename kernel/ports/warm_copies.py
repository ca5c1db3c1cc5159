"""The port for a standby's *warm copies*: backups of another machine's volumes, restored ahead of a takeover."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Protocol

from msgspec import Struct

from .backups import Repository


class WarmCopy(Struct, frozen=True):
    """One volume as of one backup."""

    volume: str
    snapshot: str  # the id of the volume's own snapshot
    backup: str  # the id that users see: that of the application's backup, or else ``snapshot``
    data_time: float  # when the backup read the data, in seconds since 1970
    size: int = 0  # bytes


class WarmCopies(Protocol):
    """The copies on this machine.  The methods block, so ``Volumes.call`` runs them.  They raise ``VolumeError``.

    ``Volumes.fetch`` begins with a volume's copy if there is one, and ``Volumes.adopt`` uses one as it is.
    """

    def finished(self) -> list[WarmCopy]:
        """Return the copies that are whole."""

    def begun(self) -> list[str]:
        """Return the volumes that have a copy, finished or not."""

    def update(self, repository: Repository, wanted: Sequence[WarmCopy], keep_going: Callable[[], bool]) -> None:
        """Bring copies up to the parts of one backup.  After any failure, each finished one is as it was.

        It raises ``NoRoomForCopy`` rather than take the room that the machine needs for itself.
        """

    def remove(self, volume: str) -> None:
        """Delete a volume's copy, finished or not."""

    def give_way(self, needed: int = 0) -> list[str]:
        """Delete copies until the disk has its reserve and ``needed`` more bytes.  Return their volumes."""

    def free_bytes(self, volumes: Sequence[str]) -> int:
        """Return the room on the fullest disk that would get one of these volumes, including its reserve."""
