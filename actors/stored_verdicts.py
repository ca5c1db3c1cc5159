"""Reads the evidence about a machine from the store, or from mirrors of it."""

from __future__ import annotations

from collections.abc import Callable

from brain.store import Item
from fleet.cluster.stalls import STALLS
from fleet.machine_verdict import MachineVerdict, judge
from fleet.reach.records import INTACT, REACH, Reach
from fleet.records import MACHINES, ORDERS, MachineRecord, Orders, key_of
from fleet.steering.records import PROBES, Probe

#: The prefixes on which a verdict depends.  A reader that does not ask about the ingress can do without the last.
EVIDENCE = (MACHINES, ORDERS, STALLS, REACH, PROBES)

#: Gets an item by its prefix and its key.
Find = Callable[[bytes, bytes], Item | None]


def verdict_on(machine: str, record: MachineRecord, find: Find) -> MachineVerdict:
    """Return the verdict on the machine that has this ID and this record."""
    orders = find(ORDERS, key_of(ORDERS, machine))
    probe = find(PROBES, key_of(PROBES, machine))
    reach = find(REACH, key_of(REACH, machine))
    return judge(
        record,
        Orders.load(orders.value) if orders is not None else Orders(),
        is_stalled=find(STALLS, key_of(STALLS, machine)) is not None,
        probe=Probe.load(probe.value) if probe is not None else None,
        reach=Reach.load(reach.value) if reach is not None else INTACT,
    )
