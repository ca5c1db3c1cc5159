"""The work behind :class:`~argosy_core.rules.storage.server_port.StorageServers`, whose methods these are.

They block.
"""

from __future__ import annotations

import logging
import os
import re
import shutil
import socket
import threading
from collections.abc import Mapping, Sequence
from contextlib import closing, suppress
from pathlib import Path

from msgspec.structs import replace

from argosy_core.rules.network.port import NetworkError
from argosy_core.rules.storage.cluster import MONITOR_PORT, Member, Phase, StorageCluster
from argosy_core.rules.storage.daemons import CONFIG_VARIABLE, NAME_VARIABLE, Daemon
from argosy_core.rules.storage.judgement import removal_refusal
from argosy_core.rules.storage.membership import AVAILABLE_MIN
from argosy_core.rules.storage.monitors import may_resign
from argosy_core.rules.storage.packages import PACKAGES
from argosy_core.rules.storage.server_keys import AES256K, derive_key
from argosy_core.rules.storage.server_port import Fitness, Setup, Survey
from argosy_core.rules.storage.status import StorageStatus
from argosy_core.rules.wording import format_size
from kernel.errors import Failed

from ...network.programs import find_program
from .. import releases
from ..clients import requirements
from . import detour, devices, external, memory, round_trips
from .config import ADMINISTRATOR
from .connection import Ceph
from .crush import CrushMap
from .elections import ElectionWatch
from .files import MemberFiles, servers_folder
from .firewall import Firewall
from .housekeeping import Housekeeper
from .metadata import fail_metadata_server
from .survey import Surveyor

logger = logging.getLogger("argosy.storage")

_PROGRAMS = ("ceph-mon", "ceph-osd", "ceph-mds", "ceph-mgr", "monmaptool", "ceph")
OLDEST_CEPH = 16
#: Placement groups of a pool with data, and of one with metadata.  Each costs memory, and time at a failover.
DATA_GROUPS = 8
METADATA_GROUPS = 4


