"""Lists and restores backups with restic(1), in the host process."""

from __future__ import annotations

import glob
import logging
import os
import re
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from uuid import uuid4

import msgspec

from argosy_core.rules.backups import notes as backup_notes
from argosy_core.rules.backups.jobs import CLUSTER_TAG, DUMP_TAG, RUN_TAG, SAFE_TAG, UNSAFE_TAG, Unsafe
from argosy_core.rules.backups.notes import WHOLE, Fact, Outcome, fact_tags
from argosy_core.rules.backups.staging_names import PATTERNS
from argosy_core.rules.backups.volume_backups import FIRST_FORMAT, INCOMPLETE_TAG, ROOT_TAG, read_only
from kernel.ports.backups import UNKNOWN_INSTANT, Repository, Snapshot
from kernel.ports.protocols import VolumeError

from ..restic import cache, listing, reuse
from ..restic import layout as layouts
from ..restic.layout import Layout, SparseFile
from ..restic.process import Check, Damaged, Restic, program, require_restic
from ..restic.proxy import routed
from ..restic.reads import NotInBackup, Reader
from .paths import path_of, remove_entry

logger = logging.getLogger("argosy.backup")

#: Seconds for which a repository may leave a listing without progress; restic itself tries for many minutes.
OPEN_S = 40.0
#: Seconds to add up the files of a backup.
SIZE_S = 600.0
#: Seconds to wait for the end of a deletion.  The lock of a lost machine is stale after 30 minutes.
LOCK_S = 3600.0
#: The command that opens a repository, and prints its id.
READ_CONFIG = ["cat", "config", "--no-lock", "--quiet"]
_SECOND_FORMAT_SINCE = (0, 14)
_RESTORES_HOLES_SINCE = (0, 15)
#: A note is not worth the minutes for which restic would go on trying.
_FAILED_WRITE = re.compile(r"(?s)(Save\(<.*?){3}")


class _Stats(msgspec.Struct):
    total_size: int


class _Config(msgspec.Struct):
    id: str


def snapshots(repository: Repository, create: bool, cluster: str = "") -> list[Snapshot]:
    """The backups in a repository, the newest last; ``create``: initialize it if it does not exist."""
    return without_notes(read_snapshots(repository, snapshot_ids(repository, create), cluster))


def snapshot_ids(repository: Repository, create: bool = False) -> frozenset[str]:
    """Open a repository, or create it if ``create`` allows that, and return the ids of its snapshots."""
    refusal = None
    if create:  # first: for a bucket that does not exist, restic 0.18 tries to list it for 15 minutes
        try:
            must_ask = FIRST_FORMAT in repository.variables and driver(repository).version() >= _SECOND_FORMAT_SINCE
            options = ["--repository-version=1"] if must_ask else []
            _query(repository, ["init", *options], OPEN_S)
        except VolumeError as error:
            refusal = None if re.search("already (exists|initialized)", str(error)) else error
    try:
        return listing.read_ids(driver(repository), OPEN_S)
    except VolumeError as error:
        raise refusal or error from None


def repository_id(repository: Repository) -> str:
    """Open a repository, and return the random id that it got when it was created."""
    return id_in(_query(repository, READ_CONFIG, OPEN_S))


def id_in(config: bytes) -> str:
    """Return the repository's id in the output of :data:`READ_CONFIG`."""
    return msgspec.json.decode(config, type=_Config).id


def read_snapshots(
    repository: Repository,
    ids: frozenset[str],
    cluster: str = "",
    base: Path | None = None,
    report: Callable[[int], None] = lambda _: None,
) -> list[Snapshot]:
    """Fetch the snapshots that :func:`snapshot_ids` has found, and return them with the newest last.

    They are cached if ``base``, the host's directory, is given.  ``report`` is told how many have arrived.
    """
    restic = Restic(driver(repository).environment, None)
    return _snapshots(listing.read_entries(restic, ids, cache.choose(base, len(ids)), OPEN_S, report), cluster)


def without_notes(listed: list[Snapshot]) -> list[Snapshot]:
    """Return the snapshots that are backups."""
    return [snapshot for snapshot in listed if snapshot.volume != backup_notes.NOTE]


def read_listing(output: bytes, cluster: str = "") -> list[Snapshot]:
    """The snapshots in the output of ``restic snapshots --json``, the newest last; ``cluster``: this one's id."""
    return _snapshots(listing.decode(output), cluster)


def _snapshots(entries: list[listing.Entry], cluster: str) -> list[Snapshot]:
    found = (_snapshot(entry, cluster) for entry in entries)
    return backup_notes.applied(sorted(found, key=lambda snapshot: (snapshot.time, snapshot.volume)))


def note_arguments(tags: Sequence[str]) -> list[str]:
    """Return the options of ``restic backup`` that save its input as a note with these tags."""
    options = [f"--tag={tag}" for tag in (*tags, RUN_TAG + uuid4().hex)]
    return [f"--host={backup_notes.NOTE}", *options, "--force", "--stdin", "--stdin-filename=note"]


