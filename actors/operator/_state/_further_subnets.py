"""Finds the containers in further subnets, which hosts before 0.11.0 do not reach."""

from __future__ import annotations

from fleet.network._further_units import ADDRESSED, further_bridges, units_behind
from fleet.network.records import SUBNETS

from ..call import Call
from ._pages import pages


async def units_in_further_subnets(call: Call) -> list[str]:
    """Return the sorted names of their units."""
    bridges = set[str]()
    async for page in pages(call, SUBNETS):
        bridges |= further_bridges(item.value for _, item in page)
    units = set[str]()
    for prefix in ADDRESSED if bridges else ():
        async for page in pages(call, prefix):
            units.update(units_behind(bridges, ((key, item.value) for key, item in page)))
    return sorted(units)