class Servers:
    """The servers of the host with the data directory ``folder``."""

    def __init__(self, folder: Path) -> None:
        self._root = servers_folder(folder)
        self._firewall = Firewall()
        self._surveyor = Surveyor()
        self._housekeeper = Housekeeper()
        self._ceph = Ceph()
        self._code = memory.LockedCode()
        self._elections: ElectionWatch | None = None
        self._erased: set[tuple[str, int]] = set()
        self._writing = threading.Lock()

    def examine(self, device: str) -> Fitness:
        """Find all obstacles, and what its Ceph can do."""
        return replace(
            self._fitness(device),
            ceph=releases.installed(),
            has_aes256k=requirements.has_aes256k(),
            has_clients=bool(find_program("ceph-authtool")),
            cannot_mount=requirements.missing(),
        )

    def _fitness(self, device: str) -> Fitness:
        if os.geteuid() != 0:
            return Fitness(("its host does not run as root",))
        problems = [problem for problem in (_program_problem(), _bind_problem("", MONITOR_PORT)) if problem]
        if re.search(r'[\s"$\\,;=]', str(self._root)):
            problems.append(f'Ceph cannot use {self._root}: the path has a space or one of " $ \\ , ; =')
        if (available := memory.available()) < AVAILABLE_MIN:
            needed = f"Ceph needs {format_size(AVAILABLE_MIN)}; move units away, or add memory"
            problems.append(f"only {format_size(available)} of its memory is available, and {needed}")
        if not device:
            return Fitness(tuple(problems), shutil.disk_usage(self._root.parent).free)
        try:
            return Fitness(tuple(problems), devices.size_if_empty(device), devices.stable_path(device))
        except Failed as error:
            return Fitness((*problems, str(error)))

    def round_trips(self, addresses: Sequence[str]) -> dict[str, float]:
        """Ping other machines."""
        return round_trips.measure(addresses)

    def prepare(self, setup: Setup, daemon: Daemon) -> dict[str, str]:
        """Only a daemon's first start needs the monitors."""
        member = setup.member
        if problem := _bind_problem(member.address, 0):
            raise Failed(f"the private network is not up: {problem}")
        self._code.unlock(f"ceph-{daemon}")  # it may have been upgraded
        files = self._configure(setup)
        if not files.has(daemon):
            if daemon is Daemon.MONITOR:
                files.create_monitor(setup)
            elif daemon is Daemon.DISK:
                files.create_disk(setup, self._own(setup))
            else:
                files.create_metadata_server(setup, self._own(setup))
            files.note_created(daemon)
        name = str(member.number) if daemon is Daemon.DISK else member.daemon
        return {CONFIG_VARIABLE: str(files.config), NAME_VARIABLE: name}

    def keep_up(self, setup: Setup) -> None:
        """Configure, and connect."""
        self._configure(setup)
        with suppress(Failed):  # the status reports that
            self._own(setup).run("fsid")

    def report_exit(self, setup: Setup, daemon: Daemon) -> None:
        """The others need not wait for the read lease of an OSD that is known to be dead."""
        if daemon is Daemon.DISK:
            try:
                self._own(setup).run("osd down", ids=[str(setup.member.number)], definitely_dead=True)
            except Failed:
                self._ceph.close()  # or the command could arrive when the OSD runs again
                raise
        elif daemon is Daemon.METADATA:
            fail_metadata_server(self._own(setup), setup.member)

    def report_loss(self, setup: Setup, lost: Member) -> None:
        """The OSD may only be cut off, so its read lease must run out."""
        self._own(setup).run("osd down", ids=[str(lost.number)])
        if lost.is_monitor:
            fail_metadata_server(self._own(setup), lost)

    def unreached(self, addresses: Sequence[str]) -> list[str]:
        """Ping other members."""
        return detour.unreached(addresses)

    def avoid_link(self, setup: Setup, link: Mapping[Member, Member]) -> None:
        """Begin, renew or end the detour."""
        detour.follow(self._own(setup), setup.member, link)

    def check_disk(self, setup: Setup, member: Member) -> bool:
        """Its heartbeats would still be answered while its disk stalls."""
        return self._own(setup).writes(member.number)

    def tend(self, setup: Setup) -> Survey:
        """The next survey shows what this call has changed."""
        cluster = setup.cluster
        ceph = self._own(setup)
        survey = self._surveyor.survey(ceph)
        serving = {disk.number for disk in survey.disks if disk.is_up}
        if cluster.phase is Phase.CREATING and len(serving) == len(cluster.members) and not survey.serves_folders:
            _create_pools(ceph, cluster)
        for member in cluster.members:
            if member.phase is Phase.REMOVING and not removal_refusal(cluster, survey, member.machine):
                try:
                    forget_member(ceph, member)
                except Failed as error:  # its daemons are still stopping
                    logger.info("%s has not left the storage yet: %s", member.name, error)
        _mark_out_or_in(ceph, cluster, survey)
        _remove_resigning(ceph, cluster, survey)
        config = MemberFiles(self._root, cluster.fsid, setup.member).config
        survey = self._housekeeper.tend(setup, ceph, config, survey)  # a new storage needs equal weights to get ready
        survey = _spread(ceph, cluster, config, survey)
        return replace(survey, by=setup.member.machine, has_aes256k=setup.seed.startswith(AES256K))

    def erase(self, fsid: str, member: Member) -> None:
        """Work that is still queued must not bring the files back."""
        with self._writing:
            self._erased.add((fsid, member.number))
            MemberFiles(self._root, fsid, member).erase()
            self._firewall.remove()
            self._code = memory.LockedCode()
        self.close()

    def check_external(self, cluster: StorageCluster, key: str) -> str:
        """On a connection of its own, since the settings may be wrong."""
        with closing(Ceph().connect(cluster, cluster.user, key)) as ceph:
            return external.check(ceph, cluster)

    def survey_external(self, cluster: StorageCluster, key: str) -> StorageStatus:
        """Ask its monitors."""
        return external.survey(self._ceph.connect(cluster, cluster.user, key), cluster)

    def close(self) -> None:
        """End the connection, and stop watching the elections."""
        if (elections := self._elections) is not None:
            self._elections = None
            elections.stop()
        self._ceph.close()

    def _configure(self, setup: Setup) -> MemberFiles:
        files = MemberFiles(self._root, setup.cluster.fsid, setup.member)
        with self._writing:
            if (setup.cluster.fsid, setup.member.number) in self._erased:
                raise Failed("this machine has left the storage")
            self._firewall.apply(setup.member.address, files.lost_addresses(setup.cluster))
            files.configure(setup)
            self._watch_elections(setup)
            for daemon in list(Daemon) if setup.member.is_monitor else [Daemon.DISK]:
                self._code.lock(f"ceph-{daemon}")
        return files

    def _watch_elections(self, setup: Setup) -> None:
        if (elections := self._elections) is None:
            self._elections = elections = ElectionWatch(setup)
            elections.start()
        elections.setup = setup

    def _own(self, setup: Setup) -> Ceph:
        return self._ceph.connect(setup.cluster, ADMINISTRATOR, derive_key(setup.seed, f"client.{ADMINISTRATOR}"))


