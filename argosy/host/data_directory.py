"""Checks that a data directory holds no data that a start would ignore."""

from __future__ import annotations

import logging
import shlex
from collections.abc import Sequence
from pathlib import Path

from argosy_core.store import snapshot
from argosy_core.store.wal import DamagedLogError
from kernel.util import presence

from .etcd_data.directory import IMPORTED, fingerprint, log_files, member_folder
from .membership import HostError

logger = logging.getLogger("argosy.host")

#: Exists while ``argosy cluster snapshot restore`` fills the directory.
RESTORING = "restoring"
#: Bytes at the start of a founding snapshot that hold its list of members.
_HEAD_BYTES = 1024 * 1024


def check_data(folder: Path, options: Sequence[str], wal_dir: str = "") -> None:
    """Raise :class:`HostError` if the directory has data of etcd, or half of a restore; nothing is written.

    ``options``: those with which ``argosy cluster snapshot restore`` makes this member.
    """
    try:
        if presence.exists(folder / RESTORING):
            raise HostError(f"{folder}: 'argosy cluster snapshot restore' has not finished here; run it again")
        member = member_folder(folder)
        if presence.exists(folder / "host.json"):
            if member is not None:
                _check_beside(folder, member)
        elif member is not None:
            raise HostError(_how_to_import(f"{member} has data of etcd", str(folder), folder, options))
        elif wal_dir and log_files(Path(wal_dir)):
            raise HostError(_how_to_import(f"--wal-dir {wal_dir} has a log of etcd", "SNAPSHOT", folder, options))
    except OSError as error:
        raise HostError(f"{error.filename}: {error.strerror}") from None


def check_not_alone(folder: Path) -> None:
    """Raise :class:`HostError` if the directory was restored as a cluster of one, and has not been started since.

    Members that each imported their own directory would be as many clusters, and their clients would not notice.
    """
    founding = folder / "raft" / snapshot.file_name(1)
    try:
        if list(founding.parent.iterdir()) != [founding]:
            return
        with founding.open("rb") as file:
            members = snapshot.head(str(founding), file.read(_HEAD_BYTES)).config.everyone
    except OSError, DamagedLogError:
        return  # the start reports it
    if len(members) == 1:
        raise HostError(
            f"{folder} was restored as a cluster of one, and would not form the cluster of --initial-cluster. Restore "
            "the same snapshot on every member, with that flag; or start this member with only itself in "
            "--initial-cluster, and add the others with 'etcdctl member add'"
        )


def _how_to_import(found: str, source: str, folder: Path, options: Sequence[str]) -> str:
    command = shlex.join(["argosy", "cluster", "snapshot", "restore", source, "--data-dir", str(folder), *options])
    return (
        f"{found}, which Argosy does not open as it is. Stop etcd, and import the data:\n  {command}\n"
        "That makes a cluster of one, which others can join. To move several members at once, let each import the "
        "same file of 'etcdctl snapshot save' into an empty directory, with --initial-cluster."
    )


def _check_beside(folder: Path, member: Path) -> None:
    """Both have data here: after an import, or because version 0.2.0 started empty beside etcd's."""
    if not presence.exists(folder / IMPORTED):
        logger.warning(
            "%s has data of etcd that this member does not serve; 'argosy cluster snapshot restore %s' imports it "
            "into another directory",
            member,
            folder,
        )
    elif fingerprint(member) not in (b"", (folder / IMPORTED).read_bytes()):
        raise HostError(
            f"etcd has run on {member} since it was imported; import it again into an empty directory with "
            f"'argosy cluster snapshot restore {folder}', or move it away to continue with Argosy's data"
        )
