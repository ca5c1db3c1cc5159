"""The format of a cluster backup: a snapshot of the store, compressed, encrypted and authenticated.

Every machine with a backed-up volume knows the repository's password, so that password protects nothing here.  The
key is derived from a key of the cluster's secrets, which only the voters and the recovery key have.
"""

from __future__ import annotations

import zlib

import msgspec
from msgspec import Struct
lazy from cryptography.exceptions import InvalidTag
lazy from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from ..cluster.keyring import Keyring
from ..records import NONCE_BYTES

#: Raised with every change that an earlier version would read wrongly.
_FORMAT = 1
#: The backup is encrypted and decrypted in one piece, and AES-GCM takes less than 2 GiB at once.
BYTES_MAX = 2000 * 1024 * 1024
_HEADER_BYTES_MAX = 4096
_PURPOSE = b"argosy: cluster backups"


class Header(Struct, frozen=True):
    """The first line of a backup.  It is readable without the key, and authenticated with the rest."""

    cluster: str
    time: float
    key: str  # the id of the key from which the backup's key is derived
    argosy: str
    format: int = _FORMAT


def backup_key(keyring: Keyring, key: str) -> bytes:
    """Derive the key of cluster backups from the key with this id."""
    return keyring.derive(key, _PURPOSE)


def encrypt(header: Header, key: bytes, nonce: bytes, snapshot: bytes) -> bytes:
    """Return the content of a backup; raises ``ValueError`` if it is too large."""
    compressed = zlib.compress(snapshot, level=1)
    if len(compressed) > BYTES_MAX - _HEADER_BYTES_MAX:
        raise ValueError(
            f"cluster_backup_bytes_max: the compressed store is larger than {BYTES_MAX // 2**20} MiB; "
            "keep less history with 'argosy cluster history'"
        )
    line = msgspec.json.encode(header)
    return line + b"\n" + nonce + AESGCM(key).encrypt(nonce, compressed, line)


def decrypt(content: bytes, keyring: Keyring) -> tuple[Header, bytes]:
    """Return the header and the snapshot of an authentic backup; raises ``ValueError`` for any other."""
    line = content[:_HEADER_BYTES_MAX].partition(b"\n")[0]
    try:
        header = msgspec.json.decode(line, type=Header)
    except ValueError:
        raise ValueError("it is not a backup of a cluster") from None
    if header.format > _FORMAT:
        raise ValueError(f"it was made by Argosy {header.argosy[:20]!r}, which the new machines need too")
    if header.key not in keyring.keys:
        raise ValueError("it is encrypted with a key that the recovery key does not contain")
    body = content[len(line) + 1 :]
    try:
        compressed = AESGCM(backup_key(keyring, header.key)).decrypt(body[:NONCE_BYTES], body[NONCE_BYTES:], line)
    except InvalidTag, ValueError:
        raise ValueError("it fails authentication, so it is damaged or was not made by the cluster") from None
    return header, zlib.decompress(compressed)
