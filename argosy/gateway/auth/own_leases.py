"""Tells the leases of a service from all others, by their ids alone.

An id is a random number, followed by a digest of that number and the service's name. So every voter knows the owner
without a stored record, also after the service has moved. The digest needs no secret: a service cannot choose its name,
and an id that passes for two names cannot be aimed at somebody else's lease, whose number is random.
"""

from __future__ import annotations

import hashlib
import secrets
from collections.abc import Container

_NUMBER_BITS = 26
_DIGEST_BITS = 36


def new_lease(service: str, taken: Container[int]) -> int:
    """Return an id for a new lease of a service."""
    while True:
        lease = _lease_of(service, secrets.randbelow(2**_NUMBER_BITS - 1) + 1)
        if lease not in taken:
            return lease


def new_common_lease() -> int:
    """Return an id for a new lease that belongs to no service. It is higher than those of all services."""
    bits = _NUMBER_BITS + _DIGEST_BITS
    return (1 << bits) | secrets.randbits(bits)


def may_be_owned(lease: int) -> bool:
    """Return whether an id is in the range of those of services."""
    return 0 < lease >> _DIGEST_BITS < 2**_NUMBER_BITS


def is_lease_of(service: str, lease: int) -> bool:
    """Return whether :func:`new_lease` may have returned this id for the service."""
    return lease > 0 and lease == _lease_of(service, lease >> _DIGEST_BITS)


def _lease_of(service: str, number: int) -> int:
    digest = hashlib.sha256(f"{number} {service}".encode()).digest()
    return (number << _DIGEST_BITS) | (int.from_bytes(digest[:8]) % (1 << _DIGEST_BITS))
