"""Finds the containers in further subnets, which hosts before 0.11.0 do not reach."""

from __future__ import annotations

from fleet.network.ranges import bridge_address
from fleet.network.records import MEMBERS, SUBNETS, MemberRecord, SubnetRecord, names_in_member_key
from fleet.records import ENDPOINTS, EndpointRecord
from fleet.records._sides import unit_of

from ..call import Call
from ._pages import pages


async def units_in_further_subnets(call: Call) -> list[str]:
    """Return the sorted names of their units."""
    bridges = set[str]()
    async for page in pages(call, SUBNETS):
        bridges.update(bridge_address(subnet) for _, item in page for subnet in SubnetRecord.load(item.value).further)
    if not bridges:
        return []
    units = set[str]()
    async for page in pages(call, MEMBERS):
        for key, item in page:
            if bridge_address(MemberRecord.load(item.value).address) in bridges:
                units.add(unit_of(names_in_member_key(key).unit))
    async for page in pages(call, ENDPOINTS):
        records = (EndpointRecord.load(item.value) for _, item in page)
        units.update(unit_of(one.unit) for one in records if bridge_address(one.container_address) in bridges)
    return sorted(units)
