"""All metrics of a host, in the order in which ``/metrics`` shows them.

The name of a counter gets the ending ``_total`` there, as Prometheus has it.  A name is never changed:
dashboards and alert rules use it.  ``make reference`` writes the list in the manual.
"""

from __future__ import annotations

from typing import Literal, NamedTuple


class Metric(NamedTuple):
    """Its type, name, meaning and the names of its labels."""

    kind: Literal["counter", "gauge", "histogram"]
    name: str
    help: str
    labels: tuple[str, ...] = ()


CATALOGUE = {
    metric.name: metric
    for metric in (
        Metric("gauge", "argosy_actors", "Living actors by class.", ("class",)),
        Metric("gauge", "argosy_actor_mailbox_depth", "Messages waiting in mailboxes.", ("class",)),
        Metric("counter", "argosy_actor_messages", "Messages that actors have handled.", ("class",)),
        Metric("counter", "argosy_actor_restarts", "Restarts of actors by their supervisors.", ("class",)),
        Metric("counter", "argosy_actor_dead_letters", "Messages that no actor took.", ("class", "reason")),
        Metric("histogram", "argosy_actor_handling_seconds", "Time to handle a message.", ("class",)),
        Metric("histogram", "argosy_actor_mailbox_seconds", "Time that messages wait in mailboxes.", ("class",)),
        Metric("gauge", "argosy_loop_longest_turn_seconds", "The longest turn of the event loop in the last minute."),
        Metric("histogram", "argosy_loop_long_turn_seconds", "Turns of the event loop that took more than 50 ms."),
        Metric(
            "counter",
            "argosy_loop_stand_in_seconds",
            "Time in which the actors were behind, and a thread kept up heartbeats and leases.",
        ),
        Metric("gauge", "argosy_raft_term", "Current term of Raft."),
        Metric("gauge", "argosy_raft_is_leader", "1 while this voter leads."),
        Metric("gauge", "argosy_raft_has_leader", "1 while a leader is known."),
        Metric("gauge", "argosy_raft_voters", "Members that vote."),
        Metric("gauge", "argosy_raft_is_voter", "1 while this machine votes."),
        Metric("gauge", "argosy_raft_commit_index", "Index of the last committed entry."),
        Metric("gauge", "argosy_raft_applied_index", "Index of the last applied entry."),
        Metric("counter", "argosy_raft_elections", "Elections in which this voter was a candidate."),
        Metric("gauge", "argosy_raft_election_timeout_seconds", "The election timeout; it follows the round trip."),
        Metric("counter", "argosy_raft_leader_changes", "Changes of the leader that this voter has seen."),
        Metric("counter", "argosy_raft_proposals", "Proposals by outcome.", ("outcome",)),
        Metric("gauge", "argosy_raft_proposals_pending", "Proposals without an outcome yet."),
        Metric("counter", "argosy_raft_sent_messages", "Messages sent to other peers.", ("kind",)),
        Metric("histogram", "argosy_raft_sync_seconds", "Time to write a batch of the log durably."),
        Metric(
            "histogram",
            "argosy_raft_append_seconds",
            "From sending entries to a follower to its acknowledgement (leader only).",
        ),
        Metric("histogram", "argosy_raft_commit_seconds", "From the arrival of a proposal to its outcome."),
        Metric(
            "gauge",
            "argosy_raft_follower_behind",
            "Entries that a follower does not have yet (leader only).",
            ("peer",),
        ),
        Metric("counter", "argosy_raft_log_bytes", "Bytes written to the log."),
        Metric("gauge", "argosy_raft_disk_full", "1 while writes wait for space on the disk."),
        Metric(
            "gauge", "argosy_raft_quarantined", "1 while this voter's store differs from the others' and is not served."
        ),
        Metric("gauge", "argosy_store_bytes", "Bytes of all keys and their history."),
        Metric("gauge", "argosy_store_quota_bytes", "Size of the store at which writes are refused."),
        Metric("gauge", "argosy_store_revision", "Revision of the store."),
        Metric("gauge", "argosy_store_keys", "Keys in the store."),
        Metric("gauge", "argosy_store_leases", "Leases in the store."),
        Metric("gauge", "argosy_store_watches", "Open watches on this voter's store."),
        Metric("counter", "argosy_store_watches_dropped", "Watches that ended because their reader was gone."),
        Metric("histogram", "argosy_transport_round_trip_seconds", "From a heartbeat to its answer.", ("peer",)),
        Metric("counter", "argosy_transport_sent_bytes", "Bytes sent to other hosts."),
        Metric("counter", "argosy_transport_received_bytes", "Bytes received from other hosts."),
        Metric("counter", "argosy_transport_sent_frames", "Frames sent to other hosts."),
        Metric("counter", "argosy_transport_received_frames", "Frames received from other hosts."),
        Metric("counter", "argosy_transport_connects", "Handshakes completed."),
        Metric("gauge", "argosy_transport_links", "Open outgoing links."),
        Metric("counter", "argosy_transport_dropped_frames", "Frames that were not sent, by reason.", ("reason",)),
        Metric("counter", "argosy_transport_refused_links", "Incoming links that were refused."),
        Metric("counter", "argosy_transport_bad_frames", "Frames that violate the protocol."),
        Metric("counter", "argosy_transport_dead_letters", "Frames for actors that do not exist here."),
        Metric(
            "gauge",
            "argosy_transport_tcp_round_trip_seconds",
            "Smoothed round trip of an open link, as the kernel measures it.",
            ("peer", "lane"),
        ),
        Metric(
            "gauge", "argosy_certificate_remaining_seconds", "Seconds until a certificate expires.", ("certificate",)
        ),
        Metric(
            "gauge",
            "argosy_tls_remaining_seconds",
            "Seconds until the certificate for clients, or for peers of the executable etcd, expires.",
            ("certificate",),
        ),
        Metric("counter", "argosy_http_requests", "HTTP requests by method.", ("method",)),
        Metric("gauge", "argosy_http_connections", "Open connections of HTTP clients."),
        Metric("counter", "argosy_http_cut_off", "Answers that were cut off at a limit; the log names it."),
        Metric("gauge", "argosy_http_watches", "Open watches of HTTP and gRPC clients."),
        Metric("gauge", "argosy_agent_voters", "Voters that this agent knows."),
        Metric("counter", "argosy_agent_failovers", "How often this agent turned to another voter."),
        Metric("counter", "argosy_desk_requests", "Requests of agents, by kind.", ("kind",)),
        Metric("gauge", "argosy_machine_lease_held", "1 while this machine holds its lease."),
        Metric("gauge", "argosy_machine_problem", "1 while a check of this machine finds a problem.", ("source",)),
        Metric("gauge", "argosy_machine_cannot_write", "1 while a problem keeps this machine from writing."),
        Metric("gauge", "argosy_disk_free_bytes", "Free space for the data directory and the log.", ("directory",)),
        Metric("gauge", "argosy_machine_cpus", "Processors of this machine."),
        Metric("gauge", "argosy_machine_cpus_busy", "Processors that were busy during the last five seconds."),
        Metric("gauge", "argosy_machine_load1", "Load average of one minute."),
        Metric("gauge", "argosy_machine_memory_bytes", "Memory that is not available to new processes."),
        Metric("gauge", "argosy_machine_memory_total_bytes", "Memory of this machine."),
        Metric("gauge", "argosy_machine_disk_size_bytes", "Size of a file system, by mount point.", ("path",)),
        Metric("gauge", "argosy_machine_disk_free_bytes", "Its free space, without root's reserve.", ("path",)),
        Metric("gauge", "argosy_machine_disk_used_ratio", "The used share of its space or inodes.", ("path",)),
        Metric("counter", "argosy_unit_cpu_seconds", "CPU time of a unit's processes.", ("unit",)),
        Metric("gauge", "argosy_unit_memory_bytes", "Memory of a unit's processes.", ("unit",)),
        Metric("gauge", "argosy_unit_memory_limit_bytes", "Memory above which a unit is killed.", ("unit",)),
        Metric("counter", "argosy_unit_network_received_bytes", "Bytes that a container has received.", ("unit",)),
        Metric("counter", "argosy_unit_network_sent_bytes", "Bytes that a container has sent.", ("unit",)),
        Metric("gauge", "argosy_units", "Units of this machine, by sub-state.", ("sub",)),
        Metric("gauge", "argosy_unit_active", "1 while a unit is active.", ("unit",)),
        Metric("gauge", "argosy_unit_failed", "1 while a unit is failed.", ("unit",)),
        Metric(
            "gauge", "argosy_unit_healthy", "1 while a unit is active and does not fail its health check.", ("unit",)
        ),
        Metric("counter", "argosy_unit_restarts", "Restarts of a unit on this machine.", ("unit",)),
        Metric("gauge", "argosy_unit_mailbox_depth", "Messages waiting for a unit's actor.", ("unit",)),
        Metric("counter", "argosy_unit_messages", "Messages that a unit's actor has handled.", ("unit",)),
        Metric("counter", "argosy_unit_actor_restarts", "Restarts of a unit's actor.", ("unit",)),
        Metric("histogram", "argosy_unit_handling_seconds", "Time to handle a message for a unit.", ("unit",)),
        Metric("histogram", "argosy_unit_mailbox_seconds", "Time that messages wait for a unit's actor.", ("unit",)),
        Metric("counter", "argosy_unit_dead_letters", "Messages that a unit's actor did not take.", ("unit", "reason")),
        Metric("gauge", "argosy_scheduler_active", "1 on the host whose scheduler decides."),
        Metric("gauge", "argosy_scheduler_unplaced_units", "Units that no machine can take."),
        Metric("gauge", "argosy_scheduler_brake", "1 while nothing is moved because too many machines are lost."),
        Metric("counter", "argosy_scheduler_placements", "Units that were given a machine."),
        Metric(
            "histogram",
            "argosy_scheduler_recovery_seconds",
            "From the end of a lost machine's lease to running and healthy elsewhere.",
        ),
        Metric("counter", "argosy_scheduler_reschedules", "Units that had to leave a machine, by reason.", ("reason",)),
        Metric(
            "gauge",
            "argosy_ingress_certificate_remaining_seconds",
            "Seconds until a certificate that routes use expires (leader only).",
            ("source", "name"),
        ),
        Metric(
            "gauge",
            "argosy_ingress_certificate_lifetime_seconds",
            "The whole validity period of that certificate (leader only).",
            ("source", "name"),
        ),
        Metric(
            "gauge",
            "argosy_ingress_certificate_problem",
            "1 while a host name lacks the certificate that it should have, or its renewal fails (leader only).",
            ("host",),
        ),
        Metric("gauge", "argosy_notification_targets_failing", "Targets whose last message failed (leader only)."),
        Metric("gauge", "argosy_network_ready", "1 while this machine's part of the private network is in order."),
        Metric("gauge", "argosy_network_peers", "Other machines of the private network, as this one has set them up."),
        Metric("counter", "argosy_network_repairs", "Parts of the network that were changed and restored.", ("part",)),
        Metric("gauge", "argosy_lock_holders", "Machines that hold a reboot lock.", ("group",)),
        Metric("gauge", "argosy_lock_max", "Machines that may hold it at once.", ("group",)),
        Metric("gauge", "argosy_lock_queue", "Machines that wait for it.", ("group",)),
        Metric("gauge", "argosy_lock_oldest_hold_seconds", "Age of the oldest hold.", ("group",)),
        Metric("gauge", "argosy_lock_overdue", "Holders past their deadline.", ("group",)),
        Metric("counter", "argosy_lock_grants", "Locks granted through this host."),
        Metric("counter", "argosy_lock_refusals", "Locks refused through this host, by reason.", ("kind",)),
        Metric("gauge", "argosy_update_state", "1 for the current state of this machine's update.", ("state",)),
        Metric(
            "gauge", "argosy_update_bad_versions", "Versions that did not work here, by how that was found.", ("found",)
        ),
        Metric("gauge", "argosy_storage_state", "1 for the replicated storage's state, on the leader.", ("state",)),
        Metric("gauge", "argosy_storage_copies", "The fewest current copies that any replicated data has."),
        Metric("gauge", "argosy_storage_repaired_ratio", "Share of the replicated data that has all its copies."),
        Metric("gauge", "argosy_storage_size_bytes", "Size of the storage's fullest disk."),
        Metric("gauge", "argosy_storage_used_bytes", "Used bytes of the storage's fullest disk."),
        Metric("gauge", "argosy_ingress_up", "1 while HAProxy answers, on a machine that should run it."),
        Metric("counter", "argosy_ingress_requests", "Requests by route and class of status.", ("route", "code")),
        Metric("counter", "argosy_ingress_unrouted_requests", "Requests that matched no route."),
        Metric("gauge", "argosy_ingress_instances", "Instances that get the requests of a route.", ("route",)),
        Metric("gauge", "argosy_ingress_connections", "Open connections of clients."),
        Metric("counter", "argosy_ingress_reloads", "Reloads of HAProxy; each resets the counts of requests."),
        Metric("histogram", "etcd_network_peer_round_trip_time_seconds", "Round trip time.", ("To",)),
        Metric("gauge", "etcd_server_has_leader", "Whether a leader exists."),
        Metric("gauge", "etcd_server_is_leader", "Whether this member leads."),
        Metric("counter", "etcd_server_leader_changes_seen", "Leader changes seen."),
        Metric("counter", "etcd_server_proposals_committed", "Consensus proposals committed."),
        Metric("counter", "etcd_server_proposals_applied", "Consensus proposals applied."),
        Metric("gauge", "etcd_server_proposals_pending", "Proposals without an outcome yet."),
        Metric("gauge", "etcd_mvcc_db_total_size_in_bytes", "Size of the store."),
        Metric("counter", "etcd_server_proposals_failed", "Failed proposals."),
        Metric("histogram", "etcd_disk_wal_fsync_duration_seconds", "Time to write a batch of the log durably."),
        Metric("gauge", "argosy_services_followed", "Services that this machine keeps up to date."),
        Metric("gauge", "argosy_services_unavailable", "Followed services without a healthy instance."),
        Metric("counter", "argosy_service_updates", "Changes of followed services that this machine has applied."),
        Metric("counter", "argosy_service_connections_reset", "Connections to lost machines that were reset."),
        Metric("counter", "argosy_dns_queries", "Queries to this machine's resolver, by outcome.", ("outcome",)),
        Metric("counter", "grpc_server_started", "gRPC calls that began.", ("grpc_service", "grpc_method")),
        Metric(
            "counter", "grpc_server_handled", "gRPC calls that ended.", ("grpc_service", "grpc_method", "grpc_code")
        ),
        Metric("counter", "process_cpu_seconds", "CPU time of the host process."),
        Metric("gauge", "process_resident_memory_bytes", "Memory of the host process."),
        Metric("gauge", "process_start_time_seconds", "When the host process began (Unix time)."),
        Metric("gauge", "process_threads", "Threads of the host process."),
        Metric("gauge", "process_open_fds", "Open file descriptors."),
        Metric("gauge", "process_max_fds", "Limit of open file descriptors."),
    )
}
