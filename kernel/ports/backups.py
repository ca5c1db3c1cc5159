"""What the port for volumes takes and gives about backups."""

from __future__ import annotations

from msgspec import Struct

#: Why a backup counts as unsafe if nothing is known about it.
UNKNOWN_INSTANT = "an earlier version of Argosy made or listed it"
#: Why a backup counts as unsafe if a check of the repository has found that some of its data is lost.
DAMAGED = "its data is damaged in the repository"
#: Why a backup counts as neither complete nor safe until a note or a manifest proves it.
UNPROVED = "its success has not been recorded"
#: Why a dump counts as unsafe if the exit status of its command proves nothing.
UNCHECKED_PIPE = "a failure in its pipe would not be noticed"
#: Why a backup counts as unsafe if its place among the others is unknown.
AHEAD = "it is dated in the future, so a clock is or was wrong"


class Repository(Struct, frozen=True):
    """Where backups are, and the variables with which restic opens it."""

    address: str
    variables: dict[str, str]

    def __repr__(self) -> str:
        """Without the secrets, which may be in the address, too: messages may be logged."""
        return "Repository(...)"


class ListingProgress(Struct, frozen=True):
    """How many snapshots of a repository have been read.  Both numbers are 0 while they are unknown."""

    read: int = 0
    total: int = 0


class Snapshot(Struct, frozen=True):
    """One backup of a volume."""

    id: str
    volume: str
    time: float  # seconds since 1970
    root: str = ""  # UID:GID:MODE of the volume's own directory; empty if it is not known
    is_complete: bool = True  # False: some files could not be read, or it is unproved
    unsafe: str = UNKNOWN_INSTANT  # why its files may be of different instants; empty if they are of one
    dump: str = ""  # the unit whose DumpCommand= wrote it; empty if it has the volume's files
    run: str = ""  # the same in all backups that one run of a service made
    series: str = ""
    tags: tuple[str, ...] = ()  # all of restic's
    cluster: str = ""  # the id of the cluster that made it; versions before 0.5.0 did not record that
    is_own: bool = False  # the cluster that has listed it made it
    is_inherited: bool = False  # that cluster made it before a recovery; ``is_own`` then says whether it may expire

    @property
    def is_foreign(self) -> bool:
        """Whether another cluster is known to have made it."""
        return bool(self.cluster) and not self.is_own and not self.is_inherited

    @property
    def is_damaged(self) -> bool:
        """Whether some of its data cannot be read."""
        return self.unsafe == DAMAGED

    @property
    def is_unproved(self) -> bool:
        """Whether it is unknown if it has all files."""
        return self.unsafe == UNPROVED

    @property
    def is_safe(self) -> bool:
        """Whether it has all data of one instant."""
        return self.is_complete and not self.unsafe
