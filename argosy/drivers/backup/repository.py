"""Writes backups with restic(1), to the repository that this process's environment names.

Only deleting and repairing need the repository to themselves, so backups do not wait for each other.
"""

from __future__ import annotations

import fcntl
import logging
import os
import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from pathlib import Path
from uuid import uuid4

from argosy_core.rules.backups.catalog import MANIFEST
from argosy_core.rules.backups.jobs import CLUSTER_TAG, DUMP_FILE
from argosy_core.rules.backups.known_repositories import about_missing
from argosy_core.rules.backups.notes import AWAITS_PROOF_TAG, NOTE, Fact, fact_tags
from argosy_core.rules.backups.volume_backups import INCOMPLETE_TAG, secrets_of
from argosy_core.rules.cluster.lineage import REPLACES_TAG, Lineage
from kernel.ports.backups import Repository, Snapshot
from kernel.ports.protocols import VolumeError

from ..restic.listing import more_connections
from ..restic.process import PARTIAL, Check, Restic, Result, Source, require_restic
from ..restic.proxy import routed
from ..restic.reads import Reader
from ..storage.lineage import read_lineage
from ..volumes.restic import (
    LOCK_S,
    READ_CONFIG,
    id_in,
    marking_damage,
    note_arguments,
    read_listing,
    read_snapshots,
    snapshot_ids,
    staging_exclusions,
)

__all__ = ["LOCK_S", "Check", "Source"]

logger = logging.getLogger("argosy.backup")

#: The variables in which the host gives its programs its directory, and the id of its cluster.
BASE_VARIABLE = "ARGOSY_BACKUP_BASE"
CLUSTER_VARIABLE = "ARGOSY_BACKUP_CLUSTER"
#: A deletion that the repository refuses, as an append-only one does.
NOT_REMOVED = re.compile(
    r"Remove\(<(?!lock)\w+/\w+>\).*(403|[Ff]orbidden|[Dd]enied|not permitted)|unable to remove (?!lock)"
)
#: A line in which restic says that a file system or an object store is full, unless that is its temporary folder.
#: The words do not count as part of a path or a host name.  SFTP has no code for a quota, only "Failure".
FULL = re.compile(
    r"restic: (?!.*restic-temp-pack).*(?<!\S)[^\s/]*"
    r"(no space left|quota|insufficient storage|storage ?full|minimum free|cap exceeded|SSH_FX_FAILURE)"
    r"(?![^\s/]*/|[\w-]*\.\w)",
    re.IGNORECASE,
)


def restic() -> Restic:
    """The driver for this process's repository.  Like all functions here, it raises :class:`VolumeError`."""
    return Restic(routed({**os.environ, "TZ": "UTC"}), _base())


def _base() -> Path | None:
    return Path(base) if (base := os.environ.get(BASE_VARIABLE)) else None


def ensure() -> None:
    """Create the repository unless it exists, and remove the locks of this machine's killed backups."""
    driver = restic()
    if driver.attempt(READ_CONFIG).status:
        with open(require_restic(), "rb") as lock:  # two ``restic init`` at once may leave keys that do not match
            fcntl.flock(lock, fcntl.LOCK_EX)
            if (opened := driver.attempt(READ_CONFIG)).status and (made := driver.attempt(["init"])).status:
                raise VolumeError(f"{opened.message}; {made.message}")
    driver.remove_dead_locks()


def require() -> str:
    """As :func:`ensure`, for a repository that must exist already.  Return its id."""
    driver = restic()
    opened = driver.attempt(READ_CONFIG)
    if opened.status:
        raise VolumeError(about_missing(driver.address, opened.message))
    driver.remove_dead_locks()
    return id_in(opened.output)


def snapshots() -> list[Snapshot]:
    """All backups, the newest last."""
    driver = restic()
    cluster = os.environ.get(CLUSTER_VARIABLE, "")
    result = driver.run(["snapshots", "--no-lock", "--json", *more_connections(driver)])
    if not result.errors:
        return _lineage().applied(read_listing(result.output, cluster))
    # restic may have left out snapshots whose cached copies are damaged.
    same = Repository(driver.address, dict(driver.environment))
    return _lineage().applied(read_snapshots(same, snapshot_ids(same), cluster, _base()))


def list_as_restore() -> None:
    """Open and list the repository as a new machine's host would: with its time limits, and without a cache."""
    address = restic().address
    same = Repository(address, {name: os.environ[name] for name in secrets_of(address).values() if name in os.environ})
    try:
        read_snapshots(same, snapshot_ids(same))
    except VolumeError as error:
        raise VolumeError(f"a restore could not list it: {error}") from None


def cluster_tags() -> list[str]:
    """The tags that mark a snapshot as this cluster's, and name the clusters that it has replaced."""
    own = [CLUSTER_TAG + cluster] if (cluster := os.environ.get(CLUSTER_VARIABLE)) else []
    return own + [REPLACES_TAG + replaced for replaced in _lineage().replaced]


def _lineage() -> Lineage:
    return read_lineage(_base(), os.environ.get(CLUSTER_VARIABLE, ""))


