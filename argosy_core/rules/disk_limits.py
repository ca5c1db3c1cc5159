"""The limits of free space on a machine's disk, which must fit each other.  Pure.

As a disk fills up, Argosy first removes a standby's warm copies and the images of older releases. Only if that does not
help is a person notified, and only after that does a backup lack room for its copy. Pushed and spare images go last.
"""

from __future__ import annotations

#: The share of a disk from which it is reported.
NEARLY_FULL = 0.9
#: The share from which the images of older releases are removed.
_CROWDED = NEARLY_FULL - 0.05
#: The share of a disk's bytes and inodes that a backup's copy leaves free, and the most bytes that this means.
BACKUP_RESERVE = 0.1
BACKUP_RESERVE_BYTES_MAX = 5 * 1024**3
#: New images leave the same share free, within these limits.
IMAGE_RESERVE_BYTES_MIN = 256 * 1024**2
IMAGE_RESERVE_BYTES_MAX = 2 * 1024**3


def comfortable_bytes(size: int) -> int:
    """Return the free bytes below which a disk is crowded."""
    return round(size * (1 - _CROWDED))


def backup_reserve(size: int) -> int:
    """Return the bytes that a backup's copy leaves free."""
    return min(int(size * BACKUP_RESERVE), BACKUP_RESERVE_BYTES_MAX)


def image_reserve(size: int) -> int:
    """Return the bytes that new images leave free."""
    return min(max(backup_reserve(size), IMAGE_RESERVE_BYTES_MIN), IMAGE_RESERVE_BYTES_MAX)


def warm_copy_reserve(size: int) -> int:
    """Return the bytes that a standby's copies leave free, so that no image is removed because of them."""
    return max(comfortable_bytes(size), 2 * image_reserve(size))
