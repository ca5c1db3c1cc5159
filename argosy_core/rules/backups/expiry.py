"""Which snapshots of a repository this cluster deletes.  Pure.

Deleting needs the repository to itself, so a backup that ends while another runs cannot do it.  Each backup therefore
records its policy, and the last one to end applies the policies of all volumes and applications of its cluster.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from kernel.ports.backups import Snapshot

from . import catalog, holds
from . import notes as backup_notes
from . import volume_backups as backups
from .policy import Policy

#: A snapshot whose time is further ahead, in seconds, was made with a wrong clock.  It stays, and decides nothing.
AHEAD_S_MAX = 600.0


def overdue(
    snapshots: Sequence[Snapshot], now: float, seconds: float, policy_of: Callable[[Snapshot], Policy]
) -> list[Snapshot]:
    """The expired backups that had already expired so many seconds ago, judging by the snapshots of that time."""
    then = now - seconds
    earlier = {one.id for one in expired([one for one in snapshots if one.time <= then], then, policy_of)}
    shared = (catalog.IMAGE, backup_notes.NOTE)  # Later backups may have needed these.
    return [one for one in expired(snapshots, now, policy_of) if one.id in earlier and one.volume not in shared]


def is_new_policy(own: Sequence[Snapshot], policy: Policy) -> bool:
    """Whether the latest of a schedule's snapshots is the first one under this policy."""
    alike = [one for one in own if (one.volume, one.dump) == (own[-1].volume, own[-1].dump)]
    return len(alike) < 2 or Policy.of_snapshot(alike[-2]) != policy


def expired(
    snapshots: Sequence[Snapshot], now: float, policy_of: Callable[[Snapshot], Policy] = Policy.of_snapshot
) -> list[Snapshot]:
    """The snapshots to delete, of a listing with the newest last; ``policy_of`` gets each schedule's latest."""
    groups: dict[tuple[str, str], list[Snapshot]] = {}
    for one in snapshots:
        if one.volume != backup_notes.NOTE:
            groups.setdefault((one.series, "" if catalog.application_of(one.series) else one.volume), []).append(one)
    found: list[Snapshot] = []
    for (series, volume), group in groups.items():
        dated = [one for one in group if one.time < now + AHEAD_S_MAX]
        if own := [one for one in dated if one.is_own and one.volume == (volume or catalog.MANIFEST)]:
            policy = policy_of(own[-1])
            owned = [one for one in dated if policy.owns(one)]
            if volume:
                found += backups.expired(owned, policy)
            else:
                found += catalog.expired(group, catalog.application_of(series), policy, now, set(owned).__contains__)
    held = holds.held(snapshots, now)
    found = [one for one in found if one.id not in held]
    ids = {one.id for one in found}
    return found + backup_notes.obsolete([one for one in snapshots if one.id not in ids]) if found else []
