"""What lost machines have done after the recovery that left them behind.  Pure.  Times are in seconds since 1970."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from msgspec import Struct

from kernel.ports.backups import Snapshot

from ..records import Record
from .lineage import VOLUMES_MAX, Lineage

#: :class:`LateWrites` by the id that the lost machine had.
LATE_WRITES = b"/_argosy/late-writes/"


class Sighting(Struct, frozen=True):
    """A lost machine ran its units, changed its volumes, or made a backup, at the time ``at``."""

    machine: str  # the id that it had before the recovery
    at: float
    volumes: tuple[str, ...] = ()  # those that it concerns; empty if that may be any
    is_backup: bool = False
    kept_in: str = ""  # where its old volumes are kept, once it has rejoined


class LateWrites(Record, frozen=True, omit_defaults=True):
    """The sum of a lost machine's sightings after the recovery."""

    name: str
    recovered_at: float
    until: float  # the time of the latest
    volumes: tuple[str, ...] = ()
    backup_at: float = 0.0  # of its newest backup; 0 without one
    kept_in: str = ""
    accepted_until: float = 0.0  # an administrator has accepted all up to then

    @property
    def is_accepted(self) -> bool:
        """Whether nothing has happened since an administrator accepted it."""
        return self.until <= self.accepted_until


def noted(lineage: Lineage, known: LateWrites | None, sighting: Sighting) -> LateWrites | None:
    """Return a machine's record after a sighting.  One from before the recovery creates none."""
    losses = ((one, lost) for one in lineage.recoveries for lost in one.lost if lost.id == sighting.machine)
    if (found := next(losses, None)) is None:
        return known
    recovery, machine = found
    is_late = sighting.at > recovery.time
    if known is None and not is_late:
        return None
    known = known or LateWrites(machine.name, recovery.time, sighting.at)
    volumes = {*known.volumes, *((sighting.volumes or machine.volumes) if is_late else ())}
    return LateWrites(
        name=known.name,
        recovered_at=known.recovered_at,
        until=max(known.until, sighting.at),
        volumes=tuple(sorted(volumes)[:VOLUMES_MAX]),
        backup_at=max(known.backup_at, sighting.at if sighting.is_backup and is_late else 0.0),
        kept_in=sighting.kept_in or known.kept_in,
        accepted_until=known.accepted_until,
    )


def late_backups(lineage: Lineage, snapshots: Iterable[Snapshot]) -> Iterator[Sighting]:
    """Yield the backups that replaced clusters have made after their recoveries.

    A backup does not name its machine.  It counts for the one that had its volume, or else for the first voter.
    """
    recoveries = {recovery.old_cluster: recovery for recovery in lineage.recoveries if recovery.lost}
    owners = {
        (cluster, volume): machine.id
        for cluster, recovery in recoveries.items()
        for machine in recovery.lost
        for volume in machine.volumes
    }
    for snapshot in snapshots:
        recovery = recoveries.get(snapshot.cluster)
        if recovery is not None and snapshot.time > recovery.time:
            machine = owners.get((snapshot.cluster, snapshot.volume), recovery.lost[0].id)
            yield Sighting(machine, snapshot.time, is_backup=True)
