"""Decides over which failure domains the storage spreads its copies, and tells whether Ceph has done so. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping

from msgspec.structs import replace

from ..cluster.sites import PROVIDER_LABEL, provider_of, site_of
from ..wording import format_size
from .cluster import COPIES, Member, Phase, Spread, StorageCluster
from .server_port import Survey
from .status import StorageStatus

#: The command that lets copies share a site again.
REVERT = "argosy storage spread machines"
#: Ceph moves no data to a disk that is fuller than this.
_BACKFILL_SHARE = 0.9


def domain_of(spread: Spread | None, labels: Mapping[str, str]) -> str:
    """Return the failure domain that a machine's labels name."""
    if spread is Spread.PROVIDERS:
        return labels.get(PROVIDER_LABEL, "")  # Any name counts, because existing members may have it.
    return site_of(labels) if spread is Spread.SITES else ""


def domains(members: Iterable[Member]) -> set[str]:
    """Return the failure domains of some members."""
    return {member.domain for member in members}


def widest(machines: Collection[Mapping[str, str]]) -> Spread:
    """Choose the failure domains of a new storage, by the labels of its machines."""
    places = {(site_of(labels), provider_of(labels)) for labels in machines}
    sites = {site for site, _ in places}
    providers = {provider for _, provider in places}
    if len(providers) >= COPIES and all(providers) and len(places) == len(sites):
        return Spread.PROVIDERS
    return Spread.SITES if len(sites) >= COPIES else Spread.MACHINES


def changed(cluster: StorageCluster, spread: Spread, labels: Mapping[str, Mapping[str, str]]) -> StorageCluster:
    """Return the record with other failure domains. ``labels`` has those of each member, by machine id."""
    members = tuple(replace(member, domain=domain_of(spread, labels[member.machine])) for member in cluster.members)
    return replace(cluster, spread=spread, members=members, failure="")


def recalled(cluster: StorageCluster, survey: Survey) -> StorageCluster:
    """Return the record with the failure domains of Ceph's map, if an earlier version has dropped them."""
    if cluster.spread is not None or survey.spread in (None, Spread.MACHINES):
        return cluster
    members = tuple(replace(member, domain=survey.domains.get(member.daemon, "")) for member in cluster.members)
    return replace(cluster, spread=survey.spread, members=members)


def wanted_domains(cluster: StorageCluster) -> dict[str, str]:
    """Return the failure domains that Ceph's map should have, by the names of the members' daemons."""
    return {member.daemon: member.domain for member in cluster.members if cluster.is_spread}


def moving_bytes(before: StorageCluster, after: StorageCluster, status: StorageStatus) -> tuple[int, int]:
    """Return how much data a change is expected to copy between members, and the most that it can.

    The new places are independent of the old ones, and only members without a copy can receive one.
    """
    if wanted_domains(before) == wanted_domains(after):
        return 0, 0
    members = len(after.members)
    copies = min(COPIES, status.copies) or 1
    data = sum(member.used + member.size // 100 for member in status.members) // copies  # Usage is rounded down.
    without_copy = max(0, members - copies)
    most = data * min(COPIES, without_copy)
    return min(most, data * COPIES * without_copy // members), most


def lack_of_room(members: Collection[Member], status: StorageStatus) -> str:
    """Name the members that would overflow if the data were spread over their failure domains, if there are any.

    All members have the same weight, but no domain keeps more than one copy, so the small domains take the rest.
    """
    data = sum(member.used for member in status.members) // COPIES
    unplaced = data * COPIES
    remaining = len(members)
    per_member = {}
    for domain, count in Counter(member.domain for member in members).most_common():
        per_member[domain] = min(data // count, unplaced // remaining)
        unplaced -= per_member[domain] * count
        remaining -= count
    return "; ".join(
        f"{member.name} would have to keep about {format_size(per_member[member.domain])} "
        f"on a disk of {format_size(member.size)}"
        for member in members
        if per_member[member.domain] > _BACKFILL_SHARE * member.size
    )


def are_copies_apart(cluster: StorageCluster, survey: Survey) -> bool:
    """Return whether all data has current copies in three sites, or at three providers."""
    return bool(survey.groups) and all(
        len(domains(member for member in cluster.members if member.number in group.current)) >= COPIES
        for group in survey.groups
    )


def is_applied(cluster: StorageCluster, survey: Survey) -> bool:
    """Return whether Ceph's rule and the copies are as the record wants them."""
    if cluster.spread is not None and survey.spread is not None:
        wanted = wanted_domains(cluster)
        is_misplaced = any(survey.domains.get(member.daemon) != wanted.get(member.daemon) for member in cluster.staying)
        if is_misplaced or survey.spread is not cluster.spread:
            return False
    return not cluster.is_spread or are_copies_apart(cluster, survey)


def shortage(cluster: StorageCluster) -> str:
    """Return why the rule cannot place all copies, or an empty string if it can."""
    count = len(domains(cluster.staying))
    if not cluster.is_spread or count >= COPIES:
        return ""
    return (
        f"the copies need {COPIES} {cluster.spread}, but the members have {count}; "
        f"add one elsewhere with 'argosy storage enable --machine MACHINE', or run '{REVERT}'"
    )


def shortage_without(cluster: StorageCluster, machine: str) -> str:
    """Return why the rule needs a member, or an empty string if it does not."""
    others = [
        member
        for member in cluster.members
        if member.machine != machine and member.phase is Phase.READY and not member.is_emptying
    ]
    count = len(domains(others))
    if not cluster.is_spread or count >= COPIES:
        return ""
    return f"the copies are spread over {COPIES} {cluster.spread}, and only {count} would be left"