def note_about(restic: Restic, backup: Snapshot, facts: Sequence[Fact], *tags: str) -> None:
    """Record facts about a backup.  The note belongs to the backup's cluster, which deletes both together."""
    owner = [CLUSTER_TAG + backup.cluster] if backup.cluster else []
    stated = [tag for fact in facts for tag in fact_tags([backup], fact)]
    arguments = ["backup", *note_arguments([*stated, *owner, *tags])]
    restic.run(arguments, source=lambda: [uuid4().bytes], gives_up=_FAILED_WRITE)


@contextmanager
def marking_damage(restic: Restic, snapshot: str) -> Iterator[None]:
    """Mark a backup as damaged if the block fails to read it because of its data.

    The note also has the next backup check and repair the whole repository, before it may take the mark away.
    """
    try:
        yield
    except Damaged as error:
        if restic.has_passed_lock:  # That may have been the lock of a deletion, which moves data.
            raise
        try:
            for backup in _listed(restic, snapshot):
                note_about(restic, backup, [Fact.DAMAGED], WHOLE._replace(outcome=Outcome.DAMAGED).tag)
        except VolumeError as refusal:
            logger.warning("warning: backup %s could not be marked as damaged: %s", snapshot[:8], refusal)
        raise Damaged(f"backup {snapshot[:8]} is damaged: {error}") from None


def _listed(restic: Restic, snapshot: str, check: Check = lambda: None) -> list[Snapshot]:
    """The snapshot with this id, unless it is gone."""
    arguments = ["snapshots", "--no-lock", "--json", snapshot]
    result = restic.attempt(arguments, check=check, deadline=time.monotonic() + SIZE_S)
    return read_listing(listing.output_of(restic, result, SIZE_S))


def find(restic: Restic, snapshot: str, check: Check) -> Snapshot:
    """Return the snapshot with this id, without a listing of the others."""
    if not (listed := _listed(restic, snapshot, check)):
        raise VolumeError(f"the repository has no backup {snapshot[:8]}")
    return listed[0]


def layout_of(repository: Repository, snapshot: str) -> Layout | None:
    """Return the layout that a backup has recorded, if any."""
    listed = _listed(driver(repository), snapshot)
    return layouts.of_snapshot(listed[0]) if listed else None


def size(repository: Repository, snapshot: str, listed: Snapshot | None = None) -> int:
    """Return the bytes that the restore of a backup needs.  ``listed`` is that backup, if the caller has it."""
    layout = layouts.of_snapshot(listed) if listed is not None else layout_of(repository, snapshot)
    if layout is not None:
        return layout.size + (layout.holes if layout.holes and not _restores_holes(driver(repository), layout) else 0)
    output = _query(repository, ["stats", "--no-lock", "--json", "--mode=restore-size", snapshot], SIZE_S)
    return msgspec.json.decode(output.splitlines()[-1], type=_Stats).total_size


def restore(
    repository: Repository,
    snapshot: str,
    folder: str,
    keep_going: Callable[[], bool],
    layout: Layout | None = None,
    base: Path | None = None,
    warm_cache: Path | None = None,
) -> None:
    """Write a backup to an empty directory; ``keep_going`` is called often.  ``base``: the host's directory.

    ``warm_cache``: the directory has the files of a warm copy, which was made with this cache.
    """

    def check() -> None:
        if not keep_going():
            raise VolumeError("restic was interrupted")

    restic = driver(repository, base, warm_cache)
    layout = layout or Layout(0)
    restic.remove_dead_locks()
    with suppress(FileExistsError):
        os.mkdir(folder, 0o700)
    target = os.open(folder, os.O_DIRECTORY)
    try:
        try:
            right = reuse.prepare(restic, snapshot, target, layout, check, lambda _: None) if warm_cache else None
            _restore(restic, snapshot, folder, target, layout, check, right)
        except VolumeError:
            check()
            if not restic.has_passed_lock:
                raise
            for name in os.listdir(target):  # the lock was that of a deletion, which has moved the data meanwhile
                remove_entry(name, target)
            restic.reader_wait_s = LOCK_S
            _restore(restic, snapshot, folder, target, layout, check)
    finally:
        os.close(target)


def refresh(
    restic: Restic, snapshot: str, target: int, layout: Layout | None, check: Check, require_room: Callable[[int], None]
) -> None:
    """Bring an open directory up to a backup, with a :func:`bystander`.  See :func:`reuse.prepare`."""
    layout = layout or Layout(0)

    def attempt() -> None:
        right = reuse.prepare(restic, snapshot, target, layout, check, require_room)
        _restore(restic, snapshot, os.readlink(path_of(target)), target, layout, check, right)

    try:
        attempt()
    except Damaged:  # A deletion may have moved the data meanwhile.
        attempt()


