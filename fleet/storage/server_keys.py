"""Derives the keys of Ceph's users from one secret, so that every step of the set-up can be repeated."""

from __future__ import annotations

import base64
import hmac
import struct

_AES, _KEY_BYTES = 1, 16


def derive_key(seed: str, user: str) -> str:
    """The key of a user such as ``osd.1``, as keyrings have it: type, time of creation, length and secret."""
    secret = hmac.digest(seed.encode(), user.encode(), "sha256")[:_KEY_BYTES]
    return base64.b64encode(struct.pack("<HQH", _AES, 0, _KEY_BYTES) + secret).decode()
