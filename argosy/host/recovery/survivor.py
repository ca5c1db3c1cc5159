"""The stopped host from which a cluster is recovered (docs/decisions/backups.md#a-recovered-cluster-has-a-new-id).

The store is recovered before the storage, so that the lost machines are rejected by the time Ceph is changed.  A second
run finds the first part done, and continues with the rest.
"""

from __future__ import annotations

import os
import secrets
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

from actors.standby.others import other_machines
from actors.storage.access import cluster_of, status_of
from argosy.drivers.ceph.servers.last_copy import LastCopy
from argosy.drivers.fence import LeaseFile
from argosy.drivers.storage.lineage import read_lineage, write_lineage
from argosy.drivers.volumes.copy_shelf import Shelf
from argosy_core.rules.cluster.lineage import LINEAGE, MACHINES_MAX, VOLUMES_MAX, Lineage, LostMachine, Recovery
from argosy_core.rules.cluster.standby import heirs
from argosy_core.rules.records import MACHINES, VOLUMES, key_of, name_in
from argosy_core.rules.storage.cluster import CLUSTER, Member, StorageCluster
from argosy_core.rules.storage.status import STATUS
from argosy_core.rules.storage.volumes import CLIENTS, REPLICATED, Clients, ReplicatedVolume
from argosy_core.store import commands
from argosy_core.store.store import prefix_end
from transport import tls

from ..membership import HostError, Membership, lock_directory
from . import probes
from .backups import Backups, find_backups
from .store import Recovered, Writes, read_state, recovery_refusal, start_over


@contextmanager
def surviving_host(folder: Path, name: str) -> Iterator[Survivor]:
    """Lock and read a data directory, whose host must have this name; raises :class:`HostError`."""
    lock = lock_directory(folder, "if the quorum is lost for good, run 'systemctl stop argosy' first")
    try:
        yield Survivor(folder, name)
    except OSError as error:
        raise HostError(f"{error.filename or folder}: {error.strerror or error}") from None
    finally:
        os.close(lock)


