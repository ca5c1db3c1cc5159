"""Decides whether the replicated storage can do without a member for good. Pure."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from msgspec.structs import replace

from ..storage import spread
from ..storage.cluster import COPIES, Member, Phase, StorageCluster
from ..storage.server_port import Survey
from ..storage.status import StorageStatus
from ..troubles.report import some
from ..troubles.trouble import argosy
from .records import Blocker


def remaining_members(cluster: StorageCluster, machine: str) -> list[Member]:
    """Return the members that stay when a machine leaves."""
    return [member for member in cluster.members if member.machine != machine and member.phase is not Phase.REMOVING]


def too_few_members(name: str, volumes: Collection[str], successors: Sequence[str]) -> Blocker:
    """Describe the two ways for one of the last three members to leave: it is replaced, or the storage ends.

    ``volumes`` are the replicated volumes, and ``successors`` the names of machines that could become members.
    """
    reason = f"the replicated storage needs {COPIES} members, and would have fewer without {name}"
    if successors:
        enable = argosy("storage", "enable", "--machine", successors[0])
        return Blocker(reason, "Make another machine a member first", (enable,))
    add = argosy("machine", "add", "USER@HOST", "--docker", "--storage")
    localize = [argosy("volume", "localize", volume) for volume in sorted(volumes)]
    remedy = f"To keep the storage, add a machine with '{add}'. To go on without replication, disable the storage"
    if volumes:
        remedy += ". Its volumes must become local first, which stops their services and deletes their snapshots"
    return Blocker(reason, remedy, (*localize, argosy("storage", "disable")))


def with_spread(blocker: Blocker, cluster: StorageCluster, shares_domain: bool = False) -> Blocker:
    """Add to :func:`too_few_members` where the new member must be.

    ``shares_domain`` says that the proposed machine has no failure domain, or that of a member that stays.
    """
    if not cluster.is_spread:
        return blocker
    reason = f"{blocker.reason}; it also needs {COPIES} {cluster.spread}, unless you run '{spread.REVERT}'"
    if not shares_domain:
        return replace(blocker, reason=reason)
    remedy = (
        "Add a member elsewhere, and label it. Or use a machine that you have, and let copies share a site, "
        "whose loss then stops the storage"
    )
    return Blocker(reason, remedy, (spread.REVERT, *blocker.commands))


def too_few_domains(cluster: StorageCluster, machine: str) -> Blocker | None:
    """Describe why Ceph's rule would have no place for a member's copies, if that is so."""
    shortage = spread.shortage_without(cluster, machine)
    if not shortage:
        return None
    enable = argosy("storage", "enable", "--machine", "MACHINE")
    remedy = f"Add a member in its place with '{enable}', or let copies share a site, whose loss then stops the storage"
    return Blocker(f"the replicated storage needs it: {shortage}", remedy, (spread.REVERT,))


def too_little_room(cluster: StorageCluster, status: StorageStatus, machine: str) -> Blocker | None:
    """Describe the disks that a member's copies would fill, because Ceph's rule allows them nowhere else."""
    lack = spread.lack_of_room(remaining_members(cluster, machine), status)
    if not cluster.is_spread or not lack:
        return None
    enable = argosy("storage", "enable", "--machine", "MACHINE")
    remedy = f"Add a member in its place with '{enable}', or remove volumes or snapshots"
    return Blocker(f"the replicated storage needs its disk: {lack}", remedy)


def lost_members(names: Collection[str]) -> Blocker:
    """Describe members that would have to take over copies, but are lost."""
    return Blocker(
        f"other members of the replicated storage are lost: {some(names)}",
        "Start them, or remove those that will not return",
    )


def copied_percent(survey: Survey, members: Collection[Member]) -> int:
    """Return the share of the data that has all its copies, intact, on the working disks of these members."""
    disks = {disk.number for disk in survey.disks if disk.is_up} & {member.number for member in members}
    intact = [group for group in survey.groups if not group.is_damaged]
    complete = sum(len(disks.intersection(group.current)) >= COPIES for group in intact)
    return 100 * complete // max(1, len(survey.groups))
