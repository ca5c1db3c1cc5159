"""The timing of a machine's lease, on which its holder, the replicas and the scheduler agree."""

from dataclasses import dataclass

#: Seconds that the lease lasts unless it is renewed; voters grant agents longer ones in a large fleet.
LEASE_S = 4.0
#: Seconds between renewals; in general this share of the lease.
KEEP_ALIVE_S = 0.5
KEEP_ALIVE_SHARE = KEEP_ALIVE_S / LEASE_S
#: Agents from which a fleet counts as large.
LARGE_FLEET = 100
#: Share of its lease after which an agent of a large fleet renews it, unless a unit stops with the lease.
RESTING_SHARE = 1 / 3
#: Share of the lease that a renewal may take.
RENEW_SHARE = 0.5


@dataclass(frozen=True, slots=True)
class FleetSize:
    """Published on every host once it knows whether the fleet is large, and when that changes."""

    is_large: bool


def is_large_fleet(agents: int) -> bool:
    """Return whether the rules for large fleets apply to a cluster with so many agents."""
    return agents >= LARGE_FLEET
