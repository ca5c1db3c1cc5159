"""The tests that run before each merge, whatever they cost, and whatever their marks say.

Tests are named from ``tests/``.  A name without parameters stands for all of them.
"""

from __future__ import annotations

_PROJECTS = "real/apps/test_projects.py::test_"
_COMPOSE = f"{_PROJECTS}services_wait_for_each_other_across_machines"
_GOING_BACK = "real/apps/test_going_back.py::test_a_rollback_and_a_restore_keep_passwords_ports_and_paths_closed"
_FIRST_SITE = "real/apps/test_first_site.py::test_an_application_serves_its_route_and_keeps_its_volume_across_a_release"
_REBUILD = "real/storage/test_rebuild.py::test_one_machine_is_rebuilt_from_s3_with_a_service_that_is_no_container"
_STORE = "real/apps/test_store_access.py::test_"
_DEMO = "real/install/test_demo.py::test_the_demo_runs"

#: The README's words, and their proof.
CLAIMS = {
    "on one Linux server or many": _DEMO,
    "runs your Docker Compose projects": _COMPOSE,
    "or systemd unit": "real/systemd/test_systemd_units.py::test_the_tests_of_this_file_pass_where_systemd_runs_units",
    "Argosy decides which machine runs each service": _COMPOSE,
    "keeps it running": "real/faults/test_kill.py::test_units_outlive_their_host_process",
    "takes over with one command": (
        "real/recovery/test_takeover_command.py::test_the_site_answers_when_the_command_ends"
    ),
    "moves them when a server fails": "real/faults/test_power.py::test_power_cut[leader]",
    "a database moves too and keeps every commit": (
        f"{_PROJECTS}a_database_keeps_its_commits_when_its_machine_loses_power"
    ),
    "released and rolled back as a whole": f"{_PROJECTS}a_failed_service_takes_the_others_back_with_it",
    "its images need no registry": f"{_PROJECTS}built_images_reach_the_machines_and_a_rollback_needs_no_client",
    "find each other by name over a private network": _COMPOSE,
    "across clouds and your own servers": (
        "real/sites/test_home_server.py::test_the_home_server_opens_an_idle_tunnel_by_itself"
    ),
    "HTTPS ingress included": _COMPOSE,
    "a replicated key-value store": "real/faults/test_kill.py::test_leader_is_killed_while_a_client_writes",
    "etcd's v2": "conformance/test_recorded_requests.py::test_recorded_requests_are_answered_alike",
    "v3 APIs": "conformance/test_etcdctl3.py::test_etcdctl3_cannot_tell_us_from_etcd[put and get]",
    "Your services read, write and watch it": f"{_STORE}the_example_follows_its_instances_through_a_power_cut",
    "machines patch themselves, one at a time": (
        "real/install/test_demo.py::test_machines_update_themselves_and_roll_back_a_broken_version"
    ),
    "shows a service that survives failures": _DEMO,
    "kills every kind under load": "real/faults/test_actor_kill.py::test_make_chaos_kills_every_kind_of_actor",
    "argosy machine add --bootstrap": (
        "real/install/test_debian_package.py::test_three_commands_lead_from_fresh_machines_to_a_service"
    ),
    "argosy ingress enable --floating-provider hetzner": (
        "real/ingress/test_provider.py::test_the_readmes_command_gives_the_servers_their_address"
    ),
    "shows what is wrong, why, and what fixes it": "real/console/test_incidents.py::test_a_release_whose_migration_fails",
}
#: What the rest of the manual promises.
GUARANTEES = {
    "a container's first request gets its key": f"{_STORE}the_first_request_of_a_container_gets_its_key",
    "a container reaches only its keys": f"{_STORE}no_other_key_or_route_is_open",
    "a container reaches only its leases": f"{_STORE}a_lease_of_somebody_else_is_out_of_reach",
    "nobody else can use a container's keys": f"{_STORE}no_other_container_or_machine_can_connect",
    "a release keeps its route and its volume": _FIRST_SITE,
    "no visitor notices a release, even if it fails": (
        "real/apps/test_starting_first.py::test_no_visitor_notices_a_good_or_a_failed_release"
    ),
    "no request fails in a release behind nginx": (
        "real/apps/test_whole_site.py::test_no_request_fails_in_a_release_of_any_service"
    ),
    "a migration is not cut off": "real/apps/test_whole_site.py::test_a_migration_is_not_cut_off_by_the_health_check",
    "a broken start ends at its deadline": ("real/apps/test_guesses.py::test_a_log_server_owes_no_answer[log_server]"),
    "soaked versions are installed with the machine's own settings": (
        "real/updates/test_apt.py::test_soaked_versions_are_installed_from_a_source_that_has_moved_on[own origins]"
    ),
    "no visitor notices a drain": (
        "real/apps/test_starting_first.py::test_a_drain_keeps_the_old_container_until_the_new_one_works"
    ),
    "a site is as available as under Compose": (
        "real/apps/availability/test_events.py::test_argosy_is_as_available_as_compose[crash]"
    ),
    "going back in time keeps a route's protections": _GOING_BACK,
    "a recovery keeps what has survived": (
        "real/membership/test_repair.py::test_a_cluster_is_recovered_from_its_last_host"
    ),
    "somebody is told when a site is down": (
        "real/apps/test_alerts.py::test_a_target_is_told_of_an_outage_while_the_heartbeat_goes_on"
    ),
    "a POST runs once": (
        "real/ingress/test_forwarded_requests.py::test_a_post_is_not_repeated_if_its_instance_crashes[installed-with_curl-2]"
    ),
    "a planned move fails no request": (
        "real/ingress/test_handover.py::test_a_paused_route_finishes_its_requests_and_forwards_each_new_one_once[installed]"
    ),
    "a route is closed without its login service": (
        "real/ingress/test_sign_on.py::test_without_an_answer_the_visitor_gets_503[installed]"
    ),
    "only the login service admits a visitor": (
        "real/ingress/test_sign_on.py::test_any_other_answer_goes_to_the_visitor_and_none_is_cached[installed]"
    ),
    "a preview needs its password, and never sees it": (
        "real/ingress/test_previews.py::test_a_preview_gets_no_password_and_is_not_indexed[installed]"
    ),
    "an idle server's network starts no program": (
        "real/network/test_modes.py::test_a_machine_without_peers_starts_no_program_at_rest"
    ),
    "Prometheus needs no open store": "deploy/test_prometheus.py::test_the_metrics_listener_serves_no_keys",
    "a slow machine keeps its services": "real/faults/test_kill.py::test_a_paused_host_keeps_its_service",
    "no unit runs twice in a partition": (
        "real/faults/test_partitions.py::test_units_move_and_none_runs_twice[the leader, cut off]"
    ),
    "the previous release is upgraded while it runs": (
        "real/updates/test_upgrade.py::test_a_cluster_of_an_earlier_version_is_upgraded_machine_by_machine[previous]"
    ),
    "the data of an old release opens": (
        "real/updates/test_older_applications.py::test_secrets_volumes_applications_and_backups_of_an_older_release_work[0.4.0]"
    ),
    "acknowledged writes survive a crash of all hosts": "real/faults/test_faults.py::test_all_are_killed_at_once_under_load",
    "a snapshot restores the cluster": "real/membership/test_repair.py::test_a_snapshot_is_saved_and_restored_elsewhere",
    "a release is undone with its data": (
        "sim/storage/test_way_back.py::test_one_command_undoes_a_release_that_migrates_and_fails_and_another_undoes_that"
    ),
    "a release is rehearsed on a copy of the data": f"{_PROJECTS}a_rehearsal_changes_a_copy_of_the_data_and_then_deploys",
    "a name leads to the application's own service": (
        "real/apps/test_apart.py::test_each_application_reaches_its_own_database_in_a_shared_network"
    ),
    "a restart opens no seal": (
        "real/apps/test_apart.py::test_restarting_docker_opens_no_seal_while_the_host_is_stopped"
    ),
    "a half-dead machine gives up its database": (
        "real/storage/test_half_dead.py::test_the_database_moves_with_its_synced_writes[stuck]"
    ),
    "visitors leave a stuck machine": (
        "real/ingress/test_provider.py::test_visitors_leave_a_stuck_holder_that_still_has_its_lease[all processes]"
    ),
    "the fence acts without the guard": (
        "real/containers/test_guard_failures.py::test_the_host_kills_exclusive_containers_while_the_guard_is_stopped[True]"
    ),
    "without an engine, only ended containers move": (
        "real/containers/test_release.py::test_only_a_container_that_has_ended_is_released"
    ),
    "an unedited project gets a route": _GOING_BACK,
    "a maintenance window shows its page": (
        "real/apps/test_unchecked_updates.py::test_visitors_get_the_maintenance_page_exactly_while_the_commands_say_so"
    ),
    "settings are exported and applied": (
        "real/security/test_administrators.py::test_settings_are_exported_edited_and_applied"
    ),
    "a lost cluster is rebuilt from its backups": _REBUILD,
    "a rebuilt copy leaves the original alone": _REBUILD,
    "a service moves to where its image is": (
        "real/apps/test_spare_images.py::test_a_service_follows_its_image_and_says_what_it_waits_for"
    ),
    "a machine retires with its services": (
        "sim/journeys/pool/test_pool.py::test_a_fault_stays_fixed[a retirement waits for no finished job]"
    ),
    "the verdict on survival holds": "sim/journeys/pool/test_pool.py::test_a_random_journey_keeps_every_rule[1]",
    "every difference from Compose is known": (
        "real/apps/differential/test_networks.py::test_each_probe_has_the_same_answer_or_a_documented_one"
    ),
    "an instance keeps its host name": _FIRST_SITE,
    "an update is judged by what still works": (
        "real/storage/test_half_dead.py::test_probes_find_a_broken_runc_and_broken_mounts_and_leave_nothing"
    ),
    "a server behind NAT stays reachable": (
        "real/sites/test_home_server.py::test_the_home_server_opens_an_idle_tunnel_by_itself"
    ),
    "traffic prefers near instances": (
        "real/ingress/test_near_instances.py::test_haproxy_spares_distant_instances_until_the_near_one_is_down[http-2]"
    ),
    "services run near their data": (
        "sim/scheduling/test_distance.py::test_clients_start_near_their_data_and_follow_it_once_it_has_settled"
    ),
    "private keys and ports stay private": "real/apps/test_own_data.py::test_keys_and_ports_stay_private",
    "staging stays off production's database": (
        "real/apps/test_own_data.py::test_staging_is_refused_the_live_volume_and_is_refreshed_from_backups"
    ),
    "a suggested check can fail": "real/apps/test_suggestions.py::test_a_site_that_insists_on_its_name_and_on_https",
    "the storage keeps each copy in another site": (
        "real/storage/test_crush.py::test_each_copy_is_in_another_site_until_the_rule_is_reverted[installed]"
    ),
    "a backup restores a volume": "real/units/test_volumes.py::test_a_volume_is_backed_up_and_restored",
    "the previous release restores new backups": (
        "real/backups/test_releases.py::test_the_latest_backup_comes_back_whole[restored by the previous release]"
    ),
    "secrets are encrypted on disk": "real/security/test_secrets.py::test_no_file_of_a_machine_holds_a_secret_in_plain_text",
    "etcd can keep the log": "real/external_store/test_external_store.py::test_units_outlive_a_loss_of_etcd",
    "the cluster resumes with its quorum": "real/faults/test_quorum.py::test_the_cluster_resumes_when_the_quorum_returns",
    "actors are restarted": "real/faults/test_actor_kill.py::test_all_actors_of_the_leader_are_killed_at_once",
    "containers outlive their host": "real/containers/test_container_units.py::test_a_container_outlives_its_host_process",
    "containers are fenced": "real/containers/test_containers.py::test_the_guard_stops_fenced_containers_when_the_lease_expires",
    "roles limit users": "real/security/test_access.py::test_a_reader_can_read_but_not_write",
    "anonymous callers cannot change users": (
        "real/security/test_auth.py::test_anonymous_callers_cannot_change_users_or_roles"
    ),
    "roles limit tokens": "real/security/test_access.py::test_a_token_opens_fleets_api_as_its_role_allows",
    "no page shows a secret": "real/security/test_secret_leaks.py::test_no_page_shows_a_secret",
    "only a unit's user reads its secrets": (
        "real/security/test_secrets.py::test_a_process_gets_secrets_that_only_its_user_can_read"
    ),
    "reboot locks are protected": (
        "real/security/test_administrators.py::test_locks_of_self_updating_machines_are_protected"
    ),
    "only root saves a snapshot": "real/api/v3/test_snapshot.py::test_a_snapshot_is_complete_and_needs_root",
    "clients cannot end a machine's lease": (
        "real/api/v3/test_reserved_keys.py::test_leases_of_machines_are_out_of_reach"
    ),
    "units reach only their own keys": (
        "real/security/test_unit_identity.py::test_a_unit_accesses_only_its_declared_keys_through_every_api[job-agent]"
    ),
    "no unit runs twice under random faults": "sim/scheduling/test_fleet.py::test_no_unit_ever_has_two_copies_and_all_run_in_the_end[0]",
    "a release is atomic under random faults": "sim/apps/test_faults.py::test_a_release_is_all_or_nothing[0]",
    "work goes on after random faults": "sim/apps/test_progress.py::test_the_cluster_makes_progress_once_faults_end[0]",
    "the tour works": "real/install/test_docs.py::test_every_command_of_a_page_works[tour.md]",
    "actors are Pykka actors": "kernel/test_pykka_suite.py::test_pykkas_suite_passes_on_both_runtimes",
}
PROOFS = frozenset(f"tests/{name}" for name in (*CLAIMS.values(), *GUARANTEES.values()))
