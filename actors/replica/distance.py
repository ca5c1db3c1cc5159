"""Timeouts that adapt to the round-trip time between voters.

An election between distant voters takes longer.  The machines' leases must outlast it, even after a split vote, or
the failure of a leader would stop exclusive units on healthy machines.
"""

from __future__ import annotations

from argosy_core.rules.cluster.leases import LEASE_S
from argosy_core.rules.records import ALIVE, MACHINES, MachineRecord
from argosy_core.store.store import Item, Store, prefix_end

#: The election timeout in round trips, which covers TCP's retransmissions, and its limit in seconds.
ELECTION_ROUND_TRIPS = 10
ELECTION_S_MAX = 1.5
#: Round trips that are added to a machine's lease, and its limit in seconds.
LEASE_ROUND_TRIPS = 40
LEASE_S_MAX = 16


def election_s(round_trip_s: float) -> float:
    """The election timeout that a distance requires."""
    return min(ELECTION_ROUND_TRIPS * round_trip_s, ELECTION_S_MAX)


def lease_ms(round_trip_s: float) -> int:
    """The TTL of a machine's lease that a distance requires, in steps of a second."""
    return min(int(LEASE_S + LEASE_ROUND_TRIPS * round_trip_s), LEASE_S_MAX) * 1000


def leases_to_extend(store: Store, ttl_ms: int) -> list[int]:
    """The leases of machines with a shorter TTL."""
    if ttl_ms <= LEASE_S * 1000:
        return []
    return [lease for lease in machine_leases(store) if store.leases[lease].ttl_ms < ttl_ms]


def stored_machines(store: Store) -> list[MachineRecord]:
    """The records of all machines."""
    return [MachineRecord.load(item.value) for item in _items(store, MACHINES)]


def machine_leases(store: Store) -> list[int]:
    """The leases that keep machines alive."""
    return [item.lease for item in _items(store, ALIVE) if item.lease]


def _items(store: Store, prefix: bytes) -> list[Item]:
    return [item for _, item in store.range(prefix, prefix_end(prefix))]
