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
        Metric(
            "gauge", "argosy_app_state", "1 for an application's state in 'app list' (leader only).", ("app", "state")
        ),
        Metric(
            "gauge",
            "argosy_app_instances_wanted",
            "Instances and jobs that an application should have; 0 while it is stopped (leader only).",
            ("app",),
        ),
        Metric(
            "gauge",
            "argosy_app_instances_healthy",
            "Wanted instances that are healthy, and jobs that have completed (leader only).",
            ("app",),
        ),
        Metric("gauge", "argosy_app_release", "Number of the live release, or 0 (leader only).", ("app",)),
        Metric(
            "gauge",
            "argosy_app_release_timestamp_seconds",
            "When the live release was deployed (leader only).",
            ("app",),
        ),
        Metric("gauge", "argosy_app_release_failed", "1 if the newest release has failed (leader only).", ("app",)),
        Metric(
            "gauge",
            "argosy_app_backup_timestamp_seconds",
            "When 'app backup' last succeeded; 0 if there are volumes and no such backup (leader only).",
            ("app",),
        ),
        Metric(
            "gauge",
            "argosy_app_verification_timestamp_seconds",
            "When a backup last passed its verification, or 0 (leader only).",
            ("app",),
        ),
        Metric(
            "gauge",
            "argosy_app_standby_copy_timestamp_seconds",
            "When the data in a standby's copy was backed up; 0 if it has none, or is not running (leader only).",
            ("app", "standby"),
        ),
        Metric(
            "gauge",
            "argosy_cluster_backup_timestamp_seconds",
            "When 'cluster backup' last succeeded, or 0 (leader only).",
        ),
        Metric(
            "gauge",
            "argosy_clone_service",
            "1 for each service of a clone, which has no other application metrics (leader only).",
            ("app", "service"),
        ),
        Metric(
            "gauge",
            "argosy_route_paused",
            "1 while a route is stopped or in maintenance, and otherwise 0 (leader only).",
            ("route", "app"),
        ),
        Metric(
            "gauge",
            "argosy_volume_size_bytes",
            "Size of a replicated volume; for a local one, of its machine's fullest disk with volumes (leader only).",
            ("app", "volume", "kind"),
        ),
        Metric(
            "gauge",
            "argosy_volume_free_bytes",
            "Free space of a replicated volume, or of that disk for a local one (leader only).",
            ("app", "volume", "kind"),
        ),
        Metric("gauge", "argosy_machines_stalled", "Machines that are up, but do not renew their lease (leader only)."),
        Metric(
            "gauge",
            "argosy_floating_address_holders",
            "Machines that hold the floating address; it should be 1 (leader only).",
        ),
        Metric(
            "gauge",
            "argosy_floating_address_held",
            "1 for a machine that holds the floating address (leader only).",
            ("machine",),
        ),
        Metric("gauge", "argosy_actors", "Running actors by class.", ("class",)),
        Metric("gauge", "argosy_actor_mailbox_depth", "Messages waiting in mailboxes.", ("class",)),
        Metric("counter", "argosy_actor_messages", "Messages that actors have handled.", ("class",)),
        Metric("counter", "argosy_actor_restarts", "Restarts of actors by their supervisors.", ("class",)),
        Metric("counter", "argosy_actor_defects", "Unexpected errors after which an actor went on.", ("class",)),
        Metric(
            "counter",
            "argosy_actor_dead_letters",
            "Messages that could not be delivered to an actor.",
            ("class", "reason"),
        ),
        Metric("histogram", "argosy_actor_handling_seconds", "Time to handle a message.", ("class",)),
        Metric("histogram", "argosy_actor_mailbox_seconds", "Time that messages wait in mailboxes.", ("class",)),
        Metric(
            "gauge", "argosy_loop_longest_turn_seconds", "The longest iteration of the event loop in the last minute."
        ),
        Metric("histogram", "argosy_loop_long_turn_seconds", "Iterations of the event loop that took more than 50 ms."),
        Metric(
            "counter",
            "argosy_loop_stand_in_seconds",
            "Time during which the event loop was busy, and a helper thread handled heartbeats and leases.",
        ),
        Metric("gauge", "argosy_raft_term", "Current Raft term."),
        Metric("gauge", "argosy_raft_is_leader", "1 while this voter is the leader."),
        Metric("gauge", "argosy_raft_has_leader", "1 while a leader is known."),
        Metric("gauge", "argosy_raft_voters", "Number of voters."),
        Metric("gauge", "argosy_raft_broken_links", "Pairs of voters that cannot reach each other (leader only)."),
        Metric("gauge", "argosy_raft_is_voter", "1 while this machine is a voter."),
        Metric("gauge", "argosy_raft_commit_index", "Index of the last committed entry."),
        Metric("gauge", "argosy_raft_applied_index", "Index of the last applied entry."),
        Metric("counter", "argosy_raft_elections", "Elections in which this voter was a candidate."),
        Metric(
            "gauge",
            "argosy_raft_election_timeout_seconds",
            "The election timeout, which adapts to the round-trip time.",
        ),
        Metric("counter", "argosy_raft_leader_changes", "Changes of the leader that this voter has seen."),
        Metric("counter", "argosy_raft_proposals", "Proposals by outcome.", ("outcome",)),
        Metric("gauge", "argosy_raft_proposals_pending", "Pending proposals."),
        Metric("counter", "argosy_raft_sent_messages", "Messages sent to other peers.", ("kind",)),
        Metric("histogram", "argosy_raft_sync_seconds", "Time to write and fsync a batch of log entries."),
        Metric(
            "histogram",
            "argosy_raft_append_seconds",
            "Time from sending entries to a follower to its acknowledgement (leader only).",
        ),
        Metric("histogram", "argosy_raft_commit_seconds", "Time from the arrival of a proposal to its outcome."),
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
        Metric("counter", "argosy_store_watches_dropped", "Watches that were dropped because their consumer was gone."),
        Metric("histogram", "argosy_transport_round_trip_seconds", "Round-trip time of heartbeats.", ("peer",)),
        Metric("counter", "argosy_transport_sent_bytes", "Bytes sent to other hosts."),
        Metric("counter", "argosy_transport_received_bytes", "Bytes received from other hosts."),
        Metric("counter", "argosy_transport_sent_frames", "Frames sent to other hosts."),
        Metric("counter", "argosy_transport_received_frames", "Frames received from other hosts."),
        Metric("counter", "argosy_transport_connects", "Handshakes completed."),
        Metric("gauge", "argosy_transport_links", "Open outgoing connections to other hosts."),
        Metric("counter", "argosy_transport_dropped_frames", "Frames that were not sent, by reason.", ("reason",)),
        Metric("counter", "argosy_transport_refused_links", "Incoming connections that were refused."),
        Metric("counter", "argosy_transport_guard_reports", "Reports that container guards have sent to this voter."),
        Metric("counter", "argosy_transport_bad_frames", "Frames that violate the protocol."),
        Metric("counter", "argosy_transport_dead_letters", "Frames for actors that do not exist here."),
        Metric(
            "gauge",
            "argosy_transport_tcp_round_trip_seconds",
            "Smoothed round-trip time of a connection, as measured by the kernel.",
            ("peer", "lane"),
        ),
        Metric(
            "gauge", "argosy_certificate_remaining_seconds", "Seconds until a certificate expires.", ("certificate",)
        ),
        Metric(
            "gauge",
            "argosy_tls_remaining_seconds",
            "Seconds until the client-facing certificate, or the etcd executable's peer certificate, expires.",
            ("certificate",),
        ),
        Metric("counter", "argosy_http_requests", "HTTP requests by method.", ("method",)),
        Metric("gauge", "argosy_http_connections", "Open connections of HTTP clients."),
        Metric("counter", "argosy_http_cut_off", "Responses that were aborted at a limit; the log says which limit."),
        Metric("gauge", "argosy_http_watches", "Open watches of HTTP and gRPC clients."),
        Metric("gauge", "argosy_agent_voters", "Voters that this agent knows."),
        Metric("counter", "argosy_agent_failovers", "Times that this agent switched to another voter."),
        Metric("counter", "argosy_desk_requests", "Requests from agents, by kind.", ("kind",)),
        Metric("gauge", "argosy_desk_streams", "Agents that get their events from this voter in one stream."),
        Metric("gauge", "argosy_desk_watches", "Watches in those streams."),
        Metric("gauge", "argosy_machine_lease_held", "1 while this machine holds its lease."),
        Metric("gauge", "argosy_machine_problem", "1 while a check of this machine finds a problem.", ("source",)),
        Metric("gauge", "argosy_machine_cannot_write", "1 while a problem keeps this machine from writing."),
        Metric("gauge", "argosy_disk_free_bytes", "Free space for the data directory and the log.", ("directory",)),
        Metric("gauge", "argosy_machine_cpus", "Number of CPUs on this machine."),
        Metric("gauge", "argosy_machine_cpus_busy", "CPU usage over the last five seconds, in cores."),
        Metric("gauge", "argosy_machine_load1", "One-minute load average."),
        Metric("gauge", "argosy_machine_memory_bytes", "Memory that is not available to new processes."),
        Metric("gauge", "argosy_machine_memory_total_bytes", "Total memory of this machine."),
        Metric("gauge", "argosy_machine_disk_size_bytes", "Size of a file system, by mount point.", ("path",)),
        Metric(
            "gauge",
            "argosy_machine_disk_free_bytes",
            "Free space of a file system, excluding the blocks reserved for root.",
            ("path",),
        ),
        Metric(
            "gauge",
            "argosy_machine_disk_used_ratio",
            "Fraction of a file system's space or inodes that is used.",
            ("path",),
        ),
        Metric("counter", "argosy_unit_cpu_seconds", "CPU time of a unit's processes.", ("unit",)),
        Metric("gauge", "argosy_unit_memory_bytes", "Memory of a unit's processes.", ("unit",)),
        Metric("gauge", "argosy_unit_memory_limit_bytes", "Memory limit of a unit.", ("unit",)),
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
        Metric(
            "counter",
            "argosy_unit_dead_letters",
            "Messages that could not be delivered to a unit's actor.",
            ("unit", "reason"),
        ),
        Metric("gauge", "argosy_scheduler_active", "1 on the host whose scheduler is active."),
        Metric("gauge", "argosy_scheduler_unplaced_units", "Units that cannot be scheduled on any machine."),
        Metric(
            "gauge", "argosy_scheduler_brake", "1 while rescheduling is suspended because too many machines are lost."
        ),
        Metric("counter", "argosy_scheduler_placements", "Units that were assigned to a machine."),
        Metric(
            "histogram",
            "argosy_scheduler_recovery_seconds",
            "Time from the expiry of a machine's lease until its unit is healthy on another machine.",
        ),
        Metric("counter", "argosy_scheduler_reschedules", "Units that were rescheduled, by reason.", ("reason",)),
        Metric(
            "gauge",
            "argosy_ingress_certificate_remaining_seconds",
            "Seconds until a certificate that routes use expires (leader only).",
            ("source", "name"),
        ),
        Metric(
            "gauge",
            "argosy_ingress_certificate_lifetime_seconds",
            "Total validity period of a certificate that routes use (leader only).",
            ("source", "name"),
        ),
        Metric(
            "gauge",
            "argosy_ingress_certificate_problem",
            "1 while a host name lacks the certificate that it should have, or its renewal fails (leader only).",
            ("host",),
        ),
        Metric(
            "gauge",
            "argosy_problems",
            "Unplanned problems that have outlasted the delay of their kind (leader only, from the second scrape on).",
            ("kind", "severity", "app"),
        ),
        Metric(
            "gauge",
            "argosy_notification_targets_failing",
            "Notification targets whose last delivery failed (leader only).",
        ),
        Metric("gauge", "argosy_network_ready", "1 while this machine's part of the private network is healthy."),
        Metric("gauge", "argosy_network_peers", "Private network peers that are configured on this machine."),
        Metric(
            "counter",
            "argosy_network_repairs",
            "Parts of the network configuration that were repaired after an outside change.",
            ("part",),
        ),
        Metric("gauge", "argosy_lock_holders", "Machines that hold a reboot lock.", ("group",)),
        Metric(
            "gauge", "argosy_lock_max", "Maximum number of machines that may hold a reboot lock at once.", ("group",)
        ),
        Metric("gauge", "argosy_lock_queue", "Machines that are waiting for a reboot lock.", ("group",)),
        Metric(
            "gauge",
            "argosy_lock_oldest_hold_seconds",
            "Time for which the oldest holder has held a reboot lock.",
            ("group",),
        ),
        Metric("gauge", "argosy_lock_overdue", "Holders of a reboot lock that are past their deadline.", ("group",)),
        Metric("counter", "argosy_lock_grants", "Locks granted through this host."),
        Metric("counter", "argosy_lock_refusals", "Locks refused through this host, by reason.", ("kind",)),
        Metric("gauge", "argosy_update_state", "1 for the current state of this machine's update.", ("state",)),
        Metric(
            "gauge",
            "argosy_update_bad_versions",
            "System versions that failed on this machine, by how the failure was detected.",
            ("found",),
        ),
        Metric("gauge", "argosy_storage_state", "1 for the replicated storage's state, on the leader.", ("state",)),
        Metric("gauge", "argosy_storage_copies", "Lowest number of up-to-date replicas of any replicated data."),
        Metric("gauge", "argosy_storage_repaired_ratio", "Fraction of the data that is fully replicated."),
        Metric("gauge", "argosy_storage_size_bytes", "Size of the storage's fullest disk."),
        Metric("gauge", "argosy_storage_used_bytes", "Used bytes of the storage's fullest disk."),
        Metric("gauge", "argosy_ingress_up", "1 while HAProxy answers, on a machine that should run it."),
        Metric("counter", "argosy_ingress_requests", "Requests by route and HTTP status class.", ("route", "code")),
        Metric(
            "histogram",
            "argosy_ingress_response_seconds",
            "Time from a request to the headers of its instance's response. The sum is estimated from the buckets.",
            ("route",),
        ),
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
        Metric("gauge", "etcd_server_proposals_pending", "Pending proposals."),
        Metric("gauge", "etcd_mvcc_db_total_size_in_bytes", "Size of the store."),
        Metric("counter", "etcd_server_proposals_failed", "Failed proposals."),
        Metric("histogram", "etcd_disk_wal_fsync_duration_seconds", "Time to write and fsync a batch of log entries."),
        Metric("gauge", "argosy_services_followed", "Services whose endpoints this machine watches."),
        Metric("gauge", "argosy_services_unavailable", "Watched services without a healthy instance."),
        Metric("counter", "argosy_service_updates", "Changes to watched services that this machine has applied."),
        Metric("counter", "argosy_service_connections_reset", "Connections to lost machines that were reset."),
        Metric("counter", "argosy_dns_queries", "Queries to this machine's resolver, by outcome.", ("outcome",)),
        Metric("counter", "grpc_server_started", "gRPC calls started.", ("grpc_service", "grpc_method")),
        Metric("counter", "grpc_server_handled", "gRPC calls completed.", ("grpc_service", "grpc_method", "grpc_code")),
        Metric("counter", "process_cpu_seconds", "CPU time of the host process."),
        Metric("gauge", "process_resident_memory_bytes", "Memory of the host process."),
        Metric("gauge", "process_start_time_seconds", "Start time of the host process (Unix time)."),
        Metric("gauge", "process_threads", "Threads of the host process."),
        Metric("gauge", "process_open_fds", "Open file descriptors."),
        Metric("gauge", "process_max_fds", "Limit of open file descriptors."),
    )
}
