"""The port for replicated volumes, and its types.

A machine takes over a block volume in four steps, in this order:

1. ``fence`` every client that the cluster has recorded for it;
2. ``attach`` it, which makes a new client and writes nothing;
3. record that client, on condition that the record is still the one of step 1;
4. ``mount`` it.

Only a client that was made after the fence is sure to be answered by servers that know of it.  A shared volume skips
step 1, and a snapshot steps 1 and 3.

A block volume returns to a snapshot by continuing under a new name, as a clone of that snapshot: see :func:`successor`.
Its snapshots stay with it, whichever name it had when they were taken.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Literal, NamedTuple, Protocol

from ..errors import ArgosyError

#: ``block``: ext4 on an image, mounted on one machine; ``shared``: a folder that is mounted on many.
Kind = Literal["block", "shared"]
#: The names of volumes and snapshots in the storage.
NAME_PATTERN = r"[A-Za-z0-9][A-Za-z0-9_.-]{0,95}"
_SUCCESSOR = re.compile(r"(.+)\.r(\d+)-[0-9a-z]{6}")


class StorageError(ArgosyError):
    """The replicated storage refused something, or this machine cannot do it."""

    code = "storage"

    def __init__(self, text: str, errno: int = 0) -> None:
        super().__init__(text)
        self.errno = errno


class StorageTimeout(StorageError):
    """The storage did not answer in time; the request may still take effect."""


@dataclass(frozen=True, slots=True)
class Connection:
    """How a machine reaches the storage."""

    fsid: str
    monitors: tuple[str, ...]  # each ``IP:PORT``, of Ceph's protocol 2
    user: str  # without ``client.``
    key: str = field(repr=False)
    pool: str = "argosy"  # of block volumes
    file_system: str = "argosy"  # of shared volumes; empty if there is none


class Stored(NamedTuple):
    """A volume in the storage, or one of its snapshots.

    A name is never given to a second volume, since a frozen machine may carry out a deletion much later.
    """

    name: str
    kind: Kind = "block"
    snapshot: str = ""

    @property
    def label(self) -> str:
        """``NAME`` or ``NAME@SNAPSHOT``."""
        return f"{self.name}@{self.snapshot}" if self.snapshot else self.name


def lineage(name: str) -> tuple[str, int]:
    """The first name that a volume had in the storage, and how often it has been replaced by a clone."""
    found = _SUCCESSOR.fullmatch(name)
    return (found[1], int(found[2])) if found else (name, 0)


def successor(name: str, unique: str) -> str:
    """The name of a clone that may replace a volume.  ``unique``, of hexadecimal digits, tells attempts apart."""
    first, generation = lineage(name)
    return f"{first}.r{generation + 1}-{unique[:6].lower():0>6}"


class Attachment(NamedTuple):
    """A volume that is attached to this machine."""

    volume: Stored
    client: str  # its address, as ``fence`` takes it
    is_mounted: bool = False
    problem: str = ""  # why it will never work again; detach it by force, and begin anew
    is_relaxed: bool = False  # it should be mounted with ``sync``, and is not: see ``relax``


class Usage(NamedTuple):
    """The bytes of a mounted volume, as ``df`` shows them; and its inodes, if their number is limited."""

    size: int
    used: int
    inodes: int = 0
    inodes_used: int = 0


class StoredSnapshot(NamedTuple):
    """A snapshot of a volume."""

    name: str
    size: int  # the most bytes that it can keep from being freed


class Replicated(Protocol):
    """Replicated volumes, as one machine sees them.  ``call`` runs the methods, unless they say "at once".

    Each has a deadline, can be repeated after a crash, and raises :class:`StorageError`.  Attachments outlive the host
    process, but not a reboot.
    """

    def call[T](self, work: Callable[[], T], done: Callable[[T | None, BaseException | None], None]) -> None:
        """Do something off the actor's thread, beside other calls; ``done(value, error)`` is for ``Actor.outcome``."""

    def configure(self, connection: Connection | None) -> None:
        """At once: use these settings from now on, and connect in the background.  Repeating them costs nothing."""

    def path(self, volume: Stored) -> str:
        """At once: the folder with the data.  Unless the volume is mounted, it can be neither opened nor created."""

    def missing(self) -> str:
        """What this machine lacks to mount volumes, with the remedy; empty if nothing."""

    def probe(self, seconds: float, writes: bool = False, reconnects: bool = False) -> None:
        """Read some empty objects, or write them, within this time.  ``reconnects``: on a connection of its own."""

    def try_write(self, volume: Stored, seconds: float) -> None:
        """Complete a synced write to a volume that is mounted here, and all earlier writes, within this time."""
        raise StorageError("this storage cannot try a write")

    def create(self, volume: Stored, size: int) -> None:
        """Create an empty volume of so many bytes, unless it exists."""

    def delete(self, volume: Stored) -> None:
        """Delete a volume with its snapshots, if it exists.  Its clients must be detached or fenced."""

    def grow(self, volume: Stored, size: int) -> None:
        """Raise its size.  A block volume's file system grows now if it is mounted here, else at its next mount."""

    def fence(self, clients: Sequence[str]) -> None:
        """Make the storage refuse these clients for good."""

    def attach(self, volume: Stored) -> str:
        """Make a new client and return its address; if the volume is mounted here and works, return that client's."""

    def mount(self, volume: Stored, sync: bool = True) -> str:
        """Mount an attached volume, and return its path.  ``sync``: every write waits for its copies.

        The folder of a new volume is empty and belongs to root.  A snapshot is read-only.
        """

    def keep_writing_back(self, volume: Stored) -> None:
        """A block volume without ``sync`` begins to store its writes within 2 s; restore that if it has ended."""

    def repair(self, volume: Stored) -> str:
        """Repair the file system of a block volume that is attached and not mounted; returns the end of the report.

        It may discard damaged files.  ``mount`` fails with ``EUCLEAN`` if a volume needs this.
        """
        raise StorageError("this storage cannot repair volumes")

    def relax(self, volume: Stored) -> None:
        """Let writes to a mounted volume return before they are stored, until the next ``mount``; for bulk copies."""

    def detach(self, volume: Stored, force: bool = False) -> None:
        """Write everything out, unmount, and end the client, which then needs no fence.  Fails while it is in use.

        ``force`` needs no answer from the storage and drops what was not synced; the client must still be fenced.
        """

    def attachments(self) -> list[Attachment]:
        """What is attached here, also by an earlier host process.  It needs no answer from the storage."""

    def usage(self, volume: Stored) -> Usage:
        """How full a volume is that is mounted here."""

    def trim(self, volume: Stored) -> None:
        """Give the room of deleted files back to the storage; the volume is mounted here."""

    def flush(self, volume: Stored) -> None:
        """Write out what has not been synced, if the volume is mounted here."""

    def take_snapshot(self, volume: Stored, name: str) -> None:
        """Keep what a power cut would leave now, unless the snapshot exists.  Any machine can do so."""

    def snapshots(self, volume: Stored) -> list[StoredSnapshot]:
        """The snapshots of a volume, by name."""

    def has_snapshot(self, volume: Stored, name: str) -> bool:
        """Whether a volume has this snapshot.  A storage may answer that faster than it measures them all."""
        return any(found == name for found, _ in self.snapshots(volume))

    def delete_snapshot(self, volume: Stored, name: str) -> None:
        """Delete a snapshot, if it exists; its mounts break."""

    def roll_back(self, volume: Stored, name: str, keep_going: Callable[[int], bool] = lambda _: True) -> None:
        """Give a volume the files of a snapshot.  It is mounted here, so that a fence stops this too, and unused.

        After a failure the files are a mixture, until a roll-back succeeds.  ``keep_going`` gets the bytes so far.
        """

    def clone(self, snapshot: Stored, name: str) -> None:
        """Make a :func:`successor` of a block volume, with the data of a snapshot.  Nothing else is written."""

    def fork(self, snapshot: Stored, name: str) -> None:
        """Make an independent block volume that shares a snapshot's blocks until it overwrites them.

        The snapshot may be deleted at once, but its volume only after the new one.
        """
        raise StorageError("this storage cannot clone volumes")

    def abandon(self, clone: Stored) -> None:
        """Delete a clone that has not replaced its volume, and never will."""

    def consolidate(self, volume: Stored) -> None:
        """Give a clone that has replaced a volume its own copy of the data, and free what only former names have.

        It may be in use meanwhile.  A call that is carried out much later does no harm.
        """
