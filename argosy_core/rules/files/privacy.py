"""Which shipped files are private.  The store keeps their archives encrypted, as it keeps secrets."""

from __future__ import annotations

import re

from ..records import EncryptedSecret

_NAME = re.compile(rb".*\.env|\.env\.(?!example|sample|dist|template).*|acme\w*\.json|(?i:.*keyfile)|\.pgpass")
_KEY = b"PRIVATE KEY-----"
_READABLE_BY_OTHERS = 0o004
#: The bytes at the beginning of a stored piece that tell whether it is encrypted, and with which key.
_HEAD_BYTES = 128


def is_private(name: bytes, mode: int, data: bytes = b"") -> bool:
    """Whether other users cannot read a file or folder, or its name or content says that they should not."""
    return not mode & _READABLE_BY_OTHERS or _NAME.fullmatch(name) is not None or _KEY in data


def key_of_piece(stored: bytes) -> str:
    """The id of the key with which a stored piece is encrypted; empty if it is in the clear."""
    head = EncryptedSecret.load(stored[:_HEAD_BYTES])
    return head.key if head is not None else ""
