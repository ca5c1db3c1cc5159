"""Recognizes a data directory of etcd, so that no member starts empty beside its data."""

from __future__ import annotations

import hashlib
import os
from pathlib import Path

#: The file that says which state of etcd was imported into its own directory.
IMPORTED = "imported-from-etcd"
#: Bytes at the start of a bbolt file that hold both meta pages, one of which each transaction rewrites.
_HEAD_BYTES = 128 * 1024


def member_folder(folder: Path) -> Path | None:
    """The folder with etcd's ``snap/`` and ``wal/``: ``member/`` of a data directory, or ``folder`` itself."""
    member = folder / "member"
    is_closed = os.path.isdir(member) and not os.access(member, os.R_OK | os.X_OK)
    if is_closed or os.path.lexists(member / "snap") or os.path.lexists(member / "wal"):
        return member
    return folder if os.path.lexists(folder / "snap" / "db") or log_files(folder / "wal") else None


def log_files(folder: Path) -> list[Path]:
    """The segments of etcd's write-ahead log in a folder, oldest first."""
    return sorted(folder.glob("*-*.wal")) if os.path.isdir(folder) else []


def fingerprint(member: Path) -> bytes:
    """Changes whenever etcd writes to its database; empty if that cannot be read."""
    try:
        with open(member / "snap" / "db", "rb") as file:
            return hashlib.sha256(file.read(_HEAD_BYTES)).hexdigest().encode()
    except OSError:
        return b""
