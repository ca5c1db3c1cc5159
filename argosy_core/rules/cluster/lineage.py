"""The clusters that this one has replaced with ``argosy cluster recover``, and what it inherits from them.  Pure."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from kernel.ports.backups import Snapshot

from ..records import Record

#: :class:`Lineage`, in a recovered cluster.  Every host keeps a copy in its data directory.
LINEAGE = b"/_argosy/lineage"
#: The prefix of the tags with which a backup names the clusters that its own has replaced for good.
REPLACES_TAG = "argosy-replaces="
#: The most lost machines that are remembered of one recovery.  Voters come first.
MACHINES_MAX = 1000
#: The most volumes that are remembered of one lost machine.
VOLUMES_MAX = 50


class LostMachine(Record, frozen=True):
    """A machine that a recovery has left behind."""

    id: str
    name: str
    address: str  # of its transport
    volumes: tuple[str, ...] = ()  # its local ones


class Recovery(Record, frozen=True):
    """One change of the cluster's id.  Times are in seconds since 1970."""

    old_cluster: str
    new_cluster: str
    survivor: str  # the id of its machine
    time: float
    last_contact: float  # when the survivor last reached a majority; 0 if that is not known
    lost: tuple[LostMachine, ...] = ()
    is_confirmed: bool = False  # an administrator has confirmed that the lost machines are off for good
    was_left_behind: bool = False  # the storage was last seen accepting writes without the survivor's disk
    #: Until when the survivor's store had every write; 0 if that is not known.  Hosts up to 0.11.0 did not record it.
    complete_at: float | None = None

    @property
    def inherited_until(self) -> float:
        """The time up to which the recovered cluster has all writes of the old one."""
        return self.last_contact if self.complete_at is None else min(self.complete_at, self.last_contact)


class Lineage(Record, frozen=True):
    """All recoveries of a cluster, the oldest first."""

    recoveries: tuple[Recovery, ...] = ()

    def of(self, cluster: str) -> Lineage:
        """Return the recoveries that led to this cluster.  One that was restored from a snapshot inherits none."""
        ids = [recovery.new_cluster for recovery in self.recoveries]
        return Lineage(self.recoveries[: ids.index(cluster) + 1] if cluster in ids else ())

    def confirmed(self) -> Lineage:
        """Return the lineage after the confirmation that all lost machines are off."""
        return Lineage(tuple(replace(recovery, is_confirmed=True) for recovery in self.recoveries))

    @property
    def replaced(self) -> list[str]:
        """The ids of the earlier clusters that are confirmed to be off."""
        return [recovery.old_cluster for recovery in self.recoveries if recovery.is_confirmed]

    @property
    def lost(self) -> dict[str, LostMachine]:
        """The lost machines by id."""
        return {machine.id: machine for recovery in self.recoveries for machine in recovery.lost}

    def ids(self, cluster: str) -> list[str]:
        """Return the cluster's present id, and all that it has had."""
        return [cluster, *(recovery.old_cluster for recovery in self.recoveries)]

    def first_cluster(self, machine: str, cluster: str) -> str:
        """Return the id that the cluster had when a machine joined it.

        That id stays in the labels of the machine's containers, because a running container cannot be relabeled.
        """
        return next((recovery.old_cluster for recovery in self.recoveries if recovery.survivor == machine), cluster)

    def applied(self, snapshots: Sequence[Snapshot]) -> list[Snapshot]:
        """Mark the backups that this cluster made under its earlier ids."""
        recoveries = {recovery.old_cluster: recovery for recovery in self.recoveries}
        return [_inherited(snapshot, recoveries.get(snapshot.cluster)) for snapshot in snapshots]


def _inherited(snapshot: Snapshot, recovery: Recovery | None) -> Snapshot:
    if recovery is None or snapshot.time > recovery.time:  # Later ones come from lost machines that have returned.
        return snapshot
    # A later backup may have the only copy of some writes, so retention must not delete it.
    may_expire = recovery.is_confirmed and snapshot.time <= recovery.inherited_until
    return replace(snapshot, is_inherited=True, is_own=may_expire)


def replaced_by(snapshot: Snapshot) -> list[str]:
    """Return the ids of the clusters that the maker of a backup has replaced."""
    return [tag.removeprefix(REPLACES_TAG) for tag in snapshot.tags if tag.startswith(REPLACES_TAG)]
