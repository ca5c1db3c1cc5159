"""The keys that secrets are encrypted with.

They are never in the store: the voters keep them in a file of their own, so that the store, its
snapshots and its backups hold ciphertext only.  AES-256-GCM, with the secret's name as associated data.
"""

from __future__ import annotations

import hmac
import re

lazy from cryptography.exceptions import InvalidTag
lazy from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from kernel.errors import CodedError

from ..records import EncryptedSecret

#: Bytes of a key (AES-256), and how many keys are kept; older ones are needed only for old snapshots.
KEY_BYTES = 32
KEYS_MAX = 1000
_HEADER = "# Keys of the secrets of an Argosy cluster.  Whoever has them and a snapshot can read its secrets.\n"
_LINE = re.compile(r"([0-9a-f]{16}) ([0-9a-f]{64})\Z")


class SecretError(CodedError):
    """A secret cannot be decrypted; the message names the remedy."""


class Keyring:
    """Keys by their ids, the oldest first."""

    def __init__(self, text: str = "") -> None:
        """``text``: lines ``ID KEY`` as :meth:`text` gives them; raises ``ValueError``."""
        self.keys: dict[str, bytes] = {}
        for number, line in enumerate(text.splitlines(), 1):
            if not line.strip() or line.startswith("#"):
                continue
            found = _LINE.match(line.strip())
            if found is None:
                raise ValueError(f"line {number} is not a key: 16 hexadecimal digits, a space, 64 hexadecimal digits")
            self.keys[found.group(1)] = bytes.fromhex(found.group(2))

    def text(self) -> str:
        """All keys, as the keyring's file and a recovery key hold them."""
        return _HEADER + "".join(f"{name} {key.hex()}\n" for name, key in self.keys.items())

    def add(self, other: Keyring) -> bool:
        """Add the keys of another keyring; returns whether any were new."""
        new = {name: key for name, key in other.keys.items() if name not in self.keys}
        self.keys |= new
        while len(self.keys) > KEYS_MAX:
            del self.keys[next(iter(self.keys))]
        return bool(new)

    def encrypt(self, key: str, name: str, value: bytes, nonce: bytes) -> bytes:
        """The stored form of a secret; a nonce is used once."""
        return EncryptedSecret(key, nonce, AESGCM(self.keys[key]).encrypt(nonce, value, name.encode())).dump()

    def derive(self, key: str, purpose: bytes) -> bytes:
        """Derive a key for another purpose.  It reveals nothing about the key with this id."""
        return hmac.digest(self.keys[key], purpose, "sha256")

    def fingerprint(self, key: str, name: str, value: bytes) -> str:
        """An id for a value of a secret, from which nobody without the key can guess the value."""
        derived = self.derive(key, b"argosy: versions of secrets")
        return hmac.digest(derived, name.encode() + b"\0" + value, "sha256")[:16].hex()

    def lacks(self, stored: bytes) -> bool:
        """Whether a stored secret is encrypted with a key that is not here."""
        secret = EncryptedSecret.load(stored)
        return secret is not None and secret.key not in self.keys

    def decrypt(self, name: str, stored: bytes) -> bytes:
        """The value of a stored secret; raises :class:`SecretError`."""
        secret = EncryptedSecret.load(stored)
        if secret is None:
            return stored
        if secret.key not in self.keys:
            raise SecretError(
                "missing_key",
                f"the secret {name} is encrypted with the key {secret.key}, which no voter has; bring the key back "
                f"(argosy secret recover FILE), or set the secret again (argosy secret set {name})",
            )
        try:
            return AESGCM(self.keys[secret.key]).decrypt(secret.nonce, secret.ciphertext, name.encode())
        except InvalidTag, ValueError:
            raise SecretError(
                "damaged_secret", f"the secret {name} was changed in the store; set it again (argosy secret set {name})"
            ) from None
