"""The directory of a member: its configuration, its keys, and the data of its daemons.  The methods block."""

from __future__ import annotations

import json
import os
import shutil
import uuid
from collections.abc import Iterable
from pathlib import Path

from argosy_core.rules.network.port import NetworkError
from argosy_core.rules.storage.cluster import Member, Phase, StorageCluster
from argosy_core.rules.storage.daemons import Daemon
from argosy_core.rules.storage.server_keys import AES256K, derive_key
from argosy_core.rules.storage.server_port import Setup
from kernel.errors import Failed
from kernel.util import presence
from kernel.util.atomic_file import sync_directory, write_atomically

from ...network.programs import run_program
from .. import releases
from . import devices
from .config import METADATA_SERVER, RUN_DIRECTORY, config_text, first_users, keyring_text
from .connection import Ceph

#: For a storage with the older type of key, which a Ceph that has both would refuse.
_WITH_AES = ("--auth-allowed-ciphers=aes,aes256k", "--auth-service-cipher=aes", "--auth-preferred-cipher=aes")


def servers_folder(data_directory: Path) -> Path:
    """Return the directory in which a host keeps the files of its members."""
    return data_directory.resolve() / "storage-servers"


def _installed_version() -> int:
    try:
        return releases.installed()
    except NetworkError:  # One broken program must not keep the other daemons from starting.
        return 0


class MemberFiles:
    """Named after the storage and the member, so that no later one mistakes them for its own."""

    def __init__(self, root: Path, fsid: str, member: Member) -> None:
        self._member = member
        self._uuid = str(uuid.uuid5(uuid.UUID(fsid), member.daemon))
        self._folder = root / f"{fsid}.{member.number}"
        self.config = self._folder / "ceph.conf"
        self.keyring = self._folder / "keyring"

    def configure(self, setup: Setup) -> None:
        """Write the configuration and the keyring, unless they are current."""
        for folder in (RUN_DIRECTORY, self._folder.parent, self._folder):
            folder.mkdir(0o700, exist_ok=True)
        users = {**first_users(setup.cluster), f"osd.{self._member.number}": {}, f"mds.{self._member.daemon}": {}}
        texts = {
            self.config: config_text(setup, self._folder, _installed_version()),
            self.keyring: keyring_text(setup.seed, users),
        }
        for path, text in texts.items():
            if not presence.exists(path) or path.read_bytes() != text.encode():
                write_atomically(path, text.encode(), mode=0o600, sync=True)

    def has(self, daemon: str) -> bool:
        """Whether a daemon has been created completely."""
        return presence.exists(self._mark(daemon))

    def note_created(self, daemon: str) -> None:
        """Record that a daemon is complete; only then is it started."""
        write_atomically(self._mark(daemon), b"", sync=True)
        sync_directory(self._folder.parent)

    def note_lost(self, members: Iterable[Member]) -> None:
        """Record that this member continues without these others."""
        for member in members:
            write_atomically(self._folder / f"{member.daemon}.lost", b"", sync=True)

    def lost_addresses(self, cluster: StorageCluster) -> list[str]:
        """Return the addresses of those that the record still lists.  Afterwards, new machines may be given them."""
        return [member.address for member in cluster.members if presence.exists(self._folder / f"{member.daemon}.lost")]

    def create_monitor(self, setup: Setup) -> None:
        """A later monitor is not in its own first map: it must join the others, and can never outvote them."""
        cluster = setup.cluster
        monitor_map = self._folder / "first-map"
        keys = self._folder / "first-keys"
        known = [one for one in cluster.members if one.is_monitor]
        if cluster.is_ready:
            known = [one for one in known if one.phase is Phase.READY and one != self._member]
        entries = [word for one in known for word in ("--addv", one.daemon, f"[v2:{one.monitor}]")]
        options = ("--create", "--clobber", "--enable-all-features", "--fsid", cluster.fsid)
        ciphers = _WITH_AES if not setup.seed.startswith(AES256K) and releases.knows_aes256k() else ()
        self._empty("mon")
        self._run("monmaptool", *options, *ciphers, *entries, str(monitor_map))
        write_atomically(keys, keyring_text(setup.seed, first_users(cluster)).encode(), mode=0o600)
        self._run("ceph-mon", "--mkfs", "-i", self._member.daemon, f"--monmap={monitor_map}", f"--keyring={keys}")
        keys.unlink()
        monitor_map.unlink()

    def create_disk(self, setup: Setup, ceph: Ceph) -> None:
        """Format the file or the device; never for a member that has had copies."""
        member = self._member
        if member.phase is not Phase.CREATING:
            again = " && ".join(f"argosy storage {verb} --machine {member.name}" for verb in ("disable", "enable"))
            raise Failed(f"its copies are missing from {self._folder}; if they are lost, run '{again}'")
        block = self._empty("osd") / "block"
        if member.device:
            devices.release(member.device, self._uuid)  # of an attempt that was interrupted
            devices.size_if_empty(member.device)
            block.symlink_to(member.device)
        else:
            with block.open("wb") as file:
                os.posix_fallocate(file.fileno(), 0, member.size)
        secret = json.dumps({"cephx_secret": derive_key(setup.seed, f"osd.{member.number}")})
        ceph.run("osd new", uuid=self._uuid, id=member.number, stdin=secret)
        self._run("ceph-osd", "--mkfs", "--no-mon-config", "-i", str(member.number), "--osd-uuid", self._uuid)

    def create_metadata_server(self, setup: Setup, ceph: Ceph) -> None:
        """It keeps nothing on the machine, and only needs a user."""
        ceph.run("auth import", stdin=keyring_text(setup.seed, {f"mds.{self._member.daemon}": METADATA_SERVER}))

    def erase(self) -> None:
        """Delete everything."""
        if self._member.device:
            devices.release(self._member.device, self._uuid)
        if presence.exists(self._folder):
            shutil.rmtree(self._folder)

    def _mark(self, daemon: str) -> Path:
        """The mark of a monitor that has resigned does not count for its successor on this machine."""
        if daemon == Daemon.MONITOR and self._member.resignations:
            return self._folder / f"{daemon}.{self._member.resignations}.created"
        return self._folder / f"{daemon}.created"

    def _empty(self, name: str) -> Path:
        shutil.rmtree(self._folder / name, ignore_errors=True)
        (self._folder / name).mkdir(0o700)
        return self._folder / name

    def _run(self, program: str, *arguments: str) -> None:
        run_program([program, "-c", str(self.config), *arguments])
