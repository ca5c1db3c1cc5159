"""Passwords as etcd hashes them.  Argosy verifies such hashes, and makes none."""

from __future__ import annotations

import re

lazy import bcrypt

_HASH = re.compile(r"\$2[aby]\$(0[4-9]|[12][0-9]|3[01])\$[./A-Za-z0-9]{53}")
#: bcrypt ignores the rest of a password.
_PASSWORD_BYTES_MAX = 72


def is_bcrypt(text: str) -> bool:
    """Whether a text has the form of a bcrypt hash."""
    return _HASH.fullmatch(text) is not None


def verify_bcrypt(password: str, stored: str) -> bool:
    """Whether it is the password; takes as long as the hash's cost says, so never call this on the event loop."""
    try:
        return bcrypt.checkpw(password.encode()[:_PASSWORD_BYTES_MAX], stored.encode())
    except ValueError:
        return False
