"""Metrics of a voter's replica: Argosy's own names, and those that etcd's dashboards use."""

from __future__ import annotations

from collections.abc import Iterator

from argosy_core.store.messages import KIND_NAMES
from metrics.sample import Sample

from .state import Replica


def replica_metrics(replica: Replica, pending: int, watches: int) -> Iterator[Sample]:
    """``pending``: proposals without an outcome yet; ``watches``: open ones."""
    if replica.is_up:
        yield from _raft(replica, pending)
        yield from _peers(replica)
        yield from _store(replica, watches)


def _raft(replica: Replica, pending: int) -> Iterator[Sample]:
    raft = replica.raft
    counters = replica.counters
    voters = raft.config.voters
    yield Sample("argosy_raft_term", raft.term)
    yield Sample("argosy_raft_is_leader", replica.leads)
    yield Sample("argosy_raft_has_leader", bool(raft.leader))
    yield Sample("argosy_raft_voters", len(voters))
    yield Sample("argosy_raft_is_voter", replica.machine in voters)
    yield Sample("argosy_raft_commit_index", raft.log.commit)
    yield Sample("argosy_raft_applied_index", raft.log.applied)
    yield Sample("argosy_raft_elections", raft.elections)
    yield Sample("argosy_raft_election_timeout_seconds", raft.election_ticks * replica.settings.tick_s)
    yield Sample("argosy_raft_leader_changes", counters.leader_changes)
    yield Sample("argosy_raft_proposals", counters.proposals_committed, ("committed",))
    yield Sample("argosy_raft_proposals", counters.proposals_failed, ("failed",))
    yield Sample("argosy_raft_proposals", counters.proposals_applied, ("applied",))
    yield Sample("argosy_raft_proposals_pending", pending)
    for kind, name in KIND_NAMES.items():
        yield Sample("argosy_raft_sent_messages", counters.messages_sent.get(kind, 0), (name,))
    yield Sample("argosy_raft_sync_seconds", counters.sync_seconds)
    yield Sample("argosy_raft_append_seconds", counters.append_seconds)
    yield Sample("argosy_raft_commit_seconds", counters.commit_seconds)
    yield Sample("argosy_raft_log_bytes", replica.journal.bytes_written)
    yield Sample("argosy_raft_disk_full", bool(replica.disk_full))
    yield Sample("argosy_raft_quarantined", bool(replica.quarantine))
    yield Sample("etcd_server_has_leader", bool(raft.leader))
    yield Sample("etcd_server_is_leader", replica.leads)
    yield Sample("etcd_server_leader_changes_seen", counters.leader_changes)
    yield Sample("etcd_server_proposals_committed", raft.log.commit)
    yield Sample("etcd_server_proposals_applied", raft.log.applied)
    yield Sample("etcd_server_proposals_pending", pending)
    yield Sample("etcd_server_proposals_failed", counters.proposals_failed)
    yield Sample("etcd_disk_wal_fsync_duration_seconds", counters.sync_seconds)


def _peers(replica: Replica) -> Iterator[Sample]:
    raft = replica.raft
    names = replica.names()
    for member, seconds in replica.counters.round_trip_seconds.items():
        yield Sample("argosy_transport_round_trip_seconds", seconds, (names.get(member, member),))
        yield Sample("etcd_network_peer_round_trip_time_seconds", seconds, (member[:16],))
    for member, progress in raft.progress.items():
        behind = raft.log.last_index - progress.match
        yield Sample("argosy_raft_follower_behind", behind, (names.get(member, member),))


def _store(replica: Replica, watches: int) -> Iterator[Sample]:
    store = replica.store
    yield Sample("argosy_store_bytes", store.size)
    yield Sample("argosy_store_quota_bytes", replica.settings.quota_bytes)
    yield Sample("argosy_store_revision", store.revision)
    yield Sample("argosy_store_keys", len(store.live))
    yield Sample("argosy_store_leases", len(store.leases))
    yield Sample("argosy_store_watches", watches)
    yield Sample("argosy_store_watches_dropped", replica.counters.watches_dropped)
    yield Sample("etcd_mvcc_db_total_size_in_bytes", store.size)