def _program_problem() -> str:
    if not all(map(find_program, _PROGRAMS)):
        return f"Ceph is not installed; run: apt-get install --no-install-recommends {' '.join(PACKAGES)}"
    version = releases.installed()
    return f"it has Ceph {version}, and needs {OLDEST_CEPH}" if 0 < version < OLDEST_CEPH else ""


def _bind_problem(address: str, port: int) -> str:
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((address, port))
        except OSError as error:
            return f"Ceph cannot listen on {address or f'port {port}'}: {error.strerror}"
    return ""


def _create_pools(ceph: Ceph, cluster: StorageCluster) -> None:
    data = f"{cluster.file_system}-data"
    metadata = f"{cluster.file_system}-metadata"
    if ceph.read(list[object], "fs ls"):
        return
    for pool, groups in ((cluster.pool, DATA_GROUPS), (data, DATA_GROUPS), (metadata, METADATA_GROUPS)):
        ceph.run("osd pool create", pool=pool, pg_num=groups, pgp_num=groups)
    ceph.run("osd pool application enable", pool=cluster.pool, app="rbd")
    ceph.run("fs new", fs_name=cluster.file_system, metadata=metadata, data=data)


def _mark_out_or_in(ceph: Ceph, cluster: StorageCluster, survey: Survey) -> None:
    """Have Ceph move the data off a member that is being emptied, and back if that was canceled."""
    members = {member.number: member for member in cluster.members if member.phase is Phase.READY}
    for disk in survey.disks:
        member = members.get(disk.number)
        if member is None:
            continue
        if member.is_emptying and not disk.is_out:
            ceph.run("osd out", ids=[str(disk.number)])
        elif disk.is_out and disk.is_up and not member.is_emptying:
            ceph.run("osd in", ids=[str(disk.number)])


def _remove_resigning(ceph: Ceph, cluster: StorageCluster, survey: Survey) -> None:
    """A monitor leaves the map before it stops, so that the quorum never counts one that is gone."""
    for member in cluster.members:
        is_former = member.is_resigning or (member.resignations > 0 and not member.is_monitor)
        if is_former and member.daemon in survey.monitors and may_resign(member, survey):
            with suppress(Failed):  # The election that follows may delay the answer, and the next survey tells.
                ceph.run("mon rm", name=member.daemon)


def _spread(ceph: Ceph, cluster: StorageCluster, config: Path, survey: Survey) -> Survey:
    """Change Ceph's rule if necessary, and return the survey with the rule under which it was made."""
    crush = CrushMap(ceph)
    try:
        crush.follow(cluster, config)
    except (Failed, NetworkError) as error:  # The next survey tries again.
        logger.warning("the storage's CRUSH map was not changed: %s", error)
        survey = replace(survey, failure=f"the CRUSH map was not changed: {error}")
    return replace(survey, spread=crush.spread, domains=crush.domains)


def forget_member(ceph: Ceph, member: Member) -> None:
    """Remove a member's daemons and their keys from the storage."""
    fail_metadata_server(ceph, member)
    ceph.run("auth rm", entity=f"mds.{member.daemon}")
    ceph.run("osd down", ids=[str(member.number)])
    ceph.run("osd purge-actual", id=member.number, yes_i_really_mean_it=True)
    ceph.run("osd crush rm", name=member.daemon)
    ceph.run("mon rm", name=member.daemon)
