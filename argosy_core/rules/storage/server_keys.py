"""Derives the keys of Ceph's users from one secret, so that every step of the set-up can be repeated.

The keys are not rotated.
"""

from __future__ import annotations

import base64
import hmac
import struct

#: A seed that begins like this gives keys of that type.  Any other gives ``aes``, which has CVE-2025-30156.
AES256K = "aes256k:"
#: Ceph's number of each type, and the bytes of its secret.
_AES_FORM = (1, 16)
_AES256K_FORM = (2, 32)


def derive_key(seed: str, user: str) -> str:
    """The key of a user such as ``osd.1``, as keyrings have it: type, time of creation, length and secret."""
    kind, length = _AES256K_FORM if seed.startswith(AES256K) else _AES_FORM
    secret = hmac.digest(seed.encode(), user.encode(), "sha256")[:length]
    return base64.b64encode(struct.pack("<HQH", kind, 0, length) + secret).decode()


def is_aes256k(key: str) -> bool:
    """Whether a key is of that type: its first two bytes, in base64, say so."""
    return key.startswith("AgA")
