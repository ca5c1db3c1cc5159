"""The options of Ceph's client libraries, for the helper and the FUSE clients."""

from __future__ import annotations

from kernel.ports.replicated import Connection

#: A client leaves a silent monitor before the lease of that machine ends.
CLIENT_TIMERS = {
    "mon_client_ping_interval": "0.5",
    "mon_client_ping_timeout": "2",
    "mon_client_hunt_interval": "0.5",
    "mon_client_hunt_interval_max_multiple": "2",
    "ms_max_backoff": "1",
    "ms_async_op_threads": "1",
    # When a request to a silent OSD makes the client ask for a new map; by default after 10 to 15 s.  Nothing fails.
    "objecter_timeout": "0.2",
    "objecter_tick_interval": "1",
}


def client_options(connection: Connection) -> dict[str, str]:
    """Options with which a client leaves a dead monitor within seconds.  They include the key."""
    return {
        "fsid": connection.fsid,
        "mon_host": ",".join(f"[v2:{monitor}]" for monitor in connection.monitors),
        "key": connection.key,
        "keyring": "/dev/null",
        "log_file": "",
        "admin_socket": "",
        "log_max_recent": "100",
        **CLIENT_TIMERS,
        "client_mount_timeout": "15",
        "rbd_cache": "false",
        "rbd_default_clone_format": "2",
    }