class Survivor:
    """What a stopped host knows of its cluster.  Only :meth:`recover` changes that."""

    def __init__(self, folder: Path, name: str, asks_members: bool = True) -> None:
        """Without ``asks_members`` the quorum counts as lost, and the caller must probe :attr:`others`."""
        membership = Membership.load(folder)
        if membership is None:
            raise HostError(f"{folder} belongs to no cluster; --data-dir is the directory of a host that is stopped")
        self.name = name
        self._folder = folder
        self._membership = membership
        self._store, config = read_state(folder, membership)
        self._info = dict(config.info)[membership.machine]
        if name != self._info[0]:
            raise HostError(f"--confirm must be the name of this host, {self._info[0]}, not {name!r}")
        #: Why the store needs no recovery.  It is empty if the quorum is lost.
        self._refusal = recovery_refusal(folder, membership, config) if asks_members else ""
        self._others = other_machines(self._store, dict(config.info), membership.machine)
        is_heir = membership.machine in heirs(sorted(config.voters), sorted(config.learners))
        replaced = [self._others[voter].name for voter in config.voters if is_heir and voter in self._others]
        #: The name of the only voter, if this host is its standby.  It steps aside when it learns of the recovery.
        self.predecessor = "".join(replaced)
        #: The machines that stay in the cluster.  The log also names members that were removed.
        self._staying = {*config.everyone, *dict(self._scan(MACHINES))} if self._refusal else set()
        self._lineage = self._next_lineage()
        self._storage = cluster_of(self._store.live.get(CLUSTER)) or StorageCluster("")

    def _scan(self, prefix: bytes) -> Iterator[tuple[str, bytes]]:
        return ((name_in(prefix, key), item.value) for key, item in self._store.range(prefix, prefix_end(prefix)))

    def _next_lineage(self) -> Lineage:
        lineage = read_lineage(self._folder, self._membership.cluster)
        if self._refusal:
            return lineage
        # This file is written whenever a majority renews the machine's lease.  The log's time would not do: it never
        # goes back, so it stays ahead for good once a leader's clock has been.
        lease = self._folder / "lease"
        recovery = Recovery(
            old_cluster=self._membership.cluster,
            new_cluster=secrets.token_hex(16),
            survivor=self._membership.machine,
            time=time.time(),
            last_contact=lease.stat().st_mtime if lease.exists() else 0.0,
            complete_at=LeaseFile(lease).complete_at(),
            lost=self._lost_machines(),
            was_left_behind=status_of(self._store.live.get(STATUS)).writes_without(self._membership.machine),
        )
        return Lineage((*lineage.recoveries, recovery))

    @property
    def others(self) -> list[LostMachine]:
        """All other machines of the cluster."""
        return list(self._others.values())

    def _lost_machines(self) -> tuple[LostMachine, ...]:
        replicated = set(self.volumes)
        lost = []
        for one in list(self._others.values())[:MACHINES_MAX]:
            local = [volume for volume, _ in self._scan(key_of(VOLUMES, one.id, "")) if volume not in replicated]
            lost.append(LostMachine(one.id, one.name, one.address, tuple(local[:VOLUMES_MAX])))
        return tuple(lost)

    @property
    def other_members(self) -> list[Member]:
        """The other machines that have kept copies of the replicated volumes."""
        return [member for member in self._storage.members if member.machine != self._membership.machine]

    @property
    def is_storage_stranded(self) -> bool:
        """Whether the storage has other members, of which none is in the recovered cluster."""
        return bool(self.other_members) and not any(member.machine in self._staying for member in self.other_members)

    @property
    def volumes(self) -> list[str]:
        """The names of the replicated volumes."""
        return [name for name, value in self._scan(REPLICATED) if ReplicatedVolume.load(value).is_active]

    @property
    def lost_volumes(self) -> list[str]:
        """The local volumes that only the other machines have."""
        copies = [key.partition("/") for key, _ in self._scan(VOLUMES)]
        return sorted({volume for machine, _, volume in copies if machine in self._others}.difference(self.volumes))

    @property
    def surviving_volumes(self) -> list[str]:
        """This machine's local volumes in the applications that have lost others."""
        applications = {volume.partition(".")[0] for volume in self.lost_volumes if "." in volume}
        own = {volume for volume, _ in self._scan(key_of(VOLUMES, self._membership.machine, ""))}
        return sorted(one for one in own.difference(self.lost_volumes) if one.partition(".")[0] in applications)

    @property
    def pending_recovery(self) -> Recovery | None:
        """The recovery of the store that :meth:`recover` would make, or None if the store needs none."""
        return None if self._refusal else self._lineage.recoveries[-1]

    @property
    def last_contact(self) -> float:
        """When this machine last reached the other members of the storage; 0 if that is not known."""
        return loss.last_contact if (loss := self._loss_of_members()) else 0.0

    @property
    def was_left_behind(self) -> bool:
        """Whether the store says that the storage went on without this copy.

        If only the private network was cut, the host has stayed in contact, and its own Ceph knows nothing of that.
        """
        return (loss := self._loss_of_members()) is not None and loss.was_left_behind

    def _loss_of_members(self) -> Recovery | None:
        members = {member.machine for member in self.other_members}
        return next((one for one in self._lineage.recoveries if any(lost.id in members for lost in one.lost)), None)

    def backups(self) -> Backups:
        """List the repositories, which may know of writes that this machine has missed."""
        return find_backups(self._folder, self._store, self._lineage.ids(self._membership.cluster))

    def require_loss(self, may_continue: bool = False) -> None:
        """Raise :class:`HostError` unless the quorum is lost, or an earlier recovery may be continued."""
        if self._refusal and not (may_continue and (self._lineage.recoveries or self.is_storage_stranded)):
            raise HostError(self._refusal)

    def require_silence(self) -> list[LostMachine]:
        """Raise :class:`HostError` if a lost machine answers.  Return those at whose address something else does."""
        context = tls.client_context(self._folder / "identity") if self._membership.secure else None
        found = probes.probe_hosts(self._lineage.lost.values(), context)
        running = {machine.name for machine, presence in found.items() if presence is probes.Presence.HOST}
        if self.is_storage_stranded and (own := self._storage.member(self._membership.machine)):
            running |= probes.serving_members(own, self.other_members)
        if running:
            raise HostError(
                f"nothing was changed, because these machines still answer: {', '.join(sorted(running))}. "
                "Start Argosy on them if they can be repaired, or else switch them off"
            )
        return [machine for machine, presence in found.items() if presence is probes.Presence.UNKNOWN]

    def last_copy(self) -> LastCopy | None:
        """Return this machine's copy of the volumes, or None if the storage already consists of it alone."""
        if not self._storage.members or not self._storage.is_ready:
            raise HostError("--last-copy: this cluster's machines serve no replicated storage; leave the option out")
        if not self.other_members:
            return None
        if not self.is_storage_stranded:
            names = ", ".join(member.name for member in self.other_members if member.machine in self._staying)
            raise HostError(
                f"--last-copy: the cluster has a quorum, and further copies on {names}; start the host. If those "
                "machines are lost for good, remove each with 'argosy machine remove --force', and repeat these steps"
            )
        machine = self._membership.machine
        clients = (client for _, value in self._scan(CLIENTS) for client in Clients.load(value).entries)
        return LastCopy(
            self._folder, self._storage, machine, [one.address for one in clients if one.machine != machine]
        )

    def recover(self, is_confirmed: bool, writes: Writes | None = None) -> Recovered:
        """Found a cluster of this host alone, if necessary.  The host publishes a confirmation at its start."""
        store = self._store
        revision = store.revision
        write_lineage(self._folder, self._lineage.confirmed() if is_confirmed else self._lineage)
        if self._refusal:
            return Recovered(revision, revision, len(store.live), "")
        Shelf(self._folder).protect()
        store.apply(store.log_time_ms, commands.put(LINEAGE, self._lineage.dump()))
        cluster = self._lineage.recoveries[-1].new_cluster
        return replace(start_over(self._folder, self._membership, store, self._info, cluster, writes), was=revision)
