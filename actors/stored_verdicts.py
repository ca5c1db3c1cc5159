"""Reads the evidence about machines and their votes from the store, or from mirrors of it."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from argosy_core.rules.cluster.failure_domains import Location
from argosy_core.rules.cluster.quorum import Fault, Link, Votes
from argosy_core.rules.cluster.stalls import STALLS
from argosy_core.rules.machine_verdict import MachineVerdict, judge
from argosy_core.rules.reach.records import INTACT, REACH, Reach
from argosy_core.rules.records import ALIVE, MACHINES, ORDERS, MachineRecord, Orders, key_of
from argosy_core.rules.steering.records import PROBES, Probe
from argosy_core.store.store import Item

from .replica.messages import ReplicaStatus

#: The prefixes on which a verdict depends.  A reader that does not ask about the ingress can do without the last.
EVIDENCE = (MACHINES, ORDERS, STALLS, REACH, PROBES)

#: Gets an item by its prefix and its key.
Find = Callable[[bytes, bytes], Item | None]


def verdict_on(machine: str, record: MachineRecord, find: Find) -> MachineVerdict:
    """Return the verdict on the machine that has this ID and this record."""
    probe = find(PROBES, key_of(PROBES, machine))
    return judge(
        record,
        _orders_of(machine, find),
        is_stalled=find(STALLS, key_of(STALLS, machine)) is not None,
        probe=Probe.load(probe.value) if probe is not None else None,
        reach=_reach_of(machine, find),
    )


def votes_of(status: ReplicaStatus, find: Find) -> Votes:
    """Return the members of the store, with all that is known against them. It also reads ``ALIVE``."""
    everyone = sorted({*status.voters, *status.learners})
    members = {}
    for member in everyone:
        if (item := find(MACHINES, key_of(MACHINES, member))) is not None:
            members[member] = Location.of(_orders_of(member, find).merged(MachineRecord.load(item.value).metadata))
    faults = {member: fault for member in everyone if (fault := fault_of(member, find))}
    return Votes(
        members=members,
        voters=frozenset(status.voters),
        working=frozenset(members.keys() - faults.keys()),
        is_external=status.external,
        faults=faults,
        broken_links=broken_links(status.voters, find),
        names={member: status.name_of(member) for member in everyone},
    )


def fault_of(member: str, find: Find) -> Fault | None:
    """Return why a quorum cannot rely on a member, if that is so."""
    item = find(MACHINES, key_of(MACHINES, member))
    if item is None or find(ALIVE, key_of(ALIVE, member)) is None:
        return Fault.LOST
    verdict = verdict_on(member, MachineRecord.load(item.value), find)
    if verdict.is_stalled:
        return Fault.STALLED
    if verdict.cannot_write:
        return Fault.CANNOT_WRITE
    return Fault.GOING_DOWN if verdict.shuts_down or _orders_of(member, find).rebooting else None


def broken_links(voters: Iterable[str], find: Find) -> frozenset[Link]:
    """Return the broken links that these voters have to other voters."""
    return frozenset(Link((voter, peer)) for voter in voters for peer in _reach_of(voter, find).broken_links)


def _orders_of(machine: str, find: Find) -> Orders:
    item = find(ORDERS, key_of(ORDERS, machine))
    return Orders.load(item.value) if item is not None else Orders()


def _reach_of(machine: str, find: Find) -> Reach:
    item = find(REACH, key_of(REACH, machine))
    return Reach.load(item.value) if item is not None else INTACT
