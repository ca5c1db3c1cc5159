"""Turns the last member of the storage into a storage of its own.

The methods block, and raise :class:`Failed`.  Every step can be repeated, so an interrupted recovery begins again.
See docs/decisions/backups.md#the-last-copy-is-recovered-offline.
"""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Callable, Sequence
from contextlib import closing
from functools import partial
from pathlib import Path

from argosy_core.rules.storage.cluster import Member, StorageCluster
from argosy_core.rules.storage.daemons import Daemon
from kernel.errors import Failed
from kernel.util import presence
from kernel.util.atomic_file import sync_directory

from . import standalone
from .config import ADMINISTRATOR
from .connection import Ceph
from .files import MemberFiles, servers_folder
from .housekeeping import set_write_minimum
from .machine import forget_member
from .metadata import fail_metadata_server
from .offline import find_staleness, run_tool
from .survey import OsdMap, Surveyor

#: Seconds that the monitor has for a command.  Nothing else could answer in its place.
_COMMAND_S = 30.0
#: How often a command is sent again if Ceph's client crashes.  No host is running that would try again later.
_RETRIES = 2


class LastCopy:
    """The copy of a stopped host.  ``lost_clients`` are the addresses of other machines' mounts."""

    def __init__(self, folder: Path, cluster: StorageCluster, machine: str, lost_clients: Sequence[str]) -> None:
        self._root = servers_folder(folder)
        self._cluster = cluster
        self._member = cluster.member(machine)
        self._lost = [member for member in cluster.members if member.machine != machine]
        self._lost_clients = lost_clients

    def examine(self, progress: Callable[[int, int], None]) -> str:
        """Stop the daemons, and return why this copy cannot be used, or an empty string.  It rewrites nothing."""
        if self._member is None:
            return "this machine is not a member of the storage"
        files = MemberFiles(self._root, self._cluster.fsid, self._member)
        if not files.has(Daemon.DISK):
            return f"it is missing from {files.config.parent}"
        if not files.has(Daemon.MONITOR):
            return "this machine had none of the storage's monitors"
        standalone.stop_daemons(files.config)
        return find_staleness(files.config, self._member.number, progress)

    def recover(self) -> Path:
        """Remove the lost members from an examined copy.  Return where the monitor's former database is saved."""
        member = self._member
        assert member is not None
        files = MemberFiles(self._root, self._cluster.fsid, member)
        saved = self._save_monitor(files.config.with_name("mon"))
        files.note_lost(self._lost)
        _keep_only_monitor(files.config, member)
        key = run_tool("ceph-authtool", files.keyring, "--print-key", f"--name=client.{ADMINISTRATOR}").strip()
        with standalone.isolated_network(member.address), closing(Ceph(_COMMAND_S, _RETRIES)) as ceph:
            ceph.connect(self._cluster, ADMINISTRATOR, key)
            with standalone.running(files.config, Daemon.MONITOR, member.daemon, partial(ceph.run, "fsid")):
                self._continue_alone(ceph, files.config, member)
        return saved

    def _save_monitor(self, monitor: Path) -> Path:
        """The name depends on the lost members, so a repetition keeps the first copy, and a later loss gets its own."""
        saved = monitor.with_name(f"mon.with-{'-'.join(member.daemon for member in self._lost)}")
        if not presence.exists(saved):
            unfinished = monitor.with_name("mon.saving")
            shutil.rmtree(unfinished, ignore_errors=True)
            shutil.copytree(monitor, unfinished)
            run_tool("sync", "--file-system", unfinished)
            os.replace(unfinished, saved)
            sync_directory(saved.parent)
        return saved

    def _continue_alone(self, ceph: Ceph, config: Path, member: Member) -> None:
        """Ceph stops waiting for an OSD that it has forgotten, so it must accept this copy before it forgets any."""
        _mark_disks_dead(ceph)
        ceph.fence(self._lost_clients)
        set_write_minimum(ceph, 1)
        with standalone.running(config, Daemon.DISK, str(member.number), partial(_check_served, ceph)):
            for lost in self._lost:
                forget_member(ceph, lost)
        _mark_disks_dead(ceph)
        fail_metadata_server(ceph, member)


def _keep_only_monitor(config: Path, member: Member) -> None:
    monitor_map = config.with_name("recovery-map")
    monitor = partial(run_tool, "ceph-mon", "-c", config, "-i", member.daemon)
    monitor("--extract-monmap", monitor_map)
    names = re.findall(r"^\d+: \S+ mon\.(\w+)", run_tool("monmaptool", "--print", monitor_map), re.MULTILINE)
    if member.daemon not in names:
        raise Failed("this machine's monitor had not joined the others")
    if removals := [word for name in names if name != member.daemon for word in ("--rm", name)]:
        run_tool("monmaptool", *removals, monitor_map)
        monitor("--inject-monmap", monitor_map)
    monitor_map.unlink()


def _mark_disks_dead(ceph: Ceph) -> None:
    """One command covers them all, so that no epoch suggests that some have served without the others."""
    ceph.run("osd down", ids=[str(osd.osd) for osd in ceph.read(OsdMap, "osd dump").osds], definitely_dead=True)


def _check_served(ceph: Ceph) -> None:
    if waiting := sum(not group.is_active for group in Surveyor().survey(ceph).groups):
        raise Failed(f"{waiting} placement groups are not active")
