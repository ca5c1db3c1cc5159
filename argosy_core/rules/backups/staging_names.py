"""Tells Argosy's own entries in a volume from a user's files, which may have the same prefix.  Pure."""

from __future__ import annotations

from fnmatch import fnmatchcase

from .volume_backups import STAGING_PREFIX

_DIGIT = "[0-9a-f]"
#: What follows the prefix for an operation or a clone, an automatic move, a client's copy, and a backup.
_KINDS = (f"{_DIGIT * 16}-*", "after[0-9]*-*", "client-*", f"backup-{_DIGIT * 32}")
#: The names of staging directories, as restic, rsync and tar match them.
PATTERNS = tuple(STAGING_PREFIX + kind for kind in _KINDS)
#: The only file in the backup of an empty volume.
PLACEHOLDER = f"{STAGING_PREFIX}empty"


def is_staging(name: str) -> bool:
    """Return whether an entry of a directory is not a part of a volume's data."""
    if not name.startswith(STAGING_PREFIX):
        return False
    return name == PLACEHOLDER or any(fnmatchcase(name, pattern) for pattern in PATTERNS)
