"""The text of ``ceph.conf`` and of keyrings."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path

from argosy_core.rules.storage.cluster import COPIES, COPIES_MIN, StorageCluster
from argosy_core.rules.storage.server_keys import derive_key
from argosy_core.rules.storage.server_port import Setup

from ..client_options import CLIENT_TIMERS

#: The daemons' sockets; the path of a data directory may be too long for one.
RUN_DIRECTORY = Path("/run/argosy-storage-servers")
#: The TCP ports of OSDs and metadata servers.
FIRST_PORT = 6800
LAST_PORT = 6831
ADMINISTRATOR = "admin"
#: Otherwise the monitors commit a line of their log for each question.  It must apply to all of their channels:
#: Ceph 16 aborts if one is on and another off.
QUIET_MONITORS = ("clog_to_monitors", "false")
#: Many virtual disks claim to rotate, and Ceph would then pause for 5 s after every two objects of a deleted snapshot.
TRIM_PAUSE = ("osd_snap_trim_sleep_hdd", "0.050000")
#: An OSD that was marked down stays down until it reaches this share of the others.
HEALTHY_RATIO = ("osd_heartbeat_min_healthy_ratio", "1")
#: The major versions whose OSD may abort when BlueFS truncates a file that lies in pieces smaller than its allocation
#: unit, and the setting with which no piece is.  See docs/decisions/storage.md#bluefs-allocates-single-blocks.
_ABORTS_WHEN_FRAGMENTED = (18, 19)
SMALL_ALLOCATIONS = "bluefs_shared_alloc_size = 4096\n"

_FIXED = f"""\
ms_bind_msgr1 = false
ms_bind_port_min = {FIRST_PORT}
ms_bind_port_max = {LAST_PORT}
auth_allow_insecure_global_id_reclaim = false
osd_pool_default_size = {COPIES}
osd_pool_default_min_size = {COPIES_MIN}
osd_pool_default_pg_autoscale_mode = off
osd_scrub_auto_repair = true
# A monitor ends when less than this percentage of its file system is free; the storage's own file may fill most.
mon_data_avail_crit = 0
# Otherwise a machine that is lost with both a client and the metadata server takes its newest files with it.
mds_early_reply = false
# After this grace, monitors that have never seen a manager keep committing new maps.
mon_mgr_mkfs_grace = 2000000000

# The units' logs get warnings and errors.
log_to_file = false
log_to_stderr = false
err_to_stderr = true
log_max_recent = 100
mon_cluster_log_to_file = false

# Memory: the three daemons stay below 512 MiB.
bluestore_cache_autotune = false
bluestore_cache_size = 100663296
bluestore_rocksdb_options_annex = write_buffer_size=16777216,max_write_buffer_number=4,\
min_write_buffer_number_to_merge=1,max_total_wal_size=67108864
bluestore_prefer_deferred_size_ssd = 65536
bluestore_debug_enforce_settings = ssd
osd_op_queue = wpq
osd_op_num_shards = 1
osd_op_num_threads_per_shard = 2
osd_min_pg_log_entries = 500
osd_max_pg_log_entries = 500
osd_pg_log_dups_tracked = 1000
osd_client_message_size_cap = 67108864
osd_recovery_sleep_hdd = 0
mon_memory_autotune = false
rocksdb_cache_size = 16777216
mon_rocksdb_options = write_buffer_size=8388608,compression=kNoCompression
mds_cache_memory_limit = 67108864

# Two machines that cannot reach each other may both keep their leases.  Without a detour, one report then takes out
# one OSD, but not both, and that stays out until it reaches all others.
mon_osd_min_down_reporters = 1
mon_osd_min_up_ratio = 0.7
{" = ".join(HEALTHY_RATIO)}

# Timers.  Grace times ratio is the OSDs' read lease, which must end before a machine's lease does.
osd_heartbeat_grace = 10
osd_pool_default_read_lease_ratio = 0.3
osd_heartbeat_interval = 1
osd_mon_report_interval = 1
osd_max_markdown_count = 1000
mon_osd_adjust_heartbeat_grace = false
mon_lease = 1
# Before it creates a pool or takes a CRUSH map, a monitor would test the map, and refuse if that outlasts its lease.
mon_osd_crush_smoke_test = false
mon_election_timeout = 1
mon_tick_interval = 1
paxos_propose_interval = 0.05
paxos_min_wait = 0.01
mds_beacon_interval = 1
mds_tick_interval = 1
"""
#: What a user may do, by the kind of daemon.
Capabilities = Mapping[str, str]
METADATA_SERVER: Capabilities = {"mon": "profile mds", "osd": "allow rw tag cephfs *=*", "mds": "allow"}


def monitor_hosts(monitors: Sequence[str]) -> str:
    """The value of ``mon_host``."""
    return ",".join(f"[v2:{monitor}]" for monitor in monitors)


def config_text(setup: Setup, folder: Path, ceph: int = 0) -> str:
    """The configuration of a member whose files are in ``folder``; Ceph's own tools work with it too.

    ``ceph`` is the major version of its servers.
    """
    cluster = setup.cluster
    member = setup.member
    timers = "".join(f"{name} = {value}\n" for name, value in CLIENT_TIMERS.items())
    allocations = SMALL_ALLOCATIONS if ceph in _ABORTS_WHEN_FRAGMENTED else ""
    return f"""\
# Written by Argosy, which undoes any change.
[global]
fsid = {cluster.fsid}
mon_host = {monitor_hosts(cluster.monitors_for(member.machine))}
keyring = "{folder}/keyring"
run_dir = {RUN_DIRECTORY}
crash_dir = ""
{_FIXED}{timers}{allocations}
[mon]
mon_data = "{folder}/mon"
public_addr = v2:{member.monitor}
{" = ".join(QUIET_MONITORS)}

[osd]
osd_data = "{folder}/osd"
public_addr = {member.address}
cluster_addr = {member.address}
crush_location = root=default host={member.daemon}
bluestore_block_create = false
{" = ".join(TRIM_PAUSE)}

[mds]
mds_data = "{folder}"
public_addr = {member.address}
"""


def first_users(cluster: StorageCluster) -> dict[str, Capabilities]:
    """The users with which the monitors begin."""
    return {
        "mon.": {"mon": "allow *"},
        f"client.{ADMINISTRATOR}": dict.fromkeys(("mon", "osd", "mds", "mgr"), "allow *"),
        f"client.{cluster.user}": {
            "mon": "profile rbd, allow r, allow command 'osd blocklist'",
            "osd": f"profile rbd pool={cluster.pool}, allow rw tag cephfs data={cluster.file_system}",
            "mds": "allow *",
        },
    }


def keyring_text(seed: str, users: Mapping[str, Capabilities]) -> str:
    """A keyring with these users."""
    lines = []
    for user, capabilities in users.items():
        lines += [f"[{user}]", f"key = {derive_key(seed, user)}"]
        lines += [f'caps {daemon} = "{allowed}"' for daemon, allowed in capabilities.items()]
    return "\n".join([*lines, ""])
