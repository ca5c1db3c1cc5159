"""Chooses the members that run the storage's monitors. Pure.

A monitor moves to another failure domain in two steps: a fourth one joins, and only then does the old one resign.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Sequence

from msgspec.structs import replace

from .cluster import Member, Phase, StorageCluster
from .server_port import Survey

MONITORS = 3


def filled(members: Sequence[Member]) -> tuple[Member, ...]:
    """Replace monitors that are gone, each by the first member of a failure domain that has the fewest."""
    result = list(members)
    for _ in range(MONITORS - sum(member.is_monitor for member in members)):
        successor = _successor(result)
        if successor is not None:
            result[result.index(successor)] = replace(successor, is_monitor=True)
    return tuple(result)


def is_moving(cluster: StorageCluster) -> bool:
    """Return whether a monitor is being moved."""
    return len(_monitors(cluster.members)) > MONITORS or any(member.is_resigning for member in cluster.members)


def next_monitor(cluster: StorageCluster, survey: Survey) -> Member | None:
    """Return a member whose failure domain lacks a monitor while another has several.

    There is none after a failed change, or while the old monitor's metadata server might be irreplaceable.
    """
    counts = _counts(cluster.members)
    successor = _successor(cluster.members)
    if successor is None or cluster.failure or survey.outdated_metadata_servers:
        return None
    return successor if not counts[successor.domain] and max(counts.values(), default=0) > 1 else None


def may_resign(member: Member, survey: Survey) -> bool:
    """Return whether the other monitors would have a quorum among themselves."""
    others = set(survey.monitors) - {member.daemon}
    return 2 * len(others.intersection(survey.quorum)) > len(others)


def advance(
    cluster: StorageCluster, survey: Survey, serving: Collection[Member], is_late: bool, now: float
) -> StorageCluster:
    """Take the next step of a move. ``serving`` are the members all of whose daemons serve."""
    for member in cluster.members:
        if member.is_resigning:
            return cluster if member.daemon in survey.monitors else _resigned(cluster, member)
    if is_moving(cluster):
        return _choose_resigning(cluster, survey, serving, is_late)
    successor = next_monitor(cluster, survey)
    is_steady = all(member in serving and member.phase is Phase.READY for member in cluster.members)
    if successor is None or not is_steady:
        return cluster
    return replace(_with(cluster, replace(successor, is_monitor=True)), since=round(now, 3))


def _choose_resigning(
    cluster: StorageCluster, survey: Survey, serving: Collection[Member], is_late: bool
) -> StorageCluster:
    monitors = _monitors(cluster.members)
    failing = [
        member for member in monitors if member not in serving or member.daemon in survey.outdated_metadata_servers
    ]
    if not failing:
        counts = _counts(monitors)
        surplus = max(monitors, key=lambda member: (counts[member.domain], member.number))
        return _with(cluster, replace(surplus, is_resigning=True))
    if not is_late:
        return cluster
    surplus = min(failing, key=lambda member: member.daemon in survey.quorum)
    failure = (
        f"the move of a monitor was given up, because the daemons on {surplus.name} did not serve; "
        f"'argosy storage spread {cluster.spread or 'sites'}' tries again"
    )
    return replace(_with(cluster, replace(surplus, is_resigning=True)), failure=failure)


def _resigned(cluster: StorageCluster, member: Member) -> StorageCluster:
    former = replace(member, is_monitor=False, is_resigning=False, resignations=member.resignations + 1)
    return replace(cluster, members=filled(_with(cluster, former).members))


def _with(cluster: StorageCluster, changed: Member) -> StorageCluster:
    members = tuple(changed if member.number == changed.number else member for member in cluster.members)
    return replace(cluster, members=members)


def _monitors(members: Sequence[Member]) -> list[Member]:
    return [member for member in members if member.is_monitor and member.phase is not Phase.REMOVING]


def _counts(members: Sequence[Member]) -> Counter[str]:
    return Counter(member.domain for member in _monitors(members))


def _successor(members: Sequence[Member]) -> Member | None:
    counts = _counts(members)
    candidates = [member for member in members if not member.is_monitor and member.phase is not Phase.REMOVING]
    return min(candidates, key=lambda member: counts[member.domain], default=None)