def _restore(
    restic: Restic, snapshot: str, folder: str, target: int, layout: Layout, check: Check, right: set[str] | None = None
) -> None:
    """The sparse files come first, so that restic sets the attributes of their directories afterwards.

    ``right`` is the result of :func:`reuse.prepare`, unless the directory is empty.
    """
    sparse = [one for one in layout.sparse[: layouts.SPARSE_FILES_MAX] if one.path not in (right or ())]
    with marking_damage(restic, snapshot):
        reader = Reader(restic, snapshot, lambda: check)
        options = [_excluded(one.path) for one in sparse if _restore_sparse(reader, target, one, check)]
        if right is not None:
            options += reuse.OPTIONS
        if _restores_holes(restic, layout):
            options.append("--sparse")
        with restic.reading(["restore", *options, "--target", folder, snapshot], check) as call:
            call.read(-1)
    if layout.holes >= layouts.HOLE_BYTES_MIN:
        layouts.dig_holes(target, check)
    layouts.correct_links(target, layout.links)


def _restore_sparse(reader: Reader, target: int, file: SparseFile, check: Check) -> bool:
    """False if the backup lacks the file, as one of live files may."""
    try:
        listed = reader.find(file.path)
    except NotInBackup:
        return False
    if listed.node.type != "file":
        return False
    with reader.file(listed) as read:

        def checked(size: int) -> bytes:
            check()
            return read(size)

        layouts.write_sparse(target, file, checked)
    return True


def staging_exclusions(folder: str) -> list[str]:
    """Return the options with which a backup of a directory leaves out Argosy's own entries."""
    return [f"--exclude={glob.escape(os.path.realpath(folder))}/**/{pattern}" for pattern in PATTERNS]


def _excluded(path: str) -> str:
    return "--exclude=" + glob.escape(path.replace("\\", "\\\\"))


def _restores_holes(restic: Restic, layout: Layout) -> bool:
    """``--sparse`` also makes holes where a database has reserved space, so only volumes with holes get it."""
    return layout.holes >= layouts.HOLE_BYTES_MIN and restic.version() >= _RESTORES_HOLES_SINCE


def forget(repository: Repository, ids: list[str]) -> None:
    """Delete backups, and the data that only they have; fails while the repository is locked."""
    if ids:
        driver(repository).run(["forget", "--quiet", "--prune", *ids])


def driver(repository: Repository, base: Path | None = None, warm_cache: Path | None = None) -> Restic:
    """restic as the host process runs it: with a cache only for warm copies, and of its variables only the proxy."""
    inherited = {name: os.environ[name] for name in ("PATH", "HOME") if name in os.environ}
    environment = routed({**inherited, **repository.variables, "RESTIC_REPOSITORY": repository.address})
    if warm_cache is None:
        return Restic(environment, base, ["--no-cache"])
    return Restic({**environment, "RESTIC_CACHE_DIR": str(warm_cache)}, base)


def bystander(repository: Repository, warm_cache: Path) -> Restic:
    """Return a restic that is in nobody's way: it has a low priority, takes no lock, and writes no note."""
    restic = driver(read_only(repository), None, warm_cache)
    restic.is_nice = restic.has_passed_lock = True
    return restic


def invocation(repository: Repository, arguments: list[str]) -> tuple[list[str], dict[str, str]]:
    """The command line and the environment of a restic that ends with this process."""
    require_restic()
    return ["setpriv", "--pdeathsig", "KILL", program(), "--no-cache", *arguments], dict(driver(repository).environment)


def _snapshot(listed: listing.Entry, cluster: str) -> Snapshot:
    tags = listed.tags or []
    (volume, *words) = listed.hostname.split(" ")
    cause = Unsafe.__members__.get(_value(tags, UNSAFE_TAG))
    return Snapshot(
        id=listed.id,
        volume=volume,
        time=listed.time.timestamp(),
        root=_value(tags, ROOT_TAG),
        is_complete=INCOMPLETE_TAG not in tags,
        unsafe="" if SAFE_TAG in tags else cause.reason if cause else UNKNOWN_INSTANT,
        dump=_value(tags, DUMP_TAG),
        run=_value(tags, RUN_TAG),
        series=_value(words, "series="),
        tags=tuple(tags),
        cluster=_value(tags, CLUSTER_TAG),
        is_own=bool(cluster) and CLUSTER_TAG + cluster in tags,
    )


def _value(words: list[str], prefix: str) -> str:
    return next((word.removeprefix(prefix) for word in words if word.startswith(prefix)), "")


def _query(repository: Repository, arguments: list[str], seconds: float) -> bytes:
    """The output of a command that takes no lock, and must end in time."""
    restic = driver(repository)
    return listing.output_of(restic, restic.attempt(arguments, deadline=time.monotonic() + seconds), seconds)
