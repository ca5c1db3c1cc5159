"""How far apart the storage's members may be, and what their distance costs. Pure."""

from __future__ import annotations

from .cluster import Distance, StorageCluster

#: The longest round trip between two members, unless the operator accepts more.
ROUND_TRIP_S_MAX = 0.02
#: The longest that can be accepted. The monitors' leases and elections last only a second.
ACCEPTED_S_MAX = 0.1


def longest(cluster: StorageCluster) -> Distance | None:
    """Return the longest known distance between two members."""
    return max(cluster.distances, key=lambda distance: distance.round_trip_s, default=None)


def describe(cluster: StorageCluster, distance: Distance) -> str:
    """Name two members and their distance."""
    names = " and ".join(member.name for member in cluster.members if member.machine in distance.machines)
    return f"a round trip between {names} takes {distance.round_trip_s * 1000:.0f} ms"


def cost(round_trip_s: float) -> str:
    """Say what a distance means for a write, which goes to one member, and from there to the others."""
    least_ms = round_trip_s * 1000
    return f"each synced write, such as a database's commit, takes {least_ms:.0f} to {2 * least_ms:.0f} ms longer"


def objection(before: StorageCluster, after: StorageCluster, is_accepted: bool = False) -> str:
    """Return why new members are too far from the others, or an empty string."""
    added = [distance for distance in after.distances if distance not in before.distances]
    worst = max(added, key=lambda distance: distance.round_trip_s, default=None)
    limit_s = ACCEPTED_S_MAX if is_accepted else ROUND_TRIP_S_MAX
    if worst is None or worst.round_trip_s <= limit_s:
        return ""
    if worst.round_trip_s > ACCEPTED_S_MAX:
        return (
            f"{describe(after, worst)}, and the storage allows at most {ACCEPTED_S_MAX * 1000:.0f} ms; "
            "choose nearer machines with --machine"
        )
    return (
        f"{describe(after, worst)}, so {cost(worst.round_trip_s)}; choose machines within "
        f"{ROUND_TRIP_S_MAX * 1000:.0f} ms with --machine, or add --accept-distance, as for a move to another provider"
    )
