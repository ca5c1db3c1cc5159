"""The order in which a machine that shuts down stops its units.  Pure."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from graphlib import CycleError, TopologicalSorter

from ...ingress.records import UNIT as INGRESS_UNIT
from ...storage.daemons import STORAGE_UNITS
from ...unitfile.spec import UnitSpec
from .dependencies import Graph


def stop_order(specs: Mapping[str, UnitSpec], units: Collection[str]) -> TopologicalSorter[str]:
    """Each unit stops after those that start after it; the ingress is the last, since it finishes their requests.

    Only the storage's daemons stop after it: the others may write to the end.
    The result also has a node for each service that others wait for, whose name is that of no unit.
    """
    graph = Graph(specs)
    order = TopologicalSorter[str]()
    for unit in units:
        order.add(unit, *graph.followers.get(unit, ()))
    for service, clients in graph.clients.items():
        order.add(f"/{service}", *clients)
        for member in graph.members.get(service, ()):
            order.add(member, f"/{service}")
    if not graph.after.get(INGRESS_UNIT):
        order.add(INGRESS_UNIT, *(unit for unit in units if unit != INGRESS_UNIT and unit not in STORAGE_UNITS))
    earlier = [unit for unit in units if unit not in STORAGE_UNITS]
    for daemon in (unit for unit in STORAGE_UNITS if unit in units):
        order.add(daemon, *earlier)
        earlier = [daemon]
    try:
        order.prepare()
    except CycleError:  # placements of two releases may contradict each other
        return stop_order({}, units)
    return order
