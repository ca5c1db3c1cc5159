"""What the port for volumes takes and gives about backups."""

from __future__ import annotations

from msgspec import Struct


class Repository(Struct, frozen=True):
    """Where backups are, and the variables with which restic opens it."""

    address: str
    variables: dict[str, str]

    def __repr__(self) -> str:
        """Without the secrets, which may be in the address, too: messages may be logged."""
        return "Repository(...)"


class Snapshot(Struct, frozen=True):
    """One backup of a volume."""

    id: str
    volume: str
    time: float  # seconds since 1970
    root: str = ""  # UID:GID:MODE of the volume's own directory; empty if it is not known
    is_complete: bool = True  # False: some files could not be read
