"""Records of access rights, the audit log and secrets."""

from __future__ import annotations

from enum import StrEnum
from typing import NamedTuple

from .base import Record

#: What the stored form of an encrypted secret begins with.
_ENCRYPTED = b"argosy-encrypted:1:"
#: Bytes of a nonce of AES-GCM.
NONCE_BYTES = 12


class Role(StrEnum):
    """The rights of an operator; each role includes the previous ones, for operators limited to their units."""

    READER = "reader"
    OPERATOR = "operator"
    ADMINISTRATOR = "administrator"


class Access(Record, frozen=True):
    """The access of a person or program: role, expiry and credentials."""

    role: Role
    ends: float  # seconds since 1970
    units: tuple[str, ...] = ()  # patterns of names; of an operator
    certificate: str = ""  # the suffix of the name in its certificate, which differs for each grant
    token: str = ""  # SHA-256 of the secret in its token, in hexadecimal
    applications: tuple[str, ...] = ()  # of an operator
    #: The applications of which an operator has only the previews.
    previews: tuple[str, ...] = ()


class AuditEntry(Record, frozen=True):
    """A command that changed something; never a secret or the content of a file."""

    time: float  # seconds since 1970
    who: str
    proof: str  # certificate, token, user (of a machine) or join token
    address: str  # where the command came from
    machine: str  # the name of the host that carried it out
    verb: str
    about: str
    result: str = "done"  # or the code of the refusal


class CurrentKey(Record, frozen=True):
    """Which key secrets are encrypted with from now on; the key itself is never stored here."""

    key: str


class EncryptedSecret(NamedTuple):
    """A secret as the store keeps it, which is not JSON: the id of its key, the nonce, the ciphertext with its tag."""

    key: str
    nonce: bytes
    ciphertext: bytes

    def dump(self) -> bytes:
        """The stored form."""
        return _ENCRYPTED + self.key.encode() + b":" + self.nonce + self.ciphertext

    @classmethod
    def load(cls, stored: bytes) -> EncryptedSecret | None:
        """None for a secret that an earlier version stored as it was given."""
        if not stored.startswith(_ENCRYPTED):
            return None
        key, _, rest = stored[len(_ENCRYPTED) :].partition(b":")
        return cls(key.decode("ascii", "replace"), rest[:NONCE_BYTES], rest[NONCE_BYTES:])
