"""The changes of the store that keep a certificate's record and its secret together."""

from __future__ import annotations

from argosy_core.rules.ingress.certificates.records import ORDER_KEYS, ORDERS, CertificateRecord
from argosy_core.rules.records import SECRETS, key_of
from argosy_core.store import commands
from argosy_core.store.commands import Operation


def put_secret(name: str, encrypted: bytes) -> Operation:
    """Store a secret that is encrypted for this name."""
    return commands.put(key_of(SECRETS, name), encrypted)


def delete_secret(name: str) -> Operation:
    """Delete a secret."""
    return commands.delete(key_of(SECRETS, name))


def put_certificate(record: CertificateRecord, encrypted: bytes) -> list[Operation]:
    """Store a certificate with its encrypted chain and key."""
    return [put_secret(record.secret, encrypted), commands.put(record.key, record.dump())]


def delete_certificate(record: CertificateRecord) -> list[Operation]:
    """Delete a certificate with its key."""
    return [commands.delete(record.key), delete_secret(record.secret)]


def delete_order(host: str) -> list[Operation]:
    """Delete the record of a host name's orders, and the key of one that is under way."""
    return [commands.delete(key_of(ORDERS, host)), delete_secret(ORDER_KEYS + host)]
