"""Builds a pack from the intact blobs of a damaged one, as ``restic repair packs`` does from version 0.17 on.  Pure.

The format is that of restic's design document.  The blobs stay encrypted; each has its own authentication code.
"""

from __future__ import annotations

import hmac
import os
import struct
from collections.abc import Iterable

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.poly1305 import Poly1305
from msgspec import Struct

_NONCE_BYTES = _CODE_BYTES = 16


class _MacKey(Struct):
    k: bytes
    r: bytes


class MasterKey(Struct):
    """The output of ``restic cat masterkey``."""

    mac: _MacKey
    encrypt: bytes

    def __repr__(self) -> str:
        """Without the keys."""
        return "MasterKey(...)"


class Blob(Struct):
    """An entry of the index; ``uncompressed_length`` is 0 unless the blob is compressed."""

    id: str
    type: str
    offset: int
    length: int
    uncompressed_length: int = 0


def salvaged(pack: bytes, blobs: Iterable[Blob], key: MasterKey) -> bytes:
    """A valid pack with those blobs that are intact; empty if none is."""
    data = bytearray()
    header = bytearray()
    for blob in sorted(blobs, key=lambda blob: blob.offset):
        sealed = pack[blob.offset : blob.offset + blob.length]
        nonce = sealed[:_NONCE_BYTES]
        text = sealed[_NONCE_BYTES:-_CODE_BYTES]
        code = sealed[-_CODE_BYTES:]
        if len(sealed) == blob.length >= _NONCE_BYTES + _CODE_BYTES and hmac.compare_digest(
            code, _code(key, nonce, text)
        ):
            kind = 1 if blob.type == "tree" else 0
            if blob.uncompressed_length:
                kind += 2  # the types of compressed blobs are 2 and 3
            lengths = [blob.length, *filter(None, [blob.uncompressed_length])]
            header += struct.pack(f"<B{len(lengths)}I", kind, *lengths) + bytes.fromhex(blob.id)
            data += sealed
    if not header:
        return b""
    sealed = seal(bytes(header), key)
    return bytes(data) + sealed + struct.pack("<I", len(sealed))


def seal(plain: bytes, key: MasterKey) -> bytes:
    """Encrypt and authenticate data as restic does."""
    nonce = os.urandom(_NONCE_BYTES)
    text = Cipher(algorithms.AES(key.encrypt), modes.CTR(nonce)).encryptor().update(plain)
    return nonce + text + _code(key, nonce, text)


def _code(key: MasterKey, nonce: bytes, text: bytes) -> bytes:
    """Poly1305-AES.  The first block of a key stream is the encrypted nonce."""
    pad = Cipher(algorithms.AES(key.mac.k), modes.CTR(nonce)).encryptor().update(bytes(_CODE_BYTES))
    return Poly1305.generate_tag(key.mac.r + pad, text)