def time_option(moment: float) -> str:
    """The option that gives a backup the time of its data, instead of that of its upload."""
    return f"--time={datetime.fromtimestamp(moment, UTC):%Y-%m-%d %H:%M:%S.%f}"


def save_files(folder: str, options: Sequence[str], check: Check = lambda: None) -> str:
    """Back a directory up, and return the id; an exception of ``check`` interrupts that.

    The backup counts only once the caller has noted :attr:`Fact.PROVED` about it.
    """
    arguments = [*options, f"--tag={AWAITS_PROOF_TAG}", *staging_exclusions(folder), "."]
    snapshot, result = _save(arguments, folder=folder, check=check, tolerated=PARTIAL)
    if unread := _about_unread(result):
        try:
            note_fact(snapshot, Fact.INCOMPLETE)
        finally:  # Earlier versions read only the tag, and it needs less room than a note.
            with suppress(VolumeError):
                tag(snapshot, add=INCOMPLETE_TAG)
        raise VolumeError(f"the backup lacks files that could not be read ({unread[:300]})")
    return snapshot


def _about_unread(result: Result) -> str:
    """Why a backup lacks files; empty if it lacks at most some that were deleted meanwhile."""
    if errors := re.findall(r"^error.*", result.errors, re.MULTILINE):
        return next((line for line in errors if "no such file or directory" not in line), "")
    return result.message if result.status else ""


def save_dump(source: Source, options: Sequence[str]) -> None:
    """Back a stream up.  No snapshot is made unless the stream ends without an error."""
    _save([*options, "--force", "--stdin", f"--stdin-filename={DUMP_FILE}"], source=source)


def save_note(tags: Sequence[str]) -> None:
    """Record what :mod:`argosy_core.rules.backups.notes` reads."""
    _save(note_arguments(tags), source=lambda: [uuid4().bytes], is_logged=False)


def note_fact(snapshot: str, fact: Fact) -> None:
    """Record a fact about the backup whose id begins like this."""
    save_note(fact_tags((one for one in snapshots() if one.id.startswith(snapshot)), fact))


@contextmanager
def opened_dump(snapshot: str) -> Iterator[Callable[[int], bytes]]:
    """A function that reads so many bytes of a saved stream, or all with -1; the rest may stay unread."""
    driver = restic()
    reader = Reader(driver, snapshot)
    with marking_damage(driver, snapshot), reader.file(reader.find(f"/{DUMP_FILE}")) as read:
        yield read


def tag(snapshot: str, add: str = "", remove: str = "") -> None:
    """Change the tags of a backup, and with that its id; raises ``Locked`` while the repository is in use."""
    changes = [*([f"--add={add}"] if add else []), *([f"--remove={remove}"] if remove else [])]
    restic().run(["tag", *changes, snapshot], gives_up=NOT_REMOVED)


def forget(expired: Sequence[Snapshot]) -> None:
    """Delete backups, and the data that only they have; raises ``Locked`` while the repository is in use."""
    if expired:
        _delete([one.id for one in expired])
        # 'argosy app backups' lists an application's backup by the id of its manifest, and not by those of its parts.
        whole = {snapshot.series for snapshot in expired if snapshot.volume == MANIFEST}
        listed = (snapshot for snapshot in expired if snapshot.volume == MANIFEST or snapshot.series not in whole)
        logger.info("deleted the old backups %s", " ".join(found.id[:8] for found in listed if found.volume != NOTE))


def prune() -> None:
    """Delete the data that failed backups and interrupted deletions have left; raises as :func:`forget` does."""
    _delete([])


def _delete(ids: list[str]) -> None:
    """Delete these snapshots, if any, and all data that no other needs."""
    command = ["forget", "--quiet", "--prune", *ids] if ids else ["prune", "--quiet"]
    try:
        result = restic().run(command, gives_up=NOT_REMOVED)
    except VolumeError as error:
        if not FULL.search(str(error)) or set(ids) & {one.id for one in snapshots()}:
            raise
        # restic deletes no data until it has rewritten the files that are partly in use, which needs room.
        result = restic().run(["prune", "--quiet", "--max-repack-size=0"], gives_up=NOT_REMOVED)
    if NOT_REMOVED.search(result.errors):
        raise VolumeError(result.message)


def _save(
    arguments: list[str],
    folder: str = "/",
    check: Check = lambda: None,
    source: Source = tuple,
    is_logged: bool = True,
    tolerated: int = 0,
) -> tuple[str, Result]:
    """Returns the new snapshot's id, and how restic has ended."""
    own = [option for tag in cluster_tags() if (option := f"--tag={tag}") not in arguments]
    result = restic().run(
        ["backup", *own, *arguments], LOCK_S, folder=folder, check=check, source=source, tolerated=tolerated
    )
    text = result.output.decode(errors="replace")
    if not (found := re.search(r"^snapshot (\w+) saved", text, re.MULTILINE)):
        raise VolumeError(f"restic has saved no snapshot: {text}")
    if result.errors:
        logger.warning("%s", result.errors)
    if is_logged:
        logger.info("%s", "; ".join(re.findall(r"^(?:Added|processed) .*", text, re.MULTILINE)))
    return found[1], result
