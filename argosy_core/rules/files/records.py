"""What the store keeps of shipped files and of the versions of secrets.

The *version* of a shipped file is ``OWNER/DIGEST``.  Its owner is the unit or the application that it was sent for:
whoever has merely seen a digest cannot name it in another unit.  The version of a secret is ``NAME@ID``.
"""

from __future__ import annotations

from ..records import Record, key_of

#: :class:`ArchiveRecord` by version, and the pieces by version and number.
ARCHIVES = b"/_argosy/files/"
PIECES = b"/_argosy/file-pieces/"
#: :class:`Offer` by the version of a secret; the value is a secret of that name.
SECRET_VERSIONS = b"/_argosy/secret-versions/"
#: Every new archive writes this key, so that two offers cannot pass a limit together.
LAST_OFFER = b"/_argosy/last-file-offer"

#: The most bytes of the archives of one unit file, of all that one owner has stored, and of all in a cluster.
UNIT_BYTES_MAX = 32 * 1024 * 1024
OWNER_BYTES_MAX = 128 * 1024 * 1024
CLUSTER_BYTES_MAX = 256 * 1024 * 1024
#: What a stored version counts for at least, which limits their number.
COUNTED_BYTES_MIN = 16 * 1024
#: Seconds after its last offer for which a version is kept although no unit names it.
GRACE_S = 600.0


class Offer(Record, frozen=True):
    """A version that a client is about to name in a unit, or has named."""

    offered: float  # seconds since 1970

    def is_fresh(self, now: float) -> bool:
        """Whether it stays long enough for a command that offers it again now."""
        return now - self.offered < GRACE_S / 2


class SecretOffer(Offer, frozen=True, omit_defaults=True):
    """A version of a secret."""

    #: The deployment has brought the value, instead of using one that a person has set.
    is_derived: bool = False
    #: The version was deleted, and has been given a value that its id does not confirm.
    is_substitute: bool = False


class ArchiveRecord(Offer, frozen=True):
    """An archive; it is complete once all its pieces are stored."""

    size: int
    hashes: tuple[str, ...]  # of the pieces


def piece_key(version: str, number: int) -> bytes:
    """Where a piece of an archive is stored."""
    return key_of(PIECES, version, f"{number:03d}")


def version_in(key: bytes) -> str:
    """The reverse of :func:`piece_key`; empty for any other key."""
    return key[len(PIECES) :].decode("utf-8", "replace").rpartition("/")[0] if key.startswith(PIECES) else ""


def owner_of(version: str) -> str:
    """The unit or application that an archive belongs to."""
    return version.partition("/")[0]
