"""Decides which machines take part in the private network, and with which subnets.

An agent may write anything into its own :class:`PeerRecord`.  What others pass to their kernels is checked here.

A full machine gets a further subnet, because Docker cannot widen a network under running containers.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from ipaddress import ip_address
from itertools import islice, takewhile

from msgspec.structs import replace

from .ranges import address_collision, subnets_of
from .records import MACHINE_SUBNETS_MAX, NetworkConfig, PeerRecord, SubnetRecord

#: 32 bytes in canonical base64, so that equal keys are equal texts.
_PUBLIC_KEY = re.compile(r"[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=")
#: wg(8) takes it for a missing key.
_NO_KEY = "A" * 43 + "="


def load_peer(value: bytes) -> PeerRecord:
    """A stored record; one that cannot be read is as good as one with an invalid address."""
    try:
        return PeerRecord.load(value)
    except ValueError:
        return PeerRecord("", "")


def peer_problem(config: NetworkConfig, peer: PeerRecord) -> str:
    """Why other machines cannot use this address or key; empty if they can."""
    try:
        address = ip_address(peer.address)
    except ValueError:
        return "its address is not an IP address"
    is_special = address.is_loopback or address.is_multicast or address.is_unspecified or address.is_reserved
    if is_special or str(address) != peer.address or "%" in peer.address:
        return "its address is not that of a single machine"
    if overlap := address_collision(config, peer.address):
        return overlap
    if not _PUBLIC_KEY.fullmatch(peer.public_key) or peer.public_key == _NO_KEY:
        return "its public key is not one of WireGuard"
    return ""


def allocate(
    config: NetworkConfig, peers: Mapping[str, PeerRecord], given: Mapping[str, SubnetRecord], limit: int
) -> dict[str, SubnetRecord | None]:
    """At most ``limit`` changes to the records of machines; None releases a subnet.

    A machine keeps its subnet while it is among ``peers`` and the range contains it.  Of two machines with one key, the
    first keeps it: WireGuard would otherwise send its packets to the second.
    """
    subnets = subnets_of(config.container_range)
    valid = set(subnets)
    released = [machine for machine, record in given.items() if machine not in peers or record.subnet not in valid]
    if released:  # first, so that no subnet or key ever has two holders
        return dict.fromkeys(released[:limit])
    taken = {subnet for record in given.values() for subnet in record.subnets}
    free = (subnet for subnet in subnets if subnet not in taken)
    holders = {record.public_key: machine for machine, record in given.items()}
    changes: dict[str, SubnetRecord | None] = {}
    for machine, peer in peers.items():
        record = given.get(machine)
        if record is not None and (record.address, record.public_key) == (peer.address, peer.public_key):
            continue
        if peer_problem(config, peer) or holders.setdefault(peer.public_key, machine) != machine:
            continue
        if subnet := record.subnet if record is not None else next(free, ""):
            changes[machine] = SubnetRecord(subnet, peer.address, peer.public_key, record.further if record else ())
        if len(changes) == limit:
            break
    return changes


def extend(
    config: NetworkConfig, wanted: Mapping[str, int], given: Mapping[str, SubnetRecord], limit: int
) -> dict[str, SubnetRecord]:
    """Return at most ``limit`` records with other further subnets.  ``wanted`` has each machine's number of subnets.

    They come from the end of the range.  A machine loses one only if it has left the range, or if the stored records
    also give it to another machine, as a leader of 0.10.0 may have left them.
    """
    subnets = subnets_of(config.container_range)
    spare = set(subnets).difference(record.subnet for record in given.values())
    taken = {subnet for record in given.values() for subnet in record.further}
    free = (subnet for subnet in reversed(subnets) if subnet in spare and subnet not in taken)
    changes: dict[str, SubnetRecord] = {}
    for machine, record in given.items():
        further = tuple(takewhile(spare.__contains__, record.further))
        missing = min(wanted.get(machine, 1), MACHINE_SUBNETS_MAX) - 1 - len(further)
        further += tuple(islice(free, max(missing, 0)))
        if further != record.further:
            changes[machine] = replace(record, further=further)
        if len(changes) == limit:
            break
    return changes


def count_taken(given: Collection[SubnetRecord]) -> int:
    """Return how many subnets these machines have."""
    return len(given) + sum(len(record.further) for record in given)


def most_subnets(config: NetworkConfig, own: SubnetRecord, given: Collection[SubnetRecord]) -> int:
    """Return how many subnets a machine can have while further ones are allowed."""
    if count_taken(given) < len(subnets_of(config.container_range)):
        return MACHINE_SUBNETS_MAX
    return len(own.subnets)


def refusal(config: NetworkConfig, machine: str, peer: PeerRecord, given: Mapping[str, SubnetRecord]) -> str:
    """Why :func:`allocate` does not accept a machine as it is; empty if it will."""
    if problem := peer_problem(config, peer):
        return problem
    if any(record.public_key == peer.public_key and holder != machine for holder, record in given.items()):
        return (
            "another machine has the same key; delete network/private-key in the data directory, and restart the host"
        )
    if machine not in given and count_taken(given.values()) >= (count := len(subnets_of(config.container_range))):
        return (
            f"subnets_max: all {count} subnets of {config.container_range} are taken; remove lost machines, "
            "or widen the range with 'argosy network enable --container-range'"
        )
    return ""
