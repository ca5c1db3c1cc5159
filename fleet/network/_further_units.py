"""Finds the units in further subnets among the store's items, on a host or in a client.  Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Set

from ..records import ENDPOINTS, EndpointRecord
from ..records._sides import unit_of
from .ranges import bridge_address
from .records import MEMBERS, MemberRecord, SubnetRecord, names_in_member_key

#: The prefixes of the records that have a container's address.
ADDRESSED = (MEMBERS, ENDPOINTS)


def further_bridges(subnet_records: Iterable[bytes]) -> set[str]:
    """Return the addresses of the further subnets' bridges."""
    return {bridge_address(subnet) for value in subnet_records for subnet in SubnetRecord.load(value).further}


def units_behind(bridges: Set[str], items: Iterable[tuple[bytes, bytes]]) -> Iterator[str]:
    """Yield the units on these bridges.  ``items`` are keys below :data:`ADDRESSED`, with their values."""
    for key, value in items:
        if key.startswith(MEMBERS):
            unit, address = names_in_member_key(key).unit, MemberRecord.load(value).address
        else:
            endpoint = EndpointRecord.load(value)
            unit, address = endpoint.unit, endpoint.container_address
        if bridge_address(address) in bridges:
            yield unit_of(unit)
