"""A Ceph that somebody else runs: one monitor, one OSD and one metadata server."""

from __future__ import annotations

import base64
import json
import os
import signal
import struct
import subprocess
import uuid
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

from argosy.drivers.ceph.helper import Helper
from kernel.ports.replicated import Connection

from ..waiting import wait_until

ROOT = Path(__file__).resolve().parents[2]
PACKAGES = "ceph-mon ceph-osd ceph-mds ceph-fuse python3-rbd python3-cephfs qemu-block-extra qemu-system-common rsync"
_CAPS = {
    "mon.": {"mon": "allow *"},
    "client.admin": {"mon": "allow *", "osd": "allow *", "mds": "allow *"},
    "osd.0": {"mon": "allow profile osd", "osd": "allow *"},
    "mds.a": {"mon": "allow profile mds", "osd": "allow *", "mds": "allow *"},
    "client.argosy": {
        "mon": 'profile rbd, allow r, allow command \\"osd blocklist\\"',
        "osd": "profile rbd pool=volumes, allow rw tag cephfs data=shared",
        "mds": "allow *",
    },
}
_CONFIGURATION = """[global]
fsid = {fsid}
mon_host = [v2:{address}:3300]
keyring = {folder}/keyring
run_dir = {folder}
crash_dir = {folder}
admin_socket = $name.asok
log_file = {folder}/$name.log
mon_cluster_log_file = {folder}/cluster.log
mon_data = {folder}/mon
osd_data = {folder}/osd
mds_data = {folder}
ms_bind_msgr1 = false
ms_async_op_threads = 1
ms_max_backoff = 1
mon_data_avail_crit = 0
mon_tick_interval = 1
mon_mgr_mkfs_grace = 1000000
mon_memory_autotune = false
rocksdb_cache_size = 16777216
paxos_propose_interval = 0.05
paxos_min_wait = 0.01
osd_pool_default_size = 1
osd_pool_default_pg_autoscale_mode = off
osd_op_num_shards = 1
osd_op_num_threads_per_shard = 2
osd_max_pg_log_entries = 500
osd_client_message_size_cap = 67108864
bluestore_block_size = 6442450944
bluestore_cache_autotune = false
bluestore_cache_size = 100663296
bluestore_debug_enforce_settings = ssd
bluestore_prefer_deferred_size_ssd = 65536
bluestore_rocksdb_options_annex = write_buffer_size=16777216,max_write_buffer_number=4,max_total_wal_size=67108864
mds_cache_memory_limit = 67108864
mds_beacon_interval = 1
mds_tick_interval = 1
mds_early_reply = false
[osd]
public_addr = {address}
cluster_addr = {address}
crush_location = "root=default host=only"
[mds]
public_addr = {address}
"""


def install(*packages: str) -> None:
    """Install Ceph, and these packages."""
    subprocess.run([ROOT / "deploy/debian-packages", *PACKAGES.split(), *packages], check=True)


class StandaloneCeph:
    """It runs in the network namespace of the thread that starts it; ``connection`` is for Argosy."""

    def __init__(self, folder: Path, address: str = "127.0.0.1", before: Sequence[str] = ()) -> None:
        """``before``: a command that runs each daemon."""
        self._folder, self._address, self._before = folder, address, before
        self._daemons: dict[str, subprocess.Popen[bytes]] = {}
        folder.mkdir(parents=True, exist_ok=True)
        identity = folder / "identity.json"
        if not identity.exists():
            identity.write_text(json.dumps([str(uuid.uuid4()), {name: _key() for name in _CAPS}]))
        fsid, self._keys = json.loads(identity.read_text())
        monitors = (f"{address}:3300",)
        self.connection = Connection(fsid, monitors, "argosy", self._keys["client.argosy"], "volumes", "shared")
        self.admin = Helper()
        self.config = folder / "ceph.conf"  # for Ceph's own tools

    def start(self) -> None:
        """Create the cluster, and wait until it serves."""
        self._create_monitor()
        self._start("mon", "a")
        self.admin.configure(replace(self.connection, user="admin", key=self._keys["client.admin"]))
        self._create_pools()
        self._start("osd", "0")
        self._start("mds", "a")
        wait_until("the file system is active", lambda: b"up:active" in self.command("fs dump"), 180, 0.2)

    def stop(self) -> None:
        """Kill the daemons."""
        self.admin.close()
        for daemon in self._daemons.values():
            daemon.kill()
            daemon.wait()

    def command(self, prefix: str, **arguments: object) -> bytes:
        """A command to the monitor, as the administrator."""
        return self.admin.mon({"prefix": prefix, **arguments}, 60)

    def exited(self) -> list[str]:
        """The daemons that no longer run."""
        return [kind for kind, daemon in self._daemons.items() if daemon.poll() is not None]

    def major_faults(self) -> int:
        """How often the daemons have waited for a page of theirs to be read."""
        return sum(int(Path(f"/proc/{one.pid}/stat").read_text().split()[11]) for one in self._daemons.values())

    @contextmanager
    def frozen(self, kind: str) -> Iterator[None]:
        """Meanwhile the ``mon``, ``osd`` or ``mds`` does not answer."""
        self._daemons[kind].send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self._daemons[kind].send_signal(signal.SIGCONT)

    def _create_monitor(self) -> None:
        folder, fsid = self._folder, self.connection.fsid
        (folder / "ceph.conf").write_text(_CONFIGURATION.format(fsid=fsid, address=self._address, folder=folder))
        with (folder / "keyring").open("w") as keyring:
            for name, caps in _CAPS.items():
                keyring.write(f"[{name}]\nkey = {self._keys[name]}\n")
                keyring.writelines(f'caps {service} = "{cap}"\n' for service, cap in caps.items())
        monitor = ("--addv", "a", f"[v2:{self._address}:3300]")
        self._run("monmaptool", "--create", "--fsid", fsid, "--enable-all-features", *monitor, folder / "map")
        self._run(*self._daemon("mon", "a"), "--mkfs", "--monmap", folder / "map")

    def _create_pools(self) -> None:
        osd = str(uuid.uuid4())
        self.command("osd new", uuid=osd)
        (self._folder / "osd").mkdir()
        (self._folder / "lib").symlink_to("/lib")  # Debian 13's OSD finds its classes by a relative path
        self._run(*self._daemon("osd", "0"), "--mkfs", "--osd-uuid", osd, "--no-mon-config")
        for pool in ("volumes", "metadata", "files"):
            self.command("osd pool create", pool=pool, pg_num=4)
        self.command("osd pool application enable", pool="volumes", app="rbd")
        self.command("fs new", fs_name="shared", metadata="metadata", data="files")

    def _run(self, *argv: str | Path) -> None:
        done = subprocess.run(argv, cwd=self._folder, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr

    def _daemon(self, kind: str, name: str) -> list[str]:
        return [f"ceph-{kind}", "--conf", f"{self._folder}/ceph.conf", "--id", name]

    def _start(self, kind: str, name: str) -> None:
        argv = ["setpriv", "--pdeathsig=KILL", *self._before, *self._daemon(kind, name), "-f"]
        with (self._folder / f"{kind}.out").open("ab") as output:
            self._daemons[kind] = subprocess.Popen(argv, cwd=self._folder, stdout=output, stderr=output)


def _key() -> str:
    return base64.b64encode(struct.pack("<HIIH", 1, 0, 0, 16) + os.urandom(16)).decode()
