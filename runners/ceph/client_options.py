"""The options of Ceph's client libraries, for the helper and the FUSE clients."""

from __future__ import annotations

from kernel.replicated import Connection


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
        "ms_async_op_threads": "1",
        "ms_max_backoff": "1",
        "mon_client_ping_interval": "0.5",
        "mon_client_ping_timeout": "2",
        "mon_client_hunt_interval": "0.5",
        "mon_client_hunt_interval_max_multiple": "2",
        "client_mount_timeout": "15",
        "rbd_cache": "false",
        "rbd_default_clone_format": "2",
    }
