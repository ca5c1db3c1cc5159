"""Tells whether the storage keeps accepting writes when several machines are lost at once. Pure."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import NamedTuple

from ..cluster.sites import label_advice
from .cluster import COPIES, Member, Spread, StorageCluster
from .status import StorageStatus


class Outage(NamedTuple):
    """Why the storage would stop, and what helps."""

    reason: str
    remedy: str
    fix: str
    is_certain: bool = True


def outage_without(
    cluster: StorageCluster,
    status: StorageStatus,
    lost: Collection[str],
    domains: Mapping[str, str],
    over: Spread = Spread.SITES,
) -> Outage | None:
    """Return why writes would stop without the machines ``lost``, or None if they would go on.

    ``domains`` has the current site or provider of at least the members, by machine id. It only selects the advice.
    """
    details = "argosy storage status"
    if cluster.is_external:
        reason = "Argosy does not know where the external Ceph keeps its copies"
        return Outage(reason, "Check its monitors and its CRUSH rule", "ceph osd tree", is_certain=False)
    if not status.survives_a_loss:
        return Outage(f"the storage is not healthy: {status.reason}", "See what it waits for", details)
    reason = _cause(cluster, status, [member for member in cluster.members if member.machine in lost])
    if not reason:
        return None
    spread = f"argosy storage spread {over}"
    if len({domains.get(member.machine, "") for member in cluster.staying}) >= COPIES:
        return Outage(reason, f"Spread the storage over the {over}; the command first says how much data moves", spread)
    unlabelled = [member.name for member in cluster.staying if not domains.get(member.machine)]
    if unlabelled and over is Spread.SITES:
        return Outage(reason, *label_advice(unlabelled))
    enable = "argosy storage enable --machine MACHINE"
    return Outage(reason, f"Add members until the storage has {COPIES} {over}, and spread it", f"{enable} && {spread}")


def _cause(cluster: StorageCluster, status: StorageStatus, lost: list[Member]) -> str:
    monitors = sum(member.is_monitor for member in cluster.members)
    lost_monitors = sum(member.is_monitor for member in lost)
    if 2 * lost_monitors >= monitors:
        return f"the storage would lose {lost_monitors} of its {monitors} monitors"
    seen = {member.machine: member.domain for member in status.members if member.domain is not None}
    lost_copies = min(COPIES, len({seen.get(member.machine, member) for member in lost}))
    if COPIES - lost_copies < status.copies_min:
        return f"the storage would lose up to {lost_copies} of the {COPIES} copies of its data"
    return ""
